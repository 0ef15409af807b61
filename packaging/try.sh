#!/usr/bin/env bash
# Installs the packages in a copy of this system that is gone afterwards, and tries them: start as the service does, connect,
# write, upgrade with the data kept, remove, purge. Needs root. Usage: try.sh DEB ARCHIVE
set -euo pipefail
cd "$(dirname "$0")/.."
deb=$(realpath "$1") archive=$(realpath "$2")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The unit as it stands in the package.
dpkg-deb -x "$deb" "$work/tree"
unit=$work/tree/usr/lib/systemd/system/cnosdb.service
mkdir "$work/unit"
sed "s|/usr/bin/cnosdb|$work/tree/usr/bin/cnosdb|; /^Documentation/d" "$unit" > "$work/unit/cnosdb.service"
systemd-analyze verify "$work/unit/cnosdb.service"
test -f "$work/tree/usr/share/man/man1/cnosdb-run.1.gz"

cat > "$work/inside.sh" <<'INSIDE'
set -euo pipefail
cd /trial
unit=/usr/lib/systemd/system/cnosdb.service
server=
trap 'if [ -n "$server" ]; then kill "$server" 2>/dev/null || true; fi' EXIT
ask() { cnosdb-cli -p "$port" --format csv -c "$1"; }
# Runs a command as a user, on free ports, until it tells that it is ready.
start() {
  setpriv --reuid "$1" --clear-groups env "${@:2}" > server.log 2>&1 &
  server=$!
  for _ in $(seq 300); do
    port=$(sed -n 's/^Ready.* -p \([0-9]*\).*/\1/p' server.log)
    if [ -n "$port" ]; then return; fi
    sleep 0.1
  done
  cat server.log
  exit 1
}
# As the unit does.
start_service() {
  start cnosdb $(grep '^CNOSDB' /etc/default/cnosdb) CNOSDB_PG_ADDR=127.0.0.1:0 CNOSDB_HTTP_ADDR=127.0.0.1:0 $(sed -n 's/^ExecStart=//p' "$unit")
}
stop() { kill "$server"; wait "$server" || true; server=; }
expect() { if [ "$1" != "$2" ]; then echo "expected $2, not $1" >&2; exit 1; fi; }

begun=$(date +%s%N)
dpkg -i cnosdb.deb >/dev/null
expect "$(stat -c %a /etc/default/cnosdb)" 600
start_service
if ask 'SELECT 1' </dev/null 2>/dev/null; then echo "root has no password" >&2; exit 1; fi
export PGPASSWORD=$(sed -n 's/^CNOSDB_ROOT_PASSWORD=//p' /etc/default/cnosdb)
ask "CREATE TABLE air (temperature DOUBLE, TAGS(station))" >/dev/null
ask "INSERT INTO air VALUES ('2026-01-01', 'a', 21.5)" >/dev/null
expect "$(ask 'SELECT temperature FROM air' | tail -1)" 21.5
echo "First answer after $(( ($(date +%s%N) - begun) / 1000000 )) ms"
packaging/try-readme.sh cnosdb-cli "$port"
stop
bash -n /usr/share/bash-completion/completions/cnosdb
dpkg -i cnosdb.deb >/dev/null
start_service
expect "$(ask 'SELECT count(*) FROM air' | tail -1)" 1
stop
dpkg -r cnosdb >/dev/null
test -d /var/lib/cnosdb
test ! -e /usr/bin/cnosdb
dpkg -P cnosdb >/dev/null
test ! -e /var/lib/cnosdb
if getent passwd cnosdb >/dev/null; then echo "the user is still there" >&2; exit 1; fi

# The archive, as anybody, with the settings of the container.
mkdir anybody
tar -C anybody -xJf cnosdb.tar.xz
chown -R nobody anybody
PATH=$(echo "$PWD"/anybody/cnosdb-*/bin):$PATH
start nobody CNOSDB_DATA_DIR="$PWD/anybody/data" CNOSDB_CONFIG="$PWD/container.toml" \
  CNOSDB_ROOT_PASSWORD=$PGPASSWORD CNOSDB_PG_ADDR='[::]:0' CNOSDB_HTTP_ADDR='[::]:0' cnosdb run
expect "$(ask 'SELECT 1 + 1 AS n' | tail -1)" 2
stop
INSIDE

# Layers over this system in memory: nothing of it is changed.
mkdir "$work/layers" "$work/root"
unshare --mount bash -euo pipefail -c '
  work=$1; shift
  mount -t tmpfs tmpfs "$work/layers"
  mkdir "$work/layers/upper" "$work/layers/work"
  mount -t overlay overlay -o "lowerdir=/,upperdir=$work/layers/upper,workdir=$work/layers/work" "$work/root"
  mount -t proc proc "$work/root/proc"
  mount --bind /dev "$work/root/dev"
  mkdir "$work/root/trial"
  cp "$work/inside.sh" packaging/container.toml "$work/root/trial"
  cp -r --parents README.md docs/guide/data packaging/try-readme.sh "$work/root/trial"
  cp "$1" "$work/root/trial/cnosdb.deb"
  cp "$2" "$work/root/trial/cnosdb.tar.xz"
  chroot "$work/root" bash /trial/inside.sh
' trial "$work" "$deb" "$archive"
echo "Packages work: $deb $archive"
