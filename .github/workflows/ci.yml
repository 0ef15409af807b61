name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # Advisories appear without a commit.
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The tests compare answers with those of Debian 12's PostgreSQL, InfluxDB and Prometheus.
    # The privileges and devices let the tests of power cuts and full disks mount file systems.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --volume /dev:/dev
    env:
      CNOSDB_REQUIRE_MOUNTS: "1"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends e2fsprogs
          # The image's compiler instead of the newest stable one, whose new lints would fail unrelated changes.
          export RUSTUP_TOOLCHAIN="$RUST_VERSION"
          echo "RUSTUP_TOOLCHAIN=$RUSTUP_TOOLCHAIN" >> "$GITHUB_ENV"
          rustup component add clippy rustfmt
      # Debian 12's versions of these are too old.
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - name: Install Maven
        run: |
          curl -fsS https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xzC /opt
          echo /opt/apache-maven-3.10.3/bin >> "$GITHUB_PATH"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/drivers/go/go.mod
          cache-dependency-path: tests/drivers/go/go.sum
      - name: Cache RocksDB
        uses: actions/cache@v4
        with:
          path: ~/.cache/cnosdb/rocksdb-*-linux-gnu
          key: rocksdb-bookworm-${{ hashFiles('Cargo.lock') }}
          restore-keys: rocksdb-bookworm-
      - name: Cache the compiled dependencies
        uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            ~/.cache/cnosdb/target
          key: dependencies-bookworm-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: .ci/run
      - run: scripts/test.sh slow
      - name: Leave our own crates out of the cache
        run: cargo clean --workspace --target-dir ~/.cache/cnosdb/target

  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny@0.19.0
      - run: cargo deny check
