"""A node from its start to its stop: probes, the first statements, renewed certificates, the hand-over.

lifecycle.py BINARY [WORD]   runs the tests whose names have the word

CNOSDB_HAND_OVER_PAUSE_SECONDS bounds the pause of writes through another node while a leader stops.
"""

import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

import psycopg
import requests
from clusters import rows

#: The longest pause of writes while a leader stops. A busy machine misses any such limit, so only long runs set it.
PAUSE_SECONDS_MAX = float(os.environ.get("CNOSDB_HAND_OVER_PAUSE_SECONDS", "inf"))
IS_TIMED = PAUSE_SECONDS_MAX < float("inf")
#: How long each phase of that measurement lasts.
LINGER_SECONDS = 2 if IS_TIMED else 0
#: Longer than a fit heir of a lead may have been silent.
STALL_SECONDS = 2.1
POLL_SECONDS = 0.05


def until(is_done, seconds=90):
    deadline = time.monotonic() + seconds
    while not (result := is_done()):
        assert time.monotonic() < deadline, f"not within {seconds} s"
        time.sleep(POLL_SECONDS)
    return result


class Server:
    """A process whose ports are known before it is ready."""

    def __init__(self, stack, settings="", **environment):
        self.stack, self.environment, self.process, self.arguments = stack, environment, None, []
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "settings").write_text(settings.replace("FOLDER", str(self.folder)))
        self.ports = {name: self.reserve_port() for name in ["pg", "http", "status", "rpc"]}
        stack.callback(self.kill)

    def reserve_port(self):
        reserved = self.stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return reserved.getsockname()[1]

    def address(self, port):
        return f"127.0.0.1:{self.ports[port]}"

    def join(self, *seeds, roles="meta,data,query"):
        (self.folder / "secret").write_text("s" * 32)
        self.arguments += ["--rpc-addr", self.address("rpc"), "--cluster-secret-file", self.folder / "secret", "--roles", roles]
        self.arguments += [f"--join={seed.address('rpc')}" for seed in seeds] or ["--found"]
        return self

    def start(self, ports=("pg", "http", "status")):
        command = [BINARY, "run", "--data-dir", self.folder / "data", "--config", self.folder / "settings", *self.arguments]
        command += [f"--{port}-addr={self.address(port)}" for port in ports]
        with open(self.folder / "log", "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, **self.environment})
        return self

    def ready(self):
        def is_ready():
            assert self.process.poll() is None, self.log()
            return self.probe("ready")[0] == 200

        until(is_ready)
        return self

    def refusal_to_start(self):
        assert self.start().process.wait(30) == 1, self.log()
        return self.log()

    def probe(self, name):
        try:
            answer = requests.get(f"http://{self.address('status')}/health/{name}", timeout=30)
        except requests.ConnectionError:
            return None, ""
        return answer.status_code, answer.text

    def metrics(self):
        text = requests.get(f"http://{self.address('status')}/metrics").text.replace("{}", "")
        return {name: float(value) for name, value in re.findall(r"^cnosdb_(.*) (\S+)$", text, re.MULTILINE)}

    def connect(self, **options):
        db = psycopg.connect(host="127.0.0.1", port=self.ports["pg"], user="root", dbname="cnosdb", autocommit=True, **options)
        self.stack.callback(db.close)
        return db

    def refusal(self, **options):
        """Returns why a login fails; an empty text if it does not."""
        try:
            self.connect(**options).close()
        except psycopg.OperationalError as error:
            return str(error)
        return ""

    def cli(self, *arguments, host="127.0.0.1"):
        command = [pathlib.Path(BINARY).with_name("cnosdb-cli"), "-h", host, "-p", str(self.ports["pg"]), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False, env={"PGPASSWORD": "secret"})

    def passes_health_check(self):
        return self.cli("ready").returncode == 0

    def log(self):
        return (self.folder / "log").read_text()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def ends_well(self):
        assert self.process.wait(90) == 0, self.log()


def three_nodes(stack, last_roles="meta,data,query", settings=""):
    first = Server(stack, settings).join().start().ready()
    others = [Server(stack, settings).join(first, roles=roles).start().ready() for roles in ["meta,data,query", last_roles]]
    return [first, *others]


@contextlib.contextmanager
def stalled(nodes: list[Server]) -> Iterator[None]:
    """Runs its block once the nodes have stood still for a while, as they may on a busy machine."""
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    time.sleep(STALL_SECONDS)
    yield
    time.sleep(2 * POLL_SECONDS)
    for node in nodes:
        node.process.send_signal(signal.SIGCONT)


def sqlstate_of(db, statement):
    try:
        db.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate or "closed"
    return None


def make_certificate(folder, name, days):
    """Writes NAME.pem and NAME.key, and returns the certificate in DER."""
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", str(days)]
    command += ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    command += ["-subj", "/CN=server", "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem"]
    subprocess.run(command, check=True, capture_output=True)
    return ssl.PEM_cert_to_DER_cert((folder / f"{name}.pem").read_text())


def link(folder, name, target):
    (folder / "link").symlink_to(target)
    (folder / "link").replace(folder / name)


def test_alone_a_node_that_waits_for_its_cluster_is_live_and_refuses_clients(stack):
    first = Server(stack).join()
    node = Server(stack).join(first).start()
    until(lambda: node.probe("live")[0] == 200)
    assert until(lambda: re.search("starting up", node.refusal()))
    answer = requests.post(f"http://{node.address('http')}/write", b"air t=1\n" * 1000)
    assert (answer.status_code, answer.json()["sqlstate"], answer.headers["Retry-After"]) == (503, "57P03", "1")
    status, reason = node.probe("ready")
    assert status == 503 and "catalog" in reason and node.metrics()["ready"] == 0
    assert not node.passes_health_check()
    first.start()
    assert node.ready().passes_health_check() and node.connect().execute("SELECT 1").fetchone() == (1,)


def test_alone_without_a_status_port_clients_wait_for_the_start(stack: contextlib.ExitStack) -> None:
    first = Server(stack).join()
    node = Server(stack).join(first).start(ports=["pg", "http"])
    # The time limit is longer than that after which a node with a status port refuses.
    until(lambda: "timeout" in node.refusal(connect_timeout=2), seconds=30)
    first.start()
    assert node.connect().execute("SELECT 1").fetchone() == (1,)


def test_alone_a_stop_ends_idle_sessions_and_waits_for_transactions(stack):
    node = Server(stack, "[shutdown]\nseconds = 600").start().ready()
    idle, busy, stuck = node.connect(), node.connect(), node.connect()
    idle.execute("CREATE TABLE air (t DOUBLE) USING series")
    busy.execute("BEGIN; INSERT INTO air VALUES (now(), 1)")
    stuck.execute("BEGIN; INSERT INTO air VALUES (now(), 2)")
    node.process.terminate()
    until(lambda: "shutting down" in node.refusal())
    assert node.probe("ready") == (503, "stopping\n") and node.probe("live")[0] == 200
    assert until(lambda: sqlstate_of(idle, "SELECT 1")) in ("57P01", "closed")
    busy.execute("COMMIT")
    assert stuck.execute("SELECT count(*) FROM air").fetchone() == (2,)
    node.process.terminate()
    node.ends_well()
    assert "a second signal" in node.log()
    assert node.start().ready().connect().execute("SELECT t FROM air").fetchall() == [(1,)]


def test_alone_a_stop_waits_for_a_request_but_no_longer_than_its_setting(stack):
    node = Server(stack, "[shutdown]\nseconds = 600").start().ready()
    with socket.create_connection(("127.0.0.1", node.ports["http"])) as sender:
        sender.sendall(b"POST /write?db=public HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 7\r\n\r\n")
        assert b" 100 " in sender.recv(1000)
        node.process.terminate()
        until(lambda: "shutting down" in node.refusal())
        sender.sendall(b"air t=1")
        assert b" 204 " in sender.recv(1000)
    node.ends_well()
    (node.folder / "settings").write_text("[shutdown]\nseconds = 0")
    node.start().ready().connect().execute("BEGIN")
    node.process.terminate()
    node.ends_well()
    assert "shutdown.seconds are over" in node.log()


def test_alone_a_renewed_certificate_is_used_and_a_bad_one_is_not(stack):
    def shown():
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("127.0.0.1", node.ports["http"])))

    def login(name):
        return node.connect(password="secret", sslmode="verify-ca", sslrootcert=node.folder / f"{name}.pem", channel_binding="require")

    settings = "[security]\ncertificate = 'FOLDER/tls.pem'\nprivate_key = 'FOLDER/tls.key'\nrequire_tls = true"
    node = Server(stack, settings, CNOSDB_ROOT_PASSWORD="secret")
    # The second expires after 2049, which certificates write in another form.
    old, new = make_certificate(node.folder, "old", 2), make_certificate(node.folder, "new", 20_000)
    link(node.folder, "tls.pem", "old.pem")
    link(node.folder, "tls.key", "new.key")
    assert "security.certificate" in node.refusal_to_start()
    link(node.folder, "tls.key", "old.key")
    node.start().ready()
    session = login("old")
    assert "requires TLS" in node.refusal(password="secret", sslmode="disable") and node.passes_health_check()
    assert round(node.metrics()["certificate_expiry_seconds"] / 86_400) == 2

    link(node.folder, "tls.pem", "new.pem")
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "the old certificate stays in use" in node.log())
    assert shown() == old and login("old")
    link(node.folder, "tls.key", "new.key")
    until(lambda: shown() == new)
    assert login("new") and session.execute("SELECT 1").fetchone() == (1,)
    assert round(node.metrics()["certificate_expiry_seconds"] / 86_400) == 20_000


