// The manual that the server serves. With CNOSDB_PICTURES=DIRECTORY, the last test saves pictures of it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import axe from "axe-core";
import { launch, User } from "./browser";
import { Server } from "./servers";

let [server, browser, user]: [Server?, Awaited<ReturnType<typeof launch>>?, User?] = [];

before(async () => {
  [server, browser] = await Promise.all([Server.start(), launch()]);
  user = await User.open(browser, `${server.url}/`);
});
after(() => Promise.all([server.kill(), browser.close()]));

const open = (parameters: string) => user.page.goto(`${server.url}/console/#/manual?${parameters}`);

test("the manual is loaded only when it is opened", async () => {
  const isLoaded = () =>
    user.page.evaluate(() => performance.getEntriesByType("resource").some(({ name }) => name.endsWith("manual.js")));
  await user.role("navigation", "Screens").waitFor();
  assert.equal(await isLoaded(), false);
  await user.role("navigation", "Screens").getByRole("link", { name: "Manual" }).click();
  await user.role("heading", "The CnosDB manual").waitFor();
  assert.equal(await isLoaded(), true);
});

test("a search leads to a section, and is one step of the history", async () => {
  await user.role("searchbox", "Search the manual").pressSequentially("asof join");
  await user.role("list", "Search results").getByRole("link").first().click();
  const { y } = await user.role("heading", "ASOF JOIN").boundingBox();
  assert.ok(y > 0 && y < 200, `the heading is at ${y}`);
  await user.sees("MATCH_CONDITION (m.time >= r.time)");
  await user.page.goBack();
  await user.role("list", "Search results").waitFor();
  await user.page.goBack();
  await user.role("heading", "The CnosDB manual").waitFor();
});

test("a missing page and a search without a hit say so", async () => {
  await open("page=nowhere");
  await user.sees("The manual has no page nowhere");
  await open("search=(qqq[");
  await user.sees("No section has all of these words");
});

test("a link of version 0.4.0 leads to its subject", async () => {
  for (const [page, title] of [
    ["reference/standby", "A standby cluster"],
    ["snapshots", "Materialized views"],
    ["troubleshooting", "Troubleshooting"],
    ["reference/transactions", "Transactions"],
  ]) {
    await open(`page=${page}`);
    await user.page.getByRole("heading", { name: title, level: 1 }).waitFor();
    assert.ok((await user.page.locator("article h2").count()) > 1, page);
  }
});

test("each link leads to its heading, and each picture is drawn", async () => {
  const { broken, pages, pictures } = await user.page.evaluate(async () => {
    const [pages, links, targets] = [new Set(["README"]), new Set<string>(), new Set<string>()];
    let pictures = 0;
    // Hidden pages need no layout, which would take most of the time.
    document.body.hidden = true;
    for (const page of pages) {
      location.hash = `#/manual?page=${page}`;
      await new Promise((drawn) => addEventListener("hashchange", () => setTimeout(drawn), { once: true }));
      for (const { id } of document.querySelectorAll("article [id]")) targets.add(page).add(`${page}#${id}`);
      for (const { hash } of document.querySelectorAll<HTMLAnchorElement>("article a[href^='#']")) {
        const to = Object.fromEntries(new URLSearchParams(hash.split("?")[1]));
        pages.add(to.page);
        links.add(to.section ? `${to.page}#manual-${to.section}` : to.page);
      }
      for (const picture of document.querySelectorAll<HTMLImageElement>("article img")) {
        await picture.decode();
        pictures += 1;
      }
    }
    document.body.hidden = false;
    return { broken: [...links].filter((link) => !targets.has(link)), pages: pages.size, pictures };
  });
  assert.deepEqual(broken, []);
  assert.ok(pages > 100 && pictures >= 6, `${pages} pages, ${pictures} pictures`);
});

test("a page is legible in light, in dark and on a phone, and asks no other server", async () => {
  await open("page=tenants");
  await user.page.evaluate(axe.source);
  for (const [colorScheme, width] of [
    ["light", 1280],
    ["dark", 1280],
    ["light", 390],
  ] as const) {
    await user.page.emulateMedia({ colorScheme });
    await user.page.setViewportSize({ width, height: 1100 });
    const { violations } = await user.page.evaluate(() => globalThis.axe.run("#manual"));
    assert.deepEqual(
      violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`),
      [],
    );
    assert.ok(await user.role("main").evaluate((main) => main.scrollWidth <= main.clientWidth));
    const directory = process.env.CNOSDB_PICTURES;
    if (directory) await user.page.screenshot({ path: `${directory}/manual-${colorScheme}-${width}.png` });
  }
  await user.leave();
});
