#!/usr/bin/env python3
"""Workloads whose queries need few of their rows, beside DuckDB and TimescaleDB or PostgreSQL.

    bench/access_paths.py history|fleet|logs CNOSDB_BINARY… [--scale 1] [--timescaledb URL]

workloads.py has the method.
"""

import argparse

from workloads import START, Workload, arguments, measure


def history(scale: float) -> Workload:
    """States of 200 entities in an ordinary table with epoch seconds, as applications for PostgreSQL keep them."""
    rows = int(3e6 * scale)
    middle, end = 1_700_000_000 + rows, 1_700_000_000 + 2 * rows
    tables = {
        "states": (
            "id bigint PRIMARY KEY, entity int NOT NULL, clock bigint NOT NULL, value float8",
            f"i, hash(i) % 200, 1700000000 + 2 * i, hash(i, 1) % 10000 / 100 FROM range({rows}) AS r(i)",
        ),
        "entities": ("id int PRIMARY KEY, name text UNIQUE", "i, 'sensor' || i FROM range(205) AS r(i)"),
    }
    day = f"clock >= {middle} AND clock < {middle + 86400}"
    queries = {
        "oldest and newest": "SELECT min(clock), max(id) FROM states",
        "logbook": "SELECT name, clock, value FROM states JOIN entities e ON e.id = entity ORDER BY clock DESC LIMIT 10",
        "rows to purge": f"SELECT count(id) FROM (SELECT id FROM states WHERE clock < {middle} LIMIT 100) s",
        "unused entities": "SELECT id FROM entities e WHERE NOT EXISTS (SELECT 1 FROM states WHERE entity = e.id)",
        "day of an entity": f"SELECT clock, value FROM states JOIN entities e ON e.id = entity WHERE name = 'sensor7' AND {day} ORDER BY clock",
        "two entities": f"SELECT id FROM states WHERE entity = 1 AND {day} OR entity = 2 AND clock > {end - 86400}",
        "states at a time": f"SELECT DISTINCT ON (entity) entity, value FROM states WHERE clock < {middle} ORDER BY entity, clock DESC",
        "page": f"SELECT * FROM states WHERE (entity, clock) > (150, {middle}) ORDER BY entity, clock LIMIT 20",
        "listed rows": "SELECT s.* FROM states s JOIN (VALUES (17), (1700)) k (id) USING (id)",
        "hours of a day": f"SELECT entity, clock - clock % 3600, avg(value) FROM states WHERE {day} GROUP BY 1, 2",
        "rows of each entity": "SELECT entity, count(*) FROM states GROUP BY 1",
    }
    return Workload(tables, "entity", queries, time="clock", is_ordinary=True)


def fleet(scale: float) -> Workload:
    """A position of 2,000 vehicles every minute. One in twenty comes up to a day late."""
    tables = {
        "positions": (
            "ts timestamptz NOT NULL, vehicle int NOT NULL, x float8, y float8, speed float8",
            f"""{START} + to_milliseconds(i * 30 - if(hash(i) % 20 = 0, (hash(i, 1) % 1440)::int * 60000 + 7, 0)), i % 2000,
            hash(i, 2) % 100000 / 1e3, hash(i, 3) % 100000 / 1e3, hash(i, 4) % 130000 / 1e3 FROM range({int(4e6 * scale)}) AS r(i)""",
        ),
        "vehicles": ("id int PRIMARY KEY, depot int", "i, i % 50 FROM range(2000) AS r(i)"),
    }
    queries = {
        "two trips": "SELECT ts, x FROM positions WHERE vehicle = 1 AND ts < '2024-01-01 02:00:00' OR vehicle = 2 AND ts > '2024-01-01 20:00:00'",
        "listed days": "SELECT id, max(speed) FROM positions JOIN (VALUES (7, date '2024-01-01')) k (id, d) ON vehicle = id AND ts::date = d GROUP BY 1",
        "map": "SELECT DISTINCT ON (vehicle) vehicle, ts FROM positions ORDER BY vehicle, ts DESC",
        "fastest": "SELECT * FROM positions ORDER BY speed DESC LIMIT 10",
        "hours of a depot": "SELECT date_trunc('hour', ts), avg(speed) FROM positions JOIN vehicles ON id = vehicle WHERE depot = 3 GROUP BY 1",
        "visitors of a zone": "SELECT count(DISTINCT vehicle) FROM positions WHERE x BETWEEN 10 AND 11 AND y BETWEEN 20 AND 21",
    }
    return Workload(tables, "vehicle", queries)


def logs(scale: float) -> Workload:
    """Lines of 20 services, each with JSON attributes of its own."""
    tables = {
        "lines": (
            "ts timestamptz NOT NULL, service text NOT NULL, trace text, message text, attributes json",
            f"""{START} + to_milliseconds(i * 50), 'service' || hash(i) % 20, md5((i // 5)::text), 'request ' || md5(i::text) || ' done',
            json_object('user', 'u' || hash(i, 1) % 5000, 'status', if(hash(i, 2) % 100 = 0, 500, 200), 'n', i) FROM range({int(2e6 * scale)}) AS r(i)""",
        ),
    }
    queries = {
        "tail": "SELECT ts, message FROM lines WHERE service = 'service3' ORDER BY ts DESC LIMIT 100",
        "one trace": "SELECT ts, service, message FROM lines WHERE trace = md5('77')",
        "search": "SELECT ts, service, trace, message FROM lines WHERE message LIKE '%abcde%'",
        "one user": "SELECT ts, message FROM lines WHERE (attributes ->> 'user') = 'u7'",
        "errors by service": "SELECT service, count(*) FROM lines WHERE (attributes ->> 'status') = '500' GROUP BY 1",
        "lines by hour": "SELECT date_trunc('hour', ts), count(*) FROM lines GROUP BY 1",
    }
    return Workload(tables, "service", queries)


def main() -> None:
    workloads = {"history": history, "fleet": fleet, "logs": logs}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=workloads)
    wanted = arguments(parser)
    measure(workloads[wanted.workload](wanted.scale), wanted)


if __name__ == "__main__":
    main()
