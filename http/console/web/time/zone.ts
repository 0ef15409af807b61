// The time zone in which the console reads and shows times, and conversions between its wall times and instants.

import { signal } from "@preact/signals";
import { load, store } from "../app/storage";

export const SECOND_MS = 1000;
export const MINUTE_MS = 60 * SECOND_MS;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

/** Offsets change only at multiples of this. */
const OFFSET_STEP_MS = 15 * MINUTE_MS;
const OFFSETS_CACHED_MAX = 50_000;

export const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone.replace("Etc/Unknown", "UTC");
export const zone = signal(load("zone", "UTC"));

export function chooseZone(name: string): void {
  zone.value = name;
  store("zone", name);
}

let cache: { zone: string; format: Intl.DateTimeFormat; offsets: Map<number, number> } | undefined;

function offsetMs(instant: number, inZone: string): number {
  if (inZone === "UTC") return 0;
  if (cache?.zone !== inZone || cache.offsets.size > OFFSETS_CACHED_MAX) {
    const format = new Intl.DateTimeFormat("en-US", { timeZone: inZone, timeZoneName: "longOffset" });
    cache = { zone: inZone, format, offsets: new Map() };
  }
  const step = Math.floor(instant / OFFSET_STEP_MS);
  const offset = cache.offsets.get(step) ?? readOffset(cache.format.format(instant).split("GMT")[1] ?? "");
  cache.offsets.set(step, offset);
  return offset;
}

/** Reads `+02`, `-03:30` or `+00:53:28`. */
function readOffset(text: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = text.slice(1).split(":").map(Number);
  return (text.startsWith("+") ? 1 : -1) * (hours * HOUR_MS + minutes * MINUTE_MS + seconds * SECOND_MS) || 0;
}

/** Writes `2026-01-31 08:00:00`, with milliseconds if there are any. */
export function wallTime(instant: number, inZone: string): string {
  const text = new Date(instant + offsetMs(instant, inZone)).toISOString();
  return text.replace("T", " ").replace(/\.?0*Z$/, "");
}

/** Writes an instant as PostgreSQL does. `fraction`, such as `.000000001`, is added to a whole second. */
export function timestampText(instant: number, inZone: string, fraction = ""): string {
  const offset = offsetMs(instant, inZone);
  const size = new Date(Math.abs(offset))
    .toISOString()
    .slice(11, 19)
    .replace(/(?<=..)(:00)+$/, "");
  return `${wallTime(instant, inZone)}${fraction}${offset < 0 ? "-" : "+"}${size}`;
}

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d)?)(\.\d+)?)?(Z|[+-][\d:]+)?$/;

/** Reads a date or a timestamp as milliseconds, or NaN. Without an offset it is a wall time of the zone. */
export function instantOf(text: string, inZone = "UTC"): number {
  const [, date, time = "00:00", fraction = "0", offset] = TIMESTAMP.exec(text) ?? [];
  const wall = Date.parse(`${date}T${time}Z`) + Number(fraction) * SECOND_MS;
  if (offset !== undefined || Number.isNaN(wall)) return wall - readOffset(offset ?? "");
  return wall - offsetMs(wall - offsetMs(wall, inZone), inZone);
}
