// The retention screen: how long databases and hypertables keep their rows.

import type { JSX } from "preact";
import type { NamedRow } from "../api/result";
import { rights } from "../app/session";
import { retention } from "../text/format";
import { literal, name } from "../text/quote";
import { Button, Page } from "../ui/parts";
import { type Field, openForm } from "../ui/statement_form";
import { Listing } from "./listing";

const POLICIES = `SELECT hypertable_schema AS database, hypertable_name AS hypertable, config ->> 'drop_after' AS kept
FROM timescaledb_information.hypertables
LEFT JOIN (SELECT * FROM timescaledb_information.jobs WHERE proc_name = 'policy_retention') AS policies
  USING (hypertable_schema, hypertable_name)
ORDER BY 1, 2`;

const KEPT: Field = {
  label: "Keep rows for",
  help: "A whole number and a unit in full, such as 30 days. Leave it empty to keep them for ever.",
  // The server reads 6m as minutes and 1.5 as seconds, which would delete nearly everything.
  pattern: / *\d+( *(minute|hour|day|week|month|year)s?)? */,
  isOptional: true,
};

/** In a tenant with separate databases, a TTL belongs to a schema. */
function keyword(): string {
  return rights.peek()?.database_keyword ?? "DATABASE";
}

function changeButton(of: string, statements: (kept: string) => string[]): JSX.Element {
  const title = `Change the retention of ${of}`;
  const open = (): void =>
    openForm({
      title,
      verb: "Change",
      explanation: "Older rows are deleted. This cannot be undone.",
      fields: { kept: KEPT },
      confirmedBy: of,
      statements: ({ kept }) => statements(kept.trim()),
      done: `Changed the retention of ${of}`,
    });
  return <Button label="Change" description={title} look="quiet" onClick={open} />;
}

function changeTtl({ database_name: own = "" }: NamedRow): JSX.Element {
  return changeButton(own, (kept) => [`ALTER ${keyword()} ${name(own)} SET TTL ${literal(kept || "INF")}`]);
}

function changePolicy({ database = "", hypertable = "" }: NamedRow): JSX.Element {
  const table = literal(name(database, hypertable));
  // A hypertable whose time is an integer takes a number.
  const age = (kept: string): string => (/^\d+$/.test(kept) ? kept : `INTERVAL ${literal(kept)}`);
  return changeButton(hypertable, (kept) => [
    `SELECT remove_retention_policy(${table}, if_exists => true)`,
    ...(kept ? [`SELECT add_retention_policy(${table}, ${age(kept)})`] : []),
  ]);
}

function openDatabaseForm(): void {
  openForm({
    title: "New database",
    verb: "Create",
    fields: { own: { label: "Name" }, kept: KEPT },
    statements: ({ own, kept }) => [`CREATE ${keyword()} ${name(own)}${kept && ` WITH TTL ${literal(kept)}`}`],
    done: "Created the database",
  });
}

export function RetentionScreen(): JSX.Element {
  const mayChange = rights.value?.may_write;
  return (
    <Page
      title="Retention"
      subtitle="A database's limit applies to its series tables and hypertables. Ordinary tables keep their rows."
      actions={
        rights.value?.is_owner && <Button label="New database" icon="plus" look="primary" onClick={openDatabaseForm} />
      }
    >
      <Listing
        title="Databases"
        statement="SELECT database_name, ttl, downsample, shard, replica FROM information_schema.databases ORDER BY 1"
        columns={[
          { name: "database_name", title: "Database" },
          { name: "ttl", title: "Rows are kept", show: retention },
          { name: "downsample" },
          { name: "shard", title: "Shards" },
          { name: "replica", title: "Replicas" },
        ]}
        empty="There is no database."
        rowActions={mayChange ? changeTtl : undefined}
      />
      <Listing
        title="Hypertables"
        subtitle="Each can have a shorter limit of its own"
        statement={POLICIES}
        columns={[
          { name: "database" },
          { name: "hypertable" },
          { name: "kept", title: "Rows are kept", show: (time) => time || "as in the database" },
        ]}
        empty="There is no hypertable."
        rowActions={mayChange ? changePolicy : undefined}
        keyOf={(row) => `${row.database} ${row.hypertable}`}
      />
    </Page>
  );
}
