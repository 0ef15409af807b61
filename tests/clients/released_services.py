"""Runs the steps of released.py on a version that needs stores, a webhook and a second server, and checks those too.

released_services.py CNOSDB_BINARY VERSION_DIRECTORY data|archive|vault|dumps
"""

import contextlib
import http.server
import io
import itertools
import json
import pathlib
import sys
import tempfile
import threading

import brokers
import feed_kit
import node
import psycopg
import released
import released_dumps
import released_meanings
from psycopg import errors
from psycopg.rows import dict_row
from released import assert_equal, connect_as, refused, text_rows

WAIT_SECONDS_MAX = 180
SETTINGS = """
stores.cold.url = "{directory}/cold"
stores.archive.url = "{directory}/backup"
stores.vault = {{ url = "{directory}/vault", key_file = "{directory}/vault.key" }}
stores.locked = {{ url = "{directory}/cold/locked", key_file = "{directory}/vault.key" }}
receivers.ops = {{ kind = "webhook", url = "http://127.0.0.1:{webhook_port}/alerts", tenants = ["cnosdb"] }}
connections.cloud = {{ url = "cnosdb://{cloud_address}/public", tenants = ["cnosdb"] }}
"""


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        for alert in message["alerts"]:
            severity = alert["labels"].get("severity")
            self.server.alerts.append((alert["status"], severity, alert["annotations"]["summary"]))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Site:
    """A server on fresh copies of some archives, with its own webhook and its own destination for subscriptions."""

    def __init__(self, stack, binary, version, archives):
        self.stack, self.version = stack, version
        # From 0.4.0 on, the data has instances in PostgreSQL mode, and the database `works`.
        self.has_instances = "roles of an instance" in self.read_json("questions")
        # From 0.5.0 on, it has the database `terms`, and the tenants `north` and `south`.
        self.has_meanings = (version / "meanings.json").exists()
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        for archive in archives:
            released.unpack(version / f"{archive}.tar.xz", directory)
        webhook = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook))
        self.alerts = webhook.alerts = []
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        stack.callback(webhook.shutdown)
        self.cloud = stack.enter_context(node.started(binary))
        cloud_address = self.cloud.http.removeprefix("http://")
        settings = SETTINGS.format(directory=directory, webhook_port=webhook.server_port, cloud_address=cloud_address)
        if self.has_meanings:
            self.broker = brokers.Mosquitto(stack, "unused")
            for name in "plant", "broker":
                settings += f'connections.{name} = {{ url = "{self.broker.url}", tenants = ["cnosdb"] }}\n'
        (directory / "settings").write_text(settings)
        (directory / "vault.key").write_text("correct-horse-key-of-the-test-backups\n")
        self.server = node.Node(binary, directory)
        self.start()

    def start(self):
        self.server.start()
        self.stack.callback(self.server.process.wait)
        self.stack.callback(self.server.process.kill)
        self.db = self.stack.enter_context(self.server.connect())
        self.db.execute("ALTER SYSTEM CONFIRM CLOCK")

    def restart(self):
        self.db.close()
        self.server.stop()
        self.start()

    def read_json(self, name):
        return json.loads((self.version / f"{name}.json").read_text())

    def show(self, subject, *columns):
        rows = self.db.cursor(row_factory=dict_row).execute(f"SHOW {subject}", prepare=False)
        return sorted(tuple(row[column] for column in columns) for row in rows)

    def wait(self, ask, wanted=True):
        feed_kit.eventually(ask, wanted, lambda: f"{self.alerts}\n{self.server.log()[-3000:]}", WAIT_SECONDS_MAX)


def answers_also_after_a_restart(site):
    released.ask(site.server.url, site.version)
    keeps_logins(site)
    site.restart()
    released.ask(site.server.url, site.version)
    keeps_logins(site)
    assert_equal(site.show("SOURCES", "state"), [("disabled",)] * (1 + site.has_instances + 2 * site.has_meanings))


def keeps_logins(site):
    with site.server.connect(user="vera", password="correct-horse-7") as vera:
        assert_equal(text_rows(vera, "SELECT * FROM ledger.newest ORDER BY 1"), site.read_json("answers")["granted view"])
        for table in "ledger.accounts", "market.trades":
            refused(vera, errors.InsufficientPrivilege, f"SELECT * FROM {table}")
    site.server.connect(user="mirror", password="correct-horse-6").close()
    for token, table, status in [
        ("lasting", "plant.machine", 200),
        ("dated", "plant.machine", 200),
        ("lasting", "ledger.accounts", 403),
        ("dropped", "plant.machine", 401),
        ("expired", "plant.machine", 401),
    ]:
        headers = {"Authorization": f"Bearer correct-horse-token-that-is-named-{token}"}
        query = f"SELECT count(*) FROM {table}"
        site.server.post(status, "/api/v1/sql?db=plant", query, headers=headers, timeout=WAIT_SECONDS_MAX)


