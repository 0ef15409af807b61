#!/usr/bin/env bash
# Starts the server of the container. With POSTGRES_PASSWORD, a new data directory is first set up as PostgreSQL's image
# does it: with POSTGRES_USER, POSTGRES_DB and the scripts in /docker-entrypoint-initdb.d. Without any password, root
# gets a generated one. Another command than `cnosdb run` is only run.
set -eo pipefail

[ $# -gt 0 ] || set -- cnosdb run
[ "$1 $2" = "cnosdb run" ] || exec "$@"
if [[ "$*" =~ \ --data-dir[=\ ]([^ ]+) ]]; then CNOSDB_DATA_DIR=${BASH_REMATCH[1]}; fi

unfinished=$CNOSDB_DATA_DIR/initializing

# Runs a server of its own on a free port of the loopback, so that no client sees a half-made database.
set_up() (
  export POSTGRES_USER=${POSTGRES_USER:-postgres}
  export POSTGRES_DB=${POSTGRES_DB:-$POSTGRES_USER}
  export PGHOST=127.0.0.1 PGUSER=$POSTGRES_USER PGPASSWORD=${POSTGRES_PASSWORD:-$(<"$POSTGRES_PASSWORD_FILE")}
  exec {output}< <(CNOSDB_ROOT_PASSWORD=$PGPASSWORD exec cnosdb run --postgres --postgres-user "$POSTGRES_USER" \
    --pg-addr 127.0.0.1:0 --http-addr 127.0.0.1:0 --status-addr 127.0.0.1:0 --init-sql '')
  server=$!
  trap 'kill $server && wait $server' EXIT
  until [[ $line =~ ^Ready.*\ -p\ ([0-9]+) ]]; do read -r -u "$output" line; done
  export PGPORT=${BASH_REMATCH[1]}
  touch "$unfinished"
  sql() { psql --no-psqlrc -v ON_ERROR_STOP=1 "$@"; }
  sql -d postgres -v name="$POSTGRES_DB" <<<'CREATE DATABASE IF NOT EXISTS :"name"'
  for script in "${CNOSDB_INIT_DIR:-/docker-entrypoint-initdb.d}"/*; do
    case $script in
      *.sh) if [ -x "$script" ]; then "$script"; else . "$script"; fi ;;
      *.sql) sql -d "$POSTGRES_DB" -f "$script" ;;
      *.sql.gz) gunzip -c "$script" | sql -d "$POSTGRES_DB" ;;
      *) [ ! -f "$script" ] || echo "$script is skipped: only .sh, .sql and .sql.gz are run" >&2 ;;
    esac
  done
  rm "$unfinished"
)

# The data directory is the home of the container's user, so the clients in the container find the password file.
generate_password() (
  umask 077
  mkdir -p "$CNOSDB_DATA_DIR"
  cd "$CNOSDB_DATA_DIR"
  [ -s root-password ] || od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >root-password
  for host in 127.0.0.1 localhost; do echo "$host:*:*:root:$(<root-password)"; done >.pgpass
  echo "No password was given. Unless this node joins a cluster, root gets the one in $CNOSDB_DATA_DIR/root-password." >&2
)

if [ -e "$unfinished" ]; then
  echo "The first start did not finish its scripts: empty $CNOSDB_DATA_DIR, or remove $unfinished to go on." >&2
  exit 1
fi
# A container that has a password of root may only share its variables with one of PostgreSQL.
if [[ -z $CNOSDB_ROOT_PASSWORD$CNOSDB_ROOT_PASSWORD_FILE && ! -e $CNOSDB_DATA_DIR/meta ]]; then
  if [[ -n $POSTGRES_PASSWORD$POSTGRES_PASSWORD_FILE && -z $CNOSDB_JOIN && $# = 2 ]]; then
    set_up
  else
    generate_password
  fi
fi
# Also at a later start, because the first may have ended before the cluster was founded.
if [[ -z $CNOSDB_ROOT_PASSWORD$CNOSDB_ROOT_PASSWORD_FILE && -s $CNOSDB_DATA_DIR/root-password ]]; then
  export CNOSDB_ROOT_PASSWORD_FILE=$CNOSDB_DATA_DIR/root-password
fi
exec "$@"
