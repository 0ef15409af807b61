#!/usr/bin/env bash
# Builds the binaries in three stages, and says how long remains. Usage: build.sh [release | dev | test]
# `release` and `dev` link the client as ./cnosdb-cli. `test` is `dev` with all test programs.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/variables.sh
. scripts/packages.sh
. scripts/progress.sh

goal=${1:-release}
case $goal in
  release) directory=release targets=(--release --bins) ;;
  # With one test, cargo chooses the same features as for all of them, so `make test` builds nothing twice.
  dev) directory=debug targets=(--bins --test sql_cases) ;;
  test) directory=debug targets=(--bins --tests) ;;
  *) echo "usage: $0 [release | dev | test]" >&2 && exit 2 ;;
esac

echo "Stage 1 of 3: the build tools."
ensure_build_tools
if has_rocksdb; then
  echo "Stage 2 of 3: RocksDB is ready."
else
  echo "Stage 2 of 3: RocksDB. Stage 3 will then take about $(minutes_from_nothing "$goal") min."
  scripts/build-rocksdb.sh "$ROCKSDB_LIB_DIR"
fi
echo "Stage 3 of 3: the server (cnosdb) and the client (cnosdb-cli). Only what has changed is compiled."
cargo build --locked --workspace --quiet --message-format=json-render-diagnostics "${targets[@]}" | show_progress "$goal"

if [ "$goal" != test ]; then
  ln -sfn "$(realpath "$CARGO_TARGET_DIR/$directory/cnosdb-cli")" cnosdb-cli
  echo "The binaries are in $CARGO_TARGET_DIR/$directory; ./cnosdb-cli links to the client."
fi
