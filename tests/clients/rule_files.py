"""`cnosdb-cli load-rules` loads Prometheus' rule files, and their templates read as promtool's do.

    rule_files.py CNOSDB_BINARY [CLASS]…
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest

import node
import remote
from alerts import Inbox, api, receiver
from clusters import rows
from pods import eventually, main

TEMPLATES = [
    "{{ $value }} {{ .Value }} {{ $.Labels.n }} {{ $labels }} {{ $labels.missing }}|{{ . }}",
    "{{ if gt $value 1.0 }}high{{ else if eq $value 0.0 0.5 }}low{{ else }}other{{ end }}",
    "{{ lt $value 1.0 }} {{ le $value 0.5 }} {{ ge $value 0.5 }} {{ ne $value 0.5 }} {{ not $value }} {{ lt `a` $labels.n }} {{ eq 010 0x8 }}",
    '{{ or $labels.missing $labels.n }} {{ and $labels.n "" 1 }}|{{ or 1 (first (query "nothing")) }} {{ true | and 2 }}',
    "a \n {{- with $labels.host -}} \n on {{ . }} {{- else }} none {{- end }} {{- /* }} */ -}} b {{ with $labels.missing }}x{{ else }}{{ .Value }}{{ end }}",
    '{{ range $name, $text := $labels }}{{ if eq $name "__name__" }}{{ continue }}{{ end }}{{ $name }}={{ $text }},{{ end }}',
    '{{ $x := "a" }}{{ if true }}{{ $x = "b" }}{{ $x := "c" }}{{ $x }}{{ end }}{{ $x }} {{ $labels := 3 }}{{ $labels }}',
    '{{ len $labels }} {{ len "é" }} {{ index $labels "host" }} {{ slice $labels.host 1 4 }} {{ slice "abc" 2 }}',
    '{{ printf "%v|%8.2f|%-8.1f|%+08.3f|%e|%.2E|%g|%.3g|%0.0f|%.f" $value $value $value $value $value $value $value $value $value $value }}',
    '{{ printf "%d %05d %x %.3d %s %5s|%-5s|%.1s %q %t %T 100%%" 1 -42 255 7 "a" "b" "c" "de" "q\\"\\n" true 1.0 }}',
    '{{ printf "%d %s %.2f %f %d" $value $value "text" 1 }} {{ printf "a" 1 "b" }} {{ printf "%.1f%" $value }}',
    '{{ print 1 2 "a" 3 -1.5e7 }} {{ println "a" 1 }}{{ "\\t\\u00e9\\x41\\101\\\\" }} {{ html "<a href=\'&\'>" }} {{ urlquery "a b/é" }}',
    '{{ "it\'s a_b 9c éa" | title }} {{ toUpper "aßé" }} {{ toLower "AÉ" }} {{ safeHtml "<b>" }} {{ graphLink "a > 1" }} {{ tableLink "up" }}',
    '{{ stripPort $labels.host }} {{ stripPort "[::1]:80" }} {{ stripPort "::1" }} {{ stripDomain $labels.host }} {{ stripDomain "10.0.0.1:80" }} {{ stripDomain "a.b" }}',
    '{{ reReplaceAll "(\\\\w+)\\\\..*:(?P<port>.*)" "${1}_$port" $labels.host }} {{ reReplaceAll "x*" "-" "axb" }} {{ match "^db" $labels.host }}',
    '{{ "43200" | humanizeDuration }} {{ humanize 1500 }} {{ humanizeTimestamp 1435065584.128 }} {{ humanizeTimestamp 60 }} {{ parseDuration "1h30m" }}',
    '{{ printf `heat{n="%s"}` $labels.n | query | first | value }} {{ (query "2" | first).Value }} {{ query "1e7" | first }}',
    '{{ range $at, $one := query "heat" | sortByLabel "n" }}{{ if gt $at 2 }}{{ break }}{{ end }}{{ label "n" $one }}:{{ .Value | humanize }} {{ end }}',
    '{{ range query "nothing" }}x{{ else }}none{{ end }} {{ with query "count(heat)" }}{{ . | first | value | printf "%v + 1" | query | first | value }}{{ end }}',
    "{{ $externalLabels.site }} {{ .ExternalLabels }} {{ $externalURL }}",
]

DISKS = """
groups:
- name: disks
  interval: 1s
  labels: {team: storage, severity: none}
  rules:
  - alert: DiskFull
    expr: used > 80
    for: 0m
    labels: &mild {severity: warning}
  - alert: DiskFull
    expr: |
      # It's urgent.
      used > 90
    keep_firing_for: 1h
    labels:
      <<: *mild
      severity: critical
      share: 0.50
      level: '{{ $value }}'
