// Measures how soon the console is usable, and its longest pause with large results and schemas. The bounds are for
// an idle machine, so `make test` does not run this: `scripts/console.sh speed` does.

import assert from "node:assert/strict";
import { after, before, type TestContext, test } from "node:test";
import { launch, User } from "./browser";
import { Server } from "./servers";

const [USABLE_MS_MAX, PAUSE_MS_MAX] = [1000, 100];

let [server, browser]: [Server?, Awaited<ReturnType<typeof launch>>?] = [];

before(async () => {
  [server, browser] = await Promise.all([Server.start(), launch()]);
});
after(() => Promise.all([server.kill(), browser.close()]));

const open = () => User.open(browser, `${server.url}/console/#/query`);

/** Returns the CPU time of the page's longest task during a step. Unlike its duration, it hardly depends on the load. */
async function longestTaskMs({ page }: User, step: () => Promise<unknown>) {
  await browser.startTracing(page, { categories: ["disabled-by-default-devtools.timeline"] });
  await step();
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  const { traceEvents } = JSON.parse(String(await browser.stopTracing()));
  const mains = traceEvents.filter(({ name, args }) => name === "thread_name" && args.name === "CrRendererMain");
  const tasks = traceEvents.filter(
    ({ name, pid, tid }) => name === "RunTask" && mains.some((main) => main.pid === pid && main.tid === tid),
  );
  assert.ok(tasks.length > 0, "the trace has no task of the page");
  return Math.round(tasks.reduce((longest, { tdur = 0 }) => Math.max(longest, tdur), 0) / 1000);
}

async function measurePauses(context: TestContext, user: User, steps: Record<string, () => Promise<unknown>>) {
  let longest = 0;
  for (const [name, step] of Object.entries(steps)) {
    const pause = await longestTaskMs(user, step);
    context.diagnostic(`${name}: ${pause} ms`);
    longest = Math.max(longest, pause);
  }
  assert.ok(longest <= PAUSE_MS_MAX, `a pause of ${longest} ms`);
}

test("the editor is usable within a second, with nothing cached", async (context) => {
  const times: number[] = [];
  while (times.length < 5) {
    const user = await open();
    const time = await user.page.waitForFunction(() => document.querySelector(".cm-content") && performance.now());
    times.push(Math.round(await time.jsonValue()));
    await user.leave();
  }
  context.diagnostic(`usable after ${times.sort((one, other) => one - other).join(", ")} ms`);
  assert.ok(times[2] <= USABLE_MS_MAX);
});

const SHAPES = {
  "4 smooth series": "to_timestamp(1767225600 + n / 4) AS time, 'room ' || n % 4, sin(n / 5000.0) + n % 4",
  "100 noisy series with times of their own":
    "to_timestamp(1767225600 + n) AS time, 'room ' || n % 100, random() + n % 100",
};

for (const [shape, columns] of Object.entries(SHAPES)) {
  test(`200,000 rows of ${shape} cause no pause over 100 ms`, async (context) => {
    const user = await open();
    await user.run(`SELECT ${columns} FROM generate_series(1, 200000) AS n`);
    const grid = user.page.locator(".grid");
    const drawn = () => user.settled().then(() => user.page.locator("canvas").waitFor());
    await measurePauses(context, user, {
      loading: () => user.click("Show up to 200,000").then(() => user.settled()),
      scrolling: async () => {
        for (const key of ["Control+End", "PageUp", "PageUp", "Control+Home"]) await grid.press(key);
      },
      lines: () => user.click("Chart").then(drawn),
      areas: () => user.choose("Kind of chart", "Areas").then(drawn),
      bars: () => user.choose("Kind of chart", "Bars").then(drawn),
      points: () => user.choose("Kind of chart", "Points").then(drawn),
    });
    await user.sees("200,000 rows");
    await user.leave();
  });
}

test("10,000 tables cause no pause over 100 ms", async (context) => {
  const user = await open();
  await user.role("treeitem", "public").waitFor();
  for (let batch = 0; batch < 10; batch++) {
    const lines = Array.from({ length: 1000 }, (_, at) => `metric_${batch * 1000 + at},job=a value=1`);
    assert.equal((await server.post("/api/v1/write", lines.join("\n"))).status, 200);
  }
  await measurePauses(context, user, {
    loading: () => user.click("Reload the schema").then(() => user.role("treeitem", "metric_0").waitFor()),
    scrolling: () =>
      user
        .role("tree")
        .press("End")
        .then(() => user.role("treeitem", "metric_9999").waitFor()),
    searching: () =>
      user
        .role("searchbox")
        .pressSequentially("c_777")
        .then(() => user.role("treeitem", "metric_7770").waitFor()),
    completing: async () => {
      await user.write("SELECT * FROM m");
      await user.page.keyboard.press("Control+Space");
      await user.role("listbox").waitFor();
    },
  });
  await user.leave();
});
