// The screen Manual: `#/manual?page=sql/functions&section=asof-join` shows a page, and `#/manual?search=…` searches.

import { Fragment, h, type JSX } from "preact";
import { useLayoutEffect, useMemo } from "preact/hooks";
import { linkTo, navigate, route } from "../app/router";
import { useLoaded } from "../ui/hooks";
import { Empty, FailureNote } from "../ui/parts";
import { draw, linkToPage } from "./markdown";

type Manual = typeof import("./manual");

const INDEX = "README";

function Hits({ manual, query }: { manual: Manual; query: string }): JSX.Element {
  const hits = useMemo(() => manual.search(query), [manual, query]);
  if (hits.length === 0) return <Empty icon="info" title="No section has all of these words" />;
  return (
    <ul class="manual-hits" aria-label="Search results">
      {hits.map(({ section: { page, pageTitle, title, anchor, depth }, excerpt }) => (
        <li key={`${page}#${anchor}`}>
          <a href={linkToPage(page, anchor)}>{depth > 1 ? `${pageTitle} › ${title}` : title}</a>
          <p class="muted">{excerpt}</p>
        </li>
      ))}
    </ul>
  );
}

function Article({ manual, page }: { manual: Manual; page: string }): JSX.Element {
  const sections = manual.sectionsOf(page);
  if (sections.length === 0) return <Empty icon="file" title={`The manual has no page ${page}`} />;
  return (
    <article key={page}>
      {sections.map(({ title, anchor, depth, tokens }) => (
        <Fragment key={anchor}>
          {h(`h${depth}`, { id: `manual-${anchor}` }, <a href={linkToPage(page, anchor)}>{title}</a>)}
          {draw(tokens, { page, files: manual.files })}
        </Fragment>
      ))}
    </article>
  );
}

export function ManualScreen(): JSX.Element {
  const { value: manual, failure } = useLoaded("manual", () => import("./manual.js"));
  const { parameters } = route.value;
  const named = parameters.get("page")?.replace(/\.md$/, "") || INDEX;
  const page = manual?.locate(named) ?? named;
  const [section, query] = [parameters.get("section"), parameters.get("search") ?? ""];
  const isSearching = query.trim() !== "";
  useLayoutEffect(() => {
    (document.getElementById(`manual-${section}`) ?? document.getElementById("manual"))?.scrollIntoView();
  }, [manual, page, section, query]);
  const search = (words: string): void => {
    const wanted = { page, search: words };
    // A search is one step of the browser's history, however many keys it takes.
    if (parameters.has("search")) history.replaceState(null, "", linkTo("manual", wanted));
    navigate("manual", wanted);
  };
  const outline = isSearching ? [] : manual?.sectionsOf(page).filter(({ depth }) => depth === 2);
  return (
    <div id="manual" class="manual" aria-busy={!manual && !failure}>
      <nav aria-label="Manual">
        <input
          type="search"
          aria-label="Search the manual"
          placeholder="Search the manual"
          value={query}
          onInput={(event) => search(event.currentTarget.value)}
        />
        <a href={linkTo("manual")}>All pages</a>
        <ul aria-label="On this page">
          {outline?.map(({ anchor, title }) => (
            <li key={anchor}>
              <a href={linkToPage(page, anchor)} aria-current={anchor === section ? "location" : undefined}>
                {title}
              </a>
            </li>
          ))}
        </ul>
      </nav>
      {failure && (
        <FailureNote failure={failure}>
          <p>The manual could not be loaded. Reload the page.</p>
        </FailureNote>
      )}
      {manual && (isSearching ? <Hits manual={manual} query={query} /> : <Article manual={manual} page={page} />)}
    </div>
  );
}
