// The routes and statements that the console rests on, as a program uses them.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import { AIR, basic, ENDLESS, Server, until } from "./servers";

let server: Server;
const CSV = "Time,Room,Temperature\n2026-01-01 00:00,a,1.5\n2026-01-01 00:00,b,2.5\n";

before(async () => {
  server = await Server.start();
  await server.sql(`${AIR}; CREATE TABLE loads (temperature DOUBLE, TAGS(room));
    CREATE ROLE writers; GRANT WRITE ON loads TO writers; CREATE USER wanda PASSWORD 'pw'; GRANT writers TO wanda`);
});
after(() => server.kill());

async function tokenOf(user: string, password: string) {
  const { lines } = await server.post("/api/v1/login", JSON.stringify({ user, password }));
  return { Authorization: `Bearer ${lines[0].token}` };
}

/** Returns the headers and the number of bytes on the wire. */
function download(path: string, headers = {}): Promise<{ status: number; headers; bytes: number }> {
  return new Promise((resolve, reject) => {
    get(server.url + path, { headers }, (response) => {
      let bytes = 0;
      response.on("data", (chunk) => {
        bytes += chunk.length;
      });
      response.on("end", () => resolve({ status: response.statusCode, headers: response.headers, bytes }));
    }).on("error", reject);
  });
}

test("a script shares one session, stops at its first error, and locates it", async () => {
  const script =
    "SET timezone = 'Asia/Tokyo'; SELECT '2026-01-01 00:00:00.000000001Z'::timestamptz, NULL; SELECT nope FROM air; DROP TABLE air";
  const { lines } = await server.post("/api/v1/script", script);
  assert.deepEqual(
    lines.map((line) => Object.keys(line)[0]),
    ["end", "columns", "rows", "end", "error"],
  );
  assert.deepEqual(lines[2].rows, [["2026-01-01 09:00:00.000000001+09", null]]);
  assert.deepEqual([lines[4].error.sqlstate, lines[4].error.position], ["42703", script.indexOf("nope") + 1]);
});

test("rows_max says whether there are more rows", async () => {
  for (const [count, truncated] of [
    [5, false],
    [6, true],
  ]) {
    const { lines } = await server.post("/api/v1/script?rows_max=5", `SELECT * FROM generate_series(1, ${count})`);
    assert.deepEqual([lines.at(-1).end.rows, lines.at(-1).end.truncated], [5, truncated]);
  }
});

test("a transaction that a script leaves open is rolled back with a warning", async () => {
  const { lines } = await server.post("/api/v1/script", "BEGIN; DELETE FROM air");
  assert.equal(lines.at(-1).notice.severity, "WARNING");
  assert.deepEqual(await server.sql("SELECT count(*) FROM air"), [["180"]]);
});

test("a read-only script cannot change anything, nor lift its own limit", async () => {
  await server.sql("CREATE SEQUENCE numbers");
  const scripts = [
    "DELETE FROM air",
    "SET default_transaction_read_only = off; SELECT 1",
    "BEGIN READ WRITE",
    "KILL 1",
    "SELECT * INTO copied FROM air",
    "SELECT nextval('numbers')",
  ];
  for (const script of scripts) {
    const { lines } = await server.post("/api/v1/script?read_only=true", script);
    assert.equal(lines.at(-1).error?.sqlstate, "25006", script);
  }
});

test("a read-only statement cannot change anything, and the next request can", async () => {
  await server.sql("CREATE SEQUENCE tickets");
  for (const statement of ["DELETE FROM air", "SELECT nextval('tickets')"]) {
    const { lines } = await server.post("/api/v1/sql?read_only=true", statement);
    assert.match(JSON.stringify(lines), /25006/, statement);
  }
  assert.deepEqual(await server.sql("SELECT nextval('tickets')"), [["1"]]);
});

