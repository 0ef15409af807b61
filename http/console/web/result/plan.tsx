// The answer of EXPLAIN as a tree, with the rows and the time of each step if it was analyzed.

import type { JSX } from "preact";
import type { Result } from "../api/result";
import { duration } from "../text/format";

export interface Step {
  name: string;
  details: string;
  metrics: string;
  rows?: string;
  ms?: number;
  children: Step[];
}

const UNIT_MS: Record<string, number> = { ns: 1e-6, µs: 1e-3, ms: 1, s: 1000 };

/** A step that does not measure its time reports one nanosecond. */
const UNMEASURED_MS = 1e-6;

/** A plan in JSON, YAML or XML is one document, and stays in its table. */
export function isPlan({ columns, rows }: Result): boolean {
  return columns.map(({ name }) => name).join() === "QUERY PLAN" && !/^[[<-]/.test(rows[0]?.[0] ?? "");
}

/** Reads a plan in which indentation gives the depth. */
export function stepsOf(plan: string): Step[] {
  const roots: Step[] = [];
  const open: { indent: number; step: Step }[] = [];
  for (const line of plan.split("\n").filter((line) => /\w/.test(line))) {
    const [, margin = "", name = "", rest = ""] = /^([\s│┌└─]*)([^:]*):?(.*)$/s.exec(line) ?? [];
    const [details = "", metrics = ""] = rest.split(/,? metrics=\[(.*)\]\s*$/s);
    const [, time, unit = ""] = /elapsed_compute=([\d.]+)(ns|µs|ms|s)/.exec(metrics) ?? [];
    const rows = /output_rows=([^,]+)/.exec(metrics)?.[1];
    const ms = time === undefined ? undefined : Number(time) * (UNIT_MS[unit] ?? 0);
    const step = { name: name.replace(/,? metrics=.*/, ""), details: details.trim(), metrics, rows, ms, children: [] };
    while ((open.at(-1)?.indent ?? -1) >= margin.length) open.pop();
    (open.at(-1)?.step.children ?? roots).push(step);
    open.push({ indent: margin.length, step });
  }
  return roots;
}

function totalMs(steps: Step[]): number {
  return steps.reduce((sum, { ms = 0, children }) => sum + ms + totalMs(children), 0);
}

function Steps({ steps, total }: { steps: Step[]; total: number }): JSX.Element {
  return (
    <ul>
      {steps.map(({ name, details, metrics, rows, ms, children }, at) => (
        <li key={at}>
          <details>
            <summary>
              <b>{name}</b>
              <span class="plan-details">{details}</span>
              {rows !== undefined && (
                <span class="plan-figure">
                  {rows} {rows === "1" ? "row" : "rows"}
                </span>
              )}
              {ms !== undefined && <span class="plan-figure">{ms > UNMEASURED_MS ? duration(ms) : "–"}</span>}
              {ms !== undefined && (
                <span class="plan-share" aria-hidden="true">
                  <span style={{ width: `${(100 * ms) / (total || 1)}%` }} />
                </span>
              )}
            </summary>
            <p>{details}</p>
            <p>{metrics}</p>
          </details>
          {children.length > 0 && <Steps steps={children} total={total} />}
        </li>
      ))}
    </ul>
  );
}

export function Plan({ result }: { result: Result }): JSX.Element {
  const steps = stepsOf(result.rows.map(([line]) => line).join("\n"));
  return (
    <div class="plan">
      <Steps steps={steps} total={totalMs(steps)} />
    </div>
  );
}
