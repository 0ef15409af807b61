// The tree of databases, tables and columns. It is a flat list that draws only its visible rows, because Prometheus
// makes tens of thousands of tables.

import { effect, signal } from "@preact/signals";
import type { JSX } from "preact";
import { useId, useMemo, useRef, useState } from "preact/hooks";
import { failureOf } from "../api/request";
import { changes } from "../api/script";
import { navigate } from "../app/router";
import { owner } from "../app/storage";
import { languageOf } from "../languages/all";
import { runTab } from "../query/runs";
import { activeTab, openQuery } from "../query/tabs";
import { grouped } from "../text/format";
import { name } from "../text/quote";
import { useLoaded, useViewport, visibleRows } from "../ui/hooks";
import { Icon, type IconName } from "../ui/icon";
import { Button, FailureNote, Search } from "../ui/parts";
import { confirmBriefly } from "../ui/transfer";
import { columns, databases, type Table, type TableColumn, tables } from "./catalog";
import { fieldChart } from "./field_chart";

interface Item {
  key: string;
  level: number;
  label: string;
  detail?: string;
  icon: IconName;
  /** Set for items that have children. */
  isOpen?: boolean;
  choose?: () => void;
}

interface Listed {
  name: string;
  tables?: Table[];
}

const ROW_PX = 26;
const RELOAD_MS = 30_000;

/** The databases and tables that the user opened or closed, by their keys. */
const toggled = signal<Record<string, boolean>>({});

effect(() => {
  void owner.value;
  toggled.value = {};
});

function keyOf(...names: string[]): string {
  return names.join("\0");
}

async function chooseColumn(table: Table, column: TableColumn): Promise<void> {
  const [from, own] = [name(table.name), name(column.name)];
  const title = `${table.name}.${column.name}`;
  const sql = (text: string): Parameters<typeof openQuery>[0] => ({
    title,
    text,
    language: "sql",
    database: table.database,
  });
  let query = sql(`SELECT ${own}, count(*) FROM ${from} GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 1000`);
  if (column.kind === "time") query = sql(`SELECT * FROM ${from} ORDER BY ${own} DESC LIMIT 1000`);
  if (column.kind === "field" && column.isNumber)
    query = await fieldChart(table, column.name, languageOf(activeTab.peek()?.language ?? null));
  await runTab(openQuery(query).id);
}

function columnItems(table: Table, own: TableColumn[]): Item[] {
  const key = keyOf(table.database, table.name);
  const page = (): void => navigate("table", { db: table.database, name: table.name });
  const items = own.map(
    (column): Item => ({
      key: keyOf(key, "column", column.name),
      level: 3,
      label: column.name,
      detail: column.kind === "tag" ? "tag" : column.type,
      icon: column.kind === "time" ? "clock" : column.kind === "tag" ? "tag" : column.isNumber ? "number" : "text",
      choose: () => void chooseColumn(table, column).catch((error) => confirmBriefly(failureOf(error).message)),
    }),
  );
  return [{ key: keyOf(key, "page"), level: 3, label: "Overview", icon: "info", choose: page }, ...items];
}

function itemsOf(
  listed: Listed[],
  columnsOf: Map<string, TableColumn[]>,
  search: string,
  isOpen: (key: string) => boolean,
): Item[] {
  const items: Item[] = [];
  for (const { name: database, tables: all } of listed) {
    const fits = (text: string): boolean => text.toLowerCase().includes(search);
    const shown = !search || fits(database) ? all : all?.filter((table) => fits(table.name));
    if (search && !shown?.length && !fits(database)) continue;
    const isShown = search !== "" || isOpen(database);
    items.push({
      key: database,
      level: 1,
      label: database,
      detail: shown && grouped(shown.length),
      icon: "database",
      isOpen: isShown,
    });
    for (const table of isShown ? (shown ?? []) : []) {
      const key = keyOf(database, table.name);
      items.push({ key, level: 2, label: table.name, icon: table.isView ? "view" : "table", isOpen: isOpen(key) });
      if (isOpen(key)) items.push(...columnItems(table, columnsOf.get(key) ?? []));
    }
  }
  return items;
}

