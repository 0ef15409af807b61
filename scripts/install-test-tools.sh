#!/usr/bin/env bash
# Lists what the tests need and this machine lacks, then installs it. `--dry-run` stops after the list.
# So does `--ask`, once sudo has the password: `--asked` then does the rest, and can run in the background.
# `--applications` adds the programs of tests/clients/applications.py.
#
# Clients and libraries are installed by apt-get. Servers are only unpacked under ~/.cache/cnosdb,
# because installing their packages would create users and start services.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/packages.sh
. scripts/test-env.sh
. scripts/libraries.sh
servers=$HOME/.cache/cnosdb/servers
clients=$HOME/.cache/cnosdb/clients
requirements=tests/clients/requirements.txt
# Maven's libraries go into a directory of $CNOSDB_JARS for each of these.
declare -A poms=(
  [drivers]=tests/drivers/java/pom.xml
  [kafka]=tests/brokers/kafka.pom.xml
)

has_postgresql() {
  compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null ||
    compgen -G "$servers/usr/lib/postgresql/*/bin/initdb" >/dev/null
}

# Prints the names of the packages that the given ones depend on directly.
dependencies() {
  apt-cache depends "$@" | awk '$1 == "Depends:" && $2 !~ /^</ { print $2 }' | sort -u
}

# Unpacks Debian packages into $servers, and installs the shared libraries that they need.
unpack() {
  local name version packages=() libraries archive
  for name in "$@"; do
    if [ "$name" = postgresql ]; then
      # The package only names the distribution's version. `createdb` is in the client's package.
      version=$(dependencies postgresql | sed -n 's/^postgresql-\([0-9]*\)$/\1/p')
      packages+=("postgresql-$version" "postgresql-client-$version")
    else
      packages+=("$name")
    fi
  done
  # JavaScript is for web pages and LLVM for PostgreSQL's JIT compiler; the tests use neither.
  mapfile -t libraries < <(dependencies "${packages[@]}" | awk '/^(lib|tzdata)/ && !/^lib(js-|llvm)/')
  apt_install --no-upgrade "${libraries[@]}"

  downloads=$(mktemp -d)
  trap 'rm -rf "$downloads" "$servers.new"' EXIT
  # As root, apt-get downloads under the user _apt.
  if [ "$(id -u)" = 0 ]; then chown _apt "$downloads"; fi
  (cd "$downloads" && apt-get download -qq "${packages[@]}")
  # Into a copy, so that an interrupted run leaves nothing that looks complete.
  rm -rf "$servers.new"
  mkdir -p "$servers"
  cp -al "$servers" "$servers.new"
  for archive in "$downloads"/*.deb; do dpkg-deb --extract "$archive" "$servers.new"; done
  rm -rf "$servers.new"/usr/lib/postgresql/*/lib/{bitcode,llvmjit*}
  rm -rf "$servers"
  mv "$servers.new" "$servers"
}

if ! has java javac mvn; then
  echo "The tests need a JDK 25 and Maven 3.10: see https://adoptium.net and https://maven.apache.org/install.html" >&2
  exit 1
fi

to_install=()
has psql pg_dump pg_restore || to_install+=(postgresql-client)
has "${CNOSDB_CHROMIUM:-chromium-headless-shell}" || to_install+=(chromium-headless-shell fonts-dejavu-core)
has openssl || to_install+=(openssl)
has rsync || to_install+=(rsync)
has curl || to_install+=(curl)
has pgrep || to_install+=(procps)
[ -f /usr/share/java/postgresql.jar ] || to_install+=(libpostgresql-jdbc-java)
[ -d /usr/share/zoneinfo ] || to_install+=(tzdata)

