# Sets what every cargo call of the project needs; to be sourced: `. scripts/env.sh`.
# RocksDB is compiled once, not per profile: its static library is kept under ~/.cache/cnosdb.

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$HOME/.cache/cnosdb/target}"
_here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
_version=$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = "[^+]*+\(.*\)"$/\1/p}' "$_here/../Cargo.lock")
export ROCKSDB_LIB_DIR="$HOME/.cache/cnosdb/rocksdb-$_version-$(uname -m)-linux-gnu"
export ROCKSDB_STATIC=1
# Plain cargo only warns if it cannot build the web console.
export CNOSDB_REQUIRE_CONSOLE="${CNOSDB_REQUIRE_CONSOLE:-1}"

# In a subshell, so that the caller's shell gets no functions.
(
  . "$_here/packages.sh"
  if command -v apt-get >/dev/null && ! has_libclang; then
    echo "Installing the package libclang-dev, which RocksDB's bindings need…"
    apt_get update && apt_install libclang-dev || exit
  fi
  if [ "$CNOSDB_REQUIRE_CONSOLE" = 1 ]; then ensure_node; fi
) || return 1

if [ ! -f "$ROCKSDB_LIB_DIR/librocksdb.a" ]; then
  "$_here/build-rocksdb.sh" "$ROCKSDB_LIB_DIR" || return 1
fi
unset _here _version
