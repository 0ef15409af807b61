#!/usr/bin/env bash
# Installs what the tests need and runs them all.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
if ! command -v psql >/dev/null || ! command -v openssl >/dev/null || ! command -v curl >/dev/null || [ ! -f /usr/share/java/postgresql.jar ]; then
  echo "Installing psql, curl and the JDBC driver…"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq postgresql-client libpostgresql-jdbc-java openssl curl >/dev/null
fi
if ! ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1; then
  echo "Installing PostgreSQL, whose answers ours are compared with…"
  # Without a server that runs by itself.
  mkdir -p /etc/postgresql-common
  grep -qs create_main_cluster /etc/postgresql-common/createcluster.conf || echo 'create_main_cluster = false' >>/etc/postgresql-common/createcluster.conf
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends postgresql >/dev/null
fi
if ! command -v prometheus >/dev/null || ! command -v promtool >/dev/null || ! command -v vmalert >/dev/null; then
  echo "Installing Prometheus and vmalert…"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends prometheus victoria-metrics >/dev/null
fi
if ! command -v influxd >/dev/null || ! command -v influx >/dev/null; then
  echo "Installing InfluxDB, whose answers ours are compared with…"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends influxdb influxdb-client >/dev/null
fi
# Clients of Python live in a folder of their own: the machine's Python is left as it is.
clients=$HOME/.cache/cnosdb/clients
if [ ! -x "$clients/bin/python" ] ||
  ! "$clients/bin/python" -c 'import asyncpg, psycopg, sqlalchemy, alembic, django, influxdb, influxdb_client, opentsdb, pyarrow, brotli, lz4, snappy, zstandard, moto.server, boto3' 2>/dev/null; then
  echo "Installing clients of Python…"
  python3 -m venv "$clients"
  "$clients/bin/pip" install --quiet 'psycopg[binary]>=3.1,<4' 'asyncpg>=0.29,<1' 'influxdb>=5.3,<6' 'influxdb-client>=1.50,<2' 'opentsdb-py>=0.6,<1' \
    'sqlalchemy>=2,<3' 'alembic<2' 'django>=5.2,<6' 'pyarrow<30' brotli lz4 python-snappy zstandard 'moto[server,s3]>=5,<6'
fi
export CNOSDB_CLIENTS_PYTHON=$clients/bin/python
# One feature set for binaries and tests, so that nothing is built twice.
cargo build --locked --workspace --all-targets
cargo test --locked --workspace "$@"
