#!/usr/bin/env bash
# Builds the database and starts three nodes of one cluster on loopback; Ctrl-C stops them.
# `cluster.sh dev` uses the debug build.
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/build.sh "${1:-release}"
server=$(dirname "$(readlink cnosdb-cli)")/cnosdb
folder=${CNOSDB_DATA_DIR:-./data/cluster}
mkdir -p "$folder"
if [ ! -f "$folder/secret" ]; then
  (umask 077 && head -c 32 /dev/urandom | base64 > "$folder/secret")
fi
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
trap 'exit 0' INT TERM
for node in 1 2 3; do
  "$server" run --data-dir "$folder/node$node" --pg-addr "127.0.0.1:543$((1 + node))" \
    --http-addr "127.0.0.1:892$node" --rpc-addr "127.0.0.1:891$node" --cluster-secret-file "$folder/secret" \
    --join 127.0.0.1:8911,127.0.0.1:8912,127.0.0.1:8913 2> "$folder/node$node.log" &
  echo $! > "$folder/node$node.pid"
done
echo "Starting three nodes on the ports 5432 to 5434, with their data, logs and pids in $folder; Ctrl-C stops them."
echo "Connect from another terminal with: ./cnosdb-cli -p 5432"
echo "Then try: CREATE DATABASE d WITH SHARD 2;"
wait
