// Lets pg-boss install itself, run a job once, and tidy up.
const assert = require("node:assert");
const PgBoss = require("pg-boss");

async function main(url) {
  const boss = new PgBoss(url);
  boss.on("error", assert.ifError);
  await boss.start();
  await boss.createQueue?.("mail");
  const id = await boss.send("mail", { to: "ada" });
  const [job] = [await boss.fetch("mail")].flat();
  assert.deepEqual([job.id, job.data], [id, { to: "ada" }]);
  await (boss.createQueue ? boss.complete("mail", id) : boss.complete(id));
  await boss.expire();
  await boss.archive();
  await boss.stop({ graceful: false, destroy: true });
}

main(process.argv[2]);
