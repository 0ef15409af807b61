// The console on three nodes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, User } from "./browser";
import { AIR, ENDLESS, type Server, startCluster, until } from "./servers";

let [nodes, browser, user]: [Server[]?, Awaited<ReturnType<typeof launch>>?, User?] = [];

before(async () => {
  [nodes, browser] = await Promise.all([startCluster(3), launch()]);
  await nodes[0].sql(`CREATE DATABASE spread WITH REPLICA 3; USE spread; ${AIR};
    CREATE USER member PASSWORD 'pw'; GRANT member TO member; ALTER USER root SET password = 'secret'`);
  user = await User.open(browser, `${nodes[1].url}/`);
  const signedIn = user.page.waitForResponse((response) => response.request().postData()?.includes("secret"));
  await user.signIn("root", "secret");
  const { token } = await (await signedIn).json();
  for (const node of nodes) node.headers = { Authorization: `Bearer ${token}` };
});
after(() => Promise.all([...nodes.map((node) => node.kill()), browser.close()]));

test("one login serves all nodes", async () => {
  for (const node of nodes) assert.deepEqual(await node.sql("SELECT current_user"), [["root"]]);
});

test("a query on another node is listed and killed, but not by another user", async () => {
  const running = nodes[2].post("/api/v1/script", ENDLESS);
  await user.visit("Activity");
  const kill = user.role("row", /generate_series/).getByRole("button", { name: /^Kill query \d+ on node 3$/ });
  const [, id] = /query (\d+)/.exec(await kill.getAttribute("aria-label"));

  const { lines } = await nodes[0].post("/api/v1/login", '{"user": "member", "password": "pw"}', {});
  const member = { Authorization: `Bearer ${lines[0].token}` };
  const users = (await nodes[0].sql("SHOW ALL QUERIES", member)).map((row) => row[4]);
  assert.ok(users.includes("member") && !users.includes("root"), String(users));
  for (const statement of [`KILL ${id} ON NODE 3`, "KILL 1 ON NODE 9"]) {
    assert.equal((await nodes[0].post("/api/v1/script", statement, member)).lines[0].error.sqlstate, "42704");
  }

  await kill.click();
  assert.equal(await user.submit("Kill"), `KILL QUERY ${id} ON NODE 3;`);
  assert.equal((await running).lines.at(-1).error.sqlstate, "57014");
});

test("rejected rows show as a problem on the screen of the cluster", async () => {
  await nodes[0].sql("CREATE TABLE cnosdb_changes_rejects (topic text) USING heap");
  await nodes[0].sql("INSERT INTO cnosdb_changes_rejects VALUES ('air')");
  await user.visit("Cluster");
  await user.sees(/1 problem is listed below/);
  await user.role("region", "Problems").getByText("cnosdb_changes_rejects").waitFor();
  await nodes[0].sql("DROP TABLE cnosdb_changes_rejects");
});

test("a session that waits for a table on another node is listed until its holder ends", async () => {
  await nodes[0].sql("CREATE TABLE seats (id int PRIMARY KEY)");
  const holding = nodes[2].post("/api/v1/script", "BEGIN; LOCK seats; SELECT pg_sleep(600)");
  await until("the lock", async () => (await nodes[0].sql("SELECT 1 FROM pg_locks WHERE granted")).length > 0);
  const waiting = nodes[1].sql("INSERT INTO seats VALUES (1)");
  await user.visit("Activity");
  await user.role("region", "Waits for locks").getByText("Table seats, RowExclusiveLock").waitFor();
  const holder = user.role("row", /pg_sleep/);
  await holder.getByRole("button", { name: /^Kill query/ }).click();
  await user.submit("Kill");
  await Promise.all([holding, waiting]);
  await user.sees("No session waits for a lock.");
});

test("a killed node shows on the screens of the cluster and of its activity", async (context) => {
  await user.visit("Cluster");
  await user.sees(/All is well. 3 nodes answer/);
  await nodes[2].kill();
  const killed = Date.now();
  await user.sees(/Node 3 does not answer/);
  context.diagnostic(`shown after ${Date.now() - killed} ms`);
  await user.role("region", "Replica sets").getByText("degraded").first().waitFor();
  await user.visit("Activity");
  await user.sees(/The statements of node 3 are missing/);
  // If that node led the catalog, requests may be refused until another does.
  await user.leave(/status of 503/);
});
