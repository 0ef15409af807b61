#!/usr/bin/env bash
# Builds the database and starts it: data in ./data, on loopback, on the next free
# ports from 5432 (PostgreSQL) and 8902 (HTTP) on. `run.sh dev` uses the debug build.
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/build.sh "${1:-release}"
data=${CNOSDB_DATA_DIR:-./data}
# Sets `port` to the first free one from $1 on.
free_port() {
  port=$1
  while (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do
    echo "Port $port is taken, trying $((port + 1))."
    port=$((port + 1))
  done
}
free_port 5432
pg_port=$port
free_port 8902
if [ "${1:-}" = dev ]; then
  echo "This build is several times slower than the optimized one. To measure speed, use: make run"
fi
echo "Starting CnosDB with its data in $data; Ctrl-C stops it."
echo "Connect from another terminal with: ./cnosdb-cli -p $pg_port"
exec "$(dirname "$(readlink cnosdb-cli)")/cnosdb" run --data-dir "$data" --pg-addr "127.0.0.1:$pg_port" \
  --http-addr "127.0.0.1:$port"