test("closing the connection cancels a script", async () => {
  const stopper = new AbortController();
  const running = fetch(`${server.url}/api/v1/script`, { method: "POST", body: ENDLESS, signal: stopper.signal }).then(
    (answer) => answer.text(),
  );
  const isListed = async () => (await server.sql("SHOW ALL QUERIES")).some((row) => row[3].includes("generate_series"));
  await until("it is listed", isListed);
  stopper.abort();
  await assert.rejects(running);
  await until("it has ended", async () => !(await isListed()));
});

test("SHOW CREATE TABLE gives a member statements that make the same object", async () => {
  await server.sql(`CREATE DATABASE shapes; CREATE TABLE shapes."a""b" (v DOUBLE, TAGS("t'"));
    CREATE TABLE shapes.keyed (id int PRIMARY KEY, x text); CREATE INDEX ON shapes.keyed (x); CREATE VIEW shapes.v AS SELECT 1 AS one`);
  for (const [kind, name] of [
    ["TABLE", 'shapes."a""b"'],
    ["TABLE", "shapes.keyed"],
    ["VIEW", "shapes.v"],
  ]) {
    const statements = await server.sql(`SHOW CREATE TABLE ${name}`, basic("wanda", "pw"));
    await server.sql(`DROP ${kind} ${name}; ${statements.join(";")}`);
    assert.deepEqual(await server.sql(`SHOW CREATE TABLE ${name}`), statements);
  }
  assert.equal((await server.sql("SHOW CREATE TABLE shapes.keyed")).length, 2);
});

test("a preview proposes time, tags and types for each format, and stores nothing", async () => {
  const parquet = await fetch(`${server.url}/api/v1/sql`, {
    method: "POST",
    body: "SELECT * FROM air",
    headers: { Accept: "application/vnd.apache.parquet" },
  });
  const files = {
    "a.csv": CSV,
    "a.csv.gz": gzipSync(CSV),
    "a.json": '{"time": "2026-01-01T00:00:00Z", "room": "a", "temperature": 1.5}\n',
    "a.parquet": Buffer.from(await parquet.arrayBuffer()),
  };
  for (const [name, body] of Object.entries(files)) {
    const { lines } = await server.post(`/api/v1/import?preview=true&name=${name}`, body);
    const proposed = lines[0].preview?.columns.map(({ name, role, type }) => `${name} ${role} ${type}`).sort();
    assert.deepEqual(
      proposed,
      ["room tag TEXT", "temperature field DOUBLE PRECISION", "time time TIMESTAMPTZ"],
      JSON.stringify(lines),
    );
  }
  assert.deepEqual(await server.sql("SHOW TABLES"), [["air"], ["loads"]]);
});

test("an import needs WRITE on its table, is audited, and leaves no file behind", async () => {
  const wanda = basic("wanda", "pw");
  assert.equal((await server.post("/api/v1/import?table=air&name=a.csv", CSV, wanda)).status, 403);
  assert.equal((await server.post("/api/v1/import?preview=true&name=a.csv", CSV, wanda)).status, 403);
  assert.equal((await server.post("/api/v1/import?table=loads&name=a.csv", CSV, wanda)).lines.at(-1).end.rows, 2);
  assert.ok(server.audited().includes(`COPY INTO "loads" FROM 'a.csv'`));
  const files = () =>
    readdirSync(join(server.directory, "data", "spill"), { recursive: true, withFileTypes: true }).filter((entry) =>
      entry.isFile(),
    );
  await until("the upload is removed", () => files().length === 0);
});

test("files that cannot be read get an error that names them", async () => {
  for (const [name, body] of [
    ["empty.csv", ""],
    ["x.parquet", "no parquet"],
    ["x.json", "{"],
    ["x.csv.gz", "no gzip"],
    ["x.xlsx", "no zip"],
  ]) {
    for (const target of ["preview=true", "table=loads"]) {
      const { lines } = await server.post(`/api/v1/import?${target}&name=${name}`, body);
      if (body === "" && lines.at(-1).end?.rows === 0) continue;
      assert.ok(
        lines.at(-1).error?.message.includes(`"${name}"`) && lines.at(-1).error.sqlstate !== "XX000",
        JSON.stringify(lines),
      );
    }
  }
  assert.equal(
    (await server.post("/api/v1/import?table=loads&name=a.csv&delimitter=;", CSV)).lines[0].sqlstate,
    "22023",
  );
});