def test_alone_our_client_encrypts_and_checks_the_certificate_as_it_is_told(stack):
    def said(*options, **host):
        done = node.cli(*options, "-c", "SELECT 6 * 7", **host)
        return done.stdout + done.stderr

    node = Server(stack).start().ready()
    assert "offers no TLS" in said("--sslmode=require")
    node = Server(stack, "[security]\ncertificate = 'FOLDER/own.pem'\nprivate_key = 'FOLDER/own.key'\nrequire_tls = true")
    for name in ["own", "other"]:
        make_certificate(node.folder, name, 2)
    node.start().ready()
    verified = ["--sslmode=verify-full", f"--sslrootcert={node.folder}/own.pem"]
    assert "requires TLS" in said("--sslmode=disable") and " 42" in said() and " 42" in said("--sslmode=require") and " 42" in said(*verified)
    assert "not valid for name" in said(*verified, host="localhost")
    assert "invalid peer certificate" in said("--sslmode=verify-full", f"--sslrootcert={node.folder}/other.pem")
    assert " 42" in said(verified[1])
    assert " 42" in said("--sslmode=allow") and " 42" in said("--sslmode=prefer")
    for mode in "--sslmode=require", "--sslmode=verify-ca":
        assert " 42" in said(mode, verified[1], host="localhost")
        assert "invalid peer certificate" in said(mode, f"--sslrootcert={node.folder}/other.pem")


