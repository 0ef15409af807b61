// Completion for SQL and InfluxQL: tables, columns and tag values from the catalog, and the language's own words.

import type { Completion, CompletionContext, CompletionResult, CompletionSource } from "@codemirror/autocomplete";
import { columns, databases, type Table, tables, tagValues } from "../schema/catalog";
import type { Token, Tokenizer } from "../text/tokens";
import type { Macros } from "../time/macros";

export interface Vocabulary {
  tokens: Tokenizer;
  keywords: string[];
  functions: string[];
  macros: Macros;
  quoteName: (name: string) => string;
  quoteString: (text: string) => string;
  /** Returns the name that a word without quotes means. */
  fold: (word: string) => string;
}

const BEFORE_TABLE = /^(from|join|into|table|update|describe|truncate|measurement)$/i;
/** More tables than this are filtered here, because the editor would rank them all at each key. */
const OPTIONS_MAX = 500;
const MENTIONED_MAX = 8;

export function completion(vocabulary: Vocabulary, database: string): CompletionSource {
  // Completion is a courtesy: what cannot be loaded is not offered.
  return (context) => new Completer(vocabulary, database, context).complete().catch(() => null);
}

class Completer {
  /** The tokens of the statement at the cursor. */
  private readonly statement: Token[];
  /** The token that is being typed, and those before it. */
  private readonly typed: Token | undefined;
  private readonly before: Token[];

  constructor(
    private readonly words: Vocabulary,
    private readonly database: string,
    private readonly context: CompletionContext,
  ) {
    const { pos } = context;
    const all = words.tokens(context.state.doc.toString());
    const start = all.findLastIndex(({ text, to }) => text === ";" && to <= pos) + 1;
    const end = all.findIndex(({ text, from }) => text === ";" && from >= pos);
    this.statement = all.slice(start, end < 0 ? undefined : end);
    this.typed = this.statement.find(({ kind, from, to }) => kind !== "sign" && from < pos && pos <= to);
    this.before = this.statement.filter(({ kind, to }) => kind !== "comment" && to <= (this.typed?.from ?? pos));
  }

  async complete(): Promise<CompletionResult | null> {
    const { typed, before, context } = this;
    if (typed?.kind === "comment" || /^\d/.test(typed?.text ?? "")) return null;
    if (typed?.kind === "string") return this.values(typed);
    const isQualified = before.at(-1)?.text === ".";
    if (!typed && !isQualified && !context.explicit) return null;
    const qualifier = isQualified ? this.nameOf(before.at(-2)) : undefined;
    let options: Completion[];
    if (BEFORE_TABLE.test(before.at(isQualified ? -3 : -1)?.text ?? "")) {
      options = await this.tableOptions(qualifier);
    } else {
      options = await this.columnOptions(qualifier);
      if (!isQualified && typed?.kind !== "name") options.push(...this.wordOptions());
    }
    if (typed?.kind !== "name") return { from: typed?.from ?? context.pos, options };
    return {
      from: typed.from + 1,
      options: options.map(({ label, ...rest }) => ({
        ...rest,
        label,
        apply: this.replacing(typed, this.words.quoteName(label)),
      })),
    };
  }

  private nameOf(token: Token | undefined): string | undefined {
    if (token?.kind === "name") return token.text.replace(/^"|"$/g, "").replaceAll('""', '"');
    return token?.kind === "word" ? this.words.fold(token.text) : undefined;
  }

  /** Replaces a token in quotes. One that is not closed ends at the cursor. */
  private replacing(token: Token, insert: string): Completion["apply"] {
    const isClosed = token.text.length > 1 && token.text.at(-1) === token.text[0];
    return (view, _, __, cursor) => {
      const to = isClosed ? token.to + cursor - this.context.pos : cursor;
      view.dispatch({ changes: { from: token.from, to, insert }, selection: { anchor: token.from + insert.length } });
    };
  }

  private option(label: string, type: string, detail: string, boost: number): Completion {
    const isPlain = /^[a-z_][a-z0-9_]*$/.test(label) && !this.words.keywords.includes(label.toUpperCase());
    return { label, type, detail, boost, apply: isPlain ? label : this.words.quoteName(label) };
  }

  private async tableOptions(qualifier: string | undefined): Promise<Completion[]> {
    const wanted = this.context.state.sliceDoc(this.typed?.from ?? this.context.pos, this.context.pos);
    const part = wanted.replaceAll('"', "").toLowerCase();
    let found = await tables(qualifier ?? this.database);
    if (found.length > OPTIONS_MAX) found = found.filter(({ name }) => name.toLowerCase().includes(part));
    const options = found
      .slice(0, OPTIONS_MAX)
      .map(({ name, isView }) => this.option(name, "class", isView ? "view" : "table", 1));
    if (qualifier !== undefined) return options;
    return [...options, ...(await databases()).map((name) => this.option(name, "namespace", "database", 0))];
  }

  /** Returns the tables that the statement names, each with the alias that may follow it. */
  private async mentioned(): Promise<{ table: Table; alias?: string }[]> {
    const found: { table: Table; alias?: string }[] = [];
    for (const [at, token] of this.statement.entries()) {
      if (!BEFORE_TABLE.test(token.text) || found.length >= MENTIONED_MAX) continue;
      const [first, second, third, fourth, fifth] = this.statement.slice(at + 1, at + 6);
      const isQualified = second?.text === ".";
      const [own, next, last] = isQualified ? [third, fourth, fifth] : [first, second, third];
      const database = (isQualified && this.nameOf(first)) || this.database;
      const table = (await tables(database)).find(({ name }) => name === this.nameOf(own));
      if (table) found.push({ table, alias: this.nameOf(next?.text.toLowerCase() === "as" ? last : next) });
    }
    return found;
  }

  private async columnOptions(qualifier: string | undefined): Promise<Completion[]> {
    const options: Completion[] = [];
    for (const { table, alias } of await this.mentioned()) {
      if (qualifier !== undefined && qualifier !== alias && qualifier !== table.name) continue;
      const own = await columns(table);
      options.push(
        ...own.map(({ name, kind, type }) => this.option(name, "property", kind === "tag" ? "tag" : type, 2)),
      );
    }
    return options;
  }

  private wordOptions(): Completion[] {
    const { keywords, functions, macros } = this.words;
    return [
      ...keywords.map((label) => ({ label, type: "keyword" })),
      ...functions.map((label) => ({ label, type: "function", detail: "function" })),
      ...Object.entries(macros).map(([label, { call }]) => ({
        label,
        type: "variable",
        detail: "time range",
        apply: label + (call ?? ""),
      })),
    ];
  }

  /** Offers the values of the tag that a string is compared with. */
  private async values(typed: Token): Promise<CompletionResult | null> {
    const isBetween = ({ kind, text }: Token): boolean => kind === "string" || /^([=!<>(,]|in|not)$/i.test(text);
    const tag = this.nameOf(this.before.findLast((token) => !isBetween(token)));
    for (const { table } of await this.mentioned()) {
      const column = (await columns(table)).find(({ name, kind }) => name === tag && kind === "tag");
      if (!column) continue;
      const option = (label: string): Completion => ({
        label,
        type: "constant",
        apply: this.replacing(typed, this.words.quoteString(label)),
      });
      return { from: typed.from + 1, options: (await tagValues(table, column.name)).map(option) };
    }
    return null;
  }
}
