"""Sends the queries of InfluxDB's own server tests and compares the answers byte for byte. No case is left out.

    influxql_suite.py HTTP_PORT
"""

import json
import pathlib
import re
import sys

import requests

URL = f"http://127.0.0.1:{sys.argv[1]}"
CASES = pathlib.Path(__file__).parents[2] / "languages/influxql/tests/data/cases.jsonl"
http = requests.Session()
# Looking for proxies takes longer than a request.
http.trust_env = False


def query(text, parameters={}):
    return http.post(URL + "/query", params={**parameters, "q": text}).text.removesuffix("\n")


def write(writes):
    for one in writes:
        parameters = {"precision": "ns"} | {name: one[name] for name in ("db", "rp", "precision") if name in one}
        answer = http.post(URL + "/write", one["lines"].encode(), params=parameters)
        assert answer.status_code == one.get("status", 204), answer.text


def prepare(test):
    statements = [f"DROP DATABASE {name}" for name in ("db", "db0", "db0_r", "db1", "db2")]
    statements.append(f"CREATE DATABASE {test['db']}")
    if "rp" in test:
        statements.append(f"CREATE RETENTION POLICY {test['rp']} ON {test['db']} DURATION INF REPLICATION 1 DEFAULT")
    answer = query(";".join(statements + test.get("setup", [])))
    assert '"error"' not in answer, (test["test"], answer)
    write(test.get("writes", []))


count, different = 0, set()
for test in map(json.loads, CASES.read_text(encoding="utf-8").splitlines()):
    prepare(test)
    for case in test["queries"]:
        write(case.get("writes", []))
        got, wanted = query(case["q"], case["params"]), case["answer"]
        count += 1
        if not (re.search(wanted["pattern"], got) if isinstance(wanted, dict) else got == wanted):
            different.add((test["test"], case["name"]))
            print(f"{test['test']}: {case['name']}\n  {case['q']}\n  got    {got}\n  wanted {wanted}", file=sys.stderr)
assert (count, different) == (642, set()), f"{len(different)} of {count} differ"
print("ok")
