#!/usr/bin/env bash
# Builds librocksdb.a from the sources in the locked crate librocksdb-sys. Usage: build-rocksdb.sh DIRECTORY
#
# The crate's build script compiles each of 340 files alone, and spends most of its time on the same headers.
# Here they are compiled in groups, with that script's defines. CXX and AR name other tools.
set -euo pipefail
mkdir -p "$1"
to=$(realpath "$1")
cd "$(dirname "$0")/.."
files_per_group=22
kib_per_compiler=$((2 << 20))

metadata=$(cargo metadata --locked --quiet --format-version 1 --filter-platform "$(rustc --print host-tuple)")
crate_directory() { grep -oP "\"manifest_path\":\"\K[^\"]*/$1[^/\"]*(?=/Cargo.toml)" <<<"$metadata"; }
crate=$(crate_directory librocksdb-sys)
# The catalog is read from memory, so -O1 is enough.
flags=(
  -std=c++20 -O1 -w -fPIC -ffunction-sections -fdata-sections -include cstdint
  -I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate" -I"$(crate_directory lz4-sys)/liblz4/lib"
  -DNDEBUG -DLZ4 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX
  -DROCKSDB_LIB_IO_POSIX -DROCKSDB_{SCHED_GETCPU,AUXV_GETAUXVAL,FALLOCATE,RANGESYNC}_PRESENT
)

work=$(mktemp -d "$to/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
# The crate has its own build_version.cc.
{ grep -vE '^(tools/|test_util/|util/build_version.cc|$)' "$crate/rocksdb_lib_sources.txt"; echo build_version.cc; } |
  sed 's/.*/#include "&"/' | split --lines=$files_per_group --additional-suffix=.cc - group-
groups=(group-*.cc)

jobs=$(($(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo) / kib_per_compiler))
jobs=$((jobs > $(nproc) ? $(nproc) : jobs < 1 ? 1 : jobs))
echo "Compiling RocksDB once for this machine, into $to."
SECONDS=0
# shellcheck disable=SC2086 # CXX may be a command with arguments, such as `ccache g++`.
printf '%s\n' "${groups[@]}" |
  xargs -n 1 -P "$jobs" sh -c '"$@" || exit 255; echo' compile ${CXX:-c++} "${flags[@]}" -c |
  while read -r; do
    finished=$((${finished:-0} + 1))
    left=$((SECONDS * (${#groups[@]} - finished) / (finished < jobs ? jobs : finished)))
    echo "  RocksDB: $finished of ${#groups[@]} parts, about $(((left + 59) / 60)) min left"
  done
"${AR:-ar}" crs librocksdb.a group-*.o
mv librocksdb.a "$to/"
