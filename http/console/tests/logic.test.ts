// The parts of the console that need neither a browser nor a server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { problemOf, tableNameFor, withRole } from "../web/import/table_plan";
import { parseExactly } from "../web/languages/influxql";
import { sql } from "../web/languages/sql";
import { problemsOf, replicaSets } from "../web/operate/health";
import { withoutSecrets } from "../web/query/library";
import { stepsOf } from "../web/result/plan";
import { extentOf, pointsOf } from "../web/result/points";
import { chartDataOf } from "../web/result/series";
import { delimited, jsonObjects } from "../web/text/delimited";
import { retention } from "../web/text/format";
import { influxqlTokens, spanOf, sqlTokens, statementAt } from "../web/text/tokens";
import { expandMacros } from "../web/time/macros";
import { instantOf, timestampText } from "../web/time/zone";

const HOUR = { from: 0, to: 3_600_000 };

function statementAtBar(marked: string, tokenize = sqlTokens) {
  const text = marked.replace("|", "");
  const { from, to } = spanOf(statementAt(text, tokenize(text), marked.indexOf("|")));
  return text.slice(from, to);
}

function chartOf(rows: (string | null)[][]) {
  const columns = [
    { name: "time", type: "bigint" },
    { name: "room", type: "text" },
    { name: "value", type: "real" },
  ];
  return chartDataOf({ columns, rows, isTruncated: false, elapsedMs: 0 });
}

test("semicolons in strings, names and comments end no statement", () => {
  for (const inner of ["';'", "E'\\';'", '";"', "$x$;$x$", "/* /* ; */ ; */ 1", "-- ;\n1", "'it''s;'"]) {
    assert.equal(statementAtBar(`SELECT 0; SEL|ECT ${inner}; DROP TABLE t`), `SELECT ${inner}`);
  }
  assert.equal(
    statementAtBar("SEL|ECT * FROM t WHERE a =~ /;'/; DROP x", influxqlTokens),
    "SELECT * FROM t WHERE a =~ /;'/",
  );
});

test("a cursor behind a semicolon belongs to the statement before it", () => {
  assert.equal(statementAtBar("SELECT 1;|\nDROP TABLE t"), "SELECT 1");
  assert.equal(statementAtBar("SELECT 1;\n|\nDROP TABLE t"), "SELECT 1");
  assert.equal(statementAtBar("SELECT 1;\n|  SELECT 2"), "SELECT 2");
});

test("macros are expanded outside of strings, and errors are mapped back", () => {
  const text = "SELECT '$__timeFrom()', $__timeGroup(coalesce(a, b), '$__interval'), oops WHERE $__timeFilter(t)";
  const expanded = expandMacros(text, sqlTokens(text), sql.macros, HOUR);
  const filter = "t BETWEEN '1970-01-01T00:00:00.000Z' AND '1970-01-01T01:00:00.000Z'";
  assert.equal(expanded.text, `SELECT '$__timeFrom()', date_bin(INTERVAL '5s', coalesce(a, b)), oops WHERE ${filter}`);
  assert.equal(expanded.originalOffset(expanded.text.indexOf("oops")), text.indexOf("oops"));
  assert.equal(expanded.originalOffset(expanded.text.indexOf("BETWEEN")), text.indexOf("$__timeFilter"));
});

test("statements with passwords or keys are left out of what is stored", () => {
  const secrets = [
    "CREATE USER a PASSWORD 'hunter2'",
    "ALTER USER a SET password = $$hunter2$$",
    "-- CREATE USER a PASSWORD 'hunter2'\n",
    "BACKUP ALL TO 's3://b' CONNECTION = (secret_key = 'hunter2')",
    "CREATE USER a PASSWORD 'hunter2",
    "SELECT * FROM read_csv('s3://b/a.csv', token => 'hunter2')",
    "CREATE EXTERNAL TABLE t STORED AS CSV LOCATION 's3://b' OPTIONS ('secret_key' 'hunter2')",
    "COPY INTO t FROM 'https://a:hunter2@host/a.csv'",
  ];
  for (const secret of secrets)
    assert.equal(withoutSecrets({ language: "sql", text: `SELECT 1; ${secret}` }), "SELECT 1;");
  assert.equal(withoutSecrets({ language: "sql", text: "SELECT 'password'" }), "SELECT 'password'");
});

test("the statements around one with a password keep their lines and comments", () => {
  const [before, after] = ["-- rooms\nSELECT 1\n  FROM air;", "\nSELECT 2 -- two\n"];
  assert.equal(
    withoutSecrets({ language: "sql", text: `${before}\nCREATE USER a PASSWORD 'x';${after}` }),
    before + after,
  );
});

test("a tag named token or connection is no secret", () => {
  for (const [language, text] of [
    ["sql", "CREATE TABLE t (v DOUBLE); SELECT * FROM trades WHERE token = 'ETH'"],
    ["promql", 'rate(sent_bytes{connection="eth0"}[5m])'],
  ])
    assert.equal(withoutSecrets({ language, text }), text);
});

test("times keep their instant in zones with changing and odd offsets", () => {
  const summer = Date.parse("2026-07-01T10:00:00Z");
  assert.equal(timestampText(summer, "Europe/Berlin", ".000000001"), "2026-07-01 12:00:00.000000001+02");
  assert.equal(timestampText(summer, "America/St_Johns"), "2026-07-01 07:30:00-02:30");
  assert.equal(timestampText(summer + 50, "UTC"), "2026-07-01 10:00:00.05+00");
  assert.equal(instantOf("2026-07-01 07:30:00-02:30"), summer);
  assert.equal(instantOf("2026-03-29 03:00", "Europe/Berlin"), Date.parse("2026-03-29T01:00:00Z"));
  assert.ok(Number.isNaN(instantOf("infinity")));
});

