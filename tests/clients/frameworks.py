#!/usr/bin/env python3
"""Runs frameworks that keep their own tables against CnosDB and against PostgreSQL, and compares what they report.

    frameworks.py BINARY               all of them; installs what they need
    frameworks.py BINARY FRAMEWORK …   those named

A framework is a program in frameworks/. It gets the URL of an empty database and an empty folder, checks its own
work, and prints what it has read back. Then pg_dump of its tables is restored into CnosDB and into PostgreSQL.
"""

import difflib
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import servers
from matrix import ENVIRONMENT, PSYCOPG, SECONDS_MAX, SQLALCHEMY, apt, npm, pip

HERE = Path(__file__).resolve().parent / "frameworks"
LARAVEL = ["php-cli", "php-pgsql", "php-illuminate-database", "php-illuminate-filesystem", "php-doctrine-dbal"]
GORM = ["golang-go", "golang-github-jackc-pgx-v4-dev", "golang-github-jinzhu-gorm-dev"]
PRISMA = ["prisma@6.19", "@prisma/client@6.19", "@prisma/adapter-pg@6.19"]
# What installs each framework and returns its command.
FRAMEWORKS = {
    "django": lambda: [pip(PSYCOPG, "django>=5.2,<6"), HERE / "with_django.py"],
    "sqlalchemy": lambda: [pip(PSYCOPG, SQLALCHEMY, "alembic<2"), HERE / "with_sqlalchemy.py"],
    "pandas": lambda: [pip(PSYCOPG, SQLALCHEMY, "pandas<4"), HERE / "with_pandas.py"],
    "knex": lambda: [npm("pg@8", "knex@3"), HERE / "with_knex.js"],
    "dbt": lambda: [pip(PSYCOPG, "dbt-core>=1.11,<1.12", "dbt-postgres<2"), HERE / "with_dbt.py"],
    "rails": lambda: apt("ruby-activerecord", "ruby-pg") or ["ruby", HERE / "with_rails.rb"],
    "laravel": lambda: apt(*LARAVEL) or ["php", HERE / "with_laravel.php"],
    "gorm": lambda: apt(*GORM) or ["go", "run", HERE / "with_gorm.go"],
    "sequelize": lambda: [npm("pg@8", "sequelize@6"), HERE / "with_sequelize.js"],
    "typeorm": lambda: [npm("pg@8", "typeorm@0.3"), HERE / "with_typeorm.js"],
    "drizzle": lambda: [npm("pg@8", "drizzle-orm@0.44", "drizzle-kit@0.31"), HERE / "with_drizzle.js"],
    "prisma": lambda: [npm("pg@8", *PRISMA), HERE / "with_prisma.js"],
    "duckdb": lambda: [pip("duckdb==1.5.5", "duckdb-extension-postgres-scanner==1.5.5"), HERE / "with_duckdb.py"],
    "postgres_fdw": lambda: [pip(PSYCOPG), HERE / "with_postgres_fdw.py"],
}
OWN = "relnamespace = 'public'::regnamespace"
DEFINITIONS = f"""
SELECT relname, relkind FROM pg_class WHERE {OWN} ORDER BY 1;
SELECT table_name, column_name, data_type, character_maximum_length, numeric_precision, numeric_scale, is_nullable,
  column_default, identity_generation FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, ordinal_position;
SELECT conname, contype, CASE WHEN contype <> 'c' THEN pg_get_constraintdef(oid) END FROM pg_constraint
  WHERE connamespace = 'public'::regnamespace ORDER BY 1;
SELECT sequencename, data_type, start_value, increment_by FROM pg_sequences ORDER BY 1;
"""


def run(*command, given=""):
    done = subprocess.run(command, input=given, env=os.environ | ENVIRONMENT, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
    return done.stdout


def psql(url, script):
    return run("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-f", "-", url, given=script)


def tenant(url, name):
    psql(url, f"CREATE TENANT {name}")
    url = url.replace("/cnosdb", f"/{name}")
    psql(url, "CREATE DATABASE IF NOT EXISTS public")
    return url


def database(url, name):
    psql(url, f"CREATE DATABASE {name}")
    return url.replace("/cnosdb", f"/{name}")


def same(what, found, wanted):
    lines = difflib.unified_diff(wanted.splitlines(), found.splitlines(), "wanted", "found", lineterm="")
    assert found == wanted, "\n".join([f"{what} differs", *lines])


def contents(url):
    """Returns the definitions, all rows, and the state of each sequence."""
    names = psql(url, f"SELECT quote_ident(relname), relkind FROM pg_class WHERE {OWN} AND relkind IN ('r', 'S') ORDER BY 1")
    names = [line.split("|") for line in names.splitlines()]
    rows = "".join(f"SELECT '{name}', {'*' if kind == 'r' else 'last_value, is_called'} FROM {name};" for name, kind in names)
    return psql(url, DEFINITIONS) + "\n".join(sorted(psql(url, rows).splitlines()))


def check(name, ours, theirs):
    command = FRAMEWORKS[name]()

    def report(url):
        with tempfile.TemporaryDirectory() as folder:
            return run(*command, url, folder) + psql(url, DEFINITIONS)

    source, judge = tenant(ours, name), database(theirs, name)
    with ThreadPoolExecutor() as pool:
        same(f"the report of {name}", *pool.map(report, [source, judge]))
    dump, wanted = run("pg_dump", source), contents(source)
    for copy in tenant(ours, f"{name}_copy"), database(theirs, f"{name}_copy"):
        psql(copy, dump)
        same(f"the dump of {name} in {copy}", contents(copy), wanted)
    moved = tenant(ours, f"{name}_moved")
    psql(moved, run("pg_dump", judge))
    same(f"PostgreSQL's dump of {name}", contents(moved), contents(judge))


def main(binary, *named):
    if not set(FRAMEWORKS).issuperset(named):
        sys.exit(f"frameworks are: {' '.join(FRAMEWORKS)}")
    with servers.cnosdb(binary) as ours, servers.postgres() as theirs:
        for name in named or FRAMEWORKS:
            check(name, ours, theirs)
            print(f"{name}: ok", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:]) if len(sys.argv) > 1 else sys.exit(__doc__)
