// Replaces Grafana's macros for the time range, so that a query can be pasted there unchanged.

import type { Token } from "../text/tokens";
import { type Bounds, spanText, stepOf } from "./range";

/** Writes the replacement of a macro. One that takes `args` must be followed by parentheses. */
export interface Macro {
  /** What completion inserts behind the name; set for macros with arguments. */
  call?: string;
  expand: (bounds: Bounds, args: string[]) => string;
}

export type Macros = Record<string, Macro>;

export interface Expansion {
  text: string;
  /** Whether the text depends on the range. */
  hasMacros: boolean;
  /** Maps an offset in the new text to the original one. */
  originalOffset: (offset: number) => number;
}

export const INTERVAL_MACROS: Macros = {
  $__interval: { expand: (bounds) => spanText(stepOf(bounds)) },
  $__interval_ms: { expand: (bounds) => String(stepOf(bounds)) },
};

/** Strings are data, except for the one that Grafana's queries write for an interval. */
const QUOTED_INTERVAL = "'$__interval'";

export function expandMacros(text: string, tokens: Token[], macros: Macros, bounds: Bounds): Expansion {
  const edits: { from: number; to: number; replacement: string }[] = [];
  const macroOf = (word: string): Macro | undefined => (Object.hasOwn(macros, word) ? macros[word] : undefined);
  const simple = ({ text }: Token): string => {
    if (text === QUOTED_INTERVAL) return `'${spanText(stepOf(bounds))}'`;
    const macro = macroOf(text);
    return macro && macro.call === undefined ? macro.expand(bounds, []) : text;
  };
  for (const [at, token] of tokens.entries()) {
    if (token.from < (edits.at(-1)?.to ?? 0)) continue;
    const macro = macroOf(token.text);
    const call = macro?.call === undefined ? undefined : readCall(tokens, at + 1);
    if (macro && call) {
      const written = (parts: Token[]): string =>
        parts.map((part, index) => text.slice(parts[index - 1]?.to ?? part.from, part.from) + simple(part)).join("");
      edits.push({ from: token.from, to: call.to, replacement: macro.expand(bounds, call.args.map(written)) });
    } else if (simple(token) !== token.text) {
      edits.push({ from: token.from, to: token.to, replacement: simple(token) });
    }
  }
  const pieces = edits.map((edit, index) => text.slice(edits[index - 1]?.to ?? 0, edit.from) + edit.replacement);
  const originalOffset = (offset: number): number => {
    let growth = 0;
    for (const { from, to, replacement } of edits) {
      if (offset < from + growth) break;
      if (offset < from + growth + replacement.length) return from;
      growth += replacement.length - (to - from);
    }
    return offset - growth;
  };
  return { text: pieces.join("") + text.slice(edits.at(-1)?.to ?? 0), hasMacros: edits.length > 0, originalOffset };
}

/** Reads the arguments in the parentheses that open at a token. */
function readCall(tokens: Token[], start: number): { args: Token[][]; to: number } | undefined {
  if (tokens[start]?.text !== "(") return undefined;
  const args: Token[][] = [[]];
  let depth = 0;
  for (const token of tokens.slice(start + 1)) {
    if (token.text === ")" && depth === 0) return { args, to: token.to };
    if (token.text === "(") depth += 1;
    if (token.text === ")") depth -= 1;
    if (token.text === "," && depth === 0) args.push([]);
    else args.at(-1)?.push(token);
  }
  return undefined;
}
