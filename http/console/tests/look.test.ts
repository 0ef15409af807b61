// Checks each screen with axe-core, in light and dark, and that none is wider than a phone.
//
// With CNOSDB_PICTURES=DIRECTORY it also saves a picture of each. `readme-light.png` there is docs/show/console.png.

import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { launch, User } from "./browser";
import { inspectPage, WIDE } from "./inspect";
import { REPOSITORY, Server } from "./servers";

let [server, browser, user]: [Server?, Awaited<ReturnType<typeof launch>>?, User?] = [];

before(async () => {
  [server, browser] = await Promise.all([Server.start(), launch()]);
  user = await User.open(browser, `${server.url}/`, { viewport: WIDE });
});
after(() => Promise.all([server.kill(), browser.close()]));

const inspect = (name: string) => inspectPage(user, name);

test("the screens of an empty server", async () => {
  await user.role("heading", "Welcome to CnosDB").waitFor();
  await inspect("start");
  await user.visit("Query");
  await user.role("treeitem", "public").waitFor();
  await inspect("query-empty");
  await user.visit("Dashboards");
  await inspect("pinned-empty");
  await user.visit("Start");
  await user.click("Create a sample");
  await user.submit("Create");
  await user.chart(3);
  await user.click("Set a password");
  await user.submit("Set password", { "New password": "secret" });
});

test("the screens of an import", async () => {
  await user.visit("Import");
  await user.role("button", "Choose files").waitFor();
  await inspect("import-empty");
  await user.drop("broken.csv", "date,value\n01/02/2026,1\n");
  await user.sees(/is ambiguous/);
  await inspect("import-doubt");
  await user.drop(
    "nyc_weather.csv",
    readFileSync(`${REPOSITORY}/docs/guide/data/nyc_weather.csv`, "utf8").replace(/^2013-(0[4-9]|1).*\r?\n/gm, ""),
  );
  await user.sees(/tags: origin/);
  await inspect("import-preview");
  await user.click("Import");
  await user.chart(3);
  await inspect("import-done");
  await user.click("Show the table");
  await user.role("region", "Series by tag").waitFor();
  await user.cells("Rows");
  await inspect("table");
});

test("the screens of queries", async () => {
  await user.visit("Query");
  await user.click("New tab");
  await user.role("treeitem", "nyc_weather").click();
  await user.role("treeitem", "temp").click();
  await user.sees("step 3h");
  await user.chart(3);
  await inspect("readme");
  await user.click("Pin chart");
  await user.click("Pin");
  await user.click("New tab");
  await user.click("History");
  await user.run("SELECT * FROM nyc_weather LIMIT 200");
  await user.role("gridcell").nth(13).click();
  await user.click(/^Time range/);
  await inspect("grid");
  await user.page.keyboard.press("Escape");
  await user.run("EXPLAIN ANALYZE SELECT origin, avg(temp) FROM nyc_weather GROUP BY 1 ORDER BY 2");
  await inspect("plan");
  await user.run("SELECT 1;\nSELECT tempp FROM nyc_weather WHERE wi");
  await user.page.keyboard.press("Control+Space");
  await user.role("listbox", "Completions").waitFor();
  await inspect("query-failed");
  await user.visit("Dashboards");
  await user.chart(3);
  await inspect("pinned");
});

test("the screens of administrators", async () => {
  await user.visit("Backups");
  await user.click("Take a backup");
  await user.submit("Back up");
  await user.role("button", /^Restore/).waitFor();
  await inspect("backups");
  await user.visit("Activity");
  await user.role("region", "Usage").getByRole("cell").first().waitFor();
  await inspect("activity");
  await user.visit("Users");
  await user.role("region", "Tenants").getByRole("cell").first().waitFor();
  await inspect("users");
  await user.click("New user");
  await inspect("form");
  await user.click("Cancel");
  await user.visit("Cluster");
  await user.sees("All is well.");
  await inspect("cluster");
});

test("the screens without a server", async () => {
  await server.kill();
  await user.role("region", "Nodes").getByRole("alert").waitFor();
  await inspect("cluster-failed");
  await user.click("User: root");
  await user.click("Sign out");
  await user.signIn("root", "secret");
  await user.role("alert").waitFor();
  await inspect("sign-in");
  await user.leave(/ERR_|status of 401/);
});
