"""PostGIS, earthdistance and ltree give the recorded answers of PostGIS.

    geography.py BINARY             compares with geography.jsonl
    geography.py BINARY URL         compares many more shapes with the PostGIS at that URL
    geography.py record URL         writes geography.jsonl
"""

import contextlib
import json
import math
import random
import subprocess
import sys
from pathlib import Path

import psycopg
import servers

LINES = [line for line in Path(__file__).with_suffix(".sql").read_text().splitlines() if line and not line.startswith("--")]
RECORD = Path(__file__).with_suffix(".jsonl")
RECORDED_PAIRS, LIVE_PAIRS = 150, 6000
# A millimetre for each kilometre, and that of one kilometre for shorter distances.
TOLERANCE = {"rel_tol": 1e-6, "abs_tol": 1e-6}
OWN_TYPES = ("geometry", "geography", "cube", "ltree")
MEASURES = """SELECT k, ST_Distance(a, b) / 1000, ST_Distance(a, b, false) / 1000, ST_Intersects(a, b), ST_DWithin(a, b, metres),
    (ST_Length(a) + ST_Perimeter(a)) / 1000, ST_Area(a) / 1e6, ST_GeoHash(ST_StartPoint(a::geometry), 14),
    CASE WHEN ST_IsValid(a::geometry) AND ST_IsValid(b::geometry) THEN ST_Distance(a::geometry, b::geometry) END
    FROM pairs ORDER BY k"""
WITH_PARAMETERS = [
    ("SELECT k FROM sites WHERE at = %s", ["POINT(3 1)"]),
    ("SELECT k FROM sites WHERE ST_DWithin(at, ST_Point(%s, %s), %s)", [13, 52.0, 100000]),
    ("SELECT k FROM shapes WHERE k < 8 AND ST_Within(g, %s) ORDER BY k", ["POLYGON((0 0,2 0,2 2,0 2,0 0))"]),
    ("SELECT k FROM sites WHERE path ~ %s OR path ~ lquery(%s::varchar) ORDER BY k", ["*.door", "plant"]),
    ("UPDATE sites SET spot = %s WHERE k = 1 RETURNING spot", [bytes.fromhex("0101000000" + "000000000000F03F" * 2)]),
]


def moved(place, angle, bearing):
    """Returns the longitude and latitude at an angle from a place, all in radians."""
    lon, lat = place
    up, north, east = math.cos(angle), math.sin(angle) * math.cos(bearing), math.sin(angle) * math.sin(bearing)
    x, z = up * math.cos(lat) - north * math.sin(lat), up * math.sin(lat) + north * math.cos(lat)
    return math.remainder(lon + math.atan2(east, x), math.tau), math.atan2(z, math.hypot(x, east))


def shape(rng, near, size):
    centre = moved(near, size * rng.uniform(0, 1.5), rng.uniform(0, math.tau))

    def path(radius, is_closed=False):
        places = [moved(centre, radius * rng.uniform(0.5, 1), (at + rng.random()) * math.tau / 7) for at in range(7)]
        texts = [f"{math.degrees(lon):.7f} {math.degrees(lat):.7f}" for lon, lat in places[:: rng.choice([1, -1])]]
        return ",".join(texts + texts[:is_closed])

    point, ring = f"POINT({path(size).split(',')[0]})", path(size, True)
    others = [f"LINESTRING({path(size)})", f"MULTIPOINT({path(size)})", f"POLYGON(({ring}))"]
    return rng.choice([point, point, *others, f"POLYGON(({ring}),({path(size / 4, True)}))"])


def pairs(count):
    """Yields shapes of 100 m to 1,000 km. A third lie at a pole, and a third on the date line."""
    rng = random.Random(4326)
    for key in range(count):
        lon, lat, size = rng.uniform(-3, 3), rng.uniform(-1.4, 1.4), 10 ** rng.uniform(-4.8, -0.8)
        near = [(lon, lat), (math.pi, lat), (lon, math.copysign(math.pi / 2, lat))][key % 3]
        yield key, shape(rng, near, size), shape(rng, near, size), round(size * 6e6)


def answer(db, statement, parameters=None):
    """Returns the rows, and the types and binary forms of those columns that have a type of an extension."""
    try:
        rows = db.execute(statement, parameters).pgresult
    except psycopg.Error as error:
        return [[error.sqlstate, str(error)]]

    def cell(row, at):
        text = rows.get_value(row, at)
        return None if text is None else float(f"{float(text):.10g}") if rows.ftype(at) == 701 else text.decode()

    found = [[cell(row, at) for at in range(rows.nfields)] for row in range(rows.ntuples)]
    if statement.startswith("SELECT") and any(rows.ftype(at) > 10000 for at in range(rows.nfields)):
        names = dict(db.execute(f"SELECT oid, typname FROM pg_type WHERE typname IN {OWN_TYPES}"))
        sent = db.execute(statement, parameters, binary=True).pgresult
        own = [at for at in range(sent.nfields) if sent.ftype(at) in names]
        found.append([f"{names[sent.ftype(at)]} {(sent.get_value(0, at) or b'').hex()}" for at in own])
    return found


