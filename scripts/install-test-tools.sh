#!/usr/bin/env bash
# Lists what the tests need and this machine lacks, then installs it. `--dry-run` stops after the list.
#
# Clients and libraries are installed by apt-get. Servers are only unpacked under ~/.cache/cnosdb,
# because installing their packages would create users and start services.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/packages.sh
. scripts/test-env.sh
servers=$HOME/.cache/cnosdb/servers
clients=$HOME/.cache/cnosdb/clients

python_packages=(
  'psycopg[binary]>=3.1,<4' 'asyncpg>=0.29,<1' 'influxdb>=5.3,<6' 'influxdb-client>=1.50,<2' 'opentsdb-py>=0.6,<1'
  'sqlalchemy>=2,<3' 'alembic<2' 'django>=5.2,<6' 'pyarrow<30' brotli lz4 python-snappy zstandard
  'moto[server,s3]>=5,<6' cryptography 'joserfc>=1,<2'
  'pyiceberg>=0.12,<0.13' pytz duckdb{,-extension-{avro,httpfs,iceberg}}==1.5.5
  'confluent-kafka>=2.16,<2.17' 'paho-mqtt>=2.1,<2.2' 'pulsar-client>=3.13,<4' pulsar-lite==0.2.0
  'opentelemetry-sdk>=1.46,<1.47' opentelemetry-exporter-otlp-proto-http opentelemetry-exporter-otlp-proto-grpc
  'opentelemetry-exporter-prometheus>=0.67b0,<0.68' 'adbc-driver-flightsql>=1.13,<2' 'influxdb3-python>=0.21,<0.22'
)
python_modules='asyncpg, psycopg, sqlalchemy, alembic, django, influxdb, influxdb_client, opentsdb, pyarrow, brotli,'
python_modules+=' lz4, snappy, zstandard, moto.server, boto3, cryptography, joserfc'
python_modules+=', opentelemetry.exporter.prometheus, adbc_driver_flightsql, influxdb_client_3'
python_modules+=', pyiceberg, duckdb_extension_iceberg, confluent_kafka, paho.mqtt, pulsar_lite'

has() {
  local program
  for program in "$@"; do command -v "$program" >/dev/null || return 1; done
}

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

to_install=()
if has apt-get && ! has_libclang; then to_install+=(libclang-dev); fi
has psql pg_dump pg_restore || to_install+=(postgresql-client)
has_node || to_install+=(nodejs npm)
has "${CNOSDB_CHROMIUM:-chromium-headless-shell}" || to_install+=(chromium-headless-shell fonts-dejavu-core)
has openssl || to_install+=(openssl)
has curl || to_install+=(curl)
type -P kill >/dev/null || to_install+=(procps)
has java javac || to_install+=(default-jdk-headless)
[ -f /usr/share/java/postgresql.jar ] || to_install+=(libpostgresql-jdbc-java)
[ -d /usr/share/zoneinfo ] || to_install+=(tzdata)
python3 -c 'import ensurepip' 2>/dev/null || to_install+=(python3-venv)

to_unpack=()
has_postgresql || to_unpack+=(postgresql)
has prometheus promtool || to_unpack+=(prometheus)
has vmalert || to_unpack+=(victoria-metrics)
has mariadb-install-db || to_unpack+=(mariadb-server-core mariadb-client-core)
has mosquitto mosquitto_passwd || to_unpack+=(mosquitto)
has influxd || to_unpack+=(influxdb)
has influx || to_unpack+=(influxdb-client)

to_pip_install=()
"$CNOSDB_CLIENTS_PYTHON" -c "import $python_modules" 2>/dev/null || to_pip_install=("${python_packages[@]}")

if ((${#to_install[@]} + ${#to_unpack[@]} + ${#to_pip_install[@]} == 0)); then
  echo "The clients and servers that the tests need are there; nothing will be installed."
  exit
fi
apt_get_name=apt-get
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
  echo "    ${to_pip_install[*]%%[[<>]*}"
fi
if [ "${1:-}" = --dry-run ]; then exit; fi

if ((${#to_install[@]} + ${#to_unpack[@]})); then
  if ! has apt-get; then
    echo "There is no apt-get. Install these programs with this system's package manager." >&2
    exit 1
  fi
  apt_get update
fi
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
  python3 -m venv "$clients"
  "$clients/bin/pip" install --quiet "${to_pip_install[@]}"
fi
