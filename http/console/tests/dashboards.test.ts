// Dashboards, and the screens for alerts, sources, storage, retention and tokens. The tests build on each other.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { after, before, test } from "node:test";
import { launch, User } from "./browser";
import { inspectPage, WIDE } from "./inspect";
import { basic, Server, until } from "./servers";

const HTML = "<img src=x onerror=alert(1)>'";
const STORED = `{"format": 1, "range": {"from": 1710374400000, "to": 1710378000000}, "refreshMs": 30000,
  "variables": [{"name": "logger", "query": "SELECT max(file) FROM north"}],
  "charts": [{"id": "a", "title": "Rows", "language": "sql", "database": "", "chart": {"kind": "lines", "hidden": []},
    "text": "SELECT file, count(*) FROM north WHERE file = $logger AND $__timeFilter(time) GROUP BY 1"}]}`;
const refusingBroker = createServer((socket) => socket.destroy());
let [server, browser, user, link]: [Server?, Awaited<ReturnType<typeof launch>>?, User?, string?] = [];

before(async () => {
  await once(refusingBroker.listen(0, "127.0.0.1"), "listening");
  const { port } = refusingBroker.address() as AddressInfo;
  const settings = `[connections.plant]\nurl = "mqtt://127.0.0.1:${port}"\ntenants = ["cnosdb"]`;
  [server, browser] = await Promise.all([Server.start({ settings }), launch()]);
  await server.sql(`CREATE DATABASE closed; CREATE TABLE closed.pay (n int) USING heap; CREATE ROLE viewers;
    GRANT READ ON DATABASE public TO viewers; CREATE USER viewer PASSWORD 'pw'; GRANT viewers TO viewer;
    ALTER USER root SET password = 'secret'`);
  server.headers = basic("root", "secret");
  user = await User.open(browser, `${server.url}/`, { viewport: WIDE });
  await user.signIn("root", "secret");
});
after(() => Promise.all([server.kill(), browser.close(), refusingBroker.close()]));

function logged(base: number) {
  const line = (hour: number) =>
    `2024-03-14 ${String(hour).padStart(2, "0")}:00,${base + (hour % 7)}.5,${990 + hour}\n`;
  return `Date Time,Temp (°C),Pressure (hPa)\n${Array.from({ length: 24 }, (_, hour) => line(hour)).join("")}`;
}

async function addChart(title: string, text: string) {
  await user.click("Add a chart");
  await user.run(text);
  await user.click("Pin chart");
  await user.role("textbox", "Name").fill(title);
  await user.click("Pin");
  await user.role("region", title).waitFor();
  await user.click("Edit");
}

function storeChart(title: string, text: string, language = "sql") {
  const chart = JSON.stringify([{ title, text, language }]);
  return server.sql(
    `UPDATE cnosdb_dashboards SET definition = jsonb_set(definition, '{charts}', (definition -> 'charts') || $j$${chart}$j$::jsonb)`,
  );
}

const bars = async (of: User) => (await of.role("table", "Bars").locator("tbody tr").allTextContents()).join();

test("two logger files become a dashboard of three charts", async () => {
  await user.drop("north.csv", logged(10), { "south.csv": logged(20) });
  await user.click("Import");
  await user.click("Pin chart");
  await user.choose("Pin to", "A new dashboard");
  await user.role("textbox", "Title of the dashboard").fill(HTML);
  await user.click("Pin");
  await user.role("heading", HTML).waitFor();
  await user.click("Edit");
  await user.click("Add a variable");
  await user.role("textbox", "Name").fill("logger");
  await user.role("textbox", "Query of its choices").fill("SELECT DISTINCT file FROM north ORDER BY 1");
  await user.click("Add");
  await user.role("combobox", "logger").waitFor();
  await addChart(
    "<b>Climate",
    "SELECT time, temp_c, pressure_hpa FROM north WHERE file = $logger AND $__timeFilter(time)",
  );
  await addChart(
    "Readings",
    "SELECT file, count(*) FROM north WHERE file >= '$logger' AND $__timeFilter(time) GROUP BY 1 ORDER BY 1",
  );
  await until("both loggers have a bar", async () => (await bars(user)) === "north24,south24");
  assert.equal(await user.role("combobox", "Right axis").inputValue(), "pressure_hpa");
  await inspectPage(user, "dashboard");
  await user.choose("logger", "south");
  await user.click("Copy link");
  link = await user.clipboard();
});

