// Quoting. Every name and string in a statement that the console writes goes through one of these.

/** Quotes a name for SQL; several parts make a qualified name. */
export function name(...parts: string[]): string {
  return parts.map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
}

/** Quotes a string for SQL. */
export function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** Quotes a name or, with `'`, a string for InfluxQL. */
export function influxQuoted(text: string, quote: '"' | "'" = '"'): string {
  return quote + text.replaceAll("\\", "\\\\").replaceAll(quote, `\\${quote}`).replaceAll("\n", "\\n") + quote;
}

/** Quotes a string for Flux, in which a dollar sign before a brace begins an expression. */
export function fluxQuoted(text: string): string {
  return influxQuoted(text).replace(/\$\{/g, "\\$&");
}

/** Quotes a word for a POSIX shell. */
export function shellQuoted(text: string): string {
  return /^[\w.:/=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