def test_alone_wrong_settings_stop_the_start_with_their_names(stack):
    tls = "[security]\nrequire_tls = true\n"
    assert "security.certificate" in Server(stack, tls).refusal_to_start()
    with_telnet = tls + "certificate = 'a'\nprivate_key = 'b'\n[opentsdb]\naddr = '127.0.0.1:0'"
    assert "opentsdb.addr" in Server(stack, with_telnet).refusal_to_start()
    assert "init_sql" in Server(stack, "init_sql = 'FOLDER/missing'").refusal_to_start()
    assert "is empty" in Server(stack, CNOSDB_ROOT_PASSWORD_FILE=os.devnull).refusal_to_start()
    assert "only one" in Server(stack, CNOSDB_ROOT_PASSWORD_FILE=os.devnull, CNOSDB_ROOT_PASSWORD="a").refusal_to_start()


def test_alone_init_sql_goes_on_after_a_failure_and_runs_once(stack):
    node = Server(stack, "init_sql = 'FOLDER/init.sql'")
    script = """\ufeffCREATE DATABASE plant; SET search_path TO plant;\r
        CREATE TABLE steps (n integer PRIMARY KEY); INSERT INTO steps VALUES (1);
        BEGIN; INSERT INTO steps VALUES (2); SELECT 1 / (n - DIVISOR) FROM steps; COMMIT;"""
    (node.folder / "init.sql").write_text(script.replace("DIVISOR", "2"))
    assert re.search("init.sql: statement 7: .*22012", node.refusal_to_start())
    (node.folder / "init.sql").write_text(script.replace("DIVISOR", "9"))
    node.start().ready().kill()
    (node.folder / "init.sql").write_text(script + "INSERT INTO steps VALUES (3)")
    assert node.start().ready().connect().execute("SELECT n FROM plant.steps ORDER BY n").fetchall() == [(1,), (2,)]


def test_alone_the_first_password_comes_from_a_file(stack: contextlib.ExitStack) -> None:
    node = Server(stack)
    (node.folder / "password").write_text("\ufeffa secret\r\n")
    node.environment["CNOSDB_ROOT_PASSWORD_FILE"] = str(node.folder / "password")
    assert "authentication failed" in node.start().ready().refusal(password="wrong")
    assert not node.refusal(password="a secret")


def test_alone_a_scheduled_backup_has_metrics(stack):
    node = Server(stack, "[stores.good]\nurl = 'FOLDER/store'").start().ready()
    node.connect().execute("BACKUP ALL TO 'good' EVERY '1 hour'")
    assert node.metrics()['backup_interval_seconds{tenant="cnosdb",schedule="backup_all_to_good"}'] == 3600
    plain = requests.get(f"http://{node.address('status')}/metrics", headers={"Accept": "text/plain"})
    subprocess.run(["promtool", "check", "metrics"], input=plain.content, check=True)


