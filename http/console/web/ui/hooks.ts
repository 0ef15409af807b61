// Hooks for loading, for repeating, and for drawing only what is visible.

import type { RefObject } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Failure, failureOf, tenant } from "../api/request";
import { changes } from "../api/script";
import { zone } from "../time/zone";

export interface Loaded<T> {
  /** The last value that was loaded. It stays while a later attempt fails. */
  value?: T;
  failure?: Failure;
}

/** Calls `work` again `ms` after each call has ended, but not while the page is hidden. Returns how to stop. */
export function repeat(work: () => Promise<unknown>, ms: number): () => void {
  let isStopped = false;
  const tick = async (): Promise<void> => {
    if (!document.hidden) await work();
    if (!isStopped) timer = setTimeout(tick, ms);
  };
  let timer = setTimeout(tick, ms);
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}

/** Loads a value: when `key` changes, after each change on the server, and every `everyMs` if that is given. */
export function useLoaded<T>(key: string, loader: (signal: AbortSignal) => Promise<T>, everyMs = 0): Loaded<T> {
  const fullKey = `${tenant.value} ${key}`;
  const [state, setState] = useState<Loaded<T> & { key?: string }>({});
  const latest = useRef(loader);
  latest.current = loader;
  useEffect(() => {
    const stopper = new AbortController();
    const attempt = async (): Promise<void> => {
      try {
        const value = await latest.current(stopper.signal);
        if (!stopper.signal.aborted) setState({ key: fullKey, value });
      } catch (error) {
        if (stopper.signal.aborted) return;
        setState((old) => ({
          key: fullKey,
          value: old.key === fullKey ? old.value : undefined,
          failure: failureOf(error),
        }));
      }
    };
    let stopRepeating: (() => void) | undefined;
    void attempt().then(() => {
      if (everyMs > 0 && !stopper.signal.aborted) stopRepeating = repeat(attempt, everyMs);
    });
    return () => {
      stopper.abort();
      stopRepeating?.();
    };
  }, [fullKey, everyMs, changes.value, zone.value]);
  return state.key === fullKey ? state : {};
}

export interface Viewport {
  top: number;
  left: number;
  width: number;
  height: number;
}

/** Follows the size and the scroll position of an element. */
export function useViewport(element: RefObject<HTMLElement | null>): Viewport {
  const [viewport, setViewport] = useState<Viewport>({ top: 0, left: 0, width: 0, height: 0 });
  useLayoutEffect(() => {
    const target = element.current;
    if (!target) return;
    const measure = (): void =>
      setViewport({
        top: target.scrollTop,
        left: target.scrollLeft,
        width: target.clientWidth,
        height: target.clientHeight,
      });
    const observer = new ResizeObserver(measure);
    observer.observe(target);
    target.addEventListener("scroll", measure, { passive: true });
    measure();
    return () => {
      observer.disconnect();
      target.removeEventListener("scroll", measure);
    };
  }, [element]);
  return viewport;
}

/** Returns the indices of the rows that a viewport shows, with a few more on each side. */
export function visibleRows({ top, height }: Viewport, rowHeight: number, count: number): number[] {
  const first = Math.max(0, Math.floor(top / rowHeight) - 4);
  const end = Math.min(count, Math.ceil((top + height) / rowHeight) + 4);
  return Array.from({ length: Math.max(0, end - first) }, (_, at) => first + at);
}
