// Small parts that all screens share.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import type { Failure } from "../api/request";
import type { Notice } from "../api/result";
import { shortened } from "../text/format";
import { Icon, type IconName } from "./icon";
import { copyText } from "./transfer";

interface ButtonProps {
  label: string;
  icon?: IconName;
  /** `icon` shows the label only as a tooltip. */
  look?: "primary" | "danger" | "quiet" | "icon";
  /** A longer name, for a button that each row of a list has. */
  description?: string;
  isDisabled?: boolean;
  /** Without it, the button submits its form. */
  onClick?: () => void;
}

export function Button({ label, icon, look, description, isDisabled, onClick }: ButtonProps): JSX.Element {
  const name = description ?? (look === "icon" ? label : undefined);
  return (
    <button
      type={onClick ? "button" : "submit"}
      class={`button ${look ? `is-${look}` : ""}`}
      aria-label={name}
      title={name}
      disabled={isDisabled}
      onClick={onClick}
    >
      {icon && <Icon name={icon} />}
      {look !== "icon" && <span>{label}</span>}
    </button>
  );
}

/** A value that is its own label, or a value and its label. */
export type Choice = string | [value: string, label: string];

interface ChoiceProps {
  label: string;
  value: string;
  choices: Choice[];
  onChange: (value: string) => void;
}

function pairs(choices: Choice[]): [string, string][] {
  return choices.map((choice) => (typeof choice === "string" ? [choice, choice] : choice));
}

export function Select({
  label,
  value,
  choices,
  onChange,
  id,
  isDisabled,
}: ChoiceProps & { id?: string; isDisabled?: boolean }): JSX.Element {
  const all = pairs(choices);
  if (!all.some(([own]) => own === value)) all.unshift([value, value]);
  return (
    <select
      id={id}
      aria-label={label}
      title={label}
      value={value}
      disabled={isDisabled}
      onChange={(event) => onChange(event.currentTarget.value)}
    >
      {all.map(([own, text]) => (
        <option key={own} value={own}>
          {text}
        </option>
      ))}
    </select>
  );
}

/** A row of buttons of which one is pressed. */
export function Switch({ label, value, choices, onChange }: ChoiceProps): JSX.Element {
  return (
    <fieldset class="switch" aria-label={label}>
      {pairs(choices).map(([own, text]) => (
        <button key={own} type="button" aria-pressed={own === value} onClick={() => onChange(own)}>
          {text}
        </button>
      ))}
    </fieldset>
  );
}

/** A search field; its children stand beside it. */
export function Search({
  label,
  value,
  onChange,
  children,
}: Omit<ChoiceProps, "choices"> & { children: ComponentChildren }): JSX.Element {
  return (
    <div class="search">
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        value={value}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
      {children}
    </div>
  );
}

/** A control with a label above it. */
export function Labelled({
  label,
  help,
  children,
}: {
  label: string;
  help?: string;
  children: (id: string) => ComponentChildren;
}): JSX.Element {
  const id = useId();
  return (
    <div class="labelled">
      <label for={id}>{label}</label>
      {children(id)}
      {help && <small>{help}</small>}
    </div>
  );
}

interface PopoverProps {
  label: string;
  text?: string;
  icon: IconName;
  children: (close: () => void) => ComponentChildren;
}

/** A button that opens a panel below itself. Escape, or a click or the focus elsewhere, closes it. */
export function Popover({ label, text, icon, children }: PopoverProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const root = useRef<HTMLDivElement>(null);
  const close = (): void => {
    setOpen(false);
    root.current?.querySelector("button")?.focus();
  };
  useEffect(() => {
    if (!isOpen) return;
    const stopper = new AbortController();
    const options = { signal: stopper.signal, capture: true };
    const leave = ({ target }: Event): void => {
      if (!root.current?.contains(target as Node)) setOpen(false);
    };
    addEventListener("pointerdown", leave, options);
    addEventListener("focusin", leave, options);
    addEventListener(
      "keydown",
      (event) => {
        if (event.key !== "Escape") return;
        event.stopPropagation();
        close();
      },
      options,
    );
    return () => stopper.abort();
  }, [isOpen]);
  return (
    <div class="popover" ref={root}>
      <button
        type="button"
        class={`button ${text ? "" : "is-icon"}`}
        aria-label={text ? `${label}: ${text}` : label}
        title={label}
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      >
        <Icon name={icon} />
        {text && <span>{text}</span>}
      </button>
      {isOpen && <div class="popover-panel">{children(close)}</div>}
    </div>
  );
}