def test_majority_a_node_that_has_lost_it_is_live_and_not_ready(stack):
    first, second, data_only = three_nodes(stack, last_roles="meta,data")
    first.connect().execute("CREATE DATABASE d WITH REPLICA 3; CREATE TABLE d.t (v BIGINT) USING series")
    first.connect().execute("INSERT INTO d.t VALUES (now(), 1)")
    metrics = data_only.metrics()
    assert metrics["ready"] == 1 and 0 < metrics["disk_free_bytes"] <= metrics["disk_size_bytes"]
    assert metrics["under_replicated_sets"] == metrics["meta_voters_silent"] == 0 and metrics['peer_rtt_seconds{peer="1"}'] > 0
    first.kill()
    second.kill()
    until(lambda: data_only.probe("ready")[0] == 503)
    assert data_only.probe("live")[0] == 200 and "data nodes" in data_only.probe("ready")[1]
    until(lambda: data_only.metrics()["meta_voters_silent"] == 2)
    assert data_only.metrics()["under_replicated_sets"] == 1
    first.start()
    data_only.ready()


def test_majority_a_retired_node_is_not_ready(stack: contextlib.ExitStack) -> None:
    first = Server(stack).join().start().ready()
    second = Server(stack).join(first).start().ready()
    first.connect().execute("ALTER NODE 2 RETIRE")
    until(lambda: second.probe("ready") == (503, "removed from the cluster\n"))


def test_hand_over_a_leader_gives_all_leads_away_before_it_stops(stack):
    def write():
        longest, last, count = 0, time.monotonic(), 0
        while not is_over.is_set():
            writer.execute(f"INSERT INTO d.t VALUES (now(), 'k{count}', {count})")
            longest, last, count = max(longest, time.monotonic() - last), time.monotonic(), count + 1
        return longest, count

    def leads(node):
        return sum(value for name, value in node.metrics().items() if name == "meta_leads" or 'role="leader"' in name)

    # With a long round trip, the stalls of a busy machine cause no elections.
    patience = "" if IS_TIMED else "[cluster]\nround_trip_ms = 300"
    nodes = three_nodes(stack, settings=f"[shutdown]\nseconds = 600\n{patience}")
    nodes.sort(key=lambda node: -node.metrics()["meta_leads"])
    leader, other, _ = nodes
    writer, reader, transaction, is_over = other.connect(), other.connect(), leader.connect(), threading.Event()
    writer.execute("CREATE DATABASE d WITH REPLICA 3 SHARD 6; CREATE TABLE d.t (v BIGINT, TAGS(k))")
    writer.execute("INSERT INTO d.t SELECT now(), n::text, -1 FROM generate_series(1, 60) AS g(n)")
    number = min(row["node_id"] for row in rows(reader, "SHOW NODES") if leader.address("rpc") in row.values())
    replica_set = rows(reader, "SHOW REPLICAS")[0]["replica_id"]
    reader.execute(f"REPLICA PROMOTE REPLICA_ID {replica_set} NODE_ID {number}")
    until(lambda: any('role="leader"' in name and value for name, value in leader.metrics().items()))
    # A leader that was elected within the last second takes longer to hand over.
    time.sleep(2 * LINGER_SECONDS)
    transaction.execute("BEGIN; INSERT INTO d.t SELECT now(), n::text, -2 FROM generate_series(1, 60) AS g(n)")
    if not IS_TIMED:
        # The first round of hand-overs finds no heir.
        with stalled(nodes[1:]):
            leader.process.terminate()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        writing = threads.submit(write)
        try:
            if IS_TIMED:
                leader.process.terminate()
            until(lambda: leads(leader) == 0)
            time.sleep(LINGER_SECONDS)
            transaction.execute("COMMIT")
            leader.ends_well()
            time.sleep(LINGER_SECONDS)
        finally:
            is_over.set()
    longest, count = writing.result()
    print(f"{count} writes, the longest pause {longest:.3f} s")
    assert longest < PAUSE_SECONDS_MAX
    writer.execute("INSERT INTO d.t SELECT now(), n::text, -3 FROM generate_series(1, 60) AS g(n)")
    # Ready means caught up, so its own replicas have all rows. But it cannot ask a leader that a busy machine holds up.
    returned = leader.start().ready().connect(options="-c read_from=unconfirmed")
    until(lambda: returned.execute("SELECT count(*) FROM d.t").fetchone() == (180 + count,), seconds=0 if IS_TIMED else 90)
    assert reader.execute("SELECT count(*) FROM d.t").fetchone() == (180 + count,)


if __name__ == "__main__":
    BINARY = sys.argv[1]
    tests = [test for name, test in list(globals().items()) if name.startswith("test_") and "".join(sys.argv[2:]) in name]
    assert tests
    for test in tests:
        with contextlib.ExitStack() as resources:
            test(resources)
    print("ok")
