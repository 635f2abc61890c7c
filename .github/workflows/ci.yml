name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    # The tests use Debian's packages, and need root for network namespaces, loop devices and FUSE.
    container:
      image: rust:1.100-bookworm
      options: --privileged --volume /dev:/dev
    env:
      XDG_CACHE_HOME: /cache
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: /cache
          key: onggi-${{ hashFiles('Cargo.lock') }}
          restore-keys: onggi-
      - run: |
          git config --global --add safe.directory "$PWD"
          rustup component add clippy rustfmt
          apt-get update && apt-get install -y --no-install-recommends iproute2 systemd
      - run: .ci/run
