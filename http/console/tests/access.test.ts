// Logins, privileges, the forms of administrators, and the ways by which a browser reaches the server.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer, type RequestListener, request } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launch, User } from "./browser";
import { AIR, basic, Server, scratch, until } from "./servers";

const ODD = `<b>o'"d`;
const UNAUTHORIZED = /status of 401/;

let [server, browser]: [Server?, Awaited<ReturnType<typeof launch>>?] = [];
const listening = [];

before(async () => {
  [server, browser] = await Promise.all([
    Server.start({ settings: `[stores.archive]\nurl = "${join(scratch, "archive")}"` }),
    launch(),
  ]);
  await server.sql(
    `${AIR}; CREATE TABLE secrets (value STRING) USING series; INSERT INTO secrets (time, value) VALUES (now(), 'classified')`,
  );
});
after(() => {
  for (const other of listening) other.close().closeAllConnections();
  return Promise.all([server.kill(), browser.close()]);
});

const open = () => User.open(browser, `${server.url}/`);

/** Starts another web server, and returns its port. */
async function listen(answer: RequestListener) {
  const other = createServer(answer).listen(0, "127.0.0.1");
  listening.push(other);
  await once(other, "listening");
  return other.address().port;
}

/** Goes through a chart, an import and a list of administrators. */
async function tour(user: User) {
  await user.visit("Start");
  await user.click("Create a sample");
  await user.submit("Create");
  await user.chart(3);
  await user.drop("tour.csv", "time,value\n2026-01-01,1\n2026-01-02,2\n");
  await user.click("Import");
  await user.chart(1);
  await user.visit("Cluster");
  await user.sees("All is well.");
  await user.role("figure", "Memory").getByText(/iB/).waitFor();
  await user.leave();
}

test("the console works under a path of a proxy", async () => {
  const port = await listen((incoming, outgoing) => {
    if (!incoming.url.startsWith("/a/b/")) return outgoing.writeHead(404).end();
    const { method, headers } = incoming;
    const passed = request(server.url + incoming.url.slice("/a/b".length), { method, headers }, (answer) =>
      answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers)),
    );
    incoming.pipe(passed.on("error", () => outgoing.destroy()));
  });
  await tour(await User.open(browser, `http://127.0.0.1:${port}/a/b/`));
});

test("a screen that is chosen before the first screen is found stays", async () => {
  const user = await open();
  await user.role("textbox", "Query").waitFor();
  await user.page.addInitScript(() =>
    new MutationObserver((_, observer) => {
      const link = document.querySelector<HTMLElement>('nav a[href="#/users"]');
      link?.click();
      if (link) observer.disconnect();
    }).observe(document, { childList: true, subtree: true }),
  );
  await user.page.goto(`${server.url}/`, { waitUntil: "networkidle" });
  assert.equal(new URL(user.page.url()).hash, "#/users");
  await user.leave();
});

test("the console works with TLS", async () => {
  const [certificate, key] = [join(scratch, "certificate.pem"), join(scratch, "key.pem")];
  const subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"];
  execFileSync(
    "openssl",
    [
      "req",
      "-x509",
      "-newkey",
      "ec",
      "-pkeyopt",
      "ec_paramgen_curve:P-256",
      "-nodes",
      "-keyout",
      key,
      "-out",
      certificate,
      ...subject,
    ],
    { stdio: "pipe" },
  );
  const secure = await Server.start({ settings: `[security]\ncertificate = "${certificate}"\nprivate_key = "${key}"` });
  try {
    await tour(await User.open(browser, /console is at (https:\S+)/.exec(secure.said)[1], { ignoreHTTPSErrors: true }));
  } finally {
    await secure.kill();
  }
});

test("a page of another site is refused, and changes nothing", async () => {
  const port = await listen((_, outgoing) =>
    outgoing.writeHead(200, { "Content-Type": "text/html" }).end("<title>Other</title>"),
  );
  const { page } = await User.open(browser, `http://localhost:${port}/`);
  for (const path of ["script", "import?table=air&name=a.csv", "login"]) {
    const url = `${server.url}/api/v1/${path}`;
    const body = path === "login" ? '{"user": "root"}' : "DROP TABLE air";
    const sent = page.evaluate(
      ([url, body]) => fetch(url, { method: "POST", mode: "no-cors", body }).catch(() => undefined),
      [url, body],
    );
    const [response] = await Promise.all([page.waitForResponse(url), sent]);
    assert.equal(response.status(), 403, path);
  }
  await page.context().close();
  assert.deepEqual(await server.sql("SELECT count(*) FROM air"), [["180"]]);
});

