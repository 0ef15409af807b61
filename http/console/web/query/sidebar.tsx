// The side of the query screen: the schema, the history and the saved queries.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { languageOf } from "../languages/all";
import { SchemaTree } from "../schema/tree";
import { wallTime, zone } from "../time/zone";
import { Button, Empty, Search, Switch } from "../ui/parts";
import { type Query, queryHistory, savedQueries } from "./library";
import { openQuery, type Tab } from "./tabs";

const PREVIEW_CHARACTERS_MAX = 240;

const pane = signal("Schema");
/** On a narrow screen the sidebar covers the editor, and is closed after each choice. */
export const isSidebarOpen = signal(false);

function Entry({
  query,
  caption,
  children,
}: {
  query: Query & Partial<Tab>;
  caption: JSX.Element;
  children?: JSX.Element;
}): JSX.Element {
  const { language, database, text, range, title, chart } = query;
  const open = (): void => {
    openQuery({ language, database, text, range, ...(title && chart && { title, chart }) });
    isSidebarOpen.value = false;
  };
  return (
    <li>
      <button type="button" onClick={open}>
        <span class="entry-caption">
          {caption}
          <small>{languageOf(language).label}</small>
        </span>
        <code>{text.slice(0, PREVIEW_CHARACTERS_MAX)}</code>
      </button>
      {children}
    </li>
  );
}

function History(): JSX.Element {
  const [search, setSearch] = useState("");
  const entries = queryHistory.items.value;
  if (entries.length === 0)
    return (
      <Empty icon="clock" title="No queries yet">
        <p>What you run is listed here, unless it holds a password.</p>
      </Empty>
    );
  return (
    <>
      <Search label="Search the history" value={search} onChange={setSearch}>
        <Button label="Clear the history" icon="trash" look="icon" onClick={() => queryHistory.change(() => [])} />
      </Search>
      <ul class="entries" aria-label="History">
        {entries
          .filter(({ text }) => text.toLowerCase().includes(search.toLowerCase()))
          .map((entry) => (
            <Entry
              key={entry.at}
              query={entry}
              caption={
                <small>
                  {wallTime(entry.at, zone.value).slice(5, 16)} {entry.hasFailed && <span class="is-bad">failed</span>}
                </small>
              }
            />
          ))}
      </ul>
    </>
  );
}

function Saved(): JSX.Element {
  const queries = savedQueries.items.value;
  if (queries.length === 0)
    return (
      <Empty icon="save" title="Nothing is saved">
        <p>Saved queries stay in this browser.</p>
      </Empty>
    );
  return (
    <ul class="entries" aria-label="Saved queries">
      {queries.map((query) => (
        <Entry key={query.id} query={query} caption={<b>{query.title}</b>}>
          <Button
            label={`Delete ${query.title}`}
            icon="trash"
            look="icon"
            onClick={() => savedQueries.change((all) => all.filter(({ id }) => id !== query.id))}
          />
        </Entry>
      ))}
    </ul>
  );
}

export function Sidebar(): JSX.Element {
  const closeSidebar = (): void => {
    isSidebarOpen.value = false;
  };
  return (
    <aside class={`sidebar ${isSidebarOpen.value ? "is-open" : ""}`} aria-label="Schema and queries">
      <div class="sidebar-head">
        <Switch
          label="Sidebar"
          value={pane.value}
          choices={["Schema", "History", "Saved"]}
          onChange={(chosen) => {
            pane.value = chosen;
          }}
        />
        <span class="narrow-only">
          <Button label="Close the sidebar" icon="close" look="icon" onClick={closeSidebar} />
        </span>
      </div>
      {pane.value === "Schema" ? (
        <SchemaTree onChoose={closeSidebar} />
      ) : pane.value === "History" ? (
        <History />
      ) : (
        <Saved />
      )}
    </aside>
  );
}
