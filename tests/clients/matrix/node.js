// The clients of Node.js. Each yields the steps that it has passed: see ../matrix.py.

const same = require('assert').deepStrictEqual;

const [table, url] = process.argv.slice(2);
// These drivers return BIGINT as text.
const rows = Array.from({ length: 100 }, (_, i) => ({ time: new Date(Date.UTC(2026, 0, 1, 0, 0, i)), host: `h${i % 2}`, v: i / 2, n: `${i}` }));
const [since, found] = [rows[96].time, [rows[97], rows[99]]];
const create = `CREATE TABLE ${table} (time timestamptz, host text, v float8, n bigint, PRIMARY KEY (time, host))`;
const names = Object.keys(rows[0]);
const oids = [1184, 25, 701, 20];
const types = ['timestamp with time zone', 'text', 'double precision', 'bigint'];

const clients = {
  async *node_pg() {
    const db = new (require('pg').Client)(url);
    await db.connect();
    yield 'connect';
    await db.query(create);
    yield 'create';
    await db.query(`INSERT INTO ${table} VALUES ($1, $2, $3, $4)`, Object.values(rows[0]));
    const columns = names.map((name) => rows.slice(1).map((row) => row[name]));
    await db.query(`INSERT INTO ${table} SELECT * FROM unnest($1::timestamptz[], $2::text[], $3::float8[], $4::int8[])`, columns);
    yield 'load';
    const text = `SELECT * FROM ${table} WHERE host = ANY ($1) AND time >= $2 ORDER BY time`;
    const result = await db.query({ name: 'newest', text, values: [['h1'], since] });
    same(result.rows, found);
    yield 'query';
    same(result.fields.map((field) => field.dataTypeID), oids);
    same((await db.query('SELECT conkey FROM pg_constraint WHERE conrelid = $1::regclass', [table])).rows, [{ conkey: [1, 2] }]);
    await db.end();
    yield 'reflect';
  },

  async *postgres_js() {
    const sql = require('postgres')(url, { onnotice() {} });
    same([...(await sql`SELECT 1 AS one`)], [{ one: 1 }]);
    yield 'connect';
    await sql.unsafe(create);
    yield 'create';
    await sql.begin((sql) => sql`INSERT INTO ${sql(table)} ${sql(rows)}`);
    yield 'load';
    const query = () => sql`SELECT * FROM ${sql(table)} WHERE host IN ${sql(['h1'])} AND time >= ${since} ORDER BY time`;
    const fetched = [];
    for await (const [row] of query().cursor()) fetched.push(row);
    same(fetched, found);
    yield 'query';
    const described = await query().describe();
    same([described.types, described.columns.map((column) => column.type)], [[25, 1184], oids]);
    await sql.end();
    yield 'reflect';
  },

  async *knex() {
    const db = require('knex')({ client: 'pg', connection: url });
    same(await db.schema.hasTable(table), false);
    yield 'connect';
    await db.schema.createTable(table, (t) => {
      t.timestamp('time');
      t.text('host');
      t.double('v');
      t.bigint('n');
      t.primary(['time', 'host']);
    });
    yield 'create';
    await db.batchInsert(table, rows, 30);
    await db(table).insert(rows[0]).onConflict(['time', 'host']).merge();
    yield 'load';
    same(await db(table).where({ host: 'h1' }).where('time', '>=', since).orderBy('time').limit(5), found);
    yield 'query';
    const columns = await db(table).columnInfo();
    same([names.map((name) => columns[name].type), await db.schema.hasColumn(table, 'v')], [types, true]);
    await db.destroy();
    yield 'reflect';
  },

  async *sequelize() {
    const { Sequelize, DataTypes: T, Op } = require('sequelize');
    const db = new Sequelize(url, { logging: false });
    await db.authenticate();
    yield 'connect';
    const key = (type) => ({ type, primaryKey: true });
    const Reading = db.define(table, { time: key(T.DATE), host: key(T.TEXT), v: T.DOUBLE, n: T.BIGINT }, { tableName: table, timestamps: false });
    await db.sync();
    await db.sync();
    yield 'create';
    await Reading.create({ ...rows[0], v: 9 });
    await Reading.upsert(rows[0]);
    await db.transaction((transaction) => Reading.bulkCreate(rows.slice(1), { transaction }));
    yield 'load';
    same(await Reading.findAll({ where: { host: 'h1', time: { [Op.gte]: since } }, order: ['time'], raw: true }), found);
    yield 'query';
    const schema = db.getQueryInterface();
    const columns = await schema.describeTable(table);
    same(names.map((name) => columns[name].type.toLowerCase()), types);
    same(names.filter((name) => columns[name].primaryKey), ['time', 'host']);
    same((await schema.showIndex(table))[0].fields.map((field) => field.attribute), ['time', 'host']);
    same(await schema.getForeignKeyReferencesForTable(table), []);
    same((await schema.showAllTables()).includes(table), true);
    await db.close();
    yield 'reflect';
  },
};

(async () => {
  for await (const step of clients[table]()) console.log(step);
})();
