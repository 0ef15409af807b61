#!/usr/bin/env bash
# Installs the wheel and the npm package outside of the checkout, without a registry, and times each up to a first answer
# in psql. Usage: try-wheel-and-npm.sh WHEEL NPM_PACKAGE
set -euo pipefail
wheel=$(realpath "$1") tarball=$(realpath "$2")
seconds_max=30
packaging=$(realpath "$(dirname "$0")")
folder=$(mktemp -d) server=
trap '[ -z "$server" ] || kill "$server"; rm -rf "$folder"' EXIT
cd "$folder"

# Starts the server of the directory $2, and asks it with psql and with the client beside it.
try() {
  local port=
  "$2/cnosdb" run --data-dir "data-$1" --pg-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 --log error,openraft=off >"$1.out" &
  server=$!
  while [ -z "$port" ] && ((SECONDS <= seconds_max)); do
    sleep 0.1
    port=$(sed -n 's/^Ready.* -p \([0-9]*\) .*/\1/p' "$1.out")
  done
  if [ -z "$port" ]; then
    echo "The $1 package gave no answer within $seconds_max s." >&2
    exit 1
  fi
  [ "$(psql -XAt -h 127.0.0.1 -p "$port" -U root -d cnosdb -c 'SELECT 6 * 7')" = 42 ]
  echo "The $1 package works: $SECONDS s to the first answer."
  # Binaries that were built without npm answer 501.
  curl --fail --silent --show-error --output /dev/null "$(sed -n 's/^The web console is at //p' "$1.out")console/"
  "$2/cnosdb-cli" -h 127.0.0.1 -p "$port" ready
  "$packaging/try-readme.sh" "$2/cnosdb-cli" "$port"
  kill "$server" && wait "$server"
  server=
}

SECONDS=0
python3 -m venv venv
venv/bin/pip install --quiet --no-index --disable-pip-version-check "$wheel"
try pip venv/bin

SECONDS=0
npm install --offline --no-audit --no-fund --loglevel=error --prefix npm "$tarball" >/dev/null
try npm npm/node_modules/.bin
