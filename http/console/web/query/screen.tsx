// The query screen: tabs, the toolbar, the editor, and the outcome below it.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { linkTo, redirect, route } from "../app/router";
import { load, store } from "../app/storage";
import { LANGUAGES, languageOf } from "../languages/all";
import { databases } from "../schema/catalog";
import { RangePicker, REFRESH_CHOICES } from "../time/range_picker";
import { zone } from "../time/zone";
import { askForName } from "../ui/dialog";
import { repeat, useLoaded } from "../ui/hooks";
import { Button, Popover, Select } from "../ui/parts";
import { chooseFile, confirmBriefly, copyText, saveFile } from "../ui/transfer";
import { Editor, focusEditor, runAll, runAtCursor } from "./editor";
import { keep, savedQueries, withoutSecrets } from "./library";
import { Outcome } from "./outcome";
import { cancel, runAgain, runOf, setRange } from "./runs";
import { isSidebarOpen, Sidebar } from "./sidebar";
import {
  activeId,
  activeTab,
  addTab,
  changeTab,
  closeTab,
  linkParameters,
  openQuery,
  queryOfLink,
  type Tab,
  tabs,
} from "./tabs";

const EDITOR_PX = { min: 56, max: 720, step: 24 };
const QUERY_FILE_BYTES_MAX = 4 << 20;

const editorPx = signal(load("editor-height", 168));

/** Opens a file of queries in a tab. Returns false if its name is not that of one. */
export function openQueryFile(file: File): boolean {
  const language = LANGUAGES.find(({ ending }) => file.name.toLowerCase().endsWith(`.${ending}`));
  if (!language) return false;
  const title = file.name.replace(/\.\w+$/, "");
  if (file.size > QUERY_FILE_BYTES_MAX) confirmBriefly("The file is too large for the editor. Run it with cnosdb-cli.");
  else void file.text().then((text) => openQuery({ title, text, language: language.id, written: undefined }));
  return true;
}

function confirmKept(tab: Tab, done: string): string {
  return withoutSecrets(tab) === tab.text ? done : `${done}, without the statements that hold a password or key`;
}

function save(tab: Tab): void {
  askForName("Save query", "Save", tab.title, (title) => {
    changeTab(tab.id, { title, written: undefined });
    confirmBriefly(
      keep(savedQueries, { ...tab, title })
        ? confirmKept(tab, "Saved")
        : "The browser does not store it. Download it instead.",
    );
  });
}

function TabBar({ active }: { active: Tab }): JSX.Element {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    element.current?.querySelector(".is-active")?.scrollIntoView({ inline: "nearest", block: "nearest" });
  }, [active.id]);
  const add = (): void => {
    addTab();
    requestAnimationFrame(focusEditor);
  };
  return (
    <div class="tabs" ref={element}>
      <span class="narrow-only">
        <Button
          label="Open the sidebar"
          icon="sidebar"
          look="icon"
          onClick={() => {
            isSidebarOpen.value = true;
          }}
        />
      </span>
      <nav aria-label="Tabs">
        {tabs.value.map(({ id, title }) => (
          <div key={id} class={`tab ${id === active.id ? "is-active" : ""}`}>
            <button
              type="button"
              aria-current={id === active.id}
              title="A double click renames it"
              onClick={() => {
                activeId.value = id;
              }}
              onDblClick={() => askForName("Rename tab", "Rename", title, (title) => changeTab(id, { title }))}
            >
              {title}
            </button>
            <Button label={`Close ${title}`} icon="close" look="icon" onClick={() => closeTab(id)} />
          </div>
        ))}
      </nav>
      <Button label="New tab" icon="plus" look="icon" onClick={add} />
    </div>
  );
}

function FileMenu({ tab }: { tab: Tab }): JSX.Element {
  const { ending } = languageOf(tab.language);
  const entries: [string, () => void][] = [
    ["Open a file…", () => chooseFile(LANGUAGES.map((one) => `.${one.ending}`).join(), openQueryFile)],
    [`Download as .${ending}`, () => saveFile(`${tab.title}.${ending}`, [tab.text])],
  ];
  return (
    <Popover label="Files" icon="file">
      {(close) => (
        <div class="menu">
          {entries.map(([label, act]) => (
            <Button
              key={label}
              label={label}
              look="quiet"
              onClick={() => {
                close();
                act();
              }}
            />
          ))}
        </div>
      )}
    </Popover>
  );
}

