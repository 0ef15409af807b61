// Rates and memory of the node that serves the page, from `/metrics`, since the screen was opened.

import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import { request } from "../api/request";
import { bytes, rounded } from "../text/format";
import { useLoaded } from "../ui/hooks";
import { FailureNote, Stat } from "../ui/parts";

interface Reading {
  at: number;
  /** The sum of each metric over its labels. */
  sums: Map<string, number>;
}

const EVERY_MS = 2000;
const READINGS_MAX = 150;

const FIGURES = [
  { label: "Statements", metric: "cnosdb_statements_total", write: (rate: number) => `${rounded(rate)}/s` },
  {
    label: "Rows written over HTTP",
    metric: "cnosdb_http_in_rows_total",
    write: (rate: number) => `${rounded(rate)}/s`,
  },
  { label: "Write-ahead log", metric: "cnosdb_wal_bytes_total", write: (rate: number) => `${bytes(rate)}/s` },
  { label: "Memory", metric: "cnosdb_process_resident_bytes", write: bytes },
];

function sumsOf(text: string): Map<string, number> {
  const sums = new Map<string, number>();
  for (const [, metric = "", value] of text.matchAll(/^(\w+)(?:\{.*\})? (\S+)$/gm))
    sums.set(metric, (sums.get(metric) ?? 0) + Number(value));
  return sums;
}

function valuesOf(readings: Reading[], metric: string): number[] {
  const levels = readings.map(({ sums }) => sums.get(metric) ?? 0);
  if (!metric.endsWith("_total")) return levels;
  // A counter starts again when its node does.
  return readings
    .slice(1)
    .map(
      ({ at }, before) =>
        (1000 * Math.max(0, (levels[before + 1] ?? 0) - (levels[before] ?? 0))) / (at - (readings[before]?.at ?? 0)),
    );
}

function Sparkline({ values }: { values: number[] }): JSX.Element {
  const top = Math.max(...values) * 1.1 || 1;
  const points = values
    .map((value, at) => `${(100 * at) / Math.max(1, values.length - 1)},${29 - (28 * value) / top}`)
    .join(" ");
  return (
    <svg class="sparkline" viewBox="0 0 100 30" preserveAspectRatio="none" aria-hidden="true">
      {values.length > 1 && <polygon points={`0,30 ${points} 100,30`} />}
      <polyline points={points} />
    </svg>
  );
}

export function Rates(): JSX.Element {
  const history = useRef<Reading[]>([]);
  const scrape = async (signal: AbortSignal): Promise<Reading[]> => {
    const text = await (await request("metrics", {}, { signal })).text();
    history.current = [...history.current, { at: performance.now(), sums: sumsOf(text) }].slice(-READINGS_MAX);
    return history.current;
  };
  const { value: readings = [], failure } = useLoaded("metrics", scrape, EVERY_MS);
  return (
    <div class="stats">
      {failure && !failure.isUnanswered && <FailureNote failure={failure} />}
      {FIGURES.map(({ label, metric, write }) => {
        const values = valuesOf(readings, metric);
        const latest = failure ? undefined : values.at(-1);
        return (
          <Stat key={label} label={label} value={latest === undefined ? undefined : write(latest)}>
            <Sparkline values={values} />
          </Stat>
        );
      })}
    </div>
  );
}
