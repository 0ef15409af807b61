# Functions that find and install Debian packages; to be sourced.

has() {
  local program
  for program in "$@"; do command -v "$program" >/dev/null || return 1; done
}

# RocksDB's bindings are generated with libclang. libclang-cpp is another library.
has_libclang() {
  local library
  for library in {/usr/lib/llvm-*/lib,/usr/lib64,"${LIBCLANG_PATH:-/usr/lib}"}/libclang*.so*; do
    if [[ -e $library && $library != *-cpp* ]]; then return 0; fi
  done
  return 1
}

has_rocksdb() {
  [[ -e $ROCKSDB_LIB_DIR/librocksdb.a || -e $ROCKSDB_LIB_DIR/librocksdb.so ]]
}

# Runs apt-get as root, through sudo if necessary.
apt_get() {
  local command=(env DEBIAN_FRONTEND=noninteractive apt-get -qq "$@")
  if [ "$(id -u)" = 0 ]; then
    "${command[@]}"
  elif command -v sudo >/dev/null; then
    sudo "${command[@]}"
  else
    echo "This step needs root, and there is no sudo: apt-get $*" >&2
    return 1
  fi
}

apt_install() {
  apt_get install -y --no-install-recommends "$@" >/dev/null
}

# The web console is bundled with Node.js and npm.
has_node() {
  command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null
}

# Installs packages of Debian, or prints the line that installs them on this system and fails.
install_packages() {
  if (($# == 0)); then return; fi
  local line="apt-get install $*"
  if has apt-get; then
    echo "Installing what is missing: $*"
    apt_get update && apt_install "$@" && return
  elif has dnf; then
    line=$(sed 's/apt-get/dnf/; s/g++/gcc-c++/; s/libclang-dev/clang-devel/' <<<"$line")
  elif has zypper; then
    line=$(sed 's/apt-get/zypper/; s/g++/gcc-c++/; s/libclang-dev/clang-devel/' <<<"$line")
  elif has pacman; then
    line=$(sed 's/apt-get install/pacman -S/; s/g++/gcc/; s/libclang-dev/clang/' <<<"$line")
  else
    echo "Some tools are missing. Install what Debian calls: $*" >&2
    return 1
  fi
  if has sudo; then line="sudo $line"; fi
  printf 'Some tools are missing. Install them as root, and try again:\n  %s\n' "$line" >&2
  return 1
}

ensure_node() {
  has_node && return
  echo "The web console needs Node.js 26 or newer, and npm: see https://nodejs.org/en/download" >&2
  echo "CNOSDB_REQUIRE_CONSOLE=0 builds without it." >&2
  return 1
}

# Makes an empty virtual environment with the Python of .python-version. Call it in the repository's root.
make_venv() {
  local python
  python=python$(<.python-version)
  if ! has "$python"; then
    echo "This step needs $python: see https://www.python.org/downloads" >&2
    return 1
  fi
  "$python" -m venv --clear "$1"
}

# Makes sure of what `cargo xtask package` needs after its build.
ensure_package_tools() {
  local pair missing=()
  if [ "$(id -u)" != 0 ]; then echo "The packages will be made, but only root can try all of them." >&2; fi
  for pair in curl:curl debootstrap:debootstrap dpkg-deb:dpkg ip:iproute2 objcopy:binutils psql:postgresql-client \
    systemd-analyze:systemd xz:xz-utils; do
    PATH=$PATH:/usr/sbin has "${pair%:*}" || missing+=("${pair#*:}")
  done
  python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
  install_packages "${missing[@]}" && ensure_node
}

# Makes sure of all that a build needs, so that it does not fail after half an hour. Call it in the repository's root.
ensure_build_tools() {
  local oldest found missing=() compiler=${CXX:-c++}
  oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  found=$(has cargo rustc && rustc --version | cut -d ' ' -f 2) || true
  if ! printf '%s\n' "$oldest" "$found" | sort --version-sort --check=quiet; then
    echo "The build needs Rust $oldest or newer, and this machine has ${found:-none}. Install it, and try again:" >&2
    if has rustup; then
      echo "  rustup update stable" >&2
    else
      echo "  curl --proto '=https' -sSf https://sh.rustup.rs | sh && . ~/.cargo/env" >&2
    fi
    return 1
  fi
  if [ -n "${CXX:-}" ] && ! has "${CXX%% *}"; then
    echo "CXX names $CXX, which is not installed. Install it, or unset CXX." >&2
    return 1
  fi
  has cc ar "${compiler%% *}" || missing+=(g++)
  has make || missing+=(make)
  has git || missing+=(git)
  has_libclang || missing+=(libclang-dev)
  install_packages "${missing[@]}" || return
  if [ "$CNOSDB_REQUIRE_CONSOLE" = 1 ]; then ensure_node; fi
}