function Toolbar({ tab }: { tab: Tab }): JSX.Element {
  const { pending } = runOf(tab.id).value;
  const names = useLoaded("databases", databases).value ?? [];
  const copyLink = (): void =>
    copyText(new URL(linkTo("query", linkParameters(tab)), location.href).href, confirmKept(tab, "Link copied"));
  return (
    <div class="toolbar">
      <span class="run">
        {pending && !(pending.isReadOnly && tab.refreshMs > 0) ? (
          <Button label="Cancel" icon="stop" onClick={() => cancel(tab.id)} />
        ) : (
          <Button label="Run" icon="play" look="primary" onClick={() => runAtCursor(tab.id)} />
        )}
      </span>
      <Select
        label="Language"
        value={tab.language}
        choices={LANGUAGES.map(({ id, label }) => [id, label])}
        onChange={(language) => changeTab(tab.id, { language })}
      />
      <Select
        label="Database"
        value={tab.database}
        choices={names}
        onChange={(database) => changeTab(tab.id, { database })}
      />
      <span class="spacer" />
      <RangePicker range={tab.range} onChange={(range) => setRange(tab.id, range)} />
      <Select
        label="Refresh"
        value={String(tab.refreshMs)}
        choices={REFRESH_CHOICES}
        onChange={(ms) => changeTab(tab.id, { refreshMs: Number(ms) })}
      />
      <span class="actions">
        <Button label="Save query" icon="save" look="icon" onClick={() => save(tab)} />
        <Button label="Copy link" icon="link" look="icon" onClick={copyLink} />
        <FileMenu tab={tab} />
      </span>
    </div>
  );
}

function Splitter(): JSX.Element {
  const resize = (px: number): void => {
    editorPx.value = Math.round(Math.max(EDITOR_PX.min, Math.min(EDITOR_PX.max, px)));
    store("editor-height", editorPx.value);
  };
  const drag = (event: PointerEvent): void => {
    const [handle, offset] = [event.currentTarget as HTMLElement, editorPx.value - event.clientY];
    handle.setPointerCapture(event.pointerId);
    handle.onpointermove = ({ clientY, buttons }) => buttons === 1 && resize(offset + clientY);
  };
  const step = ({ key }: KeyboardEvent): void =>
    resize(editorPx.value + ({ ArrowUp: -1, ArrowDown: 1 }[key] ?? 0) * EDITOR_PX.step);
  return (
    <div
      class="splitter"
      role="separator"
      tabIndex={0}
      aria-label="Height of the editor"
      aria-valuenow={editorPx.value}
      aria-valuemin={EDITOR_PX.min}
      aria-valuemax={EDITOR_PX.max}
      onPointerDown={drag}
      onKeyDown={step}
    />
  );
}

function onKeyDown(event: KeyboardEvent): void {
  const tab = activeTab.peek();
  if (!tab || document.querySelector("dialog")) return;
  const command = event.ctrlKey || event.metaKey ? event.key : "";
  if (command === "Enter" && event.shiftKey) runAll(tab.id);
  else if (command === "Enter") runAtCursor(tab.id);
  else if (command === "s") save(tab);
  else if (event.key === "Escape" && !event.defaultPrevented) cancel(tab.id);
  if (command === "Enter" || command === "s") event.preventDefault();
}

export function QueryScreen(): JSX.Element | null {
  const tab = activeTab.value;
  const { parameters } = route.value;
  useLayoutEffect(() => {
    if (!parameters.has("q")) return;
    // A link only fills the editor.
    redirect("query");
    openQuery({ ...queryOfLink(parameters), title: "From a link" });
  }, [parameters]);
  useLayoutEffect(() => {
    addEventListener("keydown", onKeyDown);
    if (matchMedia("(pointer: fine)").matches && document.activeElement === document.body) focusEditor();
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
  useEffect(
    () => (tab?.refreshMs ? repeat(() => runAgain(tab.id), tab.refreshMs) : undefined),
    [tab?.id, tab?.refreshMs],
  );
  // The server writes the times of a result, so another zone needs another answer.
  useEffect(() => {
    let shown = zone.peek();
    return zone.subscribe((chosen) => {
      if (chosen !== shown) void runAgain(activeTab.peek()?.id ?? "");
      shown = chosen;
    });
  }, []);
  if (!tab) return null;
  return (
    <div class="query-screen">
      <h1 class="hidden">Query</h1>
      <Sidebar />
      <div class="workspace">
        <TabBar active={tab} />
        <Toolbar tab={tab} />
        <div class="editor-frame" style={{ height: `${editorPx.value}px` }}>
          <Editor key={tab.id} tab={tab} />
        </div>
        <Splitter />
        <Outcome key={tab.id} tab={tab} />
      </div>
    </div>
  );
}
