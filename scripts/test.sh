#!/usr/bin/env bash
# Runs tests. All but the first two forms install what they need, and list the tests that were not run.
#
#   scripts/test.sh core [NAME ...]   the tests of `make test`, which need only what the build needs
#   scripts/test.sh sql [FILE ...]    only SQL cases: it builds no other test
#   scripts/test.sh extended          the tests that `make test` leaves out, except for the slow ones
#   scripts/test.sh slow              those of tests/slow.txt, which .ci/run leaves out
#   scripts/test.sh [NAME ...]        all tests, or those whose names contain one of these
#
# Tests that mount a file system are marked #[ignore], so that they never pass without having run.
# They are run here if this user can mount. CNOSDB_REQUIRE_MOUNTS=1 makes it an error if not.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/variables.sh
. scripts/timed.sh
case ${1:-} in
  core) timed build scripts/build.sh test; exec cargo xtask test "$@" ;;
  sql) . scripts/env.sh; exec cargo xtask test "$@" ;;
esac

# Mounts a scratch file system of the type $1 and unmounts it. A failure prints its reason.
try_mount() (
  if [ "$(id -u)" != 0 ]; then
    echo "only root can mount a file system"
    exit 1
  fi
  scratch=$(mktemp -d) || exit
  trap 'rm -rf "$scratch"' EXIT
  mkdir "$scratch/mounted"
  case $1 in
    tmpfs) mount -t tmpfs -o size=1m tmpfs "$scratch/mounted" ;;
    ext4)
      truncate -s 16M "$scratch/image" && mkfs.ext4 -q -F "$scratch/image" &&
        mount -o loop "$scratch/image" "$scratch/mounted"
      ;;
  esac && umount -l "$scratch/mounted"
)

mounting=()
not_run=()
# Adds the tests that match $1, which mount a file system of the type $2, to one of the two lists.
sort_tests() {
  local reason
  if reason=$(try_mount "$2" 2>&1); then
    mounting+=("$1")
  elif [ "${CNOSDB_REQUIRE_MOUNTS:-0}" != 0 ]; then
    echo "CNOSDB_REQUIRE_MOUNTS is set, but the tests $1* cannot run: $reason" >&2
    exit 1
  else
    not_run+=("$1* (${reason%%$'\n'*})")
  fi
}
sort_tests full_disk:: tmpfs
sort_tests power_cut:: ext4

. scripts/test-env.sh
. scripts/packages.sh
# First, because two calls of apt-get cannot run at once. The downloads then run beside the build.
ensure_build_tools
scripts/install-test-tools.sh --ask
# Bash would let a background job ignore Ctrl-C. After a failed build it may finish, because apt-get must not be killed.
(trap - INT && exec scripts/install-test-tools.sh --asked) &
installer=$!
trap wait EXIT
timed build scripts/build.sh test
if ! wait $installer; then
  echo "The tools of the tests could not be installed. scripts/install-test-tools.sh tries again, and shows why." >&2
  exit 1
fi

status=0
timed tests cargo xtask test "$@" "${mounting[@]/#/--with-ignored=}" || status=$?
echo "These tests were NOT RUN:"
printf '  %s\n' "${not_run[@]}"
exit $status
