// A list that one statement fills. A new list on a screen is one more use of this.

import type { ComponentChildren, JSX } from "preact";
import type { NamedRow } from "../api/result";
import { readRows } from "../api/script";
import { runTab } from "../query/runs";
import { openQuery } from "../query/tabs";
import { bytes, counted, grouped, heading } from "../text/format";
import { type Loaded, useLoaded } from "../ui/hooks";
import { Button, Card, FailureNote, Scrolling } from "../ui/parts";

export interface ListColumn {
  /** The column of the statement. */
  name: string;
  title?: string;
  format?: "number" | "bytes" | "code";
  show?: (value: string, row: NamedRow) => ComponentChildren;
}

interface ListProps {
  title: string;
  subtitle?: string;
  statement: string;
  columns: ListColumn[];
  /** What stands in place of no rows. */
  empty: string;
  actions?: ComponentChildren;
  rowActions?: (row: NamedRow) => ComponentChildren;
  /** Tells rows apart while the list changes, so that a click never hits another row. The first column by default. */
  keyOf?: (row: NamedRow) => string;
}

const ROWS_SHOWN_MAX = 200;

export function useRows(statement: string, everyMs?: number): Loaded<NamedRow[]> {
  return useLoaded(statement, (signal) => readRows(statement, { signal }), everyMs);
}

export function Badge({
  tone,
  children,
}: {
  tone: "good" | "warning" | "bad" | "plain";
  children: ComponentChildren;
}): JSX.Element {
  return <span class={`badge is-${tone}`}>{children}</span>;
}

function cellOf({ name, format, show }: ListColumn, row: NamedRow): ComponentChildren {
  const value = row[name] ?? "";
  if (show) return show(value, row);
  if (value === "" || format === undefined) return value;
  return format === "code" ? <code>{value}</code> : format === "bytes" ? bytes(Number(value)) : grouped(Number(value));
}

/** Shows rows that the caller has loaded. */
export function List({
  rows: { value: rows, failure },
  ...list
}: ListProps & { rows: Loaded<NamedRow[]> }): JSX.Element {
  const { title, columns, rowActions, keyOf } = list;
  const lookOf = ({ format }: ListColumn): string => (format === "number" || format === "bytes" ? "is-number" : "");
  const open = (): void => void runTab(openQuery({ title, language: "sql", text: list.statement }).id);
  const actions = (
    <>
      {list.actions}
      <Button label={`Open ${title} as a query`} icon="code" look="icon" onClick={open} />
    </>
  );
  return (
    <Card title={title} subtitle={list.subtitle} actions={actions}>
      <FailureNote failure={failure} />
      {!failure && !rows?.length && <p class="card-remark">{rows ? list.empty : "Loading…"}</p>}
      {rows && rows.length > 0 && (
        <Scrolling>
          <table class={failure ? "is-stale" : ""}>
            <thead>
              <tr>
                {columns.map((column) => (
                  <th key={column.name} class={lookOf(column)}>
                    {column.title ?? heading(column.name)}
                  </th>
                ))}
                {rowActions && (
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                )}
              </tr>
            </thead>
            <tbody>
              {rows.slice(0, ROWS_SHOWN_MAX).map((row) => (
                <tr key={keyOf?.(row) ?? Object.values(row)[0]}>
                  {columns.map((column) => (
                    <td key={column.name} class={lookOf(column)}>
                      {cellOf(column, row)}
                    </td>
                  ))}
                  {rowActions && <td class="row-actions">{rowActions(row)}</td>}
                </tr>
              ))}
            </tbody>
          </table>
        </Scrolling>
      )}
      {rows && rows.length > ROWS_SHOWN_MAX && (
        <p class="card-remark">
          {counted(rows.length - ROWS_SHOWN_MAX, "more row")}: open the list as a query to see all.
        </p>
      )}
    </Card>
  );
}

/** Loads the rows of a statement, and shows them. */
export function Listing({ everyMs, ...list }: ListProps & { everyMs?: number }): JSX.Element {
  return <List {...list} rows={useRows(list.statement, everyMs)} />;
}
