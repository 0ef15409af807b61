# Sets the variables of a build, and does nothing else; to be sourced. People source scripts/env.sh.

export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$HOME/.cache/cnosdb/target}"
# Plain cargo only warns if it cannot build the web console.
export CNOSDB_REQUIRE_CONSOLE="${CNOSDB_REQUIRE_CONSOLE:-1}"
# Lets the allocator of rustc use huge pages. The server's allocator reads another variable.
export MALLOC_CONF="${MALLOC_CONF:-thp:always,metadata_thp:always}"

ROCKSDB_VERSION=$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = "[^+]*+\(.*\)"$/\1/p}' \
  "$(dirname "${BASH_SOURCE[0]}")/../Cargo.lock")
# A directory that the user has named stays. Our own follows the locked version.
if [[ ${ROCKSDB_LIB_DIR:-} == '' || $ROCKSDB_LIB_DIR == "$HOME"/.cache/cnosdb/rocksdb-*-linux-gnu ]]; then
  ROCKSDB_LIB_DIR=$HOME/.cache/cnosdb/rocksdb-$ROCKSDB_VERSION-$(uname -m)-linux-gnu
fi
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
if [ -e "$ROCKSDB_LIB_DIR/librocksdb.so" ]; then unset ROCKSDB_STATIC; fi
