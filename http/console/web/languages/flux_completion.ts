// Completion for Flux: buckets, measurements, fields, tags and their values from the catalog, and common functions.

import type { Completion, CompletionContext, CompletionResult, CompletionSource } from "@codemirror/autocomplete";
import { columns, databases, type Table, tables, tagValues } from "../schema/catalog";
import { fluxQuoted } from "../text/quote";
import { fluxTokens, type Token } from "../text/tokens";

const FUNCTIONS = `aggregateWindow bottom buckets contains count cumulativeSum derivative difference distinct drop
  duplicate elapsed fill filter findColumn findRecord first float from group histogram increase int integral join keep
  last limit map max mean median min movingAverage now pivot quantile range reduce rename set sort spread stateDuration
  stddev string sum tail timeShift timedMovingAverage to toFloat toInt top union unique window yield`.split(/\s+/);
const COLUMNS = ["_measurement", "_field", "_value", "_time", "_start", "_stop"];
const MENTIONED_MAX = 8;

function unquoted(token: Token | undefined): string {
  return token?.text.replace(/^"|"$/g, "").replace(/\\(["\\$])/g, "$1") ?? "";
}

/** Returns the column that a string is compared with, or the parameter that it is given for. */
function subjectOf(tokens: Token[], string: Token): string {
  return unquoted(tokens.findLast(({ to, text }) => to <= string.from && !/^[=!:\]]$/.test(text)));
}

async function namesOf(mentioned: Table[], kind: "tag" | "field"): Promise<string[]> {
  const all = (await Promise.all(mentioned.map(columns))).flat();
  return all.filter((column) => column.kind === kind).map(({ name }) => name);
}

async function complete(context: CompletionContext, chosen: string, words: string[]): Promise<CompletionResult | null> {
  const { pos } = context;
  const tokens = fluxTokens(context.state.doc.toString());
  const typed = tokens.find(({ kind, from, to }) => kind !== "sign" && from < pos && pos <= to);
  if (typed?.kind === "comment" || /^[\d/]/.test(typed?.text ?? "")) return null;
  const strings = tokens.filter(({ kind, to }) => kind === "string" && to < pos);
  const database = unquoted(strings.findLast((string) => subjectOf(tokens, string) === "bucket")) || chosen;
  const named = new Set(strings.map(unquoted));
  const mentioned = async (): Promise<Table[]> =>
    (await tables(database)).filter(({ name }) => named.has(name)).slice(0, MENTIONED_MAX);
  const offered = (labels: string[], type: string): Completion[] =>
    [...new Set(labels)].map((label) => ({ label, type, apply: fluxQuoted(label).slice(1, -1) }));
  const valuesOf = async (subject: string): Promise<string[]> => {
    if (subject === "bucket") return databases();
    if (/^_?measurement$/.test(subject)) return (await tables(database)).map(({ name }) => name);
    if (subject === "_field") return namesOf(await mentioned(), "field");
    if (subject === "[") return [...COLUMNS, ...(await namesOf(await mentioned(), "tag"))];
    for (const table of await mentioned()) {
      if ((await namesOf([table], "tag")).includes(subject)) return tagValues(table, subject);
    }
    return [];
  };
  if (typed?.kind === "string") {
    return { from: typed.from + 1, options: offered(await valuesOf(subjectOf(tokens, typed)), "constant") };
  }
  const from = typed?.from ?? pos;
  if (context.matchBefore(/\br\.\w*/)) {
    const plain = (await valuesOf("[")).filter((name) => /^[\p{L}_][\p{L}\p{N}_]*$/u.test(name));
    return { from, options: offered(plain, "property") };
  }
  const variable = context.matchBefore(/\bv\.\w*/);
  if (variable) return { from: variable.from, options: offered(words, "variable") };
  return typed || context.explicit ? { from, options: offered(FUNCTIONS, "function") } : null;
}

/** `variables` are the members of `v`. What cannot be loaded is not offered. */
export function fluxCompletion(database: string, variables: string[]): CompletionSource {
  return (context) => complete(context, database, variables).catch(() => null);
}
