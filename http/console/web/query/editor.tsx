// The editor of a tab: CodeMirror with the tab's language, and the last error underlined at its place.

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  closeCompletion,
  moveCompletionSelection,
  selectedCompletionIndex,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { type Diagnostic, setDiagnostics } from "@codemirror/lint";
import { searchKeymap } from "@codemirror/search";
import { Compartment, EditorState, type Extension, type Transaction } from "@codemirror/state";
import {
  EditorView,
  highlightActiveLine,
  highlightSpecialChars,
  keymap,
  lineNumbers,
  placeholder,
} from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { effect } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { languageOf } from "../languages/all";
import { spanOf, statementAt } from "../text/tokens";
import { type Run, runOf, runTab } from "./runs";
import { changeTab, type Tab, tabById, tabs } from "./tabs";

const HIGHLIGHTS = HighlightStyle.define([
  { tag: [tags.keyword, tags.operatorKeyword, tags.modifier, tags.bool, tags.null], class: "syntax-keyword" },
  { tag: [tags.standard(tags.name), tags.function(tags.variableName), tags.typeName], class: "syntax-function" },
  { tag: tags.string, class: "syntax-string" },
  { tag: [tags.special(tags.string), tags.labelName], class: "syntax-name" },
  { tag: tags.number, class: "syntax-number" },
  { tag: tags.special(tags.name), class: "syntax-macro" },
  { tag: tags.comment, class: "syntax-comment" },
]);

const ofLanguage = new Compartment();
/** The state of each tab that is not shown, with its undo history. */
const states = new Map<string, EditorState>();
let shown: { tabId: string; view: EditorView } | undefined;

effect(() => {
  const open = new Set(tabs.value.map(({ id }) => id));
  for (const id of states.keys()) if (!open.has(id)) states.delete(id);
});

function runForUser(tabId: string, from?: number, to?: number): void {
  if (shown) closeCompletion(shown.view);
  // The tab is the user's now. If a click in the tree reused it, that would cancel the run.
  changeTab(tabId, { written: undefined });
  void runTab(tabId, from, to);
}

export function runAll(tabId: string): void {
  runForUser(tabId);
}

/** Runs the selection, or else the statement at the cursor. */
export function runAtCursor(tabId: string): void {
  const tab = tabById(tabId);
  if (!tab || shown?.tabId !== tabId) return;
  const selection = shown.view.state.selection.main;
  const statement = (): { from: number; to: number } =>
    spanOf(statementAt(tab.text, languageOf(tab.language).tokens(tab.text), selection.head));
  const { from, to } = selection.empty ? statement() : selection;
  runForUser(tabId, from, to);
}

export function focusEditor(): void {
  shown?.view.focus();
}

/** Replaces a selection with what is typed. Chromium would copy its colour into an inline style, which is forbidden. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  const { state } = view;
  const { from, to } = state.selection.main;
  if (inputType !== "insertText" || !data || from === to || view.composing) return false;
  const insert = (): Transaction =>
    state.update(state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  if (!state.facet(EditorView.inputHandler).some((handle) => handle(view, from, to, data, insert)))
    view.dispatch(insert());
  return true;
}

/** Takes the chosen completion, or else the first. Without any, Tab moves the focus as everywhere. */
function completeByTab(view: EditorView): boolean {
  if (selectedCompletionIndex(view.state) === null) moveCompletionSelection(true)(view);
  return acceptCompletion(view);
}

function languageExtension(tab: Tab): Extension {
  const { editing, example } = languageOf(tab.language);
  return [editing(tab.database), placeholder(example)];
}

function newState(tab: Tab): EditorState {
  const extensions = [
    EditorView.cspNonce.of(document.querySelector<HTMLMetaElement>("meta[name=style-nonce]")?.content ?? ""),
    EditorView.contentAttributes.of({ "aria-label": "Query", tabindex: "0" }),
    EditorView.lineWrapping,
    EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
    // The query screen handles Ctrl+Enter, wherever the focus is.
    keymap.of([
      { key: "Mod-Enter", run: () => true },
      { key: "Tab", run: completeByTab },
    ]),
    keymap.of([...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap, ...searchKeymap]),
    [lineNumbers(), highlightActiveLine(), highlightSpecialChars(), history(), bracketMatching(), closeBrackets()],
    // Enter makes a new line, unless a completion was chosen with the arrows.
    autocompletion({ icons: false, selectOnOpen: false }),
    syntaxHighlighting(HIGHLIGHTS),
    ofLanguage.of([]),
    EditorView.updateListener.of(
      ({ docChanged, state }) => docChanged && changeTab(tab.id, { text: state.doc.toString() }),
    ),
  ];
  return EditorState.create({ doc: tab.text, extensions });
}

function diagnosticsOf(last: Run["last"], state: EditorState): Diagnostic[] {
  const { offset, message, hint } = last?.answer.failure ?? {};
  if (!last || offset === undefined) return [];
  const { text, from: start, language } = last.source;
  if (state.sliceDoc(start, start + text.length) !== text) return [];
  const tokens = languageOf(language).tokens(text);
  const { from, to } = tokens.find((token) => token.to > offset) ?? tokens.at(-1) ?? { from: 0, to: 0 };
  return [
    {
      from: start + from,
      to: start + to,
      severity: "error",
      message: hint ? `${message}\nHint: ${hint}` : (message ?? ""),
    },
  ];
}

/** Must be given the tab's id as its key. */
export function Editor({ tab }: { tab: Tab }): JSX.Element {
  const element = useRef<HTMLDivElement>(null);
  const { last } = runOf(tab.id).value;
  useLayoutEffect(() => {
    const view = new EditorView({ state: states.get(tab.id) ?? newState(tab), parent: element.current ?? undefined });
    shown = { tabId: tab.id, view };
    // The editor has read all kinds of line ends as one.
    if (view.state.doc.toString() !== tab.text) changeTab(tab.id, { text: view.state.doc.toString() });
    return () => {
      if (tabById(tab.id)) states.set(tab.id, view.state);
      view.destroy();
    };
  }, []);
  useLayoutEffect(
    () => shown?.view.dispatch({ effects: ofLanguage.reconfigure(languageExtension(tab)) }),
    [tab.language, tab.database],
  );
  useEffect(
    () => shown?.view.dispatch(setDiagnostics(shown.view.state, diagnosticsOf(last, shown.view.state))),
    [last],
  );
  return <div class="editor" ref={element} />;
}