def takes_writes(site):
    released.change(site.server.url, site.version)
    changes_hypertables(site.db)
    changes_cold_rows(site.db)
    runs_triggers(site.db)
    notifies_the_webhook(site)
    if site.has_instances:
        keeps_privileges_of_instances(site.server.url)
        with connect_as(site.server.url, "miller", "mill") as miller:
            keeps_constraints_of_further_types(miller)
            runs_a_job_as_its_owner(site, miller)
            seals_further_chunks(site, miller)
        merges_a_late_row(site.db)
        refused(site.db, errors.CheckViolation, "INSERT INTO works.fixes (time, speed) VALUES ('2020-09-20', -1)")
        # The index reads the day first, whatever the writer's DateStyle.
        site.db.execute("INSERT INTO works.holidays VALUES (100, '30/01/2021')")
        refused(site.db, errors.UniqueViolation, "INSERT INTO works.holidays VALUES (101, '2021-01-30')")
    if site.has_meanings:
        released_meanings.check(site)


def keeps_privileges_of_instances(url):
    with connect_as(url, "wallboard", "mill") as wallboard:
        assert_equal(text_rows(wallboard, "SELECT sacks_of('ca'), count(*) FROM events"), [["1", "49"]])
        for statement in "SELECT * FROM store.sacks", "SELECT * FROM bookings", "DELETE FROM scales":
            refused(wallboard, errors.InsufficientPrivilege, statement)
    with connect_as(url, "probe", "mill") as probe:
        with probe.transaction(force_rollback=True):
            probe.execute("INSERT INTO scales VALUES ('2020-09-20', 'new', 1, 1)")
        for statement in "SELECT * FROM scales", "SELECT sacks_of('ca')":
            refused(probe, errors.InsufficientPrivilege, statement)
    for role in "former", "rival":
        with contextlib.suppress(psycopg.OperationalError), connect_as(url, role, "mill"):
            sys.exit(f"{role} can log in")


def keeps_constraints_of_further_types(miller):
    booking = "INSERT INTO bookings (silo, during) SELECT silo, during FROM bookings"
    for error, statement in [
        (errors.ExclusionViolation, booking),
        (errors.CheckViolation, "INSERT INTO kinds (id, w) VALUES (100, 101)"),
        (errors.CheckViolation, "INSERT INTO timed_kinds (at, w) VALUES (100, 101)"),
        (errors.CheckViolation, "INSERT INTO events VALUES ('2021-01-01', 'outside')"),
        (errors.UniqueViolation, "INSERT INTO kinds (id, e) VALUES (100, 'äDa')"),
        (errors.UniqueViolation, "INSERT INTO kinds (id, a) VALUES (100, '2001:db8:0::1/64')"),
        (errors.UniqueViolation, "INSERT INTO store.sacks (id, land) VALUES (1, 'de')"),
    ]:
        refused(miller, error, statement)


def runs_a_job_as_its_owner(site, miller):
    jobs = "timescaledb_information.jobs WHERE proc_name = 'sweep' AND scheduled"
    miller.execute(f"""SELECT alter_job(job_id, config => '{{"note": "again"}}', next_start => now()) FROM {jobs}""")
    site.wait(lambda: text_rows(miller, "SELECT who FROM sweeps WHERE note = 'again'"), [["miller"]])


def seals_further_chunks(site, miller):
    questions, answers = site.read_json("questions"), site.read_json("answers")
    of_power = ["stored and sealed view", "view of a view", "sealed values that cannot merge", "sealed readings"]
    of_scales = ["plain numerics, sealed too", "summaries of the Toolkit"]
    for db, table, names in (site.db, "works.power", of_power), (miller, "scales", of_scales):
        db.execute("SET timezone = 'UTC'")
        assert text_rows(db, f"SELECT drop_chunks('{table}', older_than => TIMESTAMPTZ '2020-09-19')")
        for name in names:
            assert_equal(text_rows(db, questions[name].removeprefix("miller@mill: ")), answers[name])