def observed(db, count, is_judge=False):
    for line in LINES:
        if line[0].isdigit():
            state, *rest = (answer(db, line[6:]) or [[None]])[0]
            yield line, [[line[:5] if is_judge and rest else state]]
        else:
            yield line, (found := answer(db, line))
            # Later runs use the cached plan.
            assert not line.startswith("SELECT") or found == answer(db, line) == answer(db, line), line
    for statement, parameters in WITH_PARAMETERS * 3:
        yield statement, answer(db, statement, parameters)
    sent = db.pgconn.exec_params(b"SELECT at, place, path FROM sites WHERE k = 1", [], result_format=1)
    query, values = b"SELECT k FROM sites WHERE at = $1 AND place = $2 AND path = $3", [sent.get_value(0, at) for at in range(3)]
    for types in None, [sent.ftype(at) for at in range(3)]:
        yield "binary parameters", [[db.pgconn.exec_params(query, values, types, [1] * 3).ntuples]]
    for form in "text", "binary":
        with db.cursor().copy(f"COPY sites TO STDOUT (FORMAT {form})") as copy:
            rows = b"".join(map(bytes, copy))
        db.execute("DELETE FROM sites")
        with db.cursor().copy(f"COPY sites FROM STDIN (FORMAT {form})") as copy:
            copy.write(rows)
        yield f"COPY as {form}", answer(db, "SELECT * FROM sites ORDER BY k")
    db.execute("CREATE TABLE pairs (k int PRIMARY KEY, a geography, b geography, metres int)")
    with db.cursor().copy("COPY pairs FROM STDIN") as copy:
        for pair in pairs(count):
            copy.write_row(pair)
    for row in answer(db, MEASURES):
        yield f"pair {row[0]}", [row]


def judged(url, count):
    with psycopg.connect(url, autocommit=True) as admin, contextlib.ExitStack() as stack:
        admin.execute("CREATE DATABASE cnosdb_geography")
        stack.callback(admin.execute, "DROP DATABASE cnosdb_geography")
        db = stack.enter_context(psycopg.connect(url, dbname="cnosdb_geography", autocommit=True))
        return [rows for _, rows in observed(db, count, is_judge=True)]


def differences(found, expected):
    if [len(row) for row in found] != [len(row) for row in expected]:
        return [(found, expected)]
    cells = [pair for rows in zip(found, expected, strict=True) for pair in zip(*rows, strict=True)]
    return [(a, b) for a, b in cells if a != b and not (type(a) is type(b) is float and math.isclose(a, b, **TOLERANCE))]


def check_dumps(binary, url, db):
    """Both kinds of dumps keep PostGIS' types apart from the released GEOMETRY."""
    db.execute("CREATE TABLE fixes (old GEOMETRY(POINT, 0), new geometry(Point), at geography, TAGS(van))")
    db.execute("INSERT INTO fixes (time, van, old, new, at) VALUES (1, 'a', 'POINT(1 2)', 'POINT(1 2)', 'POINT(1 2)')")
    programs = servers.postgres_binaries()
    definitions = ["DESCRIBE TABLE fixes", "SHOW CREATE TABLE shapes", "SELECT moved('POINT(1 2)')"]
    rows = [f"SELECT * FROM {name} ORDER BY 1" for name in ("fixes", "sites", "near")]
    cli = [Path(binary).with_name("cnosdb-cli"), "-h", "127.0.0.1", "-p"]
    for is_own in False, True:
        dump = subprocess.check_output([*cli, str(db.info.port), "dump-ddl"] if is_own else [f"{programs}/pg_dump", "-Ox", url])
        with servers.cnosdb(binary) as other, psycopg.connect(other, autocommit=True) as restored:
            psql = [f"{programs}/psql", "-Xq", "-vON_ERROR_STOP=1", other]
            restore = [*cli, str(restored.info.port), "restore-dump-ddl", "-"] if is_own else psql
            subprocess.run(restore, input=dump, check=True, stdout=subprocess.DEVNULL)
            for query in definitions if is_own else definitions + rows:
                assert db.execute(query).fetchall() == restored.execute(query).fetchall(), (is_own, query)


def main(binary, judge=None):
    if binary == "record":
        RECORD.write_text("".join(json.dumps(rows) + "\n" for rows in judged(judge, RECORDED_PAIRS)))
        return
    count = LIVE_PAIRS if judge else RECORDED_PAIRS
    answers = judged(judge, count) if judge else [json.loads(line) for line in RECORD.read_text().splitlines()]
    with servers.cnosdb(binary) as url, psycopg.connect(url, autocommit=True) as db:
        is_right = True
        for (statement, found), expected in zip(observed(db, count), answers, strict=True):
            if wrong := differences(found, expected):
                is_right = False
                print(f"{statement:.100}\n    {wrong}")
        assert is_right
        check_dumps(binary, url, db)


if __name__ == "__main__":
    main(*sys.argv[1:])
