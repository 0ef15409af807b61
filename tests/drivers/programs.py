"""Current drivers and frameworks get PostgreSQL's answers, in both modes and on each kind of table.

programs.py CNOSDB_BINARY [CLASS]…

The programs are in `java` and `go`, and scripts/install-test-tools.sh compiles them. Each prints a
line for each step. A step may differ from PostgreSQL only as `DIFFERENCES` says.
"""

import collections
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest
import urllib.parse

import node
import psycopg
import servers

GENERAL = "-"
KINDS = {"general": GENERAL, "ordinary": " USING heap", "hypertable": " WITH (tsdb.hypertable)", "series": " USING series"}
LARGE_OBJECTS = {"jdbc: a large object": "0A000", "hibernate: a large object": "0A000"}
DIFFERENCES = {"mode": LARGE_OBJECTS, "default": LARGE_OBJECTS}

Target = collections.namedtuple("Target", "server kind url schema clause")


def target(server, kind, url):
    schema = f"{server}_{kind}"
    with psycopg.connect(url, autocommit=True) as db:
        db.execute(f"CREATE SCHEMA {schema}")
    options = f"-c search_path={schema}"
    clause = "" if (server, kind) == ("judge", "ordinary") else KINDS[kind]
    return Target(server, kind, f"{url}?options={urllib.parse.quote(options)}", schema, clause)


class Program:
    """Runs a program once against all targets, because a JVM is slow to start."""

    def targets(self):
        judge = self.enterContext(servers.postgres())
        mode = self.enterContext(node.started(sys.argv[1], "postgres = true\n"))
        default = self.enterContext(node.started(sys.argv[1])).url
        mode = f"postgresql://postgres@127.0.0.1:{mode.port}/postgres"
        yield from (target("judge", kind, judge) for kind in ("general", "ordinary"))
        yield from (target("mode", kind, mode) for kind in KINDS)
        yield from (target("default", kind, default) for kind in KINDS)

    def test_each_step_gives_what_it_gives_on_postgresql(self):
        targets = list(self.targets())
        arguments = [part for one in targets for part in (self.url(one.url), one.schema, one.clause)]
        with tempfile.TemporaryDirectory() as folder:
            done = subprocess.run([*self.command(), *arguments], capture_output=True, text=True, cwd=folder, timeout=1200, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        results = collections.defaultdict(dict)
        for line in done.stdout.splitlines():
            schema, step, result = line.split("\t", 2)
            results[schema][step] = result
        wrong = []
        for one in targets:
            judged = results["judge_general" if one.clause == GENERAL else "judge_ordinary"]
            self.assertTrue(judged and list(judged) == list(results[one.schema]), done.stdout)
            for step, result in results[one.schema].items():
                wanted = DIFFERENCES.get(one.server, {}).get(step, judged[step])
                if result != wanted or judged[step].startswith("failed"):
                    wrong.append(f"{one.schema}: {step}\n  gives {result}\n  not   {wanted}")
        self.assertFalse(wrong, "\n" + "\n".join(wrong) + "\n" + done.stderr)


class Java(Program, unittest.TestCase):
    def command(self, program="Steps"):
        libraries = f"{os.environ['CNOSDB_DRIVERS']}/java:{os.environ['CNOSDB_JARS']}/drivers/*"
        cheap = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        quiet = [f"-Djava.util.logging.config.file={os.devnull}"]
        return ["java", *cheap, *quiet, "-Duser.timezone=UTC", "-cp", libraries, program]

    def test_the_application_of_the_manual_runs(self):
        page = (pathlib.Path(__file__).resolve().parents[2] / "docs/load/clients.md").read_text()
        code = re.search(r"## Connect a Java application.*?```java\n(.*?)```", page, re.DOTALL)[1]
        with node.started(sys.argv[1]) as own, own.connect() as db:
            db.execute("CREATE TABLE air (temperature DOUBLE, TAGS(station)); INSERT INTO air VALUES (now(), 'a', 1)")
            source = own.folder / "Pooled.java"
            source.write_text(code.replace(":5432", f":{own.port}"))
            done = subprocess.run(self.command(source), capture_output=True, text=True, check=False)
        self.assertEqual(done.stdout, "1\n", done.stderr)

    def url(self, url):
        parts = urllib.parse.urlsplit(url)
        return f"jdbc:postgresql://{parts.hostname}:{parts.port}{parts.path}?user={parts.username}&{parts.query}"


class Go(Program, unittest.TestCase):
    def command(self):
        program = f"{os.environ['CNOSDB_DRIVERS']}/go"
        self.assertTrue(os.path.exists(program), "install Go 1.27 or newer, and run scripts/install-test-tools.sh")
        return [program]

    def url(self, url):
        return url


if __name__ == "__main__":
    sys.argv[1] = os.path.abspath(sys.argv[1])
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], warnings="ignore")
