// The new table for a file: what the user changed of the server's proposal, and the statement that makes it.

import type { Parameters } from "../api/request";
import { name } from "../text/quote";
import type { FileColumn } from "./upload";

export const COLUMN_TYPES = ["DOUBLE PRECISION", "BIGINT", "BOOLEAN", "TEXT", "DATE", "TIMESTAMPTZ"];

/** Makes `air_2026` of `Air 2026.csv.gz`, or `air_2026_2` if that is taken. */
export function tableNameFor(file: string, taken: string[]): string {
  const words = file
    .replace(/(\.\w+)?\.(gz|bz2|xz|zst)$|\.\w+$/i, "")
    .toLowerCase()
    .match(/[\p{L}\p{N}]+/gu);
  const stem = words?.join("_") ?? "imported";
  let [candidate, number] = [stem, 1];
  while (taken.includes(candidate)) candidate = `${stem}_${++number}`;
  return candidate;
}

/** Gives a column another role. A new time replaces the old one, which becomes a field. */
export function withRole(columns: FileColumn[], index: number, role: FileColumn["role"]): FileColumn[] {
  return columns.map((column, at): FileColumn => {
    const ownName = column.source.toLowerCase() === "time" ? "time_" : column.source;
    if (at === index && role === "time") return { ...column, role, name: "time", type: "TIMESTAMPTZ" };
    if (column.role === "time" && (at === index || role === "time"))
      return { ...column, role: at === index ? role : "field", name: ownName, type: "TEXT" };
    if (at === index)
      return { ...column, role, type: role === "tag" && column.type !== "BIGINT" ? "TEXT" : column.type };
    return role === "time" && column.name === "time" ? { ...column, name: "time_" } : column;
  });
}

/** Returns the columns of the table: the time once, then the others. */
function stored(columns: FileColumn[]): FileColumn[] {
  const time = columns.filter(({ role }) => role === "time").slice(0, 1);
  return [...time, ...columns.filter(({ role }) => role === "tag" || role === "field")];
}

/** Returns a column that an ordinary table would refuse, because it reads values only as SQL writes them. */
function inOtherStyle(columns: FileColumn[], reading: Record<string, string>): FileColumn | undefined {
  const types = [
    ...(reading.decimal_separator === "," || reading.thousands ? ["DOUBLE PRECISION"] : []),
    ...(reading.thousands ? ["BIGINT"] : []),
    ...(reading.dateformat || reading.timestampformat ? ["DATE", "TIMESTAMPTZ"] : []),
  ];
  return stored(columns).find(({ type }) => types.includes(type));
}

/** Returns why no table can be made of these columns, if so. `reading` has the options that the file is read with. */
export function problemOf(columns: FileColumn[], reading: Record<string, string> = {}): string | undefined {
  const has = (role: FileColumn["role"]): boolean => columns.some((column) => column.role === role);
  const names = stored(columns).map((column) => column.name);
  if (names.length === 0) return "Keep at least one column.";
  if (has("tag") && !has("time")) return "Tags need a time. Choose the column that holds it.";
  if (has("tag") && !has("field")) return "A table with tags needs at least one field.";
  const odd = has("time") ? undefined : inOtherStyle(columns, reading);
  if (odd)
    return `A table without a time takes numbers and dates only as SQL writes them. Choose a time, or the type TEXT for ${name(odd.source)}.`;
  if (names.includes("")) return "Each column needs a name.";
  const twice = names.find((own, at) => names.indexOf(own) !== at);
  return twice === undefined ? undefined : `Two columns have the name ${name(twice)}.`;
}

export function createStatement(database: string, table: string, columns: FileColumn[]): string {
  const own = stored(columns);
  const lines = own.map((column) => `${name(column.name)} ${column.type}`);
  const tags = own.filter(({ role }) => role === "tag").map((column) => name(column.name));
  if (tags.length > 0) lines.push(`PRIMARY KEY (${tags.join(", ")}, "time")`);
  const kind = own[0]?.role === "time" && own.length > 1 ? "series" : "heap";
  return `CREATE TABLE ${name(database, table)} (\n  ${lines.join(",\n  ")}\n) USING ${kind}`;
}

/** Returns the parameters that lead each column of the file to its place. */
export function mappingOf(columns: FileColumn[]): Parameters {
  // The option cannot express these signs. Such a name is paired by the server's rules instead.
  const isExpressible = ({ source, name: own }: FileColumn): boolean => !source.includes("=") && !own.includes(",");
  const pairs = columns.filter(
    (column) => isExpressible(column) && (column.role === "skip" || column.source !== column.name),
  );
  // The preview calls a column without a name, such as the index that pandas writes, by its place.
  const unnamed = columns.filter(({ source }, at) => source === `column_${at + 1}`);
  if (unnamed.length === 1) pairs.push(...unnamed.filter(isExpressible).map((column) => ({ ...column, source: "" })));
  const names = pairs.map(({ source, name: own, role }) => `${source}=${role === "skip" ? "" : own}`).join(", ");
  return { column: stored(columns).map((column) => column.name), names: names || undefined };
}
