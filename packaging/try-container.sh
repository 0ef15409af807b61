#!/usr/bin/env bash
# Carries out the Dockerfile in a minimal Debian without a container engine, then runs its command and its health check
# in a network of their own. Needs root, debootstrap and iproute2. Usage: try-container.sh ARCHIVE [DEBIAN_SUITE]
set -euo pipefail
archive=$(realpath "$1")
cd "$(dirname "$0")"
for tool in debootstrap ip; do
  command -v $tool >/dev/null || { echo "$tool is missing: apt install debootstrap iproute2" >&2; exit 1; }
done
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
unshare --mount debootstrap --variant=minbase "${2:-bookworm}" "$root" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"} >/dev/null

# Turns a list of JSON into words of the shell.
words() { python3 -c 'import json, shlex, sys; print(shlex.join(json.loads(sys.argv[1])))' "$1"; }
user=root environment="PATH=/usr/local/bin:/usr/sbin:/usr/bin"
# Without -r, read joins lines that end in a backslash.
while read -u 3 instruction rest; do
  case $instruction in
    RUN) DEBIAN_FRONTEND=noninteractive chroot --userspec=$user "$root" sh -c "$rest" >/dev/null ;;
    ADD) tar -C "$root${rest##* }" -xJf "$archive" ;;
    COPY) read -r from to <<<"${rest#--chown=root }" && cp "$from" "$root$to" ;;
    USER) user=$rest ;;
    ENV) environment+=" $rest" ;;
    HEALTHCHECK) health=$(words "${rest#*CMD}") ;;
    ENTRYPOINT) entrypoint=$(words "$rest") ;;
    CMD) command=$(words "$rest") ;;
    '#' | '' | FROM | ARG | VOLUME | EXPOSE) ;;
    *) echo "Dockerfile: $instruction is not carried out here" >&2; exit 1 ;;
  esac
done 3<Dockerfile

inside="chroot --userspec=$user $root env -i $environment"
unshare --net --pid --fork --mount-proc="$root/proc" bash -ec "
  ip link set lo up
  $inside $entrypoint $command &
  for _ in {1..300}; do $inside $health 2>/dev/null && break || sleep 0.1; done
  $inside $health
  if $inside PGPASSFILE=/dev/null cnosdb-cli -w -c 'SELECT 1'; then echo 'root has no password' >&2; exit 1; fi
  $inside cnosdb-cli -c 'CREATE TABLE air (t DOUBLE) USING series; INSERT INTO air VALUES (now(), 21.5); SELECT t FROM air' | grep 21.5
  kill %1 && wait %1
"
echo "The container works: $archive"