to_unpack=()
has mosquitto_pub || to_unpack+=(mosquitto-clients)
has_postgresql || to_unpack+=(postgresql)
has prometheus promtool || to_unpack+=(prometheus)
has vmalert || to_unpack+=(victoria-metrics)
has mariadb-install-db || to_unpack+=(mariadb-server-core mariadb-client-core)
has mosquitto mosquitto_passwd || to_unpack+=(mosquitto)
has nginx || to_unpack+=(nginx)
has influxd || to_unpack+=(influxdb)
has influx || to_unpack+=(influxdb-client)
if [ "${1:-}" = --applications ]; then
  has zabbix_server || to_unpack+=(zabbix-server-pgsql)
  poms[pulsar]=tests/brokers/pulsar.pom.xml
  has pgbouncer || to_unpack+=(pgbouncer)
  has prometheus-postgres-exporter || to_unpack+=(prometheus-postgres-exporter)
fi

to_pip_install=()
cmp -s $requirements "$clients/installed.txt" || mapfile -t to_pip_install < <(sed '/^#/d; /^$/Q' $requirements)

to_download=()
for name in "${!poms[@]}"; do has_jars "$name" "${poms[$name]}" || to_download+=("$name"); done

to_compile=()
has_drivers java || to_compile+=(java)
if has_go; then
  has_drivers go || to_compile+=(go)
elif [ "${1:-}" != --asked ]; then
  echo "The test of pgx and GORM will fail, because it needs Go 1.27 or newer: see https://go.dev/doc/install" >&2
fi

list_missing() {
  if ((${#to_install[@]} + ${#to_unpack[@]} + ${#to_pip_install[@]} + ${#to_download[@]} + ${#to_compile[@]} == 0)); then
    echo "The clients and servers that the tests need are there; nothing will be installed."
    return
  fi
  local apt_get_name=apt-get
  [ "$(id -u)" = 0 ] || apt_get_name='sudo apt-get'
  echo "The tests need the following, which will now be installed. No service is started."
  if ((${#to_install[@]})); then
    echo "  On this machine, by $apt_get_name:"
    echo "    ${to_install[*]}"
  fi
  if ((${#to_unpack[@]})); then
    echo "  Unpacked into $servers (missing shared libraries by $apt_get_name):"
    echo "    ${to_unpack[*]}"
  fi
  if ((${#to_pip_install[@]})); then
    echo "  Into the virtual environment $clients, by pip:"
    echo "    ${to_pip_install[*]%%[[=]*}"
  fi
  if ((${#to_download[@]})); then
    echo "  Into $CNOSDB_JARS, by Maven, the libraries for:"
    echo "    ${to_download[*]}"
  fi
  if ((${#to_compile[@]})); then
    echo "  Compiled into $CNOSDB_DRIVERS, with the Go modules that they need, the programs in tests/drivers:"
    echo "    ${to_compile[*]}"
  fi
}

prepare_apt() {
  if ((${#to_install[@]} + ${#to_unpack[@]})); then
    if ! has apt-get; then
      echo "There is no apt-get. Install these programs with this system's package manager." >&2
      exit 1
    fi
    apt_get update
  fi
}

case ${1:-} in
  --dry-run) list_missing; exit ;;
  --ask) list_missing; prepare_apt; exit ;;
  --asked) ;;
  *) list_missing; prepare_apt ;;
esac

if ((${#to_install[@]})); then
  echo "Installing packages…"
  apt_install "${to_install[@]}"
fi
if ((${#to_unpack[@]})); then
  echo "Unpacking servers…"
  unpack "${to_unpack[@]}"
fi
if ((${#to_pip_install[@]})); then
  echo "Installing Python packages…"
  make_venv "$clients"
  # The list is complete. pysparkplug asks for an older Paho, which its encoder does not use.
  "$clients/bin/pip" install --quiet --no-deps --disable-pip-version-check --requirement $requirements
  cp $requirements "$clients/installed.txt"
fi
for name in "${to_download[@]}"; do
  echo "Downloading the Java libraries for $name…"
  install_jars "$name" "${poms[$name]}"
done
for language in "${to_compile[@]}"; do
  echo "Compiling tests/drivers/$language…"
  "build_${language}_drivers"
done
