// Requests to the server that served the page. Addresses are relative, so a proxy's path is kept.

import { signal } from "@preact/signals";

/** Why a request or a statement failed. */
export class Failure extends Error {
  sqlstate?: string;
  hint?: string;
  detail?: string;
  /** The offset of the error in the text that was sent, in UTF-16 units from 0. */
  offset?: number;
  /** The lines that a write refused. */
  lines?: { line: number; reason: string }[];
  /** Whether no answer came, so that the request may or may not have had its effect. */
  isUnanswered?: boolean;

  constructor(message: string, fields: Partial<Failure> = {}) {
    super(message);
    Object.assign(this, fields);
  }
}

export type Parameters = Record<string, string | string[] | undefined>;

/** The `Authorization` header of all requests, and the tenant that they name. */
export const authorization = signal<string | undefined>(undefined);
export const tenant = signal("cnosdb");
/** The last refusal of credentials, and the header that had them. */
export const refusal = signal<{ failure: Failure; sentWith: string | undefined } | undefined>(undefined);
/** Counts the forms that are running. One of them may be replacing the password, and then the login. */
export const runningForms = signal(0);

export function failureOf(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof DOMException && error.name === "AbortError") {
    return new Failure("Cancelled.", { sqlstate: "57014", isUnanswered: true });
  }
  return new Failure(error instanceof Error ? error.message : String(error));
}

export function unanswered(): Failure {
  return new Failure("The server does not answer.", {
    hint: "Check that it runs, and that this machine reaches it.",
    isUnanswered: true,
  });
}

export function cutOff(): Failure {
  return new Failure("The answer was cut off.", {
    hint: "The server may have stopped, or a proxy may have ended the request.",
    isUnanswered: true,
  });
}

export function urlOf(path: string, parameters: Parameters = {}): URL {
  const url = new URL(`../${path}`, location.href);
  for (const [name, values] of Object.entries({ tenant: tenant.peek(), ...parameters })) {
    for (const value of [values ?? []].flat()) url.searchParams.append(name, value);
  }
  return url;
}

export function commonHeaders(): Record<string, string> {
  const credentials = authorization.peek();
  // The first header keeps the browser's own login dialog closed.
  return { "X-Requested-With": "cnosdb-console", ...(credentials ? { Authorization: credentials } : {}) };
}

/** Reads the body of a refused request. `sentWith` is its `Authorization` header. */
export function refusedWith(status: number, body: string, sentWith: string | undefined): Failure {
  let failure = new Failure(`The server answered with status ${status}.`, { isUnanswered: status >= 502 });
  try {
    const { message, error, sqlstate, lines } = JSON.parse(body);
    failure = new Failure(String(message ?? error ?? failure.message), { sqlstate, lines });
  } catch {
    // A proxy answers with a page of its own.
  }
  if (status === 401 && sentWith === authorization.peek()) refusal.value = { failure, sentWith };
  return failure;
}

/** Sends a request, and throws a `Failure` unless it succeeds. */
export async function request(path: string, parameters: Parameters, init: RequestInit = {}): Promise<Response> {
  const headers = { ...commonHeaders(), ...(init.headers as Record<string, string> | undefined) };
  const response = await fetch(urlOf(path, parameters), { ...init, headers }).catch((error) => {
    throw init.signal?.aborted ? failureOf(error) : unanswered();
  });
  if (!response.ok) throw refusedWith(response.status, await response.text(), headers.Authorization);
  return response;
}

/** Lets the browser draw and take input. */
export function pause(): Promise<void> {
  return new Promise((resolve) => {
    // Timers are slowed down in hidden tabs, messages are not.
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => {
      port1.close();
      resolve();
    };
    port2.postMessage(null);
  });
}

/** Yields the lines of an answer as they come. Leaving the loop closes the connection. */
export async function* linesOf(response: Response, { keepsEmpty = false } = {}): AsyncGenerator<string> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  if (!reader) return;
  let rest = "";
  try {
    for (;;) {
      const { done, value } = await reader.read().catch((error) => {
        throw error instanceof DOMException ? failureOf(error) : unanswered();
      });
      if (done) break;
      const lines = value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line || keepsEmpty) yield line;
        if (line.length > 10_000) await pause();
      }
    }
    if (rest) yield rest;
  } finally {
    reader.cancel().catch(() => undefined);
  }
}
