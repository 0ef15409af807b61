// Who is signed in, and what they may do. The server checks every right: this only decides what is shown.

import { batch, computed, effect, signal } from "@preact/signals";
import { authorization, type Failure, failureOf, refusal, request, runningForms, tenant } from "../api/request";
import { load, owner, store } from "./storage";

export interface TenantRights {
  name: string;
  is_owner: boolean;
  may_write: boolean;
  database_keyword: string;
}

export interface Login {
  user: {
    name: string;
    is_admin: boolean;
    has_password: boolean;
    must_change_password: boolean;
    tenants: TenantRights[];
  };
  server: { version: string; node_id: number; pg_port: number; root_has_password: boolean | null };
}

type LoginAnswer = (Login & { token: string | null }) | { user: null };

/** `undefined` until the server has answered, `null` while nobody is signed in. */
export const login = signal<Login | null | undefined>(undefined);
/** Why the form for signing in is shown. */
export const signOutReason = signal<Failure | undefined>(undefined);

export const isAdmin = computed(() => login.value?.user.is_admin ?? false);
export const rights = computed(() => login.value?.user.tenants.find(({ name }) => name === tenant.value));

function setAuthorization(header: string | undefined): void {
  authorization.value = header;
  store("authorization", header, "sessionStorage");
}

export function enterTenant(name: string): void {
  store("tenant", name, "sessionStorage");
  batch(() => {
    tenant.value = name;
    owner.value = JSON.stringify([login.peek()?.user.name, name]);
  });
}

function accept(answer: LoginAnswer): void {
  batch(() => {
    login.value = answer.user ? { user: answer.user, server: answer.server } : null;
    if (!answer.user) return;
    const names = answer.user.tenants.map(({ name }) => name);
    const preferred = [load("tenant", "", "sessionStorage"), "cnosdb", ...names];
    enterTenant(preferred.find((name) => names.includes(name)) ?? "cnosdb");
  });
}

/** Asks the server who this page is. */
export async function identify(): Promise<void> {
  try {
    accept(await (await request("api/v1/login", { tenant: undefined })).json());
  } catch (error) {
    if (login.peek() === undefined) signOut(failureOf(error));
  }
}

export function startSession(): void {
  authorization.value = load<string | undefined>("authorization", undefined, "sessionStorage");
  effect(() => {
    const refused = refusal.value;
    if (!refused || runningForms.value > 0 || !login.peek()) return;
    if (refused.sentWith === authorization.peek()) signOut(refused.failure);
  });
  void identify();
}

export async function signIn(user: string, password: string): Promise<void> {
  const init = { method: "POST", body: JSON.stringify({ user, password }) };
  const answer: LoginAnswer = await (await request("api/v1/login", { tenant: undefined }, init)).json();
  if (!answer.user) return;
  // A user without a password gets no token, and is only named.
  const named = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:`)));
  setAuthorization(answer.token ? `Bearer ${answer.token}` : `Basic ${named}`);
  refusal.value = undefined;
  signOutReason.value = undefined;
  accept(answer);
}

export function signOut(reason?: Failure): void {
  setAuthorization(undefined);
  batch(() => {
    signOutReason.value = reason;
    login.value = null;
    owner.value = "";
  });
}