/** Loads what is open, and returns the items. */
function useItems(search: string): {
  items: Item[];
  failure: ReturnType<typeof failureOf> | undefined;
  isLoaded: boolean;
} {
  const [choices, current] = [toggled.value, activeTab.value?.database];
  const isOpen = (key: string): boolean => (Object.hasOwn(choices, key) ? choices[key] === true : key === current);
  const kept = useRef<{ listed: Listed[]; columnsOf: Map<string, TableColumn[]> } | undefined>(undefined);
  const { value, failure } = useLoaded(
    JSON.stringify([choices, current, search !== ""]),
    async () => {
      const list = async (database: string): Promise<Listed> => ({
        name: database,
        tables: search || isOpen(database) ? await tables(database) : undefined,
      });
      const listed = await Promise.all((await databases()).map(list));
      const open = listed
        .flatMap((one) => one.tables ?? [])
        .filter((table) => isOpen(keyOf(table.database, table.name)));
      const described = open.map(async (table) => [keyOf(table.database, table.name), await columns(table)] as const);
      return { listed, columnsOf: new Map(await Promise.all(described)) };
    },
    RELOAD_MS,
  );
  kept.current = value ?? kept.current;
  const { listed = [], columnsOf = new Map() } = kept.current ?? {};
  const items = useMemo(() => itemsOf(listed, columnsOf, search, isOpen), [kept.current, search, choices, current]);
  return { items, failure, isLoaded: value !== undefined };
}

export function SchemaTree({ onChoose }: { onChoose: () => void }): JSX.Element {
  const [id, element] = [useId(), useRef<HTMLDivElement>(null)];
  const [search, setSearch] = useState("");
  const [focusKey, setFocusKey] = useState("");
  const { items, failure, isLoaded } = useItems(search.trim().toLowerCase());
  const viewport = useViewport(element);
  const focus = Math.max(
    0,
    items.findIndex(({ key }) => key === focusKey),
  );

  const activate = (item: Item): void => {
    setFocusKey(item.key);
    if (item.isOpen !== undefined) toggled.value = { ...toggled.value, [item.key]: !item.isOpen };
    item.choose?.();
    if (item.choose) onChoose();
  };
  const moveTo = (index: number): void => {
    const at = Math.max(0, Math.min(items.length - 1, index));
    setFocusKey(items[at]?.key ?? "");
    element.current?.scrollTo(0, Math.min(at * ROW_PX, Math.max(viewport.top, (at + 1) * ROW_PX - viewport.height)));
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const [item, page] = [items[focus], Math.floor(viewport.height / ROW_PX)];
    if (!item || event.ctrlKey || event.metaKey || event.altKey) return;
    const parent = items.findLastIndex(({ level }, at) => at < focus && level < item.level);
    const targets: Record<string, number> = {
      ArrowDown: focus + 1,
      ArrowRight: focus + 1,
      ArrowUp: focus - 1,
      ArrowLeft: parent < 0 ? focus : parent,
      PageDown: focus + page,
      PageUp: focus - page,
      Home: 0,
      End: items.length,
    };
    const togglesItem = event.key === (item.isOpen ? "ArrowLeft" : "ArrowRight") && item.isOpen !== undefined;
    const target = targets[event.key];
    if (togglesItem || event.key === "Enter" || event.key === " ") activate(item);
    else if (target !== undefined) moveTo(target);
    else return;
    event.preventDefault();
  };
  const reload = (): void => {
    changes.value += 1;
  };

  const indices = visibleRows(viewport, ROW_PX, items.length);
  return (
    <>
      <Search label="Search tables" value={search} onChange={setSearch}>
        <Button label="Reload the schema" icon="refresh" look="icon" onClick={reload} />
      </Search>
      <FailureNote failure={failure} />
      {isLoaded && items.length === 0 && (
        <p class="sidebar-remark">{search.trim() ? "No table has such a name." : "There is no database."}</p>
      )}
      <div
        ref={element}
        class="tree"
        role="tree"
        tabIndex={0}
        aria-label="Schema"
        aria-activedescendant={indices.includes(focus) ? id : undefined}
        onKeyDown={onKeyDown}
      >
        <div style={{ height: `${items.length * ROW_PX}px` }}>
          {indices.map((at) => {
            const item = items[at];
            return (
              item && (
                // biome-ignore lint/a11y/useKeyWithClickEvents: the tree handles the keys
                <div
                  key={item.key}
                  id={at === focus ? id : undefined}
                  role="treeitem"
                  aria-description={item.detail}
                  aria-level={item.level}
                  aria-expanded={item.isOpen}
                  aria-selected={at === focus}
                  class={`level-${item.level}`}
                  style={{ top: `${at * ROW_PX}px` }}
                  title={item.label}
                  onClick={() => activate(item)}
                >
                  {item.isOpen !== undefined && <Icon name="chevron" />}
                  <Icon name={item.icon} />
                  <span>{item.label}</span>
                  <small aria-hidden="true">{item.detail}</small>
                </div>
              )
            );
          })}
        </div>
      </div>
    </>
  );
}
