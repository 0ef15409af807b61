"""Alerts fire and resolve: through restarts, failures and a lost leader, and when those of Prometheus do.

    alerts.py CNOSDB_BINARY [CLASS]…

`BesidePrometheus` needs Debian's package prometheus-alertmanager to be installed.
"""

import contextlib
import datetime
import http.server
import json
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest

import node
import remote
import requests
import servers
from authorities import Authority, TokenService
from clusters import rows
from pods import PodTest, eventually, main, start


class Inbox(http.server.ThreadingHTTPServer):
    """A receiver that keeps the messages which it has answered with success."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            message, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.status
            self.server.asked.add((self.path, self.headers["Authorization"]))
            if status == 200:
                self.server.messages.append(message)
            self.send_response(status)
            self.send_header("Location", f"{self.server.url}/elsewhere")
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, test):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url, self.status, self.messages, self.asked = f"http://127.0.0.1:{self.server_port}", 200, [], set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def alerts(self):
        return [alert for message in self.messages for alert in message["alerts"]]

    def events(self):
        return [(alert["labels"]["station"], alert["status"]) for alert in self.alerts()]


def receiver(name, kind, url, more=""):
    return f'[receivers.{name}]\nkind = "{kind}"\nurl = "{url}"\ntenants = ["cnosdb"]\n{more}\n'


def api(url, route, **parameters):
    answer = requests.get(f"{url}/api/v1/{route}", parameters)
    assert answer.ok, answer.text
    return answer.json()["data"]


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def shown(db, column):
    return [row[column] for row in rows(db, "SHOW ALERTS")]


def metrics(server):
    return requests.get(f"{server.http}/metrics").text


def leader(pods):
    """Returns the node that runs the alerts."""
    found = []
    eventually(lambda: found.extend(pod for pod in pods if pod.process and "cnosdb_alert_instances{" in metrics(pod)) or found)
    return found[0]


AIR = "CREATE TABLE air (station TEXT PRIMARY KEY, heat REAL); INSERT INTO air VALUES ('roof', 31.1), ('cellar', 12)"
HOT = "SELECT station, heat AS value FROM air WHERE heat > 30"


class Single(unittest.TestCase):
    def setUp(self):
        self.chat, self.ops = Inbox(self), Inbox(self)
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "token").write_text("token-secret\n")
        self.settings = receiver("chat", "webhook", f"{self.chat.url}/path-secret", f'token_file = "{self.folder}/token"')
        self.settings += receiver("ops", "alertmanager", self.ops.url.replace("//", "//ann:secret@") + "/prefix/")
        self.settings += f'[stores.shared]\nurl = "{self.folder}/store"\n'
        self.node, self.db = self.server()
        self.db.execute(AIR)

    def server(self):
        server = self.enterContext(node.started(sys.argv[1], self.settings))
        return server, self.enterContext(server.connect())

    def wait_for_runs(self, count):
        count += len(self.ops.messages)
        eventually(lambda: len(self.ops.messages) >= count)

    def test_a_row_fires_after_its_wait_and_is_resolved_after_a_restart(self):
        clauses = "FOR '1s' LABELS (severity = 'page') ANNOTATIONS (summary = '{{ $labels.station }}: {{ $value }}') NOTIFY chat, ops"
        self.db.execute(f"CREATE ALERT hot EVERY '1s' {clauses} AS {HOT}")
        self.wait_for_runs(2)
        labels = {"alertname": "hot", "severity": "page", "station": "roof"}
        (fired,), (listed,), (group,) = self.chat.alerts(), api(self.node.http, "alerts")["alerts"], api(self.node.http, "rules")["groups"]
        for alert in fired, listed, self.ops.messages[0][0], group["rules"][0]["alerts"][0]:
            self.assertEqual((alert["labels"], alert["annotations"]), (labels, {"summary": "roof: 31.1"}))
        self.assertGreaterEqual(seconds(fired["startsAt"]) - seconds(listed["activeAt"]), 1)
        self.assertEqual((shown(self.db, "state"), shown(self.db, "value")), (["firing"], ["31.1"]))
        for at, state in (listed["activeAt"], "pending"), (fired["startsAt"], "firing"):
            found = api(self.node.http, "query", query="ALERTS", time=at)["result"]
            self.assertEqual([one["metric"] for one in found], [{"__name__": "ALERTS", "alertstate": state, **labels}])
        self.assertRegex(metrics(self.node), 'cnosdb_alert_instances{.*alert="hot",state="firing"} 1')
        self.assertRegex(metrics(self.node), 'cnosdb_alert_messages_total{receiver="chat",outcome="sent"} 1')
        self.node.stop()
        self.node.start()
        db = self.enterContext(self.node.connect())
        db.execute("UPDATE air SET heat = 20")
        eventually(lambda: self.chat.events() == [("roof", "firing"), ("roof", "resolved")])
        eventually(lambda: self.ops.messages[-1][0]["endsAt"] == self.chat.alerts()[1]["endsAt"])
        self.assertEqual({message[0]["startsAt"] for message in self.ops.messages}, {fired["startsAt"]})
        self.assertEqual((shown(db, "state"), api(self.node.http, "query", query='{alertname="hot"}')["result"]), (["inactive"], []))
        self.assertEqual(self.ops.asked, {("/prefix/api/v2/alerts", "Basic YW5uOnNlY3JldA==")})

    def test_annotations_read_as_those_of_prometheus(self):
        values = [0, 1, -1.5, 0.5, 0.99999, 59.99, 60, 999.96, 1023, 1024, 9999.5, 12345.678, -90061, 3e-5, 1e-30, 4e15]
        values = [repr(float(one)) for one in values] + ["NaN", "Inf", "-Inf"]
        functions = ["humanize", "humanize1024", "humanizeDuration", "humanizePercentage", 'printf "%.0f"', 'printf "%f"', 'printf "%.3g%%"']
        text = " ".join(f"{{{{ $value | {one} }}}}" for one in functions) + ' {{humanize $value}} {{ printf "[%.2f]" $value }} {{ $labels }}'
        series = [({"__name__": "heat", "n": str(at)}, [(int(time.time() * 1_000) - 5_000, float(one))]) for at, one in enumerate(values)]
        requests.post(f"{self.node.http}/api/v1/write", remote.write(series), headers=remote.HEADERS).raise_for_status()
        self.db.execute(f"CREATE ALERT hot EVERY '1s' ANNOTATIONS (summary = '{text}') NOTIFY ops AS PROMQL 'heat'")
        self.wait_for_runs(1)
        ours = [{"exp_labels": {"n": one["labels"]["n"]}, "exp_annotations": one["annotations"]} for one in self.ops.messages[0]]
        given = [{"series": f'heat{{n="{at}"}}', "values": one} for at, one in enumerate(values)]
        case = {"interval": "1m", "input_series": given, "alert_rule_test": [{"eval_time": "0m", "alertname": "hot", "exp_alerts": ours}]}
        rule = {"alert": "hot", "expr": "heat", "annotations": {"summary": text}}
        (self.folder / "rules").write_text(json.dumps({"groups": [{"name": "g", "rules": [rule]}]}))
        (self.folder / "cases").write_text(json.dumps({"rule_files": ["rules"], "tests": [case]}))
        judged = subprocess.run(["promtool", "test", "rules", "cases"], cwd=self.folder, capture_output=True, text=True, check=False)
        self.assertEqual(judged.returncode, 0, judged.stdout + judged.stderr)

    def test_a_receiver_that_fails_is_told_later_and_a_query_that_fails_resolves_nothing(self):
        self.chat.status = 307
        self.db.execute(f"CREATE ALERT hot EVERY '1s' NOTIFY chat, ops AS {HOT}")
        eventually(lambda: shown(self.db, "last_error") == ['08006: receiver "chat": it answered 307 Temporary Redirect'])
        self.assertRegex(metrics(self.node), "cnosdb_alert_failed{.*} 1")
        self.db.execute("DROP TABLE air")
        self.chat.status = 200
        self.wait_for_runs(3)
        self.assertEqual(self.chat.events(), [("roof", "firing")])
        self.db.execute("CREATE OR REPLACE ALERT hot EVERY '1s' NOTIFY chat AS PROMQL 'nothing'")
        eventually(lambda: self.chat.events() == [("roof", "firing"), ("roof", "resolved")])
        self.assertEqual(self.chat.asked, {("/path-secret", "Bearer token-secret")})
        self.assertNotIn("secret", self.node.log())

    def test_a_new_alert_inherits_nothing_from_a_dropped_one_or_a_changed_table(self):
        self.db.execute(f"CREATE ALERT hot EVERY '1s' AS {HOT}")
        eventually(lambda: shown(self.db, "state") == ["firing"])
        self.db.execute("DROP ALERT hot")
        self.db.execute(f"CREATE ALERT hot EVERY '1s' FOR '1h' AS {HOT}")
        eventually(lambda: shown(self.db, "state") == ["pending"])
        self.db.execute('CREATE DATABASE other; CREATE TABLE other."ALERTS_STATE" (v DOUBLE, TAGS(k))')
        self.db.execute("CREATE ALERT other.a EVERY '1s' AS PROMQL '1'")
        eventually(lambda: shown(self.db, "state") == ["firing", "pending"])

    def test_a_run_only_reads_has_limits_and_fires_without_room_for_its_state(self):
        self.db.execute("CREATE SEQUENCE s; CREATE DATABASE strict WITH STRICT_WRITE 'true'")
        queries = {"21000": "SELECT heat AS value FROM air", "25006": "SELECT nextval('s') AS value", "54000": "SELECT repeat('x', 9000000) AS n"}
        with self.db.transaction():
            for code, query in queries.items():
                self.db.execute(f"CREATE ALERT a{code} EVERY '1s' AS {query}")
            self.db.execute("CREATE ALERT strict.on_time EVERY '1s' FOR '1s' NOTIFY chat AS SELECT 'roof' AS station")
        eventually(lambda: [error[:5] for error in shown(self.db, "last_error")] == [*queries, "42P01"])
        eventually(lambda: self.chat.events() == [("roof", "firing")])

    def test_other_tenants_and_users_see_neither_receivers_nor_alerts(self):
        self.db.execute(f"CREATE ALERT hot EVERY '1h' NOTIFY chat AS {HOT}")
        self.db.execute("CREATE TENANT other; CREATE USER ann WITH PASSWORD = 'p'; CREATE ROLE nothing; ALTER TENANT cnosdb ADD USER ann AS nothing")
        answer = requests.post(f"{self.node.http}/api/v1/sql?tenant=other", "CREATE ALERT a EVERY '1h' NOTIFY chat AS PROMQL 'up'")
        self.assertRegex(answer.text, "does not exist")
        self.assertIn("this tenant may use none", answer.text)
        self.assertEqual(api(self.node.http, "rules", tenant="other"), {"groups": []})
        self.assertEqual(api(self.node.http.replace("//", "//ann:p@"), "rules"), {"groups": []})
        filters = [{}, {"type": "record"}, {"rule_name[]": "hot"}, {"rule_name[]": "cold"}]
        self.assertEqual([len(api(self.node.http, "rules", **one)["groups"]) for one in filters], [1, 0, 1, 0])

    def test_dumps_and_backups_bring_alerts_back(self):
        odd = r'''"it's ""odd" EVERY '1h' NOTIFY ops, chat FOR '90m' DELAY '5s' LABELS ("a.""b" = 'it''s \') AS PROMQL 'up{a="''"}' '''
        self.db.execute(f"CREATE ALERT {odd}; CREATE ALERT hot EVERY '1s' NOTIFY chat AS {HOT}")
        eventually(self.chat.events)
        dump = self.db.execute("SHOW DDL").fetchall()
        rules = [(row["schedule_name"], row["every"], row["definition"]) for row in rows(self.db, "SHOW SCHEDULES")]
        self.db.execute("BACKUP ALL TO 'shared'")
        (target, dumped), (_, restored) = self.server(), self.server()
        (self.folder / "dump").write_text("".join(f"{line};\n" for (line,) in dump if not line.startswith("\\")))
        subprocess.run([target.cli, "--host", "127.0.0.1", "--port", str(target.port), "-f", self.folder / "dump"], check=True, stdout=subprocess.DEVNULL)
        restored.execute("RESTORE ALL FROM 'shared'")
        restored.execute("ALTER SYSTEM RESUME")
        for db in dumped, restored:
            self.assertEqual([(row["schedule_name"], row["every"], row["definition"]) for row in rows(db, "SHOW SCHEDULES")], rules)
        self.assertEqual(shown(restored, "active_since"), shown(self.db, "active_since"))
        restored.execute("DELETE FROM air")
        eventually(lambda: ("roof", "resolved") in self.chat.events())

    def test_a_receiver_with_tls_must_have_a_certificate_of_its_authority(self):
        authorities = {name: Authority(self.folder, name) for name in ("right", "wrong")}
        service = TokenService(self.enterContext(contextlib.ExitStack()), authorities["right"])
        service.pages["/right"] = "ok"
        self.settings = "".join(receiver(name, "webhook", f"{service.url}/{name}", f'ca_file = "{one.file}"') for name, one in authorities.items())
        _, db = self.server()
        db.execute("""CREATE ALERT a EVERY '1s' NOTIFY "right", wrong AS PROMQL '1'""")
        eventually(lambda: 'receiver "wrong": invalid peer certificate' in shown(db, "last_error")[0])
        self.assertEqual([request.split()[0] for request in service.requests], ["/right"])

    def test_wrong_settings_are_named(self):
        for words, settings in {
            "receivers.a: url must be": receiver("a", "webhook", "127.0.0.1/secret"),
            "receivers.a: token_file": receiver("a", "webhook", self.chat.url, f'token_file = "{self.folder}/missing"'),
            "receivers.a: ca_file holds no": receiver("a", "webhook", self.chat.url, f'ca_file = "{self.folder}/token"'),
            "`alertmanager` or `webhook`": receiver("a", "mail", self.chat.url),
        }.items():
            with self.assertRaisesRegex(RuntimeError, words) as raised, node.started(sys.argv[1], settings):
                pass
            self.assertNotIn("secret", str(raised.exception))


class Nodes(PodTest):
    def test_the_next_leader_goes_on_with_waits_and_with_undelivered_messages(self):
        chat = Inbox(self)
        chat.status = 503
        pods = self.pods(3, receiver("chat", "webhook", chat.url))
        start(*pods)
        db = pods[2].connect()
        db.execute(AIR)
        db.execute(f"CREATE ALERT hot EVERY '1s' NOTIFY chat AS {HOT}; CREATE ALERT slow EVERY '1s' FOR '1h' AS {HOT}")
        eventually(lambda: shown(db, "state") == ["firing", "pending"])
        since = shown(db, "active_since")
        leader(pods).stop()
        chat.status = 200
        eventually(lambda: ("roof", "firing") in chat.events())
        db = next(pod for pod in pods if pod.process and pod is not leader(pods)).connect()
        db.execute("INSERT INTO air VALUES ('yard', 40)")
        eventually(lambda: shown(db, "state") == ["firing", "firing", "pending", "pending"])
        self.assertEqual(shown(db, "active_since")[::2], since)
        db.execute("DELETE FROM air")
        eventually(lambda: {("roof", "resolved"), ("yard", "resolved")} <= set(chat.events()))

    def test_a_receiver_that_never_answers_holds_up_one_alert_only(self):
        ops, silent = Inbox(self), self.enterContext(socket.create_server(("127.0.0.1", 0)))
        settings = receiver("ops", "alertmanager", ops.url) + receiver("silent", "alertmanager", f"http://127.0.0.1:{silent.getsockname()[1]}")
        with node.started(sys.argv[1], settings) as server, server.connect() as db:
            db.execute(";".join(f"CREATE ALERT a{at} EVERY '1s' NOTIFY ops, silent AS PROMQL '1'" for at in range(20)))
            # If each run waited for its timeout, 16 would end in every 10 seconds.
            eventually(lambda: len(ops.messages) > 150)


class BesidePrometheus(PodTest):
    INTERVAL = 5
    #: The seconds in which each station is too hot. The leader is killed while `yard` is pending and `roof` fires.
    HEAT = (("roof", 5, 33), ("blip", 5, 9), ("yard", 22, 50), ("shed", 40, 60))
    KILL, END = 30, 75

    def alertmanager(self, group_by="..."):
        """Returns the URL of an Alertmanager, and the inbox of its webhook."""
        inbox = Inbox(self)

        def command(folder, address):
            route = {"receiver": "inbox", "group_by": [group_by], "group_wait": "0s", "group_interval": "200ms"}
            settings = {"route": route, "receivers": [{"name": "inbox", "webhook_configs": [{"url": inbox.url}]}]}
            pathlib.Path(folder, "settings").write_text(json.dumps(settings))
            options = ["--config.file=settings", "--cluster.listen-address=", f"--storage.path={folder}"]
            return ["prometheus-alertmanager", *options, f"--web.listen-address={address}"]

        return self.enterContext(servers.http_server(command, "/-/ready")), inbox

    def prometheus(self, alertmanager, rule):
        def command(folder, address):
            alerting = {"alertmanagers": [{"static_configs": [{"targets": [alertmanager.removeprefix("http://")]}]}]}
            pathlib.Path(folder, "rules").write_text(json.dumps({"groups": [{"name": "g", "interval": f"{self.INTERVAL}s", "rules": [rule]}]}))
            pathlib.Path(folder, "settings").write_text(json.dumps({"rule_files": ["rules"], "alerting": alerting}))
            options = ["--config.file=settings", "--web.enable-remote-write-receiver", f"--storage.tsdb.path={folder}/data"]
            return ["prometheus", *options, f"--web.listen-address={address}"]

        return self.enterContext(servers.http_server(command, "/-/ready"))

    def test_a_group_is_resolved_only_with_its_last_instance_as_in_alertmanager(self):
        (url, theirs), ours = self.alertmanager("alertname"), Inbox(self)
        server = self.enterContext(node.started(sys.argv[1], receiver("ops", "alertmanager", url) + receiver("chat", "webhook", ours.url)))
        db = self.enterContext(server.connect())
        db.execute(f"{AIR}; UPDATE air SET heat = 40")
        db.execute(f"CREATE ALERT hot EVERY '1s' NOTIFY chat, ops AS {HOT}")

        def last(inbox):
            return [(it["status"], sorted(one["status"] for one in it["alerts"])) for it in inbox.messages[-1:]]

        for cooled, *told in ("", "firing", ["firing"] * 2), ("roof", "firing", ["firing", "resolved"]), ("cellar", "resolved", ["resolved"]):
            db.execute("UPDATE air SET heat = 0 WHERE station = %s", [cooled])
            eventually(lambda told=told: last(ours) == last(theirs) == [tuple(told)])

    def test_both_fire_and_resolve_within_an_interval_also_when_the_leader_is_killed(self):
        (our_url, ours), (their_url, theirs), direct = self.alertmanager(), self.alertmanager(), Inbox(self)
        summary = "{{ $labels.station }}: {{ $value }}"
        rule = {"alert": "hot", "expr": "heat > 30", "for": "10s", "labels": {"severity": "page"}, "annotations": {"summary": summary}}
        judge = self.prometheus(their_url, rule)
        pods = self.pods(3, receiver("ops", "alertmanager", our_url) + receiver("chat", "webhook", direct.url))
        start(*pods)
        clauses = f"FOR '10s' LABELS (severity = 'page') ANNOTATIONS (summary = '{summary}') NOTIFY ops, chat"
        pods[1].connect().execute(f"CREATE ALERT hot EVERY '{self.INTERVAL}s' {clauses} AS PROMQL 'heat > 30'")
        # Both get the same samples ahead of their times.
        zero = (int(time.time()) // self.INTERVAL + 1) * self.INTERVAL - 0.5
        series = [({"__name__": "heat", "station": name}, [(int((zero + on) * 1_000), 31.5), (int((zero + off) * 1_000), 20.0)]) for name, on, off in self.HEAT]
        for url in pods[2].http, judge:
            requests.post(f"{url}/api/v1/write", remote.write(series), headers=remote.HEADERS).raise_for_status()
        arrivals = {ours: {}, theirs: {}}

        def has_come(second):
            for inbox, times in arrivals.items():
                for event in inbox.events():
                    times.setdefault(event, time.time() - zero)
            return time.time() > zero + second

        eventually(lambda: has_come(self.KILL))
        leader(pods).stop()
        eventually(lambda: has_come(self.END))
        wanted = [(name, status) for name in ("roof", "shed", "yard") for status in ("firing", "resolved")]
        self.assertEqual([sorted(ours.events()), sorted(theirs.events()), sorted(set(direct.events()))], [wanted] * 3)
        self.assertEqual(direct.messages[0].keys(), theirs.messages[0].keys())
        for event in wanted:
            print(*event, f"after {arrivals[ours][event]:.1f} s; of Prometheus after {arrivals[theirs][event]:.1f} s")
            # Alertmanager takes a moment to pass a change on.
            self.assertAlmostEqual(arrivals[ours][event], arrivals[theirs][event], delta=self.INTERVAL + 0.5)
            *own, other = (inbox.alerts()[inbox.events().index(event)] for inbox in (ours, direct, theirs))
            for alert in own:
                self.assertEqual(*([one[key] for key in ("labels", "annotations", "fingerprint")] for one in (alert, other)))
                key = "startsAt" if event[1] == "firing" else "endsAt"
                self.assertAlmostEqual(seconds(alert[key]), seconds(other[key]), delta=self.INTERVAL)


if __name__ == "__main__":
    main()
