// From a dropped file to a table and a chart, in Chromium.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { launch, User } from "./browser";
import { REPOSITORY, Server } from "./servers";

let [server, browser]: [Server?, Awaited<ReturnType<typeof launch>>?] = [];

before(async () => {
  [server, browser] = await Promise.all([Server.start(), launch()]);
});
after(() => Promise.all([server.kill(), browser.close()]));

const open = () => User.open(browser, `${server.url}/`);

/** Returns a file with rows of 2 KB, and an invalid one at its end. */
function endingBadly(count: number) {
  const row = (at: number) => `${new Date(1767225600000 + at * 1000).toISOString()},a,${at}.5,${"x".repeat(2000)}\n`;
  return `time,room,value,note\n${Array.from({ length: count }, (_, at) => row(at)).join("")}2027-01-01,a,oops,x\n`;
}

test("one drop and one click lead from an empty server to a chart of the weather", async () => {
  const user = await open();
  await user.role("heading", "Welcome to CnosDB").waitFor();
  await user.drop("nyc_weather.csv", readFileSync(`${REPOSITORY}/docs/guide/data/nyc_weather.csv`, "utf8"));
  await user.click("Import");
  await user.sees("Imported 26,115 rows into nyc_weather.");
  await user.chart(3);
  assert.deepEqual(await server.sql("SELECT count(*), count(DISTINCT origin), max(temp) FROM nyc_weather"), [
    ["26115", "3", "100.04"],
  ]);
  await user.leave();
});

test("so do they for a file with semicolons, decimal commas and German dates", async () => {
  const user = await open();
  const days = ["29.01.2026", "30.01.2026", "31.01.2026", "01.02.2026"];
  await user.drop(
    "Messung Januar.csv",
    `Datum;Raum;Temperatur (°C)\n${days.map((day, at) => `${day};Küche;2${at},5\n${day};Bad;1${at},25\n`).join("")}`,
  );
  await user.click("Import");
  await user.chart(2);
  assert.deepEqual(await server.sql("SELECT * FROM messung_januar ORDER BY time DESC, raum LIMIT 1"), [
    ["2026-02-01 00:00:00+00", "Bad", "13.25"],
  ]);
  await user.leave();
});

test("the files of two loggers go into one table, and an overlapping export doubles no row", async () => {
  const logged = (serial: number, hours: number[]) =>
    `"Plot Title: ${serial}"\n"#","Date Time, GMT+02:00","Temp, °C (LGR S/N: ${serial})"\n` +
    hours.map((hour, at) => `${at + 1},03/14/24 0${hour}:00:00 AM,${serial}${hour}.5\n`).join("");
  const user = await open();
  await user.drop("north.csv", logged(1, [6, 7]), { "south.csv": logged(2, [6, 7]) });
  await user.click("Import");
  await user.sees("Imported 4 rows into north.");
  await user.chart(2);
  await user.drop("north.csv", logged(1, [7, 8]));
  await user.click("Existing table");
  await user.sees(/rows to load/);
  await user.click("Import");
  await user.sees(/^1 row replaced one/);
  assert.deepEqual(await server.sql("SELECT file, count(temp_c), min(time) FROM north GROUP BY 1 ORDER BY 1"), [
    ["north", "3", "2024-03-14 04:00:00+00"],
    ["south", "2", "2024-03-14 04:00:00+00"],
  ]);
  await user.leave();
});

test("each kind of export becomes the right table without an option", async () => {
  const directory = `${REPOSITORY}/tests/clients/exports`;
  const user = await open();
  await user.visit("Import");
  for (const line of readFileSync(`${directory}/right.tsv`, "utf8").trim().split("\n").slice(1)) {
    const [file, count, first, last, sums] = line.split("\t");
    const [chooser] = await Promise.all([user.page.waitForEvent("filechooser"), user.click("Choose files")]);
    await chooser.setFiles(`${directory}/${file}`);
    await user.role("textbox", "Table").fill(file);
    await user.click("Import");
    await user.sees(`Imported ${count} rows into ${file}.`);
    await user.click("Another file");
    const [one, other] = file.startsWith("no-header") ? ["column_2", "column_3"] : ["temp", "power"];
    const found = await server.sql(`SELECT count(*), min(time), max(time), sum(${one}), sum(${other}) FROM "${file}"`);
    assert.deepEqual(found, [[count, `${first}+00`, `${last}+00`, ...sums.split(" ")]], file);
  }
  await user.leave();
});

test("a doubt is shown with its remedy, and the user's choices make the table", async () => {
  const user = await open();
  await user.drop("doubt.csv", "date,id,Level,junk\n01/02/2026,7,1,x\n03/02/2026,7,2,y\n");
  await user.sees(/dateformat/);
  await user.choose("Date format", "day first");
  await user.sees(/time: date/);
  await user.choose("Use of junk", "Leave out");
  await user.choose("Type of Level", "DOUBLE PRECISION");
  await user.role("textbox", "Name of Level").fill('"level"');
  await user.click("Import");
  await user.sees("Imported 2 rows into doubt.");
  assert.deepEqual(await server.sql(`SELECT *, """level""" / 2 FROM doubt ORDER BY time`), [
    ["2026-02-01 00:00:00+00", "7", "1", "0.5"],
    ["2026-02-03 00:00:00+00", "7", "2", "1"],
  ]);
  await user.leave();
});

