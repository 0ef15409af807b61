// Prisma, with its engines in WebAssembly over node-pg: db push, db pull, and its client. See ../frameworks.py.

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const { PrismaPg } = require('@prisma/adapter-pg');

const [url, folder] = process.argv.slice(2);
const print = (...values) => console.log(JSON.stringify(values));
// The adapter cannot read the types name and "char" of any server's catalog, so it is told that they are text.
const CONFIG = `import { PrismaPg } from '@prisma/adapter-pg';
import pg from 'pg';
const { addFields } = pg.Result.prototype;
pg.Result.prototype.addFields = function (fields) {
  addFields.call(this, fields.map((one) => ({ ...one, dataTypeID: { 18: 25, 19: 25, 1003: 1009 }[one.dataTypeID] ?? one.dataTypeID })));
};
export default { experimental: { adapter: true }, engine: 'js', adapter: async () => new PrismaPg({ connectionString: process.env.DATABASE_URL }) };`;
const schemaOf = (later) => `
generator client {
  provider = "prisma-client-js"
  engineType = "client"
  output = "client"
  previewFeatures = ["relationJoins"]
}
datasource db {
  provider = "postgresql"
  url = env("DATABASE_URL")
}
enum State {
  NEW
  ${later ? 'RUNNING' : 'LOST'}
}
model Site {
  id Int @id @default(autoincrement())
  name String @unique @db.VarChar(${later ? 80 : 40})
  createdAt DateTime @default(now())
  devices Device[]
}
model Device {
  id Int @id @default(autoincrement())
  site Site @relation(fields: [siteId], references: [id], onDelete: Cascade)
  siteId Int
  state State @default(NEW)
  history State[] @default([NEW])
  price Decimal @default(0)
  seenAt DateTime?
  ${later ? 'settings Json?\nlabels String[] @default([])' : ''}
  @@index([siteId, seenAt(sort: Desc)])
}`;
// With these variables the command neither downloads an engine nor reports its use.
const env = { ...process.env, DATABASE_URL: url, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false', PRISMA_QUERY_ENGINE_LIBRARY: '/bin/false' };
const prisma = (...options) => execFileSync('node_modules/.bin/prisma', options, { env, encoding: 'utf8' });

(async () => {
  process.chdir(folder);
  fs.symlinkSync(process.env.NODE_PATH, 'node_modules');
  fs.writeFileSync('prisma.config.ts', CONFIG);
  for (const later of [false, true, true]) {
    fs.writeFileSync('schema.prisma', schemaOf(later));
    print(prisma('db', 'push', '--skip-generate', '--accept-data-loss').match(/(now|already) in sync/)[0]);
  }
  console.log(prisma('db', 'pull', '--print'));
  prisma('generate', '--no-hints');
  const { PrismaClient } = require(`${folder}/client`);
  const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }), omit: { site: { createdAt: true } } });

  const create = [{ price: 1.5, labels: ['a'], settings: { radio: { rate: 5 } } }, { state: 'RUNNING', history: ['NEW', 'RUNNING'], seenAt: new Date('9999-12-31') }];
  print(await db.site.create({ data: { name: 'Berlin', devices: { create } } }));
  print(await db.site.createManyAndReturn({ data: [{ name: 'Berlin' }, { name: 'Bonn' }], skipDuplicates: true }));
  print(await db.site.upsert({ where: { name: 'Bonn' }, create: { name: 'Bonn' }, update: { name: 'Kiel' } }));
  for (const relationLoadStrategy of ['query', 'join']) {
    const include = { devices: { orderBy: { id: 'desc' }, take: 2 }, _count: true };
    print(await db.site.findMany({ relationLoadStrategy, include, cursor: { id: 1 }, orderBy: { name: 'asc' } }));
  }
  print(await db.device.count({ where: { settings: { path: ['radio', 'rate'], gt: 4 }, labels: { has: 'a' }, history: { has: 'NEW' } } }));
  print(await db.site.findMany({ where: { name: { contains: 'I', mode: 'insensitive' }, devices: { none: { state: 'NEW' } } } }));
  await db.$transaction((tx) => tx.device.updateMany({ data: { price: { increment: 2 }, labels: { push: 'b' }, history: { push: 'RUNNING' } } }));
  print(await db.device.groupBy({ by: 'state', _avg: { price: true }, orderBy: { state: 'asc' } }));
  print(await db.site.create({ data: { name: 'Kiel' } }).catch((error) => error.code));
  print(await db.device.create({ data: { siteId: 9 } }).catch((error) => error.code));
  print(await db.device.delete({ where: { id: 1 } }));
  await db.$disconnect();
})();
