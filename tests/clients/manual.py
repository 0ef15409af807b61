"""The examples of the manual run as they stand, and print what it shows. docs/contribute/testing.md has the notation.

    manual.py CNOSDB_BINARY [PAGE …]      each page on a new server
    manual.py CNOSDB_BINARY --together    the blocks `sql` of all pages on one server, beside the README's sample
"""

import dataclasses
import os
import re
import shlex
import sys
import textwrap

from clusters import until
from manual_setups import REPOSITORY, SETUPS, Sandbox

DOCS = REPOSITORY / "docs"
FOR_CONTRIBUTORS = {"decisions", "formats", "internals"}
# source_formats.py runs this page, and matrix.py these languages.
RUN_ELSEWHERE = {"recipes/devices.md", "java", "js", "go", "csharp", "rust"}
NOT_RUN = {"text", "json", "no-run"}
# Settings are only parsed, so they may name any host.
ONLY_PARSED = {"toml", "yaml"}
OUTSIDE = re.compile(r"\w+://(?!\w+@…)\w\S*|(?:localhost|127\.0\.0\.1):\d+| -h (?!127\.0\.0\.1 )\w\S*|(?<![\w…])/(?:backup|etc|home|mnt|opt|srv|tmp|var)/\S*")
PROMPT = "cnosdb=> "
END = "-- end of the example"


@dataclasses.dataclass
class Example:
    language: str
    marks: set
    code: str
    printed: str


def examples(page):
    text = (DOCS / page).read_text()
    for info, code, printed in re.findall(r"(?ms)^ *```(\w[^\n]*)\n(.*?)^ *```\n(?:\n *```text\n(.*?)^ *```)?", text):
        language, *marks = info.split()
        if not {page, language, *marks} & (RUN_ELSEWHERE | NOT_RUN):
            yield Example(language, set(marks), textwrap.dedent(code), printed)


def pages():
    """Returns the README, the pages of the index in its order, and then the others."""
    linked = re.findall(r"\]\((\w[^)#]*\.md)", (DOCS / "README.md").read_text())
    others = sorted(os.path.relpath(page, DOCS) for page in DOCS.rglob("*.md"))
    return [page for page in dict.fromkeys(["../README.md", *linked, *others]) if page.split("/")[0] not in FOR_CONTRIBUTORS]


def without_layout(text):
    """Drops the padding, rules and footers of tables. NULL becomes an empty cell, as in psql."""
    lines = [line for line in text.splitlines() if not re.fullmatch(r"\s*(\|?--[-+|]*|\(\d+ rows?\))?\s*", line)]
    return "".join("\n" + "|".join(re.sub("^NULL$", "", cell.strip()) for cell in line.split("|")) for line in lines)


def is_shown(example, succeeded, output):
    """Returns whether an example had its outcome, and its output ends with the printed one."""
    pattern = re.escape(without_layout(example.printed))
    pattern = re.sub(r"\\\n…(?=\\\n|$)", r"(\n.*)*", pattern).replace("…", ".*")
    if "varies" in example.marks:
        pattern = re.sub(r"\d+(\\\.\d+)?", r"[0-9.]+", pattern)
    return succeeded != ("fails" in example.marks) and bool(re.search(pattern + r"\Z", without_layout(output)))


def places_outside(code, replacements):
    """Returns the hosts, ports and folders of an example that are not led to its sandbox."""
    return OUTSIDE.findall(re.sub("|".join(map(re.escape, replacements)), "…", code))


