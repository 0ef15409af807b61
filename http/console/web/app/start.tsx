// The start screen: the three ways to first rows, which are a file, a sample, and a program that connects.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { tenant, urlOf } from "../api/request";
import { DropZone } from "../import/screen";
import { sql } from "../languages/sql";
import { runTab } from "../query/runs";
import { openQuery } from "../query/tabs";
import { shellQuoted } from "../text/quote";
import { DAY_MS } from "../time/zone";
import { Button, Card, Code, Page, Switch } from "../ui/parts";
import { openForm } from "../ui/statement_form";
import { login, rights } from "./session";

const SAMPLE = [
  "CREATE TABLE sample_air (temperature DOUBLE, humidity DOUBLE, TAGS(room))",
  `INSERT INTO sample_air (time, room, temperature, humidity)
SELECT now() - n * INTERVAL '1 minute', room,
  base + 2 * sin(n / 229.0 + base) + 0.4 * sin(n / 23.0) + random() / 4,
  45 - 8 * sin(n / 229.0 + base) + random()
FROM generate_series(0, 1440) AS n,
  (VALUES ('hall', 18), ('lab', 21), ('office', 23)) AS rooms (room, base)`,
];

function createSample(): void {
  const text = sql.chartQuery({ table: "sample_air", field: "temperature", tags: ["room"] });
  const chart = (): void =>
    void runTab(
      openQuery({
        title: "sample_air.temperature",
        language: "sql",
        database: "public",
        text,
        range: { lastMs: DAY_MS },
      }).id,
    );
  openForm({
    title: "Create a sample",
    verb: "Create",
    explanation: "A day of made-up readings of three rooms, in the database public.",
    statements: () => SAMPLE,
    done: "The sample is created",
    after: chart,
  });
}

/** Returns the settings of each client for this server. */
function clientSettings(): Record<string, string> {
  const { user, server } = login.value ?? {};
  const [name, port, host] = [user?.name ?? "root", server?.pg_port, location.hostname];
  const base = new URL("..", location.href).href.replace(/\/$/, "");
  const isFirstTenant = tenant.value === "cnosdb";
  const write = (path: string): string =>
    urlOf(path, { tenant: isFirstTenant ? undefined : tenant.value, db: "public" }).href;
  const secret = (lines: string): string => (user?.has_password ? `\n${lines}` : "");
  const quoted = JSON.stringify(name);
  const telegraf = isFirstTenant
    ? `[[outputs.influxdb]]\n  urls = ["${base}"]\n  database = "public"`
    : `[[outputs.http]]\n  url = "${write("api/v1/write")}"\n  data_format = "influx"`;
  return {
    psql: `psql -h ${host} -p ${port} -U ${shellQuoted(name)} -d ${shellQuoted(tenant.value)}`,
    curl: `curl ${user?.has_password ? `-u ${shellQuoted(name)} ` : ""}${shellQuoted(write("api/v1/write"))} \\\n  --data-binary 'air,room=lab temperature=21.5'`,
    Telegraf: `${telegraf}${secret(`  username = ${quoted}\n  password = "…"`)}`,
    Prometheus: `remote_write:\n  - url: ${write("api/v1/prom/write")}${secret(`    basic_auth: {username: ${quoted}, password: "…"}`)}`,
    Grafana: `Data source:    PostgreSQL\nHost URL:       ${host}:${port}\nDatabase name:  ${isFirstTenant ? "public" : `${tenant.value}.public`}\nUsername:       ${name}\nVersion:        15`,
  };
}

export function StartScreen(): JSX.Element {
  const [client, setClient] = useState("psql");
  const settings = clientSettings();
  return (
    <Page title="Welcome to CnosDB" subtitle="A time-series database that speaks PostgreSQL, InfluxDB and Prometheus.">
      {rights.value?.may_write && <DropZone />}
      {rights.value?.is_owner && (
        <Card
          title="No file at hand?"
          subtitle="One statement makes a day of temperatures to try queries on."
          actions={<Button label="Create a sample" icon="chart" onClick={createSample} />}
        />
      )}
      <Card
        title="Connect a program"
        actions={<Switch label="Program" value={client} choices={Object.keys(settings)} onChange={setClient} />}
      >
        <Code label={`settings for ${client}`} text={settings[client] ?? ""} />
      </Card>
    </Page>
  );
}
