// State that outlasts the page, in the browser's storage. The console works without it, too.

import { effect, type Signal, signal } from "@preact/signals";

type Area = "localStorage" | "sessionStorage";

/** Servers under different paths of one proxy share an origin. */
function keyOf(name: string): string {
  return `cnosdb:${globalThis.location?.pathname}:${name}`;
}

export function load<T>(name: string, fallback: T, area: Area = "localStorage"): T {
  try {
    return JSON.parse(globalThis[area].getItem(keyOf(name)) ?? "null") ?? fallback;
  } catch {
    return fallback;
  }
}

/** Returns whether the browser took the value. */
export function store(name: string, value: unknown, area: Area = "localStorage"): boolean {
  try {
    globalThis[area].setItem(keyOf(name), JSON.stringify(value ?? null));
    return true;
  } catch {
    return false;
  }
}

/** The user and tenant that tabs, history, saved queries and pinned charts belong to. */
export const owner = signal("");

/** A list of the current owner. Changes by other windows are followed, so that no window overwrites them. */
export class StoredList<T> {
  readonly items: Signal<T[]> = signal([]);

  constructor(private readonly name: string) {
    effect(() => this.reload(owner.value));
    globalThis.addEventListener?.("storage", () => this.reload(owner.peek()));
  }

  /** Returns whether the change will outlast the page. */
  change(changed: (items: T[]) => T[]): boolean {
    this.items.value = changed(this.items.peek());
    return store(`${owner.peek()}:${this.name}`, this.items.peek());
  }

  private reload(of: string): void {
    this.items.value = load(`${of}:${this.name}`, []);
  }
}

/** Returns an id for a stored item. `crypto.randomUUID` is missing on plain HTTP. */
export function newId(): string {
  return Date.now().toString(36) + Math.random().toString(36).slice(2, 8);
}