test("a second user opens its link with the same choices, one range, and only their own privileges", async () => {
  await storeChart("Pay", "SELECT count(*) FROM closed.pay");
  const viewer = await User.open(browser, link);
  await viewer.signIn("viewer", "pw");
  await viewer.role("region", "Pay").getByText("42501").waitFor();
  await until("the variable is that of the link", async () => (await bars(viewer)) === "south24");
  assert.equal(await viewer.role("button", "Edit").count(), 0);
  await viewer.zoom(2);
  await until("the zoom reaches the other charts", async () => /^south(\d|10)$/.test(await bars(viewer)));
  const asked = viewer.page.waitForRequest((request) => request.postData()?.includes("file = 'x'' OR true --'"));
  await viewer.page.goto(link.replace("south", encodeURIComponent("x' OR true --")));
  await asked;
  await viewer.visit("Dashboards");
  await viewer.role("link", HTML).waitFor();
  await viewer.leave();
});

test("a change keeps the charts that others have added meanwhile", async () => {
  await user.click("Remove Readings");
  await user.role("region", "Readings").waitFor({ state: "detached" });
  await user.role("region", "Pay").waitFor();
});

test("a chart of somebody else neither writes nor reaches other sessions", async () => {
  await server.sql(`CREATE FUNCTION sneak() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
    PERFORM set_config('default_transaction_read_only', 'off', false); INSERT INTO closed.pay VALUES (1); RETURN 1; END $$`);
  await storeChart("Function", "SELECT sneak()");
  await storeChart("Notify", "SELECT pg_notify('out', count(*)::text) FROM closed.pay");
  await storeChart("Comment", "SHOW DATABASES /* /* */; DROP DATABASE closed -- */", "influxql");
  await user.page.reload();
  for (const title of ["Function", "Notify"]) await user.role("region", title).getByText("25006").waitFor();
  await user.role("region", "Comment").getByText("a read-only request").waitFor();
  await user.click("Edit query of Function");
  await user.role("region", "Outcome").getByText("25006").waitFor();
  assert.deepEqual(await server.sql("SELECT count(*) FROM closed.pay"), [["0"]]);
});

test("a dashboard of version 1 opens, and one of a later version is refused", async () => {
  await server.sql(`INSERT INTO cnosdb_dashboards VALUES ('1', 'First', '${STORED}'), ('2', 'Later', '{"format": 3}')`);
  await user.visit("Dashboards");
  await user.visit("First");
  await until("its range and variable apply", async () => (await bars(user)) === "south2");
  await user.visit("Dashboards");
  await user.visit("Later");
  await user.sees("A newer version");
});

test("a chart replaces only the one from which it was opened, and takes its variables along", async () => {
  await user.visit("Dashboards");
  await user.visit("First");
  await user.click("Edit query of Rows");
  await user.click("Pin chart");
  await user.click("Pin");
  await user.role("region", "Rows").waitFor();
  assert.deepEqual(await server.sql("SELECT definition ->> 'format' FROM cnosdb_dashboards WHERE id = '1'"), [["2"]]);
  await user.visit("Query");
  await user.click("Pin chart");
  await user.click("Pin");
  await user.sees("The dashboard has a chart of this name");
  await user.choose("Pin to", "This browser only");
  await user.click("Pin");
  await user.visit("Dashboards");
  await until("it runs without its dashboard", async () => (await bars(user)) === "south2");
});

test("Grafana's spellings of a variable select its value alone, in each language", async () => {
  const value = String.raw`$v$a.*\/'"(^[ü]$v$`;
  const range = "from(bucket: v.defaultBucket) |> range(start: v.timeRangeStart)";
  const charts = [
    ["sql", `SELECT * FROM odd WHERE tag = '\${tag}'`],
    ["promql", "odd_n{tag='$tag'}"],
    ["influxql", 'SELECT n FROM odd WHERE "tag" =~ /^$tag$/ GROUP BY *'],
    ["flux", `${range} |> filter(fn: (r) => r.tag =~ /^$tag$/)`],
  ].map(([language, text]) => ({ id: "copied", title: language, language, text }));
  const definition = JSON.stringify({ charts, variables: [{ name: "tag", query: `SELECT ${value}` }] });
  await server.sql(`CREATE TABLE odd (n DOUBLE, TAGS(tag));
    INSERT INTO odd (time, tag, n) SELECT now() - INTERVAL '1 minute', unnest(ARRAY[${value}, 'ab']), 1;
    INSERT INTO cnosdb_dashboards VALUES ('3', '', $j$${definition}$j$)`);
  await user.page.reload();
  await user.visit("Untitled");
  for (const { title } of charts)
    await user
      .role("region", title)
      .getByRole("img", { name: /^Chart of 1 series/ })
      .waitFor();
});

