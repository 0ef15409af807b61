// Numbers, sizes and durations for people. Numbers of results never pass through these.

const GROUPED = new Intl.NumberFormat("en-US");

export function grouped(count: number): string {
  return GROUPED.format(count);
}

/** Writes "1 row" or "1,200 rows". */
export function counted(count: number, noun: string, plural = `${noun}s`): string {
  return `${grouped(count)} ${count === 1 ? noun : plural}`;
}

/** Writes a number with about three digits. */
export function rounded(value: number): string {
  return Math.abs(value) >= 100 ? grouped(Math.round(value)) : String(Number(value.toPrecision(3)));
}

export function bytes(count: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, count)) / 10));
  return `${rounded(count / 1024 ** power)} ${units[power]}`;
}

export function duration(ms: number): string {
  if (ms < 1) return `${rounded(ms * 1000)} µs`;
  if (ms < 1000) return `${rounded(ms)} ms`;
  if (ms < 120_000) return `${rounded(ms / 1000)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${rounded(ms / 3_600_000)} h`;
}

/** The seconds of the units in which the server describes a TTL. */
const TTL_UNITS: Record<string, number> = {
  d: 86_400,
  h: 3600,
  m: 60,
  s: 1,
};

/** Makes "365 days" of `365d`. A TTL that is no whole number of days stays as it is. */
export function retention(ttl: string): string {
  if (ttl === "INF") return "for ever";
  const seconds = Number.parseInt(ttl, 10) * (TTL_UNITS[ttl.replace(/^\d+/, "")] ?? Number.NaN);
  return seconds % 86_400 === 0 ? counted(seconds / 86_400, "day") : ttl;
}

/** Makes "Disk free bytes" of `disk_free_bytes`. */
export function heading(columnName: string): string {
  return columnName.charAt(0).toUpperCase() + columnName.slice(1).replaceAll("_", " ");
}

export function shortened(text: string, charactersMax: number): string {
  return text.length > charactersMax ? `${text.slice(0, charactersMax)}…` : text;
}
