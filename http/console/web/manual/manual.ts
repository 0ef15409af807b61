// The pages of the manual, their parser and their search. This is a bundle of its own, which only the screen Manual
// loads. So other files import nothing from it but types.

import { Lexer, type MarkedToken, type Token } from "marked";

/** Markdown, and pictures as data URLs, by their paths from `docs`. bundle.mjs defines it. */
declare const MANUAL_JSON: string;

export interface Section {
  page: string;
  pageTitle: string;
  title: string;
  anchor: string;
  depth: number;
  /** What follows the heading. */
  tokens: Token[];
  text: string;
}

export interface Hit {
  section: Section;
  excerpt: string;
}

const HITS_MAX = 40;
const EXCERPT_LENGTH = 220;
/** Pages about the code and about past versions, which the search lists last. */
const BACKGROUND = /^(contribute|decisions|formats|internals|\.\.)\/|^(upgrade|README)$/;
/** The directories that hold no page of version 0.4.0 under another path. */
const UNMOVED = /^(decisions|formats|internals|\.\.)\//;
/** Pages of version 0.4.0 that are a part of another one. */
const MERGED = new Map([
  ["flux-functions", "flux"],
  ["influxql-select", "influxql"],
  ["snapshots", "materialized-views"],
  ["source-queries", "sources"],
  ["view-retention", "materialized-views"],
]);

export const files = new Map<string, string>(Object.entries(JSON.parse(MANUAL_JSON)));
const parsed = new Map<string, Section[]>();

function plainText(tokens: Token[], separator = ""): string {
  const textOf = (token: MarkedToken): string => {
    if (token.type === "html") return "";
    if (token.type === "list") return plainText(token.items, " ");
    if (token.type === "table") return token.rows.flatMap((row) => row.map((it) => plainText(it.tokens))).join(" · ");
    if ("tokens" in token && token.tokens) return plainText(token.tokens);
    return "text" in token ? token.text : " ";
  };
  return (tokens as MarkedToken[]).map(textOf).join(separator);
}

function parse(page: string, markdown: string): Section[] {
  const sections: Section[] = [];
  const seen = new Map<string, number>();
  for (const token of Lexer.lex(markdown)) {
    if (token.type !== "heading") {
      sections.at(-1)?.tokens.push(token);
      continue;
    }
    const title = plainText([token]);
    // The anchors are GitHub's, so that the same links work in both places.
    const slug = title
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, "")
      .replaceAll(" ", "-");
    const repeats = seen.get(slug) ?? 0;
    seen.set(slug, repeats + 1);
    const [anchor, pageTitle] = [repeats ? `${slug}-${repeats}` : slug, sections[0]?.title ?? title];
    sections.push({ page, pageTitle, title, anchor, depth: token.depth, tokens: [], text: "" });
  }
  return sections.map((section) => ({ ...section, text: plainText(section.tokens, " ").replace(/\s+/g, " ") }));
}

/** Returns the page that a link names. Links of version 0.4.0 lack its directory, or name `reference`. */
export function locate(page: string): string {
  const [, name] = page.match(/^(?:reference\/)?([a-z0-9-]+)$/) ?? [];
  if (!name) return page;
  const ending = `/${MERGED.get(name) ?? name}.md`;
  const moved = [...files.keys()].find((path) => path.endsWith(ending) && !UNMOVED.test(path));
  return moved?.replace(/\.md$/, "") ?? page;
}

/** Returns the sections of a page such as `sql/functions`, or none if there is no such page. */
export function sectionsOf(page: string): Section[] {
  const markdown = files.get(`${page}.md`);
  if (markdown && !parsed.has(page)) parsed.set(page, parse(page, markdown));
  return parsed.get(page) ?? [];
}

/** Returns 0 unless the section has all words. Headings count most, and repetitions ever less. */
function score({ page, pageTitle, title, text }: Section, words: string[]): number {
  const [heading, subject, body] = [title.toLowerCase(), pageTitle.toLowerCase(), text.toLowerCase()];
  const scoreOf = (word: string): number => {
    const count = body.split(word).length - 1;
    const inHeading = heading.includes(word) ? 2 + (2 * word.length) / heading.length : 0;
    return inHeading + (subject.includes(word) ? 1 : 0) + (2 * count) / (count + 1 + body.length / 2000);
  };
  const scores = words.map(scoreOf);
  if (scores.includes(0)) return 0;
  return scores.reduce((sum, one) => sum + one, scoreOf(words.join(" "))) / (BACKGROUND.test(page) ? 100 : 1);
}

function excerptOf(text: string, words: string[]): string {
  const places = [words.join(" "), ...words].map((word) => text.toLowerCase().indexOf(word));
  const from = text.lastIndexOf(" ", (places.find((at) => at >= 0) ?? 0) - EXCERPT_LENGTH / 4) + 1;
  const to = from + EXCERPT_LENGTH;
  return `${from > 1 ? "… " : ""}${text.slice(from, to)}${to < text.length ? "…" : ""}`;
}

/** Returns the sections that have all words of a query, the best first. */
export function search(query: string): Hit[] {
  const words = query.toLowerCase().trim().split(/\s+/);
  return [...files.keys()]
    .flatMap((path) => sectionsOf(path.replace(/\.md$/, "")))
    .map((section) => ({ section, points: score(section, words) }))
    .filter(({ points }) => points > 0)
    .sort((one, other) => other.points - one.points)
    .slice(0, HITS_MAX)
    .map(({ section }) => ({ section, excerpt: excerptOf(section.text, words) }));
}
