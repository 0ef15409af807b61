// InfluxData's JavaScript client: buckets, writes, tables, streams, parameters, errors and deletes.

const assert = require("node:assert/strict");
const { InfluxDB, Point, flux, fluxDuration } = require("@influxdata/influxdb-client");
const { BucketsAPI, DeleteAPI, OrgsAPI } = require("@influxdata/influxdb-client-apis");

async function main(url) {
  const [client, org, bucket, room] = [new InfluxDB({ url, token: "root:" }), "any", "script", 'a, "b" ${c}'];
  const buckets = new BucketsAPI(client);
  const orgID = (await new OrgsAPI(client).getOrgs({ org })).orgs[0].id;
  const { id } = await buckets.postBuckets({ body: { orgID, name: bucket } });
  const writer = client.getWriteApi(org, bucket, "s", { batchSize: 10_000 });
  for (let second = 0; second < 5000; second++) {
    writer.writePoint(new Point("air").tag("room", room).floatField("t", second).timestamp(second));
  }
  await writer.close();

  const queries = client.getQueryApi({ org, gzip: true, now: () => "1970-01-02T00:00:00Z" });
  const all = flux`from(bucket: ${bucket}) |> range(start: ${new Date(0)}) |> filter(fn: (r) => r.room == ${room})`;
  const hours = flux`${all} |> aggregateWindow(every: ${fluxDuration("1h")}, fn: count, createEmpty: ${false})`;
  const counts = async () => (await queries.collectRows(hours)).map((row) => [row._time, row._value, row.room]);
  assert.deepEqual(await counts(), [
    ["1970-01-01T01:00:00Z", 3600, room],
    ["1970-01-01T02:00:00Z", 1400, room],
  ]);
  let next = 0;
  for await (const { values, tableMeta } of queries.iterateRows(all)) assert.equal(tableMeta.get(values, "_value"), next++);
  assert.equal(next, 5000);
  await assert.rejects(queries.collectRows("nothing()"), { statusCode: 400, code: "invalid", message: /1:1/ });

  const body = { start: new Date(0), stop: new Date(3_600_000), predicate: '_measurement="air"' };
  await new DeleteAPI(client).postDelete({ org, bucketID: id, body });
  assert.deepEqual(await counts(), [["1970-01-01T02:00:00Z", 1399, room]]);
  await buckets.deleteBucketsID({ bucketID: id });
  await assert.rejects(counts(), { statusCode: 404, code: "not found" });
}

main(process.argv[2]);
