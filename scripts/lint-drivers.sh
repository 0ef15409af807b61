#!/usr/bin/env bash
# Lints the programs of tests/drivers and bench: javac with all warnings as errors, gofmt and go vet.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/test-env.sh
. scripts/libraries.sh

build_java_drivers
javac --release 25 -Xlint:all -Werror -d "$CNOSDB_DRIVERS/bench" bench/*.java
cd tests/drivers/go
unformatted=$(gofmt -d . || true)
if [ -n "$unformatted" ]; then
  echo "$unformatted" >&2
  exit 1
fi
CGO_ENABLED=0 go vet .