"""

SUMS = """
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: sums}
spec:
  groups:
  - name: sums
    interval: 1s
    query_offset: 1s
    rules:
    - {record: 'all:used', expr: 'used{disk="a"} > 0'}
    - {record: 'all:used', expr: 'used{disk="b"} > 0'}
    - {record: 'all:used', expr: 7, labels: {disk: spare}}
    - {record: 'total:used', expr: 'sum(all:used)'}
"""


class Single(unittest.TestCase):
    def setUp(self):
        self.chat = Inbox(self)
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.node = self.enterContext(node.started(sys.argv[1], receiver("chat", "webhook", self.chat.url)))
        self.db = self.enterContext(self.node.connect())

    def cli(self, *arguments, status=0):
        command = [os.path.abspath(self.node.cli), "--host", "127.0.0.1", "--port", str(self.node.port), *arguments]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def load(self, text, *options, status=0, file="rules.yml"):
        (self.folder / file).write_text(text)
        return self.cli("load-rules", *options, file, status=status)

    def load_rules(self, rules, *options, status=0, **group):
        return self.load(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules, **group}]}), *options, status=status)

    def write(self, series, age_ms=5_000):
        at = int(time.time() * 1_000) - age_ms
        self.node.post(204, "/api/v1/write", remote.write([(labels, [(at, float(value))]) for labels, value in series]), headers=remote.HEADERS)

    def instances(self, count):
        eventually(lambda: len(api(self.node.http, "alerts")["alerts"]) == count)
        return api(self.node.http, "alerts")["alerts"]

    def schedules(self, column="schedule_name"):
        return sorted(row[column] for row in rows(self.db, "SHOW SCHEDULES"))

    def test_templates_read_as_those_of_prometheus(self):
        values = ["0", "0.5", "-1.25", "999999", "1234567.5", "0.00001", "NaN", "Inf"]
        self.write(({"__name__": "heat", "host": "db1.example.com:9100", "n": str(at)}, one) for at, one in enumerate(values))
        rule = {"alert": "Hot", "expr": "heat", "annotations": {f"t{at}": text for at, text in enumerate(TEMPLATES)}}
        self.load_rules([rule], "--external-label", "site=a", "--external-url", "http://example.com/ui")
        found = self.instances(len(values))
        self.assertEqual({one["labels"].pop("site") for one in found}, {"a"})
        ours = [{"exp_labels": one["labels"], "exp_annotations": one["annotations"]} for one in found]
        case = {
            "interval": "1m",
            "external_labels": {"site": "a"},
            "external_url": "http://example.com/ui",
            "input_series": [{"series": f'heat{{host="db1.example.com:9100",n="{at}"}}', "values": one} for at, one in enumerate(values)],
            "alert_rule_test": [{"eval_time": "0m", "alertname": "Hot", "exp_alerts": ours}],
        }
        (self.folder / "cases").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [case]}))
        judged = subprocess.run(["promtool", "test", "rules", "cases"], cwd=self.folder, capture_output=True, text=True, check=False)
        self.assertEqual(judged.returncode, 0, judged.stdout + judged.stderr)

    def test_an_alert_of_sql_prints_numbers_and_odd_labels_as_before(self):
        self.db.execute("""CREATE ALERT a EVERY '1s' ANNOTATIONS (s = '{{$value}} {{ $labels.a.b-(c) }}') AS SELECT 1234567 AS value, 'x' AS "a.b-(c)" """)
        self.assertEqual(self.instances(1)[0]["annotations"], {"s": "1234567 x"})

    def test_a_template_that_fails_or_works_too_hard_does_not_keep_its_alert_from_firing(self):
        failing = {
            "incompatible types": "{{ gt $value 1 }}",
            "no elements": '{{ query "nothing" | first }}',
            "parse error": '{{ query "sum(" }}',
            "more than 65536 bytes": '{{ $x := "ab" }}' + "{{ $x = print $x $x }}" * 20,
            "at most 1000": '{{ printf "%9999999999d" 1 }}',
            "too many queries": "".join(f'{{{{ len (query "{at}") }}}}' for at in range(40)),
            "steps": "{{ range $labels }}" * 30 + "{{/*" + " " * 4_000 + "*/}}" + "{{ end }}" * 30,
        }
        self.write([({"__name__": "heat", "a": "1", "b": "2"}, 1)])
        self.load_rules([{"alert": "A", "expr": "heat", "annotations": {f"t{at}": text for at, text in enumerate(failing.values())}}])
        (found,) = self.instances(1)
        for at, words in enumerate(failing):
            self.assertRegex(found["annotations"][f"t{at}"], f"^<error expanding template: .*{words}")

    def test_copies_of_a_long_label_count_as_work(self):
        text = "{{ $a := $labels.b }}" * 100
        self.db.execute(f"CREATE ALERT a EVERY '1s' ANNOTATIONS (s = '{text}') AS SELECT repeat('x', 500000) AS b")
        self.assertIn("steps", self.instances(1)[0]["annotations"]["s"])

    def test_alerts_of_one_name_keep_it_and_keep_their_instances_when_the_file_changes(self):
        self.write([({"__name__": "used", "disk": "a"}, 95)])
        self.assertIn("Loaded alerts: 2, recording rules: 0", self.load(DISKS, "--notify", "chat"))
        before = self.instances(2)
        common = {"alertname": "DiskFull", "disk": "a", "team": "storage"}
        wanted = [{**common, "severity": "warning"}, {**common, "severity": "critical", "share": "0.50", "level": "95"}]
        self.assertCountEqual([one["labels"] for one in before], wanted)
        eventually(lambda: len(self.chat.messages) == 2)
        self.assertEqual(len({one["groupKey"] for one in self.chat.messages}), 2)
        self.assertEqual([one["groupLabels"] for one in self.chat.messages], [{"alertname": "DiskFull"}] * 2)
        self.assertEqual(len(api(self.node.http, "rules", **{"rule_name[]": "DiskFull"})["groups"]), 2)
        self.load(DISKS.replace("for: 0m", "annotations: {new: text}"), "--notify", "chat")
        eventually(lambda: {"new": "text"} in [one["annotations"] for one in self.instances(2)])
        self.assertEqual([one["activeAt"] for one in self.instances(2)], [one["activeAt"] for one in before])
        self.write([({"__name__": "used", "disk": "a"}, 10)], age_ms=0)
        self.assertEqual(self.instances(1)[0]["labels"]["severity"], "critical")

    def test_rules_of_one_metric_end_only_their_own_series(self):
        def found(query, **more):
            return {one["metric"].get("disk"): one["value"][1] for one in api(self.node.http, "query", query=query, **more)["result"]}

        self.write([({"__name__": "used", "disk": "a"}, 1), ({"__name__": "used", "disk": "b"}, 2)])
        self.assertIn("recording rules: 4", self.load(SUMS))
        eventually(lambda: int(found("count_over_time(total:used[1m])").get(None, 0)) >= 4)
        self.assertEqual(found("all:used"), {"a": "1", "b": "2", "spare": "7"})
        self.assertEqual(self.db.execute('SELECT count(*) FROM "all:used" WHERE value IS NULL').fetchall(), [(0,)])
        self.write([({"__name__": "used", "disk": "a"}, 0)], age_ms=0)
        eventually(lambda: found("total:used") == {None: "9"})
        self.assertEqual(found("all:used"), {"b": "2", "spare": "7"})

    def test_a_run_beyond_the_limit_of_its_group_fails(self):
        self.write([({"__name__": "used", "disk": disk}, 1) for disk in "ab"])
        self.load_rules([{"alert": "A", "expr": "used"}, {"record": "r", "expr": "used"}], limit=1)
        eventually(lambda: [error[:30] for error in self.schedules("last_error")] == ["54000: exceeded the limit of 1"] * 2)

    def test_a_rule_that_left_its_file_is_listed_until_it_is_pruned(self):
        stays, leaves = {"alert": "Stays", "expr": "up"}, {"record": "leaves", "expr": "up"}
        self.db.execute("CREATE ALERT by_hand EVERY '1h' AS PROMQL 'up'; CREATE DATABASE other")
        self.load(DISKS, file="disks.yml")
        self.load_rules([stays, leaves])
        self.cli("--dbname", "other", "load-rules", "rules.yml")
        told = self.load_rules([{**stays, "labels": {"new": "label"}}])
        self.assertRegex(told, 'rule "leaves@rules.yml#.{8}" has left its file')
        self.assertRegex(told, 'Dropped alert "Stays@rules.yml#')
        before = self.schedules()
        self.load("groups: [", "--prune", status=1)
        self.load_rules([{**stays, "expr": "up{"}, {**leaves, "for": "1m"}], "--prune", status=1)
        self.assertEqual((self.schedules(), len(before)), (before, 7))
        self.load("groups: []", "--prune")
        self.assertEqual([name.split("@")[0] for name in self.schedules()], ["DiskFull", "DiskFull", "Stays", "by_hand", "leaves"])

    def test_files_of_one_name_stay_apart_by_their_paths_and_thanos_field_is_ignored(self):
        for team in "ab":
            (self.folder / team).mkdir()
            group = {"name": team, "partial_response_strategy": "warn", "rules": [{"alert": "Down", "expr": "up == 0"}]}
            self.load(json.dumps({"groups": [group]}), "--by-path", file=f"{team}/alerts.yml")
        self.load("groups: []", "--by-path", "--prune", file="./a/alerts.yml")
        self.assertEqual([name.split("#")[0] for name in self.schedules()], ["Down@b:alerts.yml"])

    def test_long_names_stay_apart(self):
        rules = [{"record": "long:" * 20 + end, "expr": "1", "labels": {"k": k}} for end in "ab" for k in "12"]
        printed = self.load_rules(rules, "--print")
        self.db.execute(printed)
        names = self.schedules()
        self.assertNotIn("Dropped", self.load_rules(rules, "--prune"))
        self.assertEqual((len(names), self.schedules()), (4, names))

    def test_a_bad_rule_is_reported_with_its_place_and_the_others_load(self):
        bad = {
            "parse error": {"expr": "sum("},
            'needs "expr"': {"expr": None},
            'invalid duration "5"': {"for": "5"},
            'invalid duration "1s1m"': {"keep_firing_for": "1s1m"},
            'the field "wait" of a rule': {"wait": "5m"},
            '"define" is not supported': {"annotations": {"a": '{{ define "x" }}{{ end }}'}},
            "more than 32 levels": {"labels": {"a": "{{ " + "(" * 5_000}},
            "unterminated string": {"labels": {"a": '{{ "a }}'}},
        }
        rules = [{"alert": f"Bad{at}", "expr": "up", **more} for at, more in enumerate(bad.values(), 1)]
        told = self.load_rules([*rules, {"alert": "it's \"good\"/@", "expr": "up"}, {"expr": "up"}], status=1)
        for at, words in enumerate(bad, 1):
            self.assertRegex(told, f'rules.yml: group "g", rule {at} "Bad{at}": .*{words}')
        self.assertIn('rule 10: it needs either "alert" or "record"', told)
        self.assertEqual([one["rules"][0]["name"] for one in api(self.node.http, "rules")["groups"]], ["it's \"good\"/@"])
        self.assertIn('the field "group" of a rule file', self.load("group: []", status=1))
        self.assertIn("missing.yml: No such file", self.cli("load-rules", "missing.yml", status=1))

    def test_printed_statements_and_dumps_make_the_same_rules(self):
        options = ["--notify", "chat", "--external-label", "site=it's", "--external-url", "/ui"]
        text = (DISKS + "---" + SUMS).replace("interval: 1s", "limit: 9")
        printed = self.load(text, "--print", *options)
        self.assertEqual(self.schedules(), [])
        self.load(text, *options)
        names, definitions = self.schedules(), self.schedules("definition")
        dump = "".join(f"{line};\n" for (line,) in self.db.execute("SHOW DDL") if line.startswith(("CREATE RULE", "CREATE ALERT")))
        for script in printed, dump:
            self.load("", "--prune")
            self.assertEqual(self.schedules(), [])
            (self.folder / "script").write_text(script)
            self.cli("-f", "script")
            self.assertEqual((self.schedules(), self.schedules("definition"), len(names)), (names, definitions, 6))
        self.assertEqual(set(self.schedules("every")), {"1m"})


if __name__ == "__main__":
    main()
