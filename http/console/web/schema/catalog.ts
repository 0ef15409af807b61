// What the tenant has: databases, tables and columns. Each part is loaded when it is first needed, and again after
// a change.

import { effect } from "@preact/signals";
import { changes, read, readColumn, readRows } from "../api/script";
import { owner } from "../app/storage";
import { literal, name } from "../text/quote";

export interface Table {
  database: string;
  name: string;
  /** Views include external tables. */
  isView: boolean;
}

export interface TableColumn {
  name: string;
  type: string;
  kind: "time" | "tag" | "field" | "column";
  isNumber: boolean;
}

const CACHED_MAX = 500;
/** Agents create tables and columns without the console's knowledge. */
const CACHED_MS = 30_000;
const TAG_VALUES_MAX = 500;

const cache = new Map<string, { since: number; loading: Promise<unknown> }>();

effect(() => {
  void [changes.value, owner.value];
  cache.clear();
});

function cached<T>(key: string[], loader: () => Promise<T>): Promise<T> {
  const id = JSON.stringify(key);
  const known = cache.get(id);
  if (known && Date.now() - known.since < CACHED_MS) return known.loading as Promise<T>;
  if (cache.size >= CACHED_MAX) cache.clear();
  const loading = loader();
  cache.set(id, { since: Date.now(), loading });
  loading.catch(() => cache.delete(id));
  return loading;
}

export function databases(): Promise<string[]> {
  return cached(["databases"], () => readColumn("SHOW DATABASES"));
}

export function tables(database: string): Promise<Table[]> {
  return cached(["tables", database], async () => {
    const { rows } = await read(
      `SELECT table_name, table_type FROM information_schema.tables WHERE table_schema = ${literal(database)} ORDER BY 1`,
    );
    return rows.map(([table, type]) => ({ database, name: table ?? "", isView: type !== "BASE TABLE" }));
  });
}

export function columns(table: Table): Promise<TableColumn[]> {
  return cached(["columns", table.database, table.name], async () => {
    const ofView = `SELECT column_name, data_type FROM information_schema.columns
      WHERE table_schema = ${literal(table.database)} AND table_name = ${literal(table.name)} ORDER BY ordinal_position`;
    const rows = await readRows(table.isView ? ofView : `DESCRIBE TABLE ${name(table.database, table.name)}`);
    return rows.map(({ column_name = "", data_type = "", column_type = "" }) => {
      const type = data_type.replace(/ (NOT NULL|DEFAULT|GENERATED)\b.*/s, "").toLowerCase();
      const kind = (["time", "tag", "field"] as const).find((kind) => kind === column_type.toLowerCase()) ?? "column";
      const isNumber = /^(double|bigint|int(eger|\d)?\b|smallint|real|float|numeric|decimal)/.test(type);
      return { name: column_name, type, kind, isNumber: isNumber && !type.endsWith("]") };
    });
  });
}

export function tagValues({ database, name: table }: Table, tag: string): Promise<string[]> {
  const statement = `SHOW TAG VALUES ON ${name(database)} FROM ${name(table)} WITH KEY = ${name(tag)}`;
  return cached(["values", database, table, tag], () => readColumn(`${statement} LIMIT ${TAG_VALUES_MAX}`, {}, 1));
}