test("a token is refused once it is altered, the password changes, or its user is made again", async () => {
  await server.sql("CREATE USER tom PASSWORD 'one'; GRANT member TO tom");
  const statusWith = async (headers) => (await server.post("/api/v1/script", "SELECT 1", headers)).status;
  const first = await tokenOf("tom", "one");
  assert.deepEqual(await server.sql("SELECT current_user", first), [["tom"]]);
  const [prefix, user, end, signature] = first.Authorization.split(".");
  assert.ok(Math.abs(Number(end) - Date.now() / 1000 - 8 * 3600) < 600);
  for (const parts of [
    [Buffer.from("wanda").toString("base64url"), end, signature],
    [user, Number(end) + 1, signature],
    [user, end, ""],
  ]) {
    assert.equal(await statusWith({ Authorization: [prefix, ...parts].join(".") }), 401);
  }
  await server.sql("ALTER USER tom SET password = 'two'");
  assert.equal(await statusWith(first), 401);
  const second = await tokenOf("tom", "two");
  const verifier = (await server.sql("SHOW DDL")).flat().find((line) => line.includes('USER IF NOT EXISTS "tom"'));
  await server.sql(`DROP USER tom; ${verifier}; GRANT member TO tom`);
  assert.equal(await statusWith(second), 401);
  assert.equal((await server.post("/api/v1/login", '{"user": "root"}')).lines[0].token, null);
});

test("only a request of a script is spared the browser's login dialog", async () => {
  const wrong = { Authorization: "Bearer cnosdb-login.x" };
  assert.match((await download("/metrics", wrong)).headers["www-authenticate"], /^Basic/);
  assert.equal(
    (await download("/metrics", { ...wrong, "X-Requested-With": "x" })).headers["www-authenticate"],
    undefined,
  );
});

test("the page has a strict policy with a new nonce each time, and browsers are sent to it", async () => {
  const [one, other] = [await download("/console/"), await download("/console/")].map(
    ({ headers }) => headers["content-security-policy"],
  );
  assert.match(
    one,
    /^default-src 'none'; script-src 'self'; .*frame-ancestors 'none'; require-trusted-types-for 'script'$/,
  );
  assert.notEqual(one, other);
  assert.equal((await download("/", { Accept: "text/html" })).headers.location, "console/");
  assert.equal((await download("/")).status, 200);
  assert.equal((await download("/console/..%2Fsettings.txt")).status, 404);
  assert.ok(server.said.includes(`The web console is at ${server.url}/\n`));
});

test("the console has at most 900 KB, and 280 KB as sent, and is not sent twice", async (context) => {
  const total = async (headers) => {
    const files = await Promise.all(
      ["", "console.js", "console.css", "icon.svg"].map((name) => download(`/console/${name}`, headers)),
    );
    assert.deepEqual(
      files.map(({ status }) => status),
      [200, 200, 200, 200],
    );
    return files.reduce((sum, { bytes }) => sum + bytes, 0);
  };
  const [plain, gzip, brotli] = [
    await total({}),
    await total({ "Accept-Encoding": "gzip" }),
    await total({ "Accept-Encoding": "gzip, br" }),
  ];
  context.diagnostic(`${plain} bytes; ${gzip} with gzip, ${brotli} with brotli`);
  assert.ok(plain <= 900_000 && gzip <= 280_000 && brotli < gzip);
  const { etag } = (await download("/console/console.js")).headers;
  assert.equal((await download("/console/console.js", { "If-None-Match": etag })).status, 304);
});

test("http.console = off serves no page, but all routes", async () => {
  const plain = await Server.start({ console: "off" });
  try {
    assert.equal((await fetch(`${plain.url}/console/`)).status, 404);
    assert.equal((await fetch(`${plain.url}/console/console.js`)).status, 404);
    assert.deepEqual(await plain.sql("SELECT 1"), [["1"]]);
  } finally {
    await plain.kill();
  }
});
