# One image for the worker (nuncio) and the jobs (reconcile, prune).

FROM rust:1.95-slim-bookworm AS build
WORKDIR /nuncio
# For jemalloc.
RUN apt-get update && apt-get install -y --no-install-recommends make && rm -rf /var/lib/apt/lists/*

# The dependencies, compiled with empty sources: a layer that only Cargo.toml and Cargo.lock change.
COPY Cargo.toml Cargo.lock ./
RUN mkdir -p src jobs/bin benches \
    && touch src/lib.rs \
    && for main in src/main.rs jobs/bin/reconcile.rs jobs/bin/prune.rs benches/throughput.rs; do \
        echo 'fn main() {}' >"$main"; \
    done \
    && cargo build --profile dist --features jemalloc --locked --bins

# For `--version`, since git's files are not here.
ARG COMMIT
ENV NUNCIO_COMMIT=$COMMIT
# COPY keeps the files' own times, which may be older than the empty sources' build.
COPY . .
RUN find src jobs -name '*.rs' -exec touch {} + \
    && cargo build --profile dist --features jemalloc --locked --bins

# glibc, CA certificates and user 65532; no shell, no package manager.
FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build \
    /nuncio/target/dist/nuncio \
    /nuncio/target/dist/reconcile \
    /nuncio/target/dist/prune \
    /usr/local/bin/
COPY LICENSE /usr/share/doc/nuncio/
# For every command, also those that people run in a container beside the worker.
ENV NUNCIO_CONFIG=/etc/nuncio/nuncio.toml
EXPOSE 8080
ENTRYPOINT ["nuncio"]
CMD ["run"]
