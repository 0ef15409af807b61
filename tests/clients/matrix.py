#!/usr/bin/env python3
"""Installs PostgreSQL's clients and runs each against CnosDB, and against PostgreSQL to prove the checks.

    matrix.py BINARY            all clients and examples; writes the results into docs/load/clients.md
    matrix.py BINARY CLIENT …   those named; one that cannot be installed is a failure

A client is a program in matrix/. It gets its name, the URL of the server and that of PostgreSQL, and prints the name of
each step that it has passed. It makes a table of its name and loads 100 rows: row i has the time 2026-01-01 plus i
seconds, the host h0 or h1, v = i / 2 and n = i.
"""

import functools
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from urllib.parse import urlsplit

import servers

HERE = Path(__file__).resolve().parent / "matrix"
PAGE = HERE.parents[2] / "docs/load/clients.md"
CACHE = Path.home() / ".cache/cnosdb/clients"
PYTHON = Path(os.environ.get("CNOSDB_CLIENTS_PYTHON", CACHE / "bin/python"))
STEPS = ["connect", "create", "load", "query", "reflect"]
SECONDS_MAX = 900
ENVIRONMENT = {
    "NODE_PATH": str(CACHE / "node/node_modules"),
    "CARGO_TARGET_DIR": str(CACHE / "rust"),
    "GO111MODULE": "off",
    "GOPATH": "/usr/share/gocode",
    "CGO_ENABLED": "0",
    "DEBIAN_FRONTEND": "noninteractive",
}


class NotInstalled(Exception):
    pass


def run(*command):
    try:
        return subprocess.run(command, env=os.environ | ENVIRONMENT, capture_output=True, text=True, timeout=SECONDS_MAX)
    except (OSError, subprocess.TimeoutExpired) as error:
        return subprocess.CompletedProcess(command, 1, "", str(error))


def install(*command):
    done = run(*command)
    if done.returncode:
        raise NotInstalled(done.stderr)


def apt(*packages):
    if run("dpkg", "-s", *packages).returncode:
        install("apt-get", "update", "-qq")
        install("apt-get", "install", "-y", "-qq", "--no-install-recommends", *packages)


@functools.cache
def pip(*packages):
    if not PYTHON.exists():
        install(sys.executable, "-m", "venv", CACHE)
    names = [re.match(r"[\w-]+", package)[0] for package in packages]
    if run(PYTHON, "-c", f"import importlib.metadata as m; [m.version(name) for name in {names}]").returncode:
        install(PYTHON, "-m", "pip", "install", "--quiet", *packages)
    return PYTHON


def npm(*packages):
    if not all((CACHE / "node/node_modules" / package.rsplit("@", 1)[0]).exists() for package in packages):
        install("npm", "install", "--prefix", CACHE / "node", "--ignore-scripts", "--no-audit", "--no-fund", *packages)
    return "node"


def java():
    apt("libpostgresql-jdbc-java", *([] if shutil.which("javac") else ["default-jdk-headless"]))
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar"]


def cargo(crate):
    install("cargo", "fetch", "--locked", "--manifest-path", crate / "Cargo.toml")
    return ["cargo", "run", "--quiet", "--locked", "--manifest-path", crate / "Cargo.toml"]


def python(*packages):
    return [pip(*packages), HERE / "python.py"]


def odbc():
    apt("odbc-postgresql", "libodbc2")
    return python("pyodbc<6")


PSYCOPG, ASYNCPG, SQLALCHEMY = "psycopg[binary]>=3.1,<4", "asyncpg>=0.29,<1", "sqlalchemy>=2,<3"
# The name, the title in the table, and what installs the client and returns its command.
CLIENTS = {
    "psql": ("psql 15, with all `\\d` commands", lambda: python()),
    "pgjdbc": ("pgjdbc 42", lambda: [*java(), HERE / "Jdbc.java"]),
    "psycopg2": ("psycopg 2", lambda: python("psycopg2-binary<3")),
    "psycopg3": ("psycopg 3", lambda: python(PSYCOPG)),
    "asyncpg": ("asyncpg", lambda: python(ASYNCPG)),
    "pg8000": ("pg8000", lambda: python("pg8000<2")),
    "sqlalchemy": ("SQLAlchemy 2: `create_all`, ORM, reflection", lambda: python(PSYCOPG, SQLALCHEMY)),
    "pandas": ("pandas: `to_sql`, `read_sql`", lambda: python(PSYCOPG, SQLALCHEMY, "pandas<4")),
    "adbc": ("ADBC", lambda: python("adbc-driver-postgresql<2", "pyarrow<30")),
    "odbc": ("psqlODBC", odbc),
    "node_pg": ("node-pg 8", lambda: [npm("pg@8"), HERE / "node.js"]),
    "postgres_js": ("postgres.js 3", lambda: [npm("postgres@3"), HERE / "node.js"]),
    "knex": ("knex 3", lambda: [npm("pg@8", "knex@3"), HERE / "node.js"]),
    "sequelize": ("Sequelize 6", lambda: [npm("pg@8", "sequelize@6"), HERE / "node.js"]),
    "tokio_postgres": ("tokio-postgres 0.7", lambda: cargo(HERE / "rust")),
    "sqlx": ("sqlx 0.8", lambda: cargo(HERE / "rust")),
    "postgres_fdw": ("postgres_fdw of PostgreSQL 15", lambda: python(PSYCOPG)),
}
# Programs that are not run: statements like theirs are, from matrix/tools.
TOOLS = ["Grafana", "DBeaver", "DataGrip", "pgAdmin", "Metabase", "Prisma", "Npgsql"]


