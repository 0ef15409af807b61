// Finds strings, comments and the ends of statements. It is no parser: the server decides what a text means.

export interface Span {
  from: number;
  to: number;
}

export interface Token extends Span {
  kind: "word" | "name" | "string" | "comment" | "sign";
  text: string;
}

/** Returns the tokens of a text, without white space. A string or comment that is not closed runs to the end. */
export type Tokenizer = (text: string) => Token[];

const WORD = /[\p{L}\p{N}_$]+/uy;
const SIGN = /\S/uy;

function tokenizer(rules: [Token["kind"], RegExp][]): Tokenizer {
  const all: [Token["kind"], RegExp][] = [...rules, ["word", WORD], ["sign", SIGN]];
  return (text) => {
    const tokens: Token[] = [];
    for (let from = 0; from < text.length;) {
      let to = from + 1;
      for (const [kind, pattern] of all) {
        pattern.lastIndex = from;
        if (!pattern.test(text)) continue;
        to = text.startsWith("/*", from) && kind === "comment" ? blockCommentEnd(text, from) : pattern.lastIndex;
        tokens.push({ kind, from, to, text: text.slice(from, to) });
        break;
      }
      from = to;
    }
    return tokens;
  };
}

/** Block comments nest, as in PostgreSQL. */
function blockCommentEnd(text: string, from: number): number {
  const marks = /\/\*|\*\//g;
  marks.lastIndex = from;
  let depth = 0;
  for (let mark = marks.exec(text); mark; mark = marks.exec(text)) {
    depth += mark[0] === "/*" ? 1 : -1;
    if (depth === 0) return marks.lastIndex;
  }
  return text.length;
}

const ESCAPED_STRING = /'[^'\\]*(?:\\[\s\S]?[^'\\]*)*'?/y;
const ESCAPED_NAME = /"[^"\\]*(?:\\[\s\S]?[^"\\]*)*"?/y;

export const sqlTokens = tokenizer([
  ["comment", /--[^\n]*|\/\*/y],
  ["string", /[eE]'[^'\\]*(?:(?:\\[\s\S]?|'')[^'\\]*)*'?/y],
  ["string", /'[^']*(?:''[^']*)*'?/y],
  ["string", /(\$(?:[a-zA-Z_]\w*)?\$)[\s\S]*?(?:\1|$)/y],
  ["name", /"[^"]*(?:""[^"]*)*"?/y],
]);

export const influxqlTokens = tokenizer([
  ["comment", /--[^\n]*|\/\*/y],
  ["string", ESCAPED_STRING],
  ["string", /(?<=(?:~|\bfrom|\bby|\bselect|[,(])\s{0,8})\/(?:[^/\\\n]|\\.)*\//iy],
  ["name", ESCAPED_NAME],
]);

/** A member of `v` is one word, so that it can be a macro. */
export const fluxTokens = tokenizer([
  ["comment", /\/\/[^\n]*/y],
  ["string", ESCAPED_NAME],
  ["string", /(?<=[~=:,([]\s{0,8})\/(?:[^/\\\n]|\\.)*\//y],
  ["word", /(?<!\.)v\.\w+/y],
]);

export const promqlTokens = tokenizer([
  ["comment", /#[^\n]*/y],
  ["string", ESCAPED_STRING],
  ["string", ESCAPED_NAME],
  ["string", /`[^`]*`?/y],
]);

/** Splits tokens at semicolons. Comments and empty statements are left out. */
export function statementsOf(tokens: Token[]): Token[][] {
  const statements: Token[][] = [[]];
  for (const token of tokens) {
    if (token.text === ";") statements.push([]);
    else if (token.kind !== "comment") statements.at(-1)?.push(token);
  }
  return statements.filter((statement) => statement.length > 0);
}

export function spanOf(statement: Token[]): Span {
  return { from: statement[0]?.from ?? 0, to: statement.at(-1)?.to ?? 0 };
}

/** Returns the statement that has the cursor, or begins later on its line, or else the one before it. */
export function statementAt(text: string, tokens: Token[], cursor: number): Token[] {
  const statements = statementsOf(tokens);
  const next = statements.findIndex((statement) => spanOf(statement).from > cursor);
  const [before, after] = next < 0 ? [statements.at(-1)] : [statements[next - 1], statements[next]];
  if (!before || !after) return before ?? after ?? [];
  const isOnLineOfAfter = !text.slice(cursor, spanOf(after).from).includes("\n");
  return isOnLineOfAfter && text.slice(spanOf(before).to, cursor).includes("\n") ? after : before;
}

const SECRET_WORDS = /^(?:(?:hash_)?password|secret(?:_key)?|access_key(?:_id)?|private_key|bearer_token)$/i;
/** These are usual names of tags too, so they count only in a statement that has one of `TAKES_KEYS`. */
const DOUBTFUL_WORDS = /^(?:connection|token)$/i;
const TAKES_KEYS = /^(?:create|alter|copy|backups?|restore|read_\w+)$/i;
const URL_WITH_PASSWORD = /:\/\/[^\s/:@]*:[^\s/@]+@/;

/** Returns whether a statement may hold a password or a key. Such a statement is never stored or put into a link. */
export function hasSecret(tokens: Token[]): boolean {
  // In `OPTIONS ('secret_key' '…')`, a name is a string.
  const isNamed =
    (words: RegExp) =>
    ({ kind, text }: Token, at: number): boolean =>
      (kind !== "string" || tokens[at + 1]?.kind === "string") && words.test(text.replace(/["']/g, ""));
  const takesKeys = tokens.some(isNamed(TAKES_KEYS));
  const isSecret = (token: Token, at: number): boolean =>
    isNamed(SECRET_WORDS)(token, at) || (takesKeys && isNamed(DOUBTFUL_WORDS)(token, at));
  const commentsOutOne = ({ kind, text }: Token): boolean =>
    kind === "comment" && hasSecret(sqlTokens(text.replace(/--|\/\*|\*\/|#/g, " ")));
  const first = tokens.findIndex(isSecret);
  const hasValue = first >= 0 && tokens.slice(first + 1).some(({ kind }) => kind === "string");
  return hasValue || tokens.some(({ text }) => URL_WITH_PASSWORD.test(text)) || tokens.some(commentsOutOne);
}
