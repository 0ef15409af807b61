// knex: migrations up, down and up again, and queries of their tables. See ../frameworks.py.

const migrations = {
  '1_users': {
    up: (db) => db.schema.createTable('users', (table) => {
      table.increments();
      table.string('email').notNullable().unique();
      table.enu('kind', ['person', 'robot']).defaultTo('person');
      table.uuid('token').defaultTo(db.fn.uuid());
      table.timestamps(true, true);
    }),
    down: (db) => db.schema.dropTable('users'),
  },
  '2_posts': {
    up: (db) => db.schema.createTable('posts', (table) => {
      table.bigIncrements();
      table.integer('user_id').references('users.id').onDelete('CASCADE').index();
      table.decimal('score', 6, 2);
      table.jsonb('body');
    }).alterTable('users', (table) => {
      table.boolean('active').notNullable().defaultTo(true);
      table.string('email', 300).notNullable().alter();
    }),
    down: (db) => db.schema.dropTableIfExists('posts').alterTable('users', (table) => table.dropColumn('active')),
  },
};
const migrationSource = {
  getMigrations: async () => Object.keys(migrations),
  getMigrationName: (name) => name,
  getMigration: async (name) => migrations[name],
};
const db = require('knex')({ client: 'pg', connection: process.argv[2], migrations: { migrationSource } });
const print = (value) => console.log(JSON.stringify(value));

(async () => {
  print(await db.migrate.latest());
  print(await db.migrate.rollback());
  print(await db.schema.hasTable('users'));
  print(await db.migrate.up());
  const users = await db('users').insert([{ email: 'ada@example.org' }, { email: 'bob@example.org', kind: 'robot' }], ['id', 'kind']);
  print(users);
  print(await db.migrate.latest());
  await db.transaction((tx) => tx('posts').insert(users.map(({ id }) => ({ user_id: id, score: id / 4, body: { id } }))));
  print(await db('users').insert({ email: 'ada@example.org', active: false }).onConflict('email').merge().returning(['id', 'active']));
  print(await db('users').insert({ email: 'eve@example.org', kind: 'cat' }).catch((error) => error.code));
  print(await db('users').where({ kind: 'robot' }).del());
  print(await db('posts').join('users', 'users.id', 'user_id').select('email', 'score', 'body'));
  print(await db('posts').columnInfo());
  print(await db.migrate.currentVersion());
  await db.destroy();
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
