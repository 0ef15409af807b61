// Sequelize: sync with its comparison, the calls of migrations, and models. See ../frameworks.py.

const { Sequelize, DataTypes: types, Op } = require('sequelize');

const db = new Sequelize(process.argv[2], { logging: false });
const print = (...values) => console.log(JSON.stringify(values, null, 1));
const Site = db.define('Site', { name: { type: types.STRING, unique: true, allowNull: false } }, { paranoid: true });
const Device = db.define('Device', {
  serial: { type: types.STRING(20), comment: 'As printed' },
  state: { type: types.ENUM('new', 'running'), defaultValue: 'new' },
  price: types.DECIMAL(10, 2),
  settings: types.JSONB,
  labels: types.ARRAY(types.STRING),
  seenAt: types.DATE,
}, { timestamps: false, indexes: [{ fields: ['SiteId', { name: 'seenAt', order: 'DESC' }] }] });
Site.hasMany(Device, { onDelete: 'CASCADE' });
Device.belongsTo(Site);

(async () => {
  const schema = db.getQueryInterface();
  await db.sync();
  await db.sync({ force: true });
  await schema.addColumn('Devices', 'memo', types.TEXT);
  await schema.renameColumn('Devices', 'memo', 'note');
  await schema.changeColumn('Devices', 'price', { type: types.DECIMAL(12, 3), allowNull: false });
  await schema.removeColumn('Devices', 'labels');
  await db.sync({ alter: true });
  print((await schema.showAllTables()).sort(), Object.entries(await schema.describeTable('Devices')).sort());
  print((await schema.showIndex('Devices')).map(({ name, fields, unique }) => [name, fields, unique]));
  print(await schema.getForeignKeyReferencesForTable('Devices'));

  const [berlin, created] = await Site.findOrCreate({ where: { name: 'Berlin' } });
  print(berlin.id, created, (await Site.upsert({ name: 'Berlin' }))[0].id);
  const device = (n) => ({ SiteId: 1, serial: `A-${n}`, price: n / 4, settings: { radio: { rate: n } }, labels: [`l${n}`], seenAt: new Date(n * 1e11) });
  await Device.bulkCreate([1, 2, 3].map(device));
  print(await Device.findAll({ where: { 'settings.radio.rate': { [Op.gt]: 1 }, labels: { [Op.overlap]: ['l1', 'l2'] } } }));
  const include = { model: Device, attributes: ['serial'], where: { state: 'new' } };
  print(await Site.findAndCountAll({ attributes: ['id'], include, distinct: true, limit: 1, order: [[Device, 'id']] }));
  await db.transaction(async (transaction) => {
    await (await Device.findOne({ order: ['id'], lock: true, transaction })).increment({ price: 2 }, { transaction });
  });
  print(await Site.create({ name: 'Berlin' }).catch((error) => [error.name, error.fields]));
  print(await Device.create({ SiteId: 9 }).catch((error) => [error.name, error.index]));
  print(await Device.destroy({ where: { serial: 'A-3' }, limit: 1 }), await Device.sum('price'));
  await berlin.destroy();
  print(await Site.count(), await Site.count({ paranoid: false }));
  await db.close();
})();