test("numbers of JSON keep their digits in both directions", () => {
  assert.deepEqual(parseExactly('[9007199254740993,"a\\" 1",-1e-7]'), [["9007199254740993"], 'a" 1', ["-1e-7"]]);
  assert.deepEqual(jsonObjects([{ name: "n", type: "numeric" }], [["9007199254740993"], ["NaN"]]), [
    '{"n":9007199254740993}',
    '{"n":"NaN"}',
  ]);
  assert.equal(delimited([[null, "", 'a,"b"']], ","), ',"","a,""b"""');
});

test("a spreadsheet gets no formula from CSV or TSV, and numbers stay numbers", () => {
  for (const separator of [",", "\t"] as const) {
    for (const formula of ["=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "-1 days"]) {
      assert.equal(delimited([[formula]], separator), `'${formula}`);
    }
    const exact = ["-1", "-1.5e-07", "+3", "-Infinity", "a=b", "2026-01-01"];
    assert.equal(delimited([exact], separator), exact.join(separator));
    assert.equal(delimited([['=T("a")'], ["\r=1"], ["-1\n=1"]], separator), `"'=T(""a"")"\n"'\r=1"\n"'-1\n=1"`);
  }
});

test("missing points, NULL and NaN are gaps of their whole length, but the times of other series make none", async () => {
  const steady = [0, 10, 20, 30, 40, 50, 90].map((time) => [
    String(time),
    "a",
    time === 10 ? null : time === 20 ? "NaN" : "1",
  ]);
  const { series } = await chartOf([...steady, ["35", "b", "2"], ["55", "b", "2"], ["80", "b", "2"]]);
  const { times, lines } = await pointsOf(series, extentOf(series), 100);
  assert.deepEqual(
    times.map((time) => time / 1000),
    [0, 10, 20, 30, 35, 40, 50, 55, 60, 80, 90],
  );
  assert.deepEqual(lines[0].values, [1, null, null, 1, undefined, 1, 1, null, null, null, 1]);
});

test("of too many points the extremes and the gaps are drawn, and all of a narrower range", async () => {
  const peaks = { 7: "9007199254740993", 8: "-5", 100: "7" };
  const seconds = Array.from({ length: 101 }, (_, at) => at).filter((at) => at <= 45 || at > 75);
  const { series } = await chartOf(seconds.map((at) => [String(at), "a", peaks[at] ?? "1"]).reverse());
  const { lines, stretchMs } = await pointsOf(series, extentOf(series), 16);
  assert.equal(stretchMs, 25_000);
  assert.deepEqual(lines[0].values, [2 ** 53, -5, 1, 1, null, null, 1, 7]);
  assert.equal(lines[0].textAt(0), "9007199254740993");
  const narrow = await pointsOf(series, { from: 7000, to: 8500 }, 16);
  assert.deepEqual([narrow.times, narrow.stretchMs], [[6000, 7000, 8000, 9000], undefined]);
});

test("a chart counts the series and rows that it leaves out", async () => {
  const { series, omittedSeries, hiddenRows } = await chartOf([
    ...Array.from({ length: 130 }, (_, at) => ["1", `r${at}`, "1"]),
    ["1", "r0", "2"],
  ]);
  assert.deepEqual([series.length, omittedSeries, hiddenRows], [100, 30, 1]);
});

test("a plan becomes a tree with times", () => {
  const [join] = stepsOf(
    "Join: on=[a], metrics=[output_rows=2, elapsed_compute=1.50s]\n  Scan: a\n    Leaf\n  Scan: b",
  );
  assert.deepEqual([join.details, join.rows, join.ms], ["on=[a]", "2", 1500]);
  assert.deepEqual(
    join.children.map(({ details, children }) => [details, children.length]),
    [
      ["a", 1],
      ["b", 0],
    ],
  );
});

test("choosing another time for an import turns the old one into a field", () => {
  const columns = withRole(
    [
      { source: "Time", name: "time", type: "TIMESTAMPTZ", role: "time" },
      { source: "sent", name: "sent", type: "TEXT", role: "field" },
    ],
    1,
    "time",
  );
  assert.deepEqual(
    columns.map(({ name, role }) => `${name} ${role}`),
    ["time_ field", "time time"],
  );
  assert.equal(problemOf(columns), undefined);
  assert.match(problemOf(withRole(columns, 0, "tag")), /at least one field/);
  assert.equal(tableNameFor("Air 2026.csv.gz", ["air_2026"]), "air_2026_2");
});

test("a replica set without a majority is told apart from one that lacks a replica", () => {
  const nodes = [
    { node_id: "1", state: "ready" },
    { node_id: "2", state: "ready" },
    { node_id: "3", state: "silent" },
  ];
  const vnodes = ["1 1", "1 2", "1 3", "2 3", "3 1"].map((pair) => ({
    replica_id: pair[0],
    node_id: pair[2],
    state: "joined",
  }));
  const sets = replicaSets(vnodes, nodes);
  assert.deepEqual(
    sets.map(({ replica_id, health }) => `${replica_id} ${health}`),
    ["2 no majority", "1 degraded", "3 whole"],
  );
  assert.equal(problemsOf(nodes, sets, []).length, 3);
});

test("a TTL of whole days is shown in days", () => {
  const described = ["365d", "1d", "86401440ms", "INF"];
  assert.deepEqual(described.map(retention), ["365 days", "1 day", "86401440ms", "for ever"]);
});