def psql(url, sql):
    return run("psql", "-XAtc", sql, url).stdout.strip()


def client(name, ours, theirs):
    command = CLIENTS[name][1]()

    def passed(url):
        done = run(*command, name, url, theirs)
        steps = done.stdout.split()
        loaded = psql(url, f"SELECT count(*), sum(v), sum(n), max(time) FROM {name}")
        if "load" in steps and loaded != "100|2475|4950|2026-01-01 00:01:39+00":
            steps = STEPS[:2]
        elif done.returncode:
            steps = steps[: len(STEPS) - 1]
        if steps != STEPS:
            print(f"{name} on {'CnosDB' if url == ours else 'PostgreSQL'} (rows: {loaded}):\n{done.stderr}", file=sys.stderr)
        return len(steps)

    count = min(passed(theirs), passed(ours))
    return (["yes"] * count + ["FAILS"] + ["not run"] * len(STEPS))[: len(STEPS)]


def tool(name, ours, theirs):
    done = run(pip(PSYCOPG), HERE / "tools.py", name, ours, theirs)
    print(done.stderr, end="", file=sys.stderr)
    return [done.stdout.strip(), "FAILS" if done.returncode else "yes"]


def example_command(language, code, folder):
    """Installs what an example needs, and returns its command."""
    file = folder / f"Example.{language}"
    if language == "python":
        command = [pip(PSYCOPG, ASYNCPG), file]
    elif language == "js":
        command = [npm("pg@8"), file]
    elif language == "java":
        command = [*java(), file]
    elif language == "go":
        # Debian has version 4, in which the calls of the example are the same.
        apt("golang-go", "golang-github-jackc-pgx-v4-dev")
        code, command = code.replace("pgx/v5", "pgx/v4"), ["go", "run", file]
    elif language == "rust":
        shutil.copytree(HERE / "rust", folder, dirs_exist_ok=True)
        (folder / "examples").mkdir()
        file, command = folder / "examples/example.rs", [*cargo(folder), "--example", "example"]
    else:
        raise NotInstalled(f"this script has no toolchain for {language}")
    file.write_text(code)
    return command


def example(language, code, *urls):
    for url in urls:
        psql(url, "DROP TABLE IF EXISTS air")
        psql(url, "CREATE TABLE air (time timestamptz, station text, temperature float8, PRIMARY KEY (time, station))")
        assert "127.0.0.1:5432" in code, "an example names the address that is replaced"
        with tempfile.TemporaryDirectory() as folder:
            if language == "csharp":
                done = run(sys.executable, HERE / "npgsql.py", url)
            else:
                done = run(*example_command(language, code.replace(":5432", f":{urlsplit(url).port}"), Path(folder)))
        if done.returncode or "21.5" not in done.stdout or psql(url, "SELECT temperature FROM air") != "21.5":
            print(done.stdout, done.stderr, file=sys.stderr)
            return ["FAILS"]
    return ["its messages" if language == "csharp" else "yes"]


def paragraph(subject, header, results):
    """Lists the programs of one kind. The cells of a program follow it, unless they say "yes"."""
    items = []
    for title, cells in results:
        others = [f"{name}: {cell}" for name, cell in zip(header, cells, strict=False) if cell != "yes"]
        items.append(f"{title} [{', '.join(others)}]" if others else title)
    text = f"{subject}: {'; '.join(items)}."
    return f"\n{textwrap.fill(text, 120, break_on_hyphens=False)}\n"


def main(binary, *named):
    page = PAGE.read_text()
    examples = re.findall(r"^### ([^\n]+)\n\n```(\w+)\n(.*?)^```", page, re.M | re.S)
    clients = [(name, title, client, [name]) for name, (title, _) in CLIENTS.items()]
    tools = [(title.lower(), title, tool, [title.lower()]) for title in TOOLS]
    programs = [(language, title, example, [language, code]) for title, language, code in examples]
    kinds = [
        ("Clients that connect, create, load, query and reflect", STEPS, clients),
        ("Tools that are answered as by PostgreSQL", ["statements", "answers"], tools),
        ("Examples that run", ["run"], programs),
    ]
    known = {row[0] for _, _, rows in kinds for row in rows}
    if not known.issuperset(named):
        sys.exit(f"clients are: {' '.join(sorted(known))}")
    if not servers.postgres_binaries():
        apt("postgresql")
    text = ""
    with servers.cnosdb(binary) as ours, servers.postgres() as theirs:
        for subject, header, rows in kinds:
            results = []
            for name, title, check, arguments in rows:
                if named and name not in named:
                    continue
                try:
                    cells = check(*arguments, ours, theirs)
                except NotInstalled as error:
                    print(f"{name}: {error}", file=sys.stderr)
                    cells = ["not run"] * len(header)
                print(f"{title}: {', '.join(cells)}", flush=True)
                results.append((title, cells))
            text += paragraph(subject, header, results)
    if not named:
        page = PAGE.read_text()
        PAGE.write_text(re.sub(r"(?s)(?<=<!-- cargo xtask clients -->\n).*?(?=\n<!-- end -->)", lambda _: text, page))
    sys.exit("FAILS" in text or (bool(named) and "not run" in " ".join(text.split())))


if __name__ == "__main__":
    main(*sys.argv[1:]) if len(sys.argv) > 1 else sys.exit(__doc__)
