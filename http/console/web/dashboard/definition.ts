// What a dashboard is. Anybody with `WRITE` can store any JSON, so each part is checked when it is read.

import type { SavedQuery } from "../query/library";
import { CHART_KINDS } from "../result/kinds";
import { rangeOf, type TimeRange } from "../time/range";

export interface Variable {
  /** Queries write it as `$name`. */
  name: string;
  /** SQL whose first column has the choices. */
  query: string;
}

export type DashboardChart = Omit<SavedQuery, "range" | "variables">;

// FORMAT: docs/formats/dashboards.md, v2
export interface Definition {
  format: number;
  range: TimeRange;
  refreshMs: number;
  variables: Variable[];
  charts: DashboardChart[];
}

export const FORMAT = 2;
/** Its SQL has the rules of 0.5.0, until the server rewrites it. */
const FIRST_FORMAT = 1;
export const CHARTS_MAX = 50;
export const VARIABLES_MAX = 10;
export const VARIABLE_NAME = /^[a-z][a-z\d_]*$/;
const REFRESH_MS = { min: 1000, max: 86_400_000 };

function members(value: unknown): Record<string, unknown> {
  return typeof value === "object" ? { ...value } : {};
}

function items(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}

function text(value: unknown): string {
  return typeof value === "string" ? value : "";
}

export function refreshOf(ms: unknown): number {
  return typeof ms === "number" && ms > 0 ? Math.min(REFRESH_MS.max, Math.max(REFRESH_MS.min, ms)) : 0;
}

function chartOf(stored: Record<string, unknown>, at: number, all: Record<string, unknown>[]): DashboardChart {
  const isCopy = all.findIndex(({ id }) => id === stored.id) < at;
  const { kind, hidden, rightAxis } = members(stored.chart);
  return {
    id: isCopy || !text(stored.id) ? `${text(stored.id)}#${at}` : text(stored.id),
    title: text(stored.title),
    language: text(stored.language),
    database: text(stored.database),
    text: text(stored.text),
    chart: {
      kind: CHART_KINDS.find((known) => known === kind) ?? "lines",
      hidden: items(hidden).map(text),
      rightAxis: typeof rightAxis === "string" ? rightAxis : undefined,
    },
  };
}

/** Throws if the console cannot show all of it, so that no change stores only a part. */
export function definitionOf(stored: unknown): Definition {
  const { format = FIRST_FORMAT, range, refreshMs, variables, charts } = members(stored);
  if (format !== FORMAT && format !== FIRST_FORMAT)
    throw new Error("A newer version of CnosDB has written this dashboard.");
  if (items(charts).length > CHARTS_MAX || items(variables).length > VARIABLES_MAX)
    throw new Error(`A dashboard has at most ${CHARTS_MAX} charts and ${VARIABLES_MAX} variables.`);
  return {
    format,
    range: rangeOf(members(range)),
    refreshMs: refreshOf(refreshMs),
    variables: items(variables)
      .map(members)
      .map(({ name, query }) => ({ name: text(name), query: text(query) })),
    charts: items(charts).map(members).map(chartOf),
  };
}