test("HTML, quotes and all digits are text in the preview and in the new table", async () => {
  const [html, time] = ["<img src=x onerror=alert(1)>'", "2026-01-01 00:00:00.000000001+00"];
  const user = await open();
  await user.drop("markup.csv", `time,<b>'big,note\n${time},9007199254740993,${html}\n`);
  await user.role("rowheader", "<b>'big").waitFor();
  for (const value of [time, "9007199254740993", html]) await user.role("cell", value).waitFor();
  await user.click("Import");
  await user.click("Show the table");
  assert.deepEqual((await user.cells("Rows")).sort(), [time, "9007199254740993", html]);
  await user.leave();
});

test("a column without a name is stored as the preview shows it", async () => {
  const user = await open();
  await user.drop("pandas.csv", ",Time,Value\n7,2026-01-01,1.5\n");
  await user.click("Import");
  await user.sees("Imported 1 row into pandas.");
  assert.deepEqual(await server.sql("SELECT column_1, value FROM pandas"), [["7", "1.5"]]);
  await user.leave();
});

test("a file without a time becomes an ordinary table, also with decimal commas", async () => {
  const user = await open();
  await user.drop("rooms.csv", "Room;Area\nhall;20,5\nlab;31,25\n");
  await user.click("Import");
  await user.sees("Imported 2 rows into rooms.");
  assert.deepEqual(await server.sql("SELECT sum(area) FROM rooms"), [["51.75"]]);
  await user.leave();
});

test("a failed import leaves no new table, and can skip the row that it failed at", async () => {
  const user = await open();
  // The preview sees only the first MiB.
  await user.drop("late.csv", endingBadly(600));
  await user.click("Import");
  await user.role("alert").getByText("Nothing was stored.").waitFor();
  assert.match(await user.role("alert").textContent(), /line 602/);
  assert.ok(!(await server.sql("SHOW TABLES")).flat().includes("late"));
  await user.role("checkbox", "Skip invalid rows").check();
  await user.click("Import");
  await user.sees("Imported 600 rows into late.");
  await user.sees(/line 602/);
  await user.leave();
});

test("a failed import into an existing table stores nothing", async () => {
  await server.sql("CREATE TABLE notes (value DOUBLE, note STRING, TAGS(room))");
  const user = await open();
  // More than the 4 MiB that the server reads at a time.
  await user.drop("notes.csv", endingBadly(2500));
  await user.click("Existing table");
  await user.sees(/rows to load/);
  await user.click("Import");
  await user.sees("Nothing was stored.");
  assert.deepEqual(await server.sql("SELECT count(*) FROM notes"), [["0"]]);
  await user.leave();
});

test("line protocol is stored wholly, or refused with the numbers of its lines", async () => {
  const user = await open();
  await user.drop("bad.lp", "cpu,host=a usage=1 1767225600\ncpu,host=b usage=\n");
  await user.click("Import");
  await user.sees(/^Line 2: /);
  await user.sees("Nothing was stored.");
  await user.drop("export.txt", "cpu,host=a usage=2 1767225601\n");
  await user.click("Import");
  await user.sees("Imported 1 line into the database public.");
  assert.deepEqual(await server.sql("SELECT * FROM cpu"), [["2026-01-01 00:00:01+00", "a", "2"]]);
  await user.leave(/status of 400/);
});

test("an import that fails after the user has entered another tenant drops nothing there", async () => {
  await server.sql("CREATE TENANT other");
  const inOther = async (text: string) => (await server.post("/api/v1/script?tenant=other", text)).lines;
  await inOther("CREATE DATABASE IF NOT EXISTS public; CREATE TABLE public.moved (value DOUBLE) USING series");
  const user = await open();
  await user.drop("moved.csv", "time,value\n2026-01-01,1\n");
  await user.sees(/Proposed from/);
  await user.page.route(/\/import\?.*table=moved/, async (route) => {
    await user.choose("Tenant", "other");
    await route.abort();
  });
  await user.click("Import");
  await user.sees("The new table was dropped again.");
  assert.deepEqual((await inOther("SHOW TABLES"))[1].rows, [["moved"]]);
  assert.ok(!(await server.sql("SHOW TABLES")).flat().includes("moved"));
  await user.leave(/ERR_FAILED/);
});

test("an answer that a proxy cuts off is no success, of an import or of a query", async () => {
  await server.sql("CREATE TABLE cut (value DOUBLE) USING series");
  const user = await open();
  await user.drop("cut.csv", "time,value\n2026-01-01,1\n");
  await user.click("Existing table");
  await user.sees(/rows? to load/);
  await user.page.route(/\/import\?(?!.*preview)/, (route) => route.fulfill({ body: '{"progress": {"rows": 1}}\n' }));
  await user.click("Import");
  await user.sees("The answer was lost, so the file may be stored.");
  await user.visit("Query");
  const body = '{"columns": [{"name": "n", "type": "text"}]}\n{"rows": [["1"]]}\n';
  await user.page.route(/\/script\?.*read_only=false/, (route) => route.fulfill({ body }));
  await user.run("SELECT 1");
  await user.role("alert").getByText("The answer was cut off.").waitFor();
  await user.leave();
});