def merges_a_late_row(db):
    first_day = "SELECT sum(n), max(top) FROM works.days WHERE day = '2020-09-14'"
    rows, _ = db.execute(first_day).fetchone()
    # Without the option, a row within the sealed times counts as sent twice.
    db.execute("ALTER MATERIALIZED VIEW works.hours SET (late_rows = 'merge')")
    db.execute("INSERT INTO works.power (time, machine, kw) VALUES ('2020-09-14 23:59:59Z', 0, 500)")
    assert_equal(db.execute(first_day).fetchone(), (rows + 1, 500))


def changes_hypertables(db):
    trade = "INSERT INTO market.trades (ts, symbol, price, ticket) VALUES ('2020-09-17', '{}', {}, 'new')"
    refused(db, errors.ForeignKeyViolation, trade.format("unknown", 1))
    refused(db, errors.CheckViolation, trade.format("s0", 0))
    refused(db, errors.UniqueViolation, "INSERT INTO market.quotes (at, venue, bid) VALUES ('2020-10-01', 7, 1)")
    db.execute(trade.format("s0", 1))
    assert_equal(text_rows(db, "SELECT id > 8641, fee FROM market.trades WHERE ticket = 'new'"), [["t", "0.25"]])


def changes_cold_rows(db):
    db.execute("INSERT INTO frozen.oven (time, line, celsius) VALUES ('2020-09-14 00:00:45Z', 'l0', 7)")
    db.execute("DELETE FROM frozen.oven WHERE time = '2020-09-14 00:01Z'")
    first = "SELECT celsius FROM frozen.oven WHERE time < '2020-09-14 00:03Z' ORDER BY time"
    assert_equal(text_rows(db, first), [["0"], ["-1"], ["7"], ["-2"]])


def runs_triggers(db):
    journal = "SELECT what FROM ledger.journal ORDER BY id"
    before = text_rows(db, journal)
    update = "UPDATE ledger.accounts SET cents = {} WHERE id = 3 RETURNING version, euros"
    assert_equal(text_rows(db, update.format(303)), [["0", "3.03"]])
    assert_equal(text_rows(db, update.format(150)), [["1", "1.50"]])
    refused(db, errors.RaiseException, update.format(-1))
    db.execute("DELETE FROM ledger.accounts WHERE id = 4")
    # The trigger that would note the updates is disabled.
    assert_equal(text_rows(db, journal), [*before, ["STATEMENT DELETE it's"]])


def notifies_the_webhook(site):
    states = [("kept", "inactive")] * site.has_instances + [("rich", "firing"), ("silent", "pending")]
    states = sorted(states + [("gauged", "firing"), ("renamed", "firing")] * site.has_meanings)
    site.wait(lambda: site.show("ALERTS", "alert_name", "state"), states)
    # A new instance, because a server forgets the stored one once it is a day old.
    site.db.execute("UPDATE ledger.accounts SET owner = 'heir', cents = 1999 WHERE id = 20")
    site.wait(lambda: ("firing", "page", "heir has 1999") in site.alerts)
    site.db.execute("DELETE FROM ledger.accounts WHERE id = 20")
    site.wait(lambda: ("resolved", "page", "heir has 1999") in site.alerts)


def slot_messages(site):
    """Returns the messages of pgoutput up to the present end of the log."""
    ((end,),) = text_rows(site.db, "SELECT pg_current_wal_lsn()")
    high, low = (int(half, 16) for half in end.split("/"))
    with contextlib.closing(site.server.connect(user="mirror", password="correct-horse-6", replication="database")) as mirror:
        stream = mirror.pgconn
        result = stream.exec_(b"START_REPLICATION SLOT behind LOGICAL 0/0 (proto_version '1', publication_names 'changes')")
        assert result.status == psycopg.pq.ExecStatus.COPY_BOTH, result.error_message
        messages = []

        def reaches_end():
            stream.consume_input()
            while (received := stream.get_copy_data(1))[0] > 0:
                frame = bytes(received[1])
                if frame.startswith(b"w"):
                    # The header has a letter, two positions and a time.
                    messages.append(frame[25:])
                elif int.from_bytes(frame[1:9]) >= high << 32 | low:
                    return True
            assert received[0] == 0, stream.get_result().error_message
            return False

        site.wait(reaches_end)
        return messages


def decode_row(body):
    column_count = int.from_bytes(body.read(2))
    return [body.read(int.from_bytes(body.read(4))).decode() if body.read(1) == b"t" else None for _ in range(column_count)]


