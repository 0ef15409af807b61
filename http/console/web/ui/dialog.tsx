// The one modal dialog, in the browser's own `<dialog>`, which traps and restores the focus.

import { signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, Labelled } from "./parts";

const shown = signal<{ id: number; title: string; content: ComponentChildren } | undefined>(undefined);
let lastId = 0;

export function openDialog(title: string, content: ComponentChildren): void {
  lastId += 1;
  shown.value = { id: lastId, title, content };
}

export function closeDialog(): void {
  document.querySelector("dialog")?.close();
  shown.value = undefined;
}

export function DialogHost(): JSX.Element | null {
  const element = useRef<HTMLDialogElement>(null);
  const dialog = shown.value;
  useLayoutEffect(() => {
    element.current?.showModal();
    element.current?.querySelector<HTMLElement>("input, select")?.focus();
  }, [dialog]);
  // A form must not wait for the next user to sign in.
  useLayoutEffect(() => closeDialog, []);
  if (!dialog) return null;
  const forget = (): void => {
    if (shown.peek() === dialog) shown.value = undefined;
  };
  return (
    <dialog key={dialog.id} ref={element} aria-labelledby="dialog-title" onClose={forget}>
      <header>
        <h2 id="dialog-title">{dialog.title}</h2>
        <Button label="Close" icon="close" look="icon" onClick={closeDialog} />
      </header>
      {dialog.content}
    </dialog>
  );
}

function NameForm({
  initial,
  verb,
  take,
}: {
  initial: string;
  verb: string;
  take: (name: string) => void;
}): JSX.Element {
  const [name, setName] = useState(initial);
  const submit = (event: Event): void => {
    event.preventDefault();
    closeDialog();
    take(name.trim());
  };
  return (
    <form onSubmit={submit}>
      <Labelled label="Name">
        {(id) => <input id={id} value={name} onInput={(event) => setName(event.currentTarget.value)} />}
      </Labelled>
      <footer>
        <Button label="Cancel" onClick={closeDialog} />
        <Button label={verb} look="primary" isDisabled={!name.trim()} />
      </footer>
    </form>
  );
}

export function askForName(title: string, verb: string, initial: string, take: (name: string) => void): void {
  openDialog(title, <NameForm initial={initial} verb={verb} take={take} />);
}
