"""Opens what a released version stored: `unpack ARCHIVE FOLDER`; `restore`, `ask` or `change` with `URL VERSION_FOLDER`."""

import itertools
import json
import pathlib
import re
import sys
import tarfile

import psycopg
from psycopg import errors

# The versions whose answers have nanoseconds.
WITH_NANOSECONDS = ("6eabc9d", "e787d320")
# The bodies of functions are not rewritten, so their `last` and `time_bucket` follow TimescaleDB.
CHANGED_ANSWERS = {"functions of an ordinary tenant": [["2020-10-25 03:30:00+00", "4", "t  1.50 0.3 5.5"]]}
UNIT_SECONDS = {"year": 31_557_600, "month": 2_630_016, "day": 86_400, "d": 86_400, "h": 3_600, "m": 60, "s": 1}


def unpack(archive, folder):
    with tarfile.open(archive) as data:
        # The Python of Debian 12 has no filters.
        data.extraction_filter = getattr(tarfile, "data_filter", None)
        data.extractall(folder)


def restore(url, _folder):
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("VERIFY BACKUP FROM 'archive'")
        connection.execute("RESTORE ALL FROM 'archive'")
        connection.execute("ALTER SYSTEM RESUME")


def text_rows(connection, query):
    """Returns each value as the server writes it in the text format, and None for NULL."""
    result = connection.execute(query, prepare=False).pgresult
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    return [[None if value is None else value.decode() for value in row] for row in rows]


def connect_as(url, role, database):
    """Connects as a role of an instance in PostgreSQL mode."""
    return psycopg.connect(url, user=role, password=f"correct-horse-{role}", dbname=database, autocommit=True)


def in_seconds(text):
    """Replaces each duration, such as `11months 30days 3h 50m 24s`, by its length."""

    def length(duration):
        parts = re.findall(r"(\d+)([a-z]+)", duration[0])
        return f"{sum(int(count) * UNIT_SECONDS[unit.removesuffix('s') or 's'] for count, unit in parts)}s"

    return re.sub(r"\d+[a-z]+( \d+[a-z]+)*", length, text)


def differences(url, folder, names=None):
    """Returns how the answers to some questions, or to all, differ from those of the version that stored the rows."""
    folder, found = pathlib.Path(folder), []
    questions, answers = (json.loads((folder / f"{name}.json").read_text()) for name in ("questions", "answers"))
    settings = "SET timezone = 'UTC'"
    if folder.name in WITH_NANOSECONDS:
        settings += "; SET timestamp_precision = 9"
    with psycopg.connect(url, autocommit=True) as connection:
        # Until then, the time since the data was stored may be a wrong clock, and rows past their TTL stay visible.
        connection.execute("ALTER SYSTEM CONFIRM CLOCK")
        connection.execute(settings)
        for name in names or questions:
            question, wanted = questions[name], CHANGED_ANSWERS.get(name, answers[name])
            try:
                if folder.name in ("6eabc9d", "6a1771a"):
                    rows = [[str(value) for value in row] for row in connection.execute(question).fetchall()]
                elif login := re.match(r"(\w+)@(\w+): ", question):
                    with connect_as(url, login[1], login[2]) as other:
                        other.execute(settings)
                        rows = text_rows(other, question[login.end() :])
                else:
                    rows = text_rows(connection, question)
            except psycopg.Error as error:
                found.append(f"{name}: {error}")
                continue
            if name == "databases":
                rows, wanted = ([[row[0], *map(in_seconds, row[1:])] for row in side] for side in (rows, wanted))
            if rows != wanted:
                row, other = next(pair for pair in itertools.zip_longest(rows, wanted) if pair[0] != pair[1])
                found.append(f"{name}: {row} instead of {other}")
    return found


def ask(url, folder):
    """Compares the answers with those of the version that stored the rows."""
    found = differences(url, folder)
    assert not found, "\n".join(found)
    ann = url.replace("root@", "ann:correct-horse-1@")
    with psycopg.connect(ann, autocommit=True) as connection:
        assert connection.execute("SELECT count(*) FROM plant.machine").fetchone()[0] > 0
        try:
            connection.execute("SELECT count(*) FROM coarse.meter")
        except psycopg.errors.InsufficientPrivilege:
            return
        sys.exit("ann reads what she may not")


