name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # The tests install Debian's servers, and its Chromium, which on Ubuntu is a snap.
      image: rust:1.100-bookworm
      # Killed servers must be reaped, and Postgres and Chromium need shared memory.
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-rounds
          path: target/chaos
          if-no-files-found: ignore
      # The cache would keep their directories without the files, and Python imports an empty directory.
      - name: Keep the test tools out of the cache
        run: find target -mindepth 1 -maxdepth 1 -type d ! -name debug -exec rm -rf {} +
