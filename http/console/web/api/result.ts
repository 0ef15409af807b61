// The result of a statement in any language. Values stay strings, because numbers and dates of JavaScript would lose
// 64-bit integers and nanoseconds.

import type { Failure } from "./request";

export type Value = string | null;
export type Row = Value[];

export interface Column {
  name: string;
  /** PostgreSQL's name of the type. */
  type: string;
}

export interface Notice {
  severity: "NOTICE" | "WARNING";
  message: string;
}

export interface Result {
  /** Empty if the statement returns no rows. */
  columns: Column[];
  rows: Row[];
  /** The command's name, unless the statement is a query. */
  tag?: string;
  /** The number of rows that a command changed. */
  changed?: number;
  /** Whether there are more rows than these. */
  isTruncated: boolean;
  elapsedMs: number;
}

/** What a script gave. The results before a failure are kept. */
export interface Answer {
  results: Result[];
  notices: Notice[];
  failure?: Failure;
}

export const ROWS_USUAL_MAX = 10_000;
export const ROWS_MAX = 200_000;

const NUMBER_TYPES = new Set(["smallint", "integer", "bigint", "numeric", "real", "double precision"]);

export function isNumber(column: Column): boolean {
  return NUMBER_TYPES.has(column.type);
}

export function isTime(column: Column): boolean {
  return column.type.startsWith("timestamp") || column.type === "date";
}

export function emptyResult(): Result {
  return { columns: [], rows: [], isTruncated: false, elapsedMs: 0 };
}

/** A row by the names of its columns. NULL is the empty string. */
export type NamedRow = Record<string, string>;

export function namedRows({ columns, rows }: Result): NamedRow[] {
  return rows.map((row) => Object.fromEntries(columns.map(({ name }, at) => [name, row[at] ?? ""])));
}