def change(url, folder):
    """Writes, deletes and compacts, and looks whether all is as it must be then."""
    with psycopg.connect(url, autocommit=True) as connection:

        def count(condition="true"):
            return connection.execute(f"SELECT count(*) FROM plant.machine WHERE {condition}").fetchone()[0]

        before, deleted = count(), count("unit = 'u3'")
        for number in range(3):
            values = f"('2024-01-01T00:00:0{number}Z', 'north', 'l0', 'new', {number})"
            connection.execute(f"INSERT INTO plant.machine (time, site, line, unit, cycles) VALUES {values}")
        connection.execute("DELETE FROM plant.machine WHERE unit = 'u3'")
        for _ in range(2):
            assert (count(), count("unit = 'u3'"), count("unit = 'new'")) == (before - deleted + 3, 0, 3)
            connection.execute("COMPACT DATABASE plant")
        if "sensors" in json.loads((pathlib.Path(folder) / "questions.json").read_text()):
            keeps_constraints(connection)
            continues_sequences(connection)
            keeps_privileges(url)


def assert_equal(found, wanted):
    assert found == wanted, f"{found} instead of {wanted}"


def refused(connection, error, statement):
    try:
        connection.execute(statement)
    except error:
        return
    sys.exit(f"not refused: {statement}")


def keeps_constraints(connection):
    for error, statement in [
        (errors.UniqueViolation, "INSERT INTO app.site (id, name) VALUES (1, 'new')"),
        (errors.UniqueViolation, "INSERT INTO app.site (name) VALUES ('site 1')"),
        (errors.UniqueViolation, "INSERT INTO app.sensor (site, label) VALUES (1, 'LABEL 3000')"),
        (errors.CheckViolation, "INSERT INTO app.site (name, floors) VALUES ('cellar', 0)"),
        (errors.NotNullViolation, "INSERT INTO app.site (name, country) VALUES ('nowhere', NULL)"),
        (errors.ForeignKeyViolation, "INSERT INTO app.sensor (site) VALUES (999)"),
        (errors.InvalidTextRepresentation, "INSERT INTO app.sensor (site, state) VALUES (1, 'lost')"),
        (errors.NotNullViolation, "INSERT INTO plant.orders (time, amount) VALUES ('2024-01-01', 1)"),
    ]:
        refused(connection, error, statement)
    of_site = "SELECT count(*) FROM app.sensor WHERE site = 100"
    assert connection.execute(of_site).fetchone()[0] > 0
    connection.execute("DELETE FROM app.site WHERE id = 100")
    assert connection.execute(of_site).fetchone()[0] == 0
    insert = "INSERT INTO plant.keyed (time, device, port) VALUES ('2024-01-01', 'new', 1) RETURNING watts, remark"
    assert connection.execute(insert).fetchone() == (1.5, "none")


def continues_sequences(connection):
    last_id, last_ticket = connection.execute("SELECT max(id), max(ticket) FROM app.sensor").fetchone()
    (site,) = connection.execute("INSERT INTO app.site (name) VALUES ('new') RETURNING id").fetchone()
    insert = "INSERT INTO app.sensor (site) VALUES (%s) RETURNING id, ticket, state"
    new_id, ticket, state = connection.execute(insert, [site]).fetchone()
    assert site > 13 and new_id > last_id and ticket > last_ticket and ticket % 5 == 0 and state == "good"


def keeps_privileges(url):
    with psycopg.connect(url.replace("root@", "bob:correct-horse-2@"), autocommit=True) as bob:
        assert bob.execute("UPDATE app.sensor SET alarm = 1 WHERE id = 3000").rowcount == 1
        refused(bob, errors.InsufficientPrivilege, "DELETE FROM app.site")
    with psycopg.connect(url, user="eve", password="correct-horse-3", dbname="acme", autocommit=True) as eve:
        assert eve.execute("SELECT count(*) FROM t").fetchone()[0] > 0
        eve.execute("INSERT INTO names VALUES ('new', 'row')")


if __name__ == "__main__":
    {"unpack": unpack, "restore": restore, "ask": ask, "change": change}[sys.argv[1]](*sys.argv[2:])
    print("ok")
