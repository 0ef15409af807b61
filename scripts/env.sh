# Sets what every cargo call of the project needs; to be sourced: `. scripts/env.sh`.
# It also installs missing build tools, and compiles RocksDB once for all profiles.

. "$(dirname "${BASH_SOURCE[0]}")/variables.sh"

# In a subshell, so that the caller's shell gets no functions.
(
  cd "$(dirname "${BASH_SOURCE[0]}")/.." && . scripts/packages.sh && ensure_build_tools || exit
  has_rocksdb || scripts/build-rocksdb.sh "$ROCKSDB_LIB_DIR"
)
