# Functions that find and install Debian packages; to be sourced.

# RocksDB's bindings are generated with libclang. libclang-cpp is another library.
has_libclang() {
  local library
  for library in /usr/lib/llvm-*/lib/libclang*.so*; do
    if [[ -e $library && $library != *-cpp* ]]; then return 0; fi
  done
  return 1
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
  command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) >= 18 ? 0 : 1)' 2>/dev/null
}

ensure_node() {
  if ! has_node && command -v apt-get >/dev/null; then
    echo "Installing the packages nodejs and npm, which the web console is built with…"
    apt_get update && apt_install nodejs npm
  fi
  has_node && return
  echo "The web console needs Node.js 18 or newer, and npm. CNOSDB_REQUIRE_CONSOLE=0 builds without it." >&2
  return 1
}
