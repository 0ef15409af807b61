// The screen of backups: those of one store, and the forms that take, verify, restore and drop them.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import type { NamedRow } from "../api/result";
import { load, store as remember } from "../app/storage";
import { databases } from "../schema/catalog";
import { literal, name } from "../text/quote";
import { useLoaded } from "../ui/hooks";
import { Button, Labelled, Note, Page } from "../ui/parts";
import { type Field, openDropForm, openForm } from "../ui/statement_form";
import { Schedules } from "./cluster";
import { Badge, List, type ListColumn, useRows } from "./listing";
import { Readers } from "./readers";

const SCHEDULES_MS = 10_000;

const store = signal(load("backup-store", "backups/"));

const COLUMNS: ListColumn[] = [
  { name: "backup_name", title: "Name" },
  { name: "taken_at", title: "Taken (UTC)", show: (time) => time.slice(0, 19) },
  {
    name: "database_name",
    title: "Holds",
    show: (database, { error, tenant_name }) =>
      error ? <Badge tone="bad">{error}</Badge> : database ? `${tenant_name}.${database}` : <b>everything</b>,
  },
  { name: "schedule_name", title: "Schedule" },
  { name: "bytes", title: "Size", format: "bytes" },
  { name: "sent_bytes", title: "Sent", format: "bytes" },
];

const POINT_KINDS: Record<string, string> = { first: "Earliest", ddl: "Definition", last: "Latest" };

const POINT_COLUMNS: ListColumn[] = [
  { name: "time", title: "Time (UTC)", show: (time) => time.slice(0, 19) },
  { name: "kind", title: "Point", show: (kind) => POINT_KINDS[kind] ?? kind },
  { name: "description", title: "What happened" },
  { name: "database_name", title: "Holds", show: (database) => database || <b>everything</b> },
  { name: "cut" },
];

function isNamed(written: string): boolean {
  return !written.includes("/");
}

function backupStatement(database: string, to = store.peek()): string {
  return `BACKUP ${database ? `DATABASE ${name(database)}` : "ALL"} TO ${literal(to)}`;
}

function whatField(names: string[]): Field {
  return {
    label: "What",
    isOptional: true,
    choices: [
      ["", "Everything: all tenants and users"],
      ...names.map((own): [string, string] => [own, `The database ${own}`]),
    ],
  };
}

function take(names: string[]): void {
  openForm({
    title: "Take a backup",
    verb: "Back up",
    explanation: "Writers go on meanwhile. Only files that the store lacks are sent.",
    fields: { database: whatField(names) },
    statements: ({ database }) => [backupStatement(database)],
    done: "The backup is taken",
  });
}

function schedule(names: string[]): void {
  openForm({
    title: "Schedule backups",
    verb: "Schedule",
    fields: {
      database: whatField(names),
      to: {
        label: "Store",
        initial: isNamed(store.peek()) ? store.peek() : "",
        help: "A schedule needs a store that the server's settings name, as [stores.NAME].",
      },
      every: { label: "Every", initial: "1 day" },
      keep: { label: "Keep for", initial: "30 days", isOptional: true, help: "Empty keeps all." },
      log: { label: "Log interval", isOptional: true, help: "With one, such as 10s, any time can be restored." },
    },
    statements: ({ database, to, every, keep, log }) => [
      `${backupStatement(database, to)} EVERY ${literal(every)}${keep ? ` KEEP ${literal(keep)}` : ""}` +
        (log ? ` LOG ${literal(log)}` : ""),
    ],
    done: "The backups are scheduled",
  });
}

/** Opens the form for a backup, or for a restore point. That of a definition stands for the cut before it. */
function restore({ backup_name, database_name: held = "", kind, cut, time }: NamedRow): void {
  const isTime = !backup_name && kind !== "ddl";
  const database = held || "public";
  openForm<string>({
    title: "Restore under a new name",
    verb: "Restore",
    explanation: "Nothing that exists is changed, and nothing is visible before the restore is complete.",
    fields: {
      database: { label: "Database in the backup", initial: database, choices: held ? [held] : undefined },
      table: { label: "Only this table", isOptional: true, help: "Empty restores the whole database." },
      target: { label: "New name", initial: `${database}_restored` },
      ...(isTime && { at: { label: "Time", initial: time, help: "Any time from the earliest to the latest." } }),
    },
    statements: ({ database = "", table, target = "", at }) => {
      const what = table
        ? `TABLE ${name(database, table)} AS ${name(database, target)}`
        : `DATABASE ${name(database)} AS ${name(target)}`;
      const point = isTime ? `TO TIME ${literal(at ?? "")}` : `TO CUT ${Number(cut) - 1}`;
      return [
        `RESTORE ${what} FROM ${literal(store.peek())} ${backup_name ? `BACKUP ${literal(backup_name)}` : point}`,
      ];
    },
    done: "The restore is complete",
  });
}

