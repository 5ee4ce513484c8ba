# One image for the worker (nuncio) and the jobs (reconcile, prune).

FROM rust:1.100-slim-bookworm AS toolchain
WORKDIR /nuncio

# The workspace's manifests and Cargo.lock, with a stub for each target. Editing a source file leaves /stubs unchanged.
FROM toolchain AS stubs
COPY . .
RUN cargo metadata --no-deps --format-version 1 >/tmp/workspace.json \
    && paths() { grep -oP "\"$1\":\"$PWD/\K[^\"]+" /tmp/workspace.json; } \
    && mkdir /stubs \
    && cp --parents Cargo.lock $(paths manifest_path) /stubs \
    && echo '#![allow(dead_code)] fn main() {}' >/tmp/stub.rs \
    && paths src_path | xargs -I {} install -D -m 644 /tmp/stub.rs /stubs/{}

FROM toolchain AS build
# For jemalloc.
RUN apt-get update && apt-get install -y --no-install-recommends make && rm -rf /var/lib/apt/lists/*
# jemalloc aborts on larger memory pages than it was built for, and arm64 kernels use up to 64 KiB.
ENV AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE=16
# Embeds the list of crates in each program, where the scanner for the bill of materials finds it.
RUN cargo install --locked --debug cargo-auditable@0.7.8

# compose.yaml overrides these, for a build that needs less time and memory.
ARG PROFILE=dist
ARG FEATURES=jemalloc

# Build the dependencies in a layer of their own. Then delete what was compiled from the stubs, including build scripts'
# output: COPY preserves modification times, so cargo could take it for newer than the real sources.
COPY --from=stubs /stubs/ ./
RUN cargo build --profile "$PROFILE" --features "$FEATURES" --locked --bins \
    && cargo clean --profile "$PROFILE" --locked --workspace

# For `--version`, because the build context has no .git.
ARG COMMIT
ENV NUNCIO_COMMIT=$COMMIT
COPY . .
RUN cargo auditable build --profile "$PROFILE" --features "$FEATURES" --locked --bins \
    && install -D -t /out/usr/local/bin "target/$PROFILE/nuncio" "target/$PROFILE/reconcile" "target/$PROFILE/prune" \
    && install -D -m 644 -t /out/usr/share/doc/nuncio LICENSE \
    && scripts/licences >/out/usr/share/doc/nuncio/licences-of-libraries.txt

# glibc, CA certificates and user 65532; no shell, no package manager.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /out/ /
# Applies to every command, including those that an operator runs with `exec`.
ENV NUNCIO_CONFIG=/etc/nuncio/nuncio.toml
EXPOSE 8080
ENTRYPOINT ["nuncio"]
CMD ["run"]
