#!/usr/bin/env bash
# Loads the README's weather data with a client, and compares the answer to its query with the one that it shows.
# Usage: try-readme.sh CNOSDB_CLI PORT
set -euo pipefail
client=("$(realpath "$(command -v "$1")")" -h 127.0.0.1 -p "$2")
cd "$(dirname "$0")/.."
"${client[@]}" -f docs/guide/data/load.sql >/dev/null
query=$(sed -n 's|^\./cnosdb-cli -c "\(.*\)"$|\1|p' README.md)
"${client[@]}" -c "${query:?the README has no query}" | diff - <(sed -n '/^| origin /,/ rows)$/p' README.md)
