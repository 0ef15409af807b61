// Drizzle: generate, migrate, pull and push of its kit, and queries. See ../frameworks.py.

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const { avg, count, eq, sql } = require('drizzle-orm');
const { drizzle } = require('drizzle-orm/node-postgres');
const { migrate } = require('drizzle-orm/node-postgres/migrator');

const [url, folder] = process.argv.slice(2);
const print = (...values) => console.log(JSON.stringify(values));

function schemaOf(later) {
  const { relations } = require('drizzle-orm');
  const pg = require('drizzle-orm/pg-core');
  const state = pg.pgEnum('state', ['new', 'running', ...(later ? ['broken'] : [])]);
  const sites = pg.pgTable('sites', {
    id: pg.integer().primaryKey().generatedAlwaysAsIdentity(),
    name: pg.varchar({ length: later ? 80 : 40 }).notNull().unique(),
    token: pg.uuid().defaultRandom(),
    created: pg.timestamp({ precision: 3, withTimezone: true }).defaultNow(),
  });
  const devices = pg.pgTable('devices', {
    id: pg.serial().primaryKey(),
    site: pg.integer().references(() => sites.id, { onDelete: 'cascade' }),
    state: state().default('new'),
    price: pg.numeric({ precision: 10, scale: 2 }),
    ...(later && { settings: pg.jsonb().default({}), labels: pg.text().array() }),
  }, (table) => [pg.index('by_price').on(table.site, table.price.desc())]);
  const ofSites = relations(sites, ({ many }) => ({ devices: many(devices) }));
  const ofDevices = relations(devices, ({ one }) => ({ at: one(sites, { fields: [devices.site], references: [sites.id] }) }));
  return { state, sites, devices, ofSites, ofDevices };
}

const kit = (...options) => execFileSync('node_modules/.bin/drizzle-kit', [...options, '--dialect=postgresql'], { encoding: 'utf8' });

(async () => {
  process.chdir(folder);
  fs.symlinkSync(process.env.NODE_PATH, 'node_modules');
  const schema = schemaOf(true);
  const { sites, devices } = schema;
  const db = drizzle(url, { schema });
  for (const later of [false, true]) {
    fs.writeFileSync('schema.js', `module.exports = (${schemaOf})(${later});`);
    kit('generate', '--schema=schema.js');
    await migrate(db, { migrationsFolder: 'drizzle' });
  }
  kit('pull', `--url=${url}`, '--out=pulled');
  print(fs.readFileSync('pulled/schema.ts', 'utf8').split('\n').slice(1).sort());
  print(kit('push', `--url=${url}`, '--schema=schema.js', '--verbose').match(/No changes detected|^(ALTER|CREATE|DROP).*/gm));

  print(await db.insert(sites).values([{ name: 'Berlin' }, { name: 'Bonn' }]).returning({ id: sites.id }));
  print(await db.insert(devices).values([{ site: 1, price: '1.5', labels: ['a'] }, { site: 1, state: 'broken' }]).returning());
  await db.insert(devices).values({ id: 2, price: '4' }).onConflictDoUpdate({ target: devices.id, set: { price: sql`excluded.price` } });
  const nested = { devices: { orderBy: devices.id, limit: 5, with: { at: { columns: { name: true } } } } };
  print(await db.query.sites.findMany({ columns: { name: true }, with: nested, orderBy: sites.id }));
  const totals = db.select({ name: sites.name, count: count(devices.id), mean: avg(devices.price) }).from(sites);
  print(await totals.leftJoin(devices, eq(devices.site, sites.id)).groupBy(sites.id).orderBy(sites.id));
  await db.transaction(async (tx) => {
    print(await tx.transaction((inner) => inner.insert(sites).values({ name: 'Bonn' })).catch((error) => error.cause.code));
    const removed = tx.$with('removed').as(tx.delete(devices).where(eq(devices.state, 'broken')).returning());
    print(await tx.with(removed).select().from(removed));
  });
  print(await db.$count(devices));
  await db.$client.end();
})();