test("forms take, verify and restore a backup, and their statements are audited", async () => {
  const user = await open();
  await user.visit("Backups");
  await user.click("Take a backup");
  assert.equal(await user.submit("Back up", { What: "public" }), `BACKUP DATABASE "public" TO 'backups/';`);
  await user.click(/^Verify 2/);
  await user.submit("Verify");
  await user.click(/^Restore 2/);
  await user.submit("Restore", { "New name": ODD });
  assert.deepEqual(await server.sql(`SELECT count(*) FROM "<b>o'""d".air`), [["180"]]);
  await user.click("Take a backup");
  assert.equal(await user.submit("Back up"), "BACKUP ALL TO 'backups/';");
  assert.equal((await server.sql("SHOW BACKUPS FROM 'backups/'")).length, 2);
  await user.click("Schedule backups");
  await user.submit("Schedule", { What: "public", Store: "archive", Every: "3650 days", "Log interval": "1s" });
  const hasPoint = (text: string) => async () =>
    (await server.sql("SHOW RESTORE POINTS FROM 'archive'")).flat().includes(text);
  await until("the first backup", hasPoint("first"));
  await server.sql("CREATE TABLE mistake (v BIGINT, TAGS(k))");
  await until("the definition in the log", hasPoint("create table public.mistake"));
  await user.role("textbox", "Store").fill("archive");
  await user.role("textbox", "Store").blur();
  await user.click("Restore to before: create table public.mistake");
  assert.match(await user.submit("Restore", { "New name": "earlier" }), /FROM 'archive' TO CUT \d+;$/);
  assert.deepEqual(await server.sql("SELECT count(*) FROM earlier.air"), [["180"]]);
  await user.role("region", "Readers of changes").getByText("active").waitFor();
  await server.sql("DROP TABLE mistake");
  await user.click(/^Drop backup_/);
  await user
    .role("dialog")
    .getByRole("textbox")
    .fill((await server.sql("SHOW SCHEDULES"))[0][0]);
  await user.submit("Drop");
  for (const statement of [
    /^BACKUP DATABASE .* TO 'backups\/'$/m,
    /^RESTORE DATABASE/m,
    /^BACKUP .* EVERY/m,
    /^DROP SCHEDULE/m,
  ]) {
    assert.match(server.audited().join("\n"), statement);
  }
  await user.leave();
});

test("a user who is made by forms with READ on one table sees nothing else, until the password changes", async () => {
  const admin = await open();
  await admin.click("Set a password");
  assert.doesNotMatch(await admin.submit("Set password", { "New password": "root's secret" }), /secret/);
  server.headers = basic("root", "root's secret");
  await admin.visit("Users");
  await admin.click("New role");
  await admin.submit("Create role", { Name: `${ODD}s` });
  await admin.click("Grant a privilege");
  await admin.submit("Grant", { Database: "public", Table: "air" });
  await admin.click("New user");
  await admin.role("checkbox", "Must be changed at the first login").check();
  await admin.submit("Create user", { Name: ODD, Password: "first", Role: `${ODD}s` });
  await admin.role("region", "Users").getByRole("cell", { name: ODD, exact: true }).first().waitFor();
  const audited = server
    .audited()
    .slice(-4)
    .map((statement) => statement.split(' "')[0]);
  assert.deepEqual(audited, ["CREATE ROLE", "GRANT READ ON TABLE", "CREATE USER", "GRANT"]);

  const reader = await open();
  await reader.signIn(ODD, "wrong");
  await reader.role("alert").getByText("password authentication failed").waitFor();
  await reader.signIn(ODD, "first");
  await reader.submit("Set password", { "New password": "second" });
  await reader.run("SELECT * FROM secrets");
  await reader.role("alert").getByText("permission denied").waitFor();
  await reader.run("SELECT count(*) FROM air");
  assert.deepEqual(await reader.cells(), ["180"]);
  assert.deepEqual(await reader.role("navigation", "Screens").getByRole("link").allTextContents(), [
    "Query",
    "Dashboards",
    "Alerts",
    "Sources",
    "Storage",
    "Activity",
    "Start",
    "Manual",
  ]);
  await reader.page.goto(`${server.url}/console/#/table?name=secrets`);
  await reader.role("alert").getByText("There is no table").waitFor();
  await reader.page.goto(`${server.url}/console/#/users`);
  await reader.role("textbox", "Query").waitFor();
  assert.doesNotMatch(await reader.stored(), /cnosdb-login|second/);
  assert.deepEqual(await reader.page.context().cookies(), []);

  await admin.click(`Password of ${ODD}`);
  await admin.submit("Set password", { "New password": "third" });
  await reader.page.keyboard.press("Control+Enter");
  await reader.role("alert").getByText("the login has ended").waitFor();
  await reader.role("button", "Sign in").waitFor();
  await reader.leave(UNAUTHORIZED);
  await admin.leave(UNAUTHORIZED);
});
