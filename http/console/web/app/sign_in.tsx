// What is shown in place of the console: the form for signing in, and the one for a password that must be changed.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failure, failureOf } from "../api/request";
import logo from "../icon.svg";
import { ownPasswordForm } from "../operate/user_forms";
import { Button, FailureNote, Labelled } from "../ui/parts";
import { StatementFormBody } from "../ui/statement_form";
import { signIn, signOut, signOutReason } from "./session";

function Gate({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  const element = useRef<HTMLElement>(null);
  useEffect(() => element.current?.querySelector("input")?.focus(), []);
  return (
    <main class="gate" ref={element}>
      <div class="card">
        <img src={logo} alt="" width={36} height={36} />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

export function SignIn(): JSX.Element {
  const [state, setState] = useState<Failure | "waiting" | undefined>(signOutReason.peek());
  const submit = (event: Event): void => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    setState("waiting");
    signIn(String(fields.get("user")), String(fields.get("password"))).catch((error) => setState(failureOf(error)));
  };
  return (
    <Gate title="Sign in to CnosDB">
      <form onSubmit={submit}>
        <Labelled label="User">
          {(id) => (
            <input id={id} name="user" required autocomplete="username" autocapitalize="none" spellcheck={false} />
          )}
        </Labelled>
        <Labelled label="Password">
          {(id) => <input id={id} name="password" type="password" autocomplete="current-password" />}
        </Labelled>
        <FailureNote failure={state === "waiting" ? undefined : state} />
        <Button label="Sign in" look="primary" isDisabled={state === "waiting"} />
        <small>A user without a password can sign in only on the server's own machine.</small>
      </form>
    </Gate>
  );
}

export function PasswordChange(): JSX.Element {
  return (
    <Gate title="Choose a new password">
      <StatementFormBody
        form={{ ...ownPasswordForm(), explanation: "Your password must be changed before you can go on." }}
        onCancel={() => signOut()}
      />
    </Gate>
  );
}

export function NoTenant(): JSX.Element {
  return (
    <Gate title="No access yet">
      <p>You are a member of no tenant. Ask an administrator for a role.</p>
      <Button label="Sign out" onClick={() => signOut()} />
    </Gate>
  );
}
