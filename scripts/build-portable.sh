#!/usr/bin/env bash
# Runs `cargo build` with the given arguments so that the binaries need only glibc 2.28, and no libstdc++.
#
# conda-forge's GCC compiles and links against the headers and libraries of that glibc. RocksDB is compiled again,
# because the library of scripts/env.sh has this machine's symbols. Use a CARGO_TARGET_DIR of its own.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/variables.sh
. scripts/packages.sh
ensure_build_tools
toolchain=$HOME/.cache/cnosdb/toolchain
machine=$(uname -m)
tools=$toolchain/bin/$machine-conda-linux-gnu
platform=linux-${machine/x86_/}

if [ ! -x "$tools-g++" ]; then
  if ! command -v micromamba >/dev/null; then
    echo "micromamba is missing. Install it, or package binaries of this machine: cargo xtask package DIRECTORY" >&2
    exit 1
  fi
  echo "Installing GCC and the headers of glibc 2.28 into $toolchain…"
  micromamba create --yes --quiet --prefix "$toolchain" --channel conda-forge \
    "gcc_impl_$platform=12" "gxx_impl_$platform=12" "sysroot_$platform=2.28"
fi

# The linker finds the static libstdc++ first. GCC's built-in specs lack the search path that conda's add to binaries.
mkdir -p "$toolchain/static"
ln -sf "$("$tools-g++" -print-file-name=libstdc++.a)" "$toolchain/static/"
"$tools-gcc" -dumpspecs >"$toolchain/static/specs"

export CC=$tools-gcc CXX=$tools-g++ AR=$tools-ar
export RUSTFLAGS="-C linker=$CC -C link-arg=-specs=$toolchain/static/specs -L native=$toolchain/static"
export ROCKSDB_LIB_DIR=$toolchain/rocksdb-$ROCKSDB_VERSION ROCKSDB_STATIC=1
has_rocksdb || scripts/build-rocksdb.sh "$ROCKSDB_LIB_DIR"
exec cargo build "$@"
