"""Restores the text dumps of a released version, each on an empty server. released_services.py runs this."""

import os
import re
import subprocess

import released
import released_meanings
from released import assert_equal

NOT_IN_PG_DUMP = {
    # The dump leaves out the rows of four large tables.
    "rows by unit",
    "some whole rows",
    "newest rows",
    "window states",
    "materialized view",
    "views",
    "cold rows",
    "late rows beside cold ones",
    "encrypted cold rows",
    # pg_dump knows neither the options of databases nor users.
    "databases",
    "sizes of databases",
    "roles",
    "members",
    # A restore refreshes snapshots.
    "snapshot with a schedule",
}
# A restore refreshes snapshots, gives new OIDs and numbers of jobs, and lists an owner's privileges first.
NOT_IN_PG_DUMPALL = {"snapshot", "jobs", "OIDs through a rewrite", "databases of an instance", "owners and grants"}


def run_client(site, *arguments, user="root", tenant="cnosdb"):
    command = [site.server.cli, "-h", "127.0.0.1", "-p", str(site.server.port), "-U", user, "-d", tenant, *arguments]
    environment = {**os.environ, "PGPASSWORD": f"correct-horse-{user}"}
    directory = site.server.folder / "dumps"
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    # The dump of an instance has the role `root`, which its superuser may not change.
    errors = [line for line in done.stderr.splitlines() if "ERROR" in line and 'alter role "root"' not in line]
    assert done.returncode == 0 and not errors, (arguments, errors, done.stderr[-1000:])


def answers(site, is_wanted):
    names = [name for name, question in site.read_json("questions").items() if is_wanted(name, question)]
    assert names
    assert_equal(released.differences(site.server.url, site.version, names), [])


def restores_pg_dump(site):
    run_client(site, "restore-pg-dump", "cnosdb.sql")
    answers(site, lambda name, question: name not in NOT_IN_PG_DUMP and not re.match(r"\w+@\w+: ", question))


def restores_definitions_and_rows(site):
    run_client(site, "restore-dump-ddl", "ddl.sql")
    for file, tenant in ("terms_rows.sql", "cnosdb"), ("north_rows.sql", "north"), ("south_rows.sql", "south"):
        run_client(site, "-f", file, tenant=tenant)
    site.db.execute("ALTER SYSTEM RESUME")
    run_client(site, "-c", "REFRESH MATERIALIZED VIEW open.payroll", tenant="north")
    site.db.execute("REFRESH MATERIALIZED VIEW terms.kept_mean")
    answers(site, lambda _, question: re.search(r"\b(terms|loose)\.", question))
    released_meanings.keeps_privileges_of_tenants(site)


def restores_an_instance(site):
    site.db.execute("CREATE TENANT first WITH mode = 'postgresql'")
    with site.server.connect(dbname="first") as instance:
        instance.execute("CREATE ROLE chief SUPERUSER LOGIN PASSWORD 'correct-horse-chief'")
    run_client(site, "-v", "ON_ERROR_STOP=0", "-f", "instance.sql", user="chief", tenant="first")
    answers(site, lambda name, question: name not in NOT_IN_PG_DUMPALL and re.match(r"\w+@(mill|bakery): ", question))


CHECKS = [restores_pg_dump, restores_definitions_and_rows, restores_an_instance]
