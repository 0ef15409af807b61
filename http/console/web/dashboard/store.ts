// Dashboards are rows of an ordinary table in a database. So they have its privileges, replicas and backups.

import { Failure, tenant } from "../api/request";
import type { NamedRow } from "../api/result";
import { changes, lastResult, readColumn, readRows, runScript } from "../api/script";
import { newId } from "../app/storage";
import { literal, name } from "../text/quote";
import { type Definition, definitionOf, FORMAT } from "./definition";

export interface Address {
  database: string;
  id: string;
}

export interface Dashboard extends Definition {
  title: string;
}

const TABLE = "cnosdb_dashboards";
const COLUMNS = `id text PRIMARY KEY, title text NOT NULL, definition jsonb NOT NULL,
  revision bigint NOT NULL DEFAULT 1, changed_by text, changed_at timestamptz`;
/** How often a change is applied again when others change the same dashboard. */
const ATTEMPTS_MAX = 5;
const [SERIALIZATION_FAILURE, UNDEFINED_TABLE] = ["40001", "42P01"];
/** The class of errors for a table that is forbidden or has other columns. It must not hide the other databases. */
const UNUSABLE_TABLE = "42";

/** Returns the query of all dashboards that the user may read; `undefined` if no database has any. */
export async function listStatement(signal: AbortSignal): Promise<string | undefined> {
  const listed = `SELECT table_schema FROM information_schema.tables WHERE table_name = ${literal(TABLE)}`;
  const parts: string[] = [];
  for (const database of await readColumn(listed, { signal })) {
    const part = `SELECT ${literal(database)} AS database, id, title, changed_by, date_trunc('second', changed_at) AS changed_at FROM ${name(database, TABLE)}`;
    const { failure } = await runScript(`${part} LIMIT 0`, { signal, isReadOnly: true });
    if (!failure?.sqlstate?.startsWith(UNUSABLE_TABLE)) parts.push(part);
  }
  return parts.length > 0 ? `${parts.join("\nUNION ALL ")}\nORDER BY title` : undefined;
}

export async function listDashboards(signal: AbortSignal): Promise<NamedRow[]> {
  const statement = await listStatement(signal);
  return statement ? readRows(statement, { signal }) : [];
}

export async function loadDashboard({ database, id }: Address): Promise<Dashboard & { revision: string }> {
  const [row] = await readRows(
    `SELECT title, definition, revision FROM ${name(database, TABLE)} WHERE id = ${literal(id)}`,
  );
  if (!row) throw new Failure("There is no such dashboard. It may have been dropped.");
  return { ...definitionOf(JSON.parse(row.definition ?? "")), title: row.title ?? "", revision: row.revision ?? "" };
}

/** Charts do not name the dashboard's own database, so that they follow when it is renamed or restored as another. */
function stored(definition: Partial<Definition>, own: string): string {
  const charts = definition.charts?.map((chart) => (chart.database === own ? { ...chart, database: "" } : chart));
  // With its old format, the server would rewrite the queries that were added since.
  return literal(JSON.stringify(definitionOf({ ...definition, format: FORMAT, charts })));
}

/** The first dashboard of a database creates the table. */
export async function createDashboard(database: string, title: string, from: Partial<Definition>): Promise<Address> {
  const [id, table, options] = [newId(), name(database, TABLE), { tenant: tenant.peek() }];
  const insert = `INSERT INTO ${table} (id, title, definition, changed_by, changed_at)
    VALUES (${literal(id)}, ${literal(title)}, ${stored(from, database)}, current_user, now())`;
  let answer = await runScript(insert, options);
  if (answer.failure?.sqlstate === UNDEFINED_TABLE)
    answer = await runScript(`CREATE TABLE IF NOT EXISTS ${table} (${COLUMNS}) USING heap; ${insert}`, options);
  lastResult(answer);
  changes.value += 1;
  return { database, id };
}

/** Applies a change to the newest revision, so that nobody's work is overwritten. */
export async function changeDashboard(at: Address, change: (old: Dashboard) => Partial<Dashboard>): Promise<void> {
  const options = { tenant: tenant.peek() };
  for (let attempt = 0; attempt < ATTEMPTS_MAX && options.tenant === tenant.peek(); attempt++) {
    const old = await loadDashboard(at);
    const changed = { ...old, ...change(old) };
    const update = `UPDATE ${name(at.database, TABLE)} SET title = ${literal(changed.title)}, definition = ${stored(changed, at.database)},
      revision = revision + 1, changed_by = current_user, changed_at = now()
      WHERE id = ${literal(at.id)} AND revision = ${literal(old.revision)}`;
    const answer = await runScript(update, options);
    if (answer.failure?.sqlstate === SERIALIZATION_FAILURE || lastResult(answer).changed === 0) continue;
    changes.value += 1;
    return;
  }
  throw new Failure("Others are changing this dashboard. Try again.");
}

export function dropStatement({ database, id }: Address): string {
  return `DELETE FROM ${name(database, TABLE)} WHERE id = ${literal(id)}`;
}

/** Returns a list with an item in place of the one that has its key, or else at the end. */
export function withItem<T>(all: T[], item: T, key: keyof T): T[] {
  const at = all.findIndex((old) => old[key] === item[key]);
  return at < 0 ? [...all, item] : all.map((old, place) => (place === at ? item : old));
}