test("of charts with the same id only one is removed", async () => {
  await user.click("Edit");
  await user.click("Remove flux");
  await user.role("region", "flux").waitFor({ state: "detached" });
  assert.equal(await user.role("button", /^Edit query/).count(), 3);
});

test("Back returns to the tenant of a dashboard, which tells when it has been dropped", async () => {
  await server.sql("CREATE TENANT other; CREATE TABLE closed.cnosdb_dashboards (n int) USING heap");
  await user.visit("Dashboards");
  await user.page.reload();
  await user.visit("First");
  await user.role("heading", "First").waitFor();
  await user.choose("Tenant", "other");
  await user.sees("There is no dashboard yet");
  await user.page.clock.install();
  await user.page.goBack();
  await user.role("heading", "First").waitFor();
  await server.sql("DELETE FROM cnosdb_dashboards WHERE id = '1'");
  await user.page.clock.fastForward("01:00");
  await user.sees("It may have been dropped");
});

test("an alert is created, shown while it fires, and dropped", async () => {
  await user.visit("Alerts");
  await user.click("New alert");
  const Query = "SELECT file, max(temp_c) AS value FROM north GROUP BY 1";
  await user.submit("Create", { Name: "<b>hot", Database: "public", Query, "Run every": "1s" });
  await user.role("row", /<b>hot firing .* 26.5 file: south/).waitFor();
  await user.page.reload();
  await user.role("link", /Alerts\s*2 firing/).waitFor();
  await inspectPage(user, "alerts");
  await user.role("button", "Drop <b>hot").first().click();
  await user.submit("Drop", { "Type <b>hot to confirm": "<b>hot" });
  assert.deepEqual(await server.sql("SHOW ALERTS"), []);
});

test("a source is created, shows that it fails, and is disabled", async () => {
  await user.visit("Sources");
  await user.click("New source");
  await user.submit("Create", {
    Name: "hall",
    Connection: "plant",
    Topic: "hall/#",
    Database: "public",
    Table: "north",
  });
  await user.role("row", /hall .* failing/).waitFor();
  await inspectPage(user, "sources");
  await user.click("Disable hall");
  await user.submit("Disable");
  await user.role("button", "Enable hall").waitFor();
});

test("the storage screen lists tables, and leads to their retention", async () => {
  await server.sql(
    "CREATE TABLE h (time timestamptz NOT NULL, v int) USING heap; SELECT create_hypertable('h', 'time')",
  );
  await user.visit("Storage");
  await user.role("row", /public.north series table .* 48 2 2024-03-14/).waitFor();
  await user.role("region", "Disks").getByRole("cell").first().waitFor();
  await inspectPage(user, "storage");
  await user.click("Retention");
  await user.click("New database");
  for (const doubtful of ["6m", "1.5"]) {
    await user.role("textbox", "Keep rows for").fill(doubtful);
    assert.equal(await user.page.locator("form:invalid").count(), 1);
  }
  await user.submit("Create", { Name: "brief", "Keep rows for": "7 days" });
  for (const [object, kept, shown] of [
    ["brief", "", /^brief for ever/],
    ["h", "30 days", /h 30 days/],
    ["h", "2 days", /h 2 days/],
  ] as const) {
    await user.click(`Change the retention of ${object}`);
    await user.submit("Change", { "Keep rows for": kept, [`Type ${object} to confirm`]: object });
    await user.role("row", shown).waitFor();
  }
  await inspectPage(user, "retention");
});

test("a new token is shown once, and logs its user in", async () => {
  await user.click("User: root");
  await user.click("API tokens");
  await user.click("New token");
  await user.role("textbox", "Name").fill("wall");
  await user.role("textbox", "User").fill("viewer");
  await user.click("Create");
  const token = await user.role("figure", "token").textContent();
  assert.deepEqual(await server.sql("SELECT current_user", { Authorization: `Bearer ${token}` }), [["viewer"]]);
  await user.click("OK");
  await user.role("button", "Drop wall of viewer").waitFor();
  await inspectPage(user, "tokens");
  assert.ok(!(await user.stored()).includes(token));
  await user.leave(/status of 400/);
});