function backupActions(row: NamedRow): JSX.Element {
  const own = row.backup_name ?? "";
  const which = `BACKUP ${literal(own)} FROM ${literal(store.value)}`;
  const verify = (): void =>
    openForm({
      title: "Verify a backup",
      verb: "Verify",
      explanation: "Every object is read, and compared with its checksum.",
      statements: () => [`VERIFY ${which}`],
      done: "The backup is whole",
    });
  return (
    <>
      <Button label="Restore" description={`Restore ${own}`} look="quiet" onClick={() => restore(row)} />
      <Button label="Verify" description={`Verify ${own}`} look="quiet" onClick={verify} />
      <Button
        label="Drop"
        description={`Drop ${own}`}
        look="quiet"
        onClick={() => openDropForm("backup", own, `DROP ${which}`)}
      />
    </>
  );
}

function pointActions(row: NamedRow): JSX.Element {
  const label = row.kind === "ddl" ? "Restore to before" : "Restore to a time";
  return (
    <Button
      label={label}
      description={`${label}: ${row.description || row.kind}`}
      look="quiet"
      onClick={() => restore(row)}
    />
  );
}

export function BackupsScreen(): JSX.Element {
  const names = useLoaded("databases", databases).value;
  const statement = `SHOW BACKUPS FROM ${literal(store.value)}`;
  const [backups, schedules] = [useRows(statement), useRows("SHOW SCHEDULES", SCHEDULES_MS)];
  const pointsStatement = `SHOW RESTORE POINTS FROM ${literal(store.value)}`;
  const [points, readers] = [useRows(pointsStatement), useRows("SHOW READERS", SCHEDULES_MS)];
  const chooseStore = (event: Event): void => {
    store.value = (event.currentTarget as HTMLInputElement).value.trim() || "backups/";
    remember("backup-store", store.value);
  };
  const actions = (
    <>
      <Button label="Schedule backups" icon="clock" isDisabled={!names} onClick={() => schedule(names ?? [])} />
      <Button
        label="Take a backup"
        icon="archive"
        look="primary"
        isDisabled={!names}
        onClick={() => take(names ?? [])}
      />
    </>
  );
  return (
    <Page
      title="Backups"
      subtitle="Each backup has one moment for all shards, and stays whole when others are dropped."
      actions={actions}
    >
      <div class="card fields">
        <Labelled label="Store" help="The name of a store in the server's settings, or a folder such as backups/.">
          {(id) => <input id={id} defaultValue={store.value} spellcheck={false} onChange={chooseStore} />}
        </Labelled>
      </div>
      {store.value.includes("/") && !store.value.includes("://") && (
        <Note tone="plain">
          By default this folder is in the data directory of one node, and is lost with its disk. For real backups, name
          a store in the settings. A backup of everything is kept apart from the files of tenants.
        </Note>
      )}
      <List
        title="Backups"
        statement={statement}
        rows={{ ...backups, value: backups.value?.slice().reverse() }}
        columns={COLUMNS}
        empty="This store has no backup yet."
        rowActions={backupActions}
      />
      <List
        title="Restore points"
        statement={pointsStatement}
        rows={{ ...points, value: points.value?.slice().reverse() }}
        columns={POINT_COLUMNS}
        empty="This store has no log. Schedule backups with a log interval to restore to any time."
        keyOf={(row) => `${row.history} ${row.kind} ${row.cut}`}
        rowActions={pointActions}
      />
      <Readers rows={readers} />
      <Schedules
        rows={{ ...schedules, value: schedules.value?.filter(({ kind }) => kind === "backup") }}
        empty="No backup is scheduled."
      />
    </Page>
  );
}