/** An error may quote all of a file. */
const MESSAGE_CHARACTERS_MAX = 1000;

export function FailureNote({
  failure,
  children,
}: {
  failure: Failure | undefined;
  children?: ComponentChildren;
}): JSX.Element | null {
  if (!failure) return null;
  return (
    <div class="note is-bad" role="alert">
      <Icon name="alert" />
      <div>
        <p class="note-message">
          {shortened(failure.message, MESSAGE_CHARACTERS_MAX)}{" "}
          {failure.sqlstate && <span class="sqlstate">{failure.sqlstate}</span>}
        </p>
        {failure.detail && <p>{failure.detail}</p>}
        {failure.hint && <p>Hint: {failure.hint}</p>}
        {children}
      </div>
    </div>
  );
}

export function Note({
  tone,
  children,
}: {
  tone: "good" | "warning" | "bad" | "plain";
  children: ComponentChildren;
}): JSX.Element {
  return (
    <div class={`note is-${tone}`}>
      <Icon name={tone === "good" ? "check" : tone === "plain" ? "info" : "alert"} />
      <div>{children}</div>
    </div>
  );
}

const NOTICES_SHOWN_MAX = 20;

export function Notices({ notices }: { notices: Notice[] }): JSX.Element {
  const more = notices.length - NOTICES_SHOWN_MAX;
  return (
    <>
      {notices.slice(0, NOTICES_SHOWN_MAX).map(({ severity, message }, at) => (
        <Note key={at} tone={severity === "WARNING" ? "warning" : "plain"}>
          {message}
        </Note>
      ))}
      {more > 0 && <Note tone="plain">There are {more} more notices.</Note>}
    </>
  );
}

export function Empty({
  icon,
  title,
  children,
}: {
  icon: IconName;
  title: string;
  children?: ComponentChildren;
}): JSX.Element {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** Text to be copied, such as a statement or a setting. */
export function Code({ label, text }: { label: string; text: string }): JSX.Element {
  return (
    <figure class="code" aria-label={label}>
      <pre>{text}</pre>
      <Button label={`Copy ${label}`} icon="copy" look="icon" onClick={() => copyText(text)} />
    </figure>
  );
}

interface BoxProps {
  title: string;
  subtitle?: ComponentChildren;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Page({ title, subtitle, actions, children }: BoxProps): JSX.Element {
  return (
    <div class="page">
      <header class="page-head">
        <div>
          <h1>{title}</h1>
          {subtitle && <p>{subtitle}</p>}
        </div>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </div>
  );
}

export function Card({ title, subtitle, actions, children }: BoxProps): JSX.Element {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <span class="card-subtitle">{subtitle}</span>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </section>
  );
}

/** A figure with its name. */
export function Stat({
  label,
  value,
  children,
}: {
  label: string;
  value: string | undefined;
  children?: ComponentChildren;
}): JSX.Element {
  return (
    <figure class="stat" aria-label={label}>
      <figcaption>{label}</figcaption>
      <strong>{value ?? "–"}</strong>
      {children}
    </figure>
  );
}

/** Lets a wide table scroll, also by keyboard. */
export function Scrolling({ children }: { children: ComponentChildren }): JSX.Element {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the arrow keys scroll only what has the focus
    <div class="scrolling" tabIndex={0}>
      {children}
    </div>
  );
}
