// TypeORM: migrations from its comparison of schemas, up and down, and repositories. See ../frameworks.py.

const { DataSource, EntitySchema, ArrayContains, ILike } = require('typeorm');

const print = (...values) => console.log(JSON.stringify(values, null, 1));
const entities = (later) => [
  new EntitySchema({
    name: 'site',
    columns: {
      id: { type: 'uuid', primary: true, generated: 'uuid' },
      name: { type: String, unique: true, comment: 'As on the map' },
      createdAt: { type: 'timestamp', createDate: true },
      deletedAt: { type: 'timestamptz', precision: 3, deleteDate: true },
      version: { type: Number, version: true },
    },
    relations: { devices: { type: 'one-to-many', target: 'device', inverseSide: 'site', cascade: true } },
  }),
  new EntitySchema({
    name: 'device',
    columns: {
      id: { type: Number, primary: true, generated: true },
      state: { type: 'enum', enum: ['new', 'running', ...(later ? ['broken'] : [])], default: 'new' },
      price: { type: 'decimal', precision: later ? 12 : 10, scale: 2, default: 0 },
      settings: { type: 'jsonb', default: {} },
      ...(later && { labels: { type: 'text', array: true, default: [] } }),
    },
    relations: { site: { type: 'many-to-one', target: 'site', onDelete: 'CASCADE' } },
    indices: [{ columns: ['state', 'price'] }],
    checks: [{ expression: '"price" >= 0' }],
  }),
];
const open = (later, migrations) => new DataSource({ type: 'postgres', url: process.argv[2], entities: entities(later), migrations }).initialize();
const differences = (db) => db.driver.createSchemaBuilder().log();

async function runAll(runner, queries) {
  for (const { query, parameters } of queries) await runner.query(query, parameters);
}

(async () => {
  const first = await open(false);
  await first.synchronize();
  await first.synchronize(true);
  print(await differences(first));
  await first.manager.insert('device', { state: 'running' });
  await first.destroy();
  class Change1767225600000 {
    up = (runner) => runAll(runner, change.upQueries);
    down = (runner) => runAll(runner, change.downQueries.toReversed());
  }
  const db = await open(true, [Change1767225600000]);
  const change = await differences(db);
  print(change.upQueries.map(({ query }) => query));
  await db.runMigrations();
  await db.undoLastMigration();
  await db.runMigrations();
  print(await differences(db));

  const [sites, devices] = ['site', 'device'].map((name) => db.getRepository(name));
  await sites.save({ name: 'Berlin', devices: [{ price: 1.5, labels: ['a'] }, { state: 'broken', settings: { rate: 5 } }] });
  await sites.upsert([{ name: 'Berlin' }, { name: 'Bonn' }], ['name']);
  const [page, count] = await sites.findAndCount({ where: { name: ILike('b%') }, relations: ['devices'], order: { name: 'ASC' }, take: 1 });
  print(page.map((site) => [site.name, site.version, site.devices.length]), count);
  await db.transaction('SERIALIZABLE', async (manager) => {
    print(await manager.findOne('device', { where: { labels: ArrayContains(['a']) }, lock: { mode: 'pessimistic_write' } }));
    await manager.increment('device', { state: 'broken' }, 'price', 2);
  });
  print(await devices.find({ order: { state: 'ASC' } }), await devices.average('price'), await devices.existsBy({ id: 9 }));
  print(await devices.insert({ price: -1 }).catch((error) => [error.code, error.constraint]));
  print((await sites.softDelete({ name: 'Bonn' })).affected, await sites.count());
  await db.destroy();
})();
