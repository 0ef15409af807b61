// Chooses the points that a chart draws, and puts them on the one list of times that uPlot needs. Drawing cannot pause,
// so of too many points only the lowest and the highest of each stretch of time are taken.

import { pause } from "../api/request";
import type { Bounds } from "../time/range";
import { indexOf, merged, type Series } from "./series";

export interface Line {
  label: string;
  /** A value for each time of the chart: `null` is a gap, and `undefined` means that the series has no row then. */
  values: (number | null | undefined)[];
  /** Returns the exact value at an index of the chart's times. */
  textAt: Series["textAt"];
}

export interface Points {
  times: number[];
  lines: Line[];
  /** The length of a stretch, if points were left out. The times are then only near those of the rows. */
  stretchMs?: number;
}

/** The most times multiplied by series: uPlot visits each, whether the series has a row then or not. */
const CELLS_MAX = 500_000;
const STRETCHES_MAX = 1000;
/** Series with more points than this get a pause each. */
const LONG_SERIES = 1000;

/** `places` has the index in the series for each time of the chart, or -1. */
function lineOf({ label, values, textAt }: Series, places: Int32Array): Line {
  const drawn: Line["values"] = [];
  for (const place of places) {
    const value = place < 0 ? undefined : values[place];
    drawn.push(Number.isNaN(value) ? null : value);
  }
  // uPlot leaves out only the times next to a `null`, so a gap must also cover those that only other series have.
  const spread = (at: number, from: number): void => {
    if (drawn[at] === undefined && drawn[from] === null) drawn[at] = null;
  };
  if (drawn.includes(null)) {
    for (let at = 1; at < drawn.length; at++) spread(at, at - 1);
    for (let at = drawn.length - 2; at >= 0; at--) spread(at, at + 1);
  }
  return { label, values: drawn, textAt: (index) => textAt(places[index] ?? -1) };
}

/** Returns two places for each stretch: those of its extremes, in the order of time. */
function extremesOf({ times, values }: Series, { from, to }: Bounds, stretches: number): Int32Array {
  const places = new Int32Array(2 * stretches).fill(-1);
  let at = indexOf(times, from);
  for (let stretch = 0; stretch < stretches; stretch++) {
    const end = stretch === stretches - 1 ? to : from + ((stretch + 1) * (to - from)) / stretches;
    let [lowest, highest] = [-1, -1];
    for (; at < times.length && (times[at] ?? 0) <= end; at++) {
      const value = values[at] ?? Number.NaN;
      if (Number.isNaN(value)) continue;
      if (lowest < 0 || value < (values[lowest] ?? 0)) lowest = at;
      if (highest < 0 || value >= (values[highest] ?? 0)) highest = at;
    }
    // A stretch without a value is a gap if the series has one there.
    if (lowest < 0 && at > 0 && Number.isNaN(values[at - 1])) places[2 * stretch] = at - 1;
    if (lowest >= 0) places[2 * stretch] = Math.min(lowest, highest);
    if (lowest !== highest) places[2 * stretch + 1] = Math.max(lowest, highest);
  }
  return places;
}

async function linesOf(series: Series[], placesOf: (series: Series) => Int32Array): Promise<Line[]> {
  const lines: Line[] = [];
  for (const one of series) {
    if (one.times.length > LONG_SERIES) await pause();
    lines.push(lineOf(one, placesOf(one)));
  }
  // Drawing follows, and gets a task of its own.
  await pause();
  return lines;
}

/** Returns the first and the last time of all series. */
export function extentOf(series: Series[]): Bounds {
  return {
    from: Math.min(...series.map(({ times }) => times[0] ?? 0)),
    to: Math.max(...series.map(({ times }) => times.at(-1) ?? 0)),
  };
}

/** Returns at most `pointsMax` points of a range. */
export async function pointsOf(series: Series[], bounds: Bounds, pointsMax: number): Promise<Points> {
  // With a neighbour on each side, so that lines reach the edges.
  const spanOf = ({ times }: Series): [number, number] => [
    Math.max(0, indexOf(times, bounds.from) - 1),
    Math.min(times.length, indexOf(times, bounds.to) + 1),
  ];
  const within = series.map((one) => one.times.subarray(...spanOf(one)));
  const all = within.reduce((sum, { length }) => sum + length, 0) <= pointsMax ? merged(within) : undefined;
  if (all && all.length * series.length <= CELLS_MAX) {
    const lines = await linesOf(series, (one) => {
      const [places, [first, end]] = [new Int32Array(all.length).fill(-1), spanOf(one)];
      for (let at = first; at < end; at++) places[indexOf(all, one.times[at] ?? 0)] = at;
      return places;
    });
    return { times: [...all], lines };
  }
  // Half as many as would be allowed, because a zigzag between extremes is the slowest line to draw.
  const stretches = Math.min(STRETCHES_MAX, Math.ceil(pointsMax / series.length / 4));
  const stretchMs = (bounds.to - bounds.from) / stretches;
  return {
    times: Array.from({ length: 2 * stretches }, (_, at) => bounds.from + ((at + 0.5) * stretchMs) / 2),
    lines: await linesOf(series, (one) => extremesOf(one, bounds, stretches)),
    stretchMs,
  };
}