def slot_sends_its_changes(site):
    tables, changes = {}, {}
    for message in slot_messages(site):
        letter, table_id, body = chr(message[0]), message[1:5], io.BytesIO(message[5:])
        if letter == "R":
            tables[table_id] = b".".join(body.read().split(b"\0")[:2]).decode()
        elif letter in "IUD":
            # An update may have the old row before the new one.
            while body.read(1):
                row = decode_row(body)
            changes.setdefault(tables[table_id], []).append([letter, *row])
        else:
            assert letter in "BCY", message
    if site.has_instances:
        # This slot was read before, so a row that it sends again may follow a DELETE of its key.
        pairs = itertools.pairwise([*changes["edge.air"], []])
        changes["edge.air"] = [row for row, after in pairs if row[0] != "D" or after[:3] != ["I", *row[1:3]]]
    assert_equal(changes, site.read_json("slot"))


def subscription_delivers_its_changes(site):
    assert_equal(site.show("SUBSCRIPTIONS ON edge", "state"), [("disabled",)])
    site.db.execute("ALTER SUBSCRIPTION up ON edge ENABLE")
    with site.cloud.connect() as cloud:

        def delivered(query):
            with contextlib.suppress(errors.UndefinedTable):
                return text_rows(cloud, query)

        air = [["berlin", "a", "3"], ["berlin", "c", "4"]]
        site.wait(lambda: delivered("SELECT site, station, degrees FROM air ORDER BY degrees"), air)
        site.wait(lambda: delivered("SELECT site, station, height FROM stations"), [["berlin", "a", "11"]])
    site.wait(lambda: site.show("SUBSCRIPTIONS ON edge", "state", "gaps", "rejects"), [("running", "0", "0")])


def archive_goes_on_without_a_gap(site):
    def points(kind):
        found = site.show("RESTORE POINTS FROM 'archive'", "kind", "description")
        return [description or "" for found_kind, description in found if found_kind == kind]

    site.db.execute("CREATE TABLE ledger.marker (id int PRIMARY KEY)")
    site.wait(lambda: any("create table ledger.marker" in description for description in points("ddl")))
    assert_equal((points("first"), points("last")), ([""], [""]))
    # Starting from the released backup replays the logs of both versions, even if a schedule has taken a newer backup.
    backup = min((site.server.folder / "backup/backups").glob("*.json")).stem
    site.db.execute(f"RESTORE DATABASE ledger AS replayed FROM 'archive' BACKUP '{backup}' TO LATEST")
    for table in "accounts", "amounts", "eras", "journal", "marker":
        copy, original = (text_rows(site.db, f"SELECT * FROM {name}.{table} ORDER BY id") for name in ("replayed", "ledger"))
        assert_equal(copy, original)


def check_data(site):
    answers_also_after_a_restart(site)
    slot_sends_its_changes(site)
    subscription_delivers_its_changes(site)
    takes_writes(site)
    site.db.execute("RECOVER DATABASE shelved")
    assert_equal(text_rows(site.db, "SELECT count(*) FROM shelved.t"), [["1"]])
    # Last, because restoring a database loses the slot and makes a gap.
    archive_goes_on_without_a_gap(site)


def check_archive(site):
    site.db.execute("VERIFY BACKUP FROM 'archive'")
    site.db.execute("RESTORE ALL FROM 'archive' TO LATEST")
    site.db.execute("ALTER SYSTEM RESUME")
    answers_also_after_a_restart(site)
    takes_writes(site)


def check_vault(site):
    site.db.execute("VERIFY BACKUP FROM 'vault'")
    site.db.execute("RESTORE DATABASE ledger FROM 'vault'")
    accounts = [[f"owner {number}", str(101 * number)] for number in range(1, 21)]
    assert_equal(text_rows(site.db, "SELECT owner, cents FROM ledger.accounts ORDER BY id"), accounts)
    questions, answers = site.read_json("questions"), site.read_json("answers")
    # The backup is older than the last changes.
    for name, rows in {
        "wide timestamps": [row for row in answers["wide timestamps"] if row[0] != "6"],
        "free numerics": [["6", "1.50", None] if row[0] == "6" else row for row in answers["free numerics"]],
        "what triggers wrote": answers["what triggers wrote"][:1],
        "functions": answers["functions"],
    }.items():
        assert_equal(text_rows(site.db, questions[name]), rows)
    runs_triggers(site.db)


def main(binary, version, origin):
    checks, archives = {
        "data": ([check_data], ["data", "cold", "backup"]),
        "archive": ([check_archive], ["cold", "backup"]),
        "vault": ([check_vault], ["vault"]),
        "dumps": (released_dumps.CHECKS, ["dumps"]),
    }[origin]
    for check in checks:
        with contextlib.ExitStack() as stack:
            check(Site(stack, binary, pathlib.Path(version), archives))
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
