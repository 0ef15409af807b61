// Rows as CSV, TSV and JSON. As on the server, NULL is an empty field and the empty string is `""`.

import { type Column, isNumber, type Row, type Value } from "../api/result";

const FORMULA = /^(\s*[=+\-@]|[\t\r])/;
const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$|^-Infinity$/i;

/** Writes rows for a spreadsheet. A string that it would run as a formula gets `'` before it. */
export function delimited(rows: Row[], separator: "," | "\t"): string {
  const field = (exact: Value): string => {
    if (exact === null) return "";
    const value = FORMULA.test(exact) && !NUMBER.test(exact) ? `'${exact}` : exact;
    const needsQuotes = value === "" || value.includes(separator) || /["\r\n]/.test(value);
    return needsQuotes ? `"${value.replaceAll('"', '""')}"` : value;
  };
  return rows.map((row) => row.map(field).join(separator)).join("\n");
}

/** Writes an object for each row. Numbers keep all their digits. */
export function jsonObjects(columns: Column[], rows: Row[]): string[] {
  const member = (column: Column, value: Value): string => {
    const isBare = isNumber(column) && value !== null && /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(value);
    return `${JSON.stringify(column.name)}:${isBare ? value : JSON.stringify(value)}`;
  };
  return rows.map((row) => `{${columns.map((column, at) => member(column, row[at] ?? null)).join(",")}}`);
}