class Reader:
    """Tries the examples of one page. A method for each language returns whether it succeeded, and its output."""

    def __init__(self, box):
        self.box, self.psql, self.psql_server = box, None, None

    def check(self, example):
        if example.language not in ONLY_PARSED:
            outside = places_outside(example.code, self.box.replacements)
            assert not outside, f"an example names {outside}: mark it no-run, or add a replacement"
        self.outcome = False, ""
        if "new-server" in example.marks:
            self.box.empty()
        for first_words, prepare in self.box.before.items():
            if example.code.startswith(first_words):
                prepare()
        (self.box.stop if "stopped" in example.marks else self.box.start)()

        def attempt():
            self.outcome = getattr(self, example.language)(self.box.localized(example.code))
            return is_shown(example, *self.outcome)

        try:
            until(attempt, 60 if "eventually" in example.marks else 0)
        except AssertionError as error:
            raise AssertionError(f"\n{example.code}\ngives\n{self.outcome[1]}") from error

    def run(self, *command, typed=""):
        process = self.box.spawn(*command)
        output, _ = process.communicate(typed, timeout=300)
        return process.returncode == 0, output

    def sql(self, code):
        if self.psql_server is not self.box.server:
            self.psql, self.psql_server = self.box.spawn("psql", "-X", "-U", "root", "-d", "cnosdb"), self.box.server
        print(f"{code};\n\\echo '{END}'", file=self.psql.stdin, flush=True)
        output = ""
        for line in self.psql.stdout:
            if line.startswith(END):
                return not re.search(r"(?m)^(ERROR|FATAL):|^invalid command", output), output
            output += line
        raise RuntimeError(f"psql has ended: {output}")

    pgsql = sql

    def sh(self, code):
        """A line `cnosdb run …` replaces the server by a new one with those flags."""
        commands, *rest = re.split(r"(?m)^cnosdb run\b(.*)", code, maxsplit=1)
        succeeded, output = self.run("bash", "-e", "-o", "pipefail", "-c", commands)
        if not (succeeded and rest):
            return succeeded, output
        self.box.empty()
        self.box.flags = shlex.split(rest[0], comments=True)
        self.box.start()
        return self.sh(rest[1])

    def cli(self, code):
        """Types into a terminal, because the client tidies files only there."""
        succeeded, output = self.run("script", "-qec", "cnosdb-cli", os.devnull, typed=code + "\\q\n")
        return succeeded and "ERROR:" not in output, output.replace(PROMPT, "")

    def python(self, code):
        return self.run(sys.executable, "-c", code)

    def toml(self, code):
        return self.run("cnosdb", "check", "/dev/stdin", typed=code)

    def yaml(self, code):
        return self.run("promtool", "check", "config", "/dev/stdin", typed=code)

    def influxql(self, code):
        succeeded, output = self.run("curl", f"http://{self.box.http}/query", "--data-urlencode", f"q={code}")
        return succeeded and '"error"' not in output, output

    def flux(self, code):
        return self.run("curl", f"http://{self.box.http}/api/v2/query", "-H", "Content-Type: application/vnd.flux", "--data-binary", code)

    def promql(self, code):
        return self.run("curl", f"http://{self.box.http}/api/v1/query", "--data-urlencode", f"query={code}")


def test_each_page_runs_on_a_new_server(binary, chosen):
    for page in filter(lambda page: any(examples(page)), chosen):
        print(page, flush=True)
        with Sandbox(binary) as box:
            SETUPS.get(page, lambda _: None)(box)
            reader = Reader(box)
            for example in examples(page):
                reader.check(example)


def test_all_sql_runs_on_one_server_and_leaves_the_sample_whole(binary):
    with Sandbox(binary) as box:
        Reader(box).check(Example("sh", set(), "cnosdb-cli -f docs/guide/data/load.sql", ""))
        sample = "SELECT * FROM weather.air ORDER BY origin, time"
        loaded = box.sql(sample)
        assert len(loaded) == 26_115
        for page in pages():
            reader = Reader(box)
            for example in examples(page):
                if example.language == "sql":
                    reader.check(example)
            if reader.psql:
                reader.psql.communicate()
        assert box.sql(sample) == loaded


def test_a_wrong_output_is_noticed():
    example = Example("sql", set(), "", " a | b\n---+---\n 1 | …\n")
    assert is_shown(example, True, "INSERT 0 1\na|b\n1|x\n(1 row)\n")
    assert not is_shown(example, False, "a|b\n1|x\n")
    assert not any(is_shown(example, True, output) for output in ("a|b\n2|x\n", "a|b\n1|x\n1|y\n", "a|b\n", ""))
    assert sum(bool(example.printed) for page in pages() for example in examples(page)) > 80


def test_a_place_outside_the_sandbox_is_noticed():
    known = "127.0.0.1:5432", "/etc/cnosdb"
    assert not places_outside("psql -h 127.0.0.1 postgresql://root@127.0.0.1:5432/a -f /etc/cnosdb/b", known)
    assert all(places_outside(code, known) for code in ("TO 's3://a'", "curl localhost:8902", "psql -h old", "ls /etc/a"))


if __name__ == "__main__":
    test_a_wrong_output_is_noticed()
    test_a_place_outside_the_sandbox_is_noticed()
    if sys.argv[2:] == ["--together"]:
        test_all_sql_runs_on_one_server_and_leaves_the_sample_whole(sys.argv[1])
    else:
        test_each_page_runs_on_a_new_server(sys.argv[1], sys.argv[2:] or pages())
    print("ok")
