#!/usr/bin/env bash
# Installs what the tests need, runs them, and lists those that were not run.
# With arguments, it passes them to `cargo test` and runs only what they select.
#
# Tests that mount a file system are marked #[ignore], so that they never pass without having run.
# They are run here if this user can mount. CNOSDB_REQUIRE_MOUNTS=1 makes it an error if not.
set -euo pipefail
cd "$(dirname "$0")/.."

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
not_run+=("transactions::a_first_message_without* (a long run: see docs/long-runs.md)")

scripts/install-test-tools.sh
. scripts/env.sh
. scripts/test-env.sh
# One feature set for binaries and tests, so that nothing is built twice.
cargo build --locked --workspace --all-targets
if (($#)); then exec cargo test --locked --workspace "$@"; fi
cargo test --locked --workspace
echo "Running the tests of the web console in Chromium."
scripts/console.sh test "$CARGO_TARGET_DIR/debug/cnosdb"
# One call for each filter, because the harness of sqllogictest takes only one.
for filter in "${mounting[@]}"; do
  echo "Running the tests $filter*, which mount a file system."
  cargo test --locked --workspace --test it -- --ignored "$filter"
done
echo "These tests were NOT RUN:"
printf '  %s\n' "${not_run[@]}"
