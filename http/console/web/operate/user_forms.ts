// The forms for users, passwords, roles, grants and tenants.

import { failureOf, tenant } from "../api/request";
import { identify, isAdmin, login, signIn, signOut } from "../app/session";
import { literal, name } from "../text/quote";
import type { Choice } from "../ui/parts";
import { type Field, openForm, type StatementForm } from "../ui/statement_form";

const PASSWORD: Field = { label: "Password", type: "password" };
const MUST_CHANGE: Field = { label: "Must be changed at the first login", type: "checkbox" };
const LEVELS: Choice[] = [
  ["READ", "READ: read rows"],
  ["WRITE", "WRITE: read and write rows"],
  ["ALL", "ALL: also create, change and drop"],
];

export function objectOf(database: string, table: string): string {
  return table ? `TABLE ${name(database, table)}` : `DATABASE ${name(database)}`;
}

function setPassword(user: string, password: string): string {
  return `ALTER USER ${name(user)} SET password = ${literal(password)}`;
}

export function ownPasswordForm(): StatementForm<"password"> {
  const user = login.peek()?.user.name ?? "";
  return {
    title: `Password of ${user}`,
    verb: "Set password",
    explanation: "Your logins in other windows end, and programs need the new password.",
    fields: { password: { ...PASSWORD, label: "New password" } },
    statements: ({ password }) => [setPassword(user, password)],
    done: "The password is set",
    after: ({ password }) => signIn(user, password).catch((error) => signOut(failureOf(error))),
  };
}

export function openPasswordForm(user: string): void {
  if (user === login.peek()?.user.name) {
    openForm(ownPasswordForm());
    return;
  }
  openForm({
    title: `Password of ${user}`,
    verb: "Set password",
    explanation: "The user's logins in the console end.",
    fields: { password: { ...PASSWORD, label: "New password" }, mustChange: MUST_CHANGE },
    statements: ({ password, mustChange }) => [
      `${setPassword(user, password)}, must_change_password = ${mustChange !== ""}`,
    ],
    done: "The password is set",
    after: identify,
  });
}

export function newUserForm(
  roles: string[],
): StatementForm<"user" | "password" | "role" | "mustChange" | "isAdministrator"> {
  return {
    title: "New user",
    verb: "Create user",
    fields: {
      user: { label: "Name" },
      password: PASSWORD,
      role: {
        label: "Role",
        initial: "member",
        choices: roles,
        help: `In the tenant ${tenant.peek()}. A member sees what there is, but reads no rows.`,
      },
      mustChange: MUST_CHANGE,
      isAdministrator: { label: "Administrator of the whole server", type: "checkbox" },
    },
    statements: ({ user, password, role, mustChange, isAdministrator }) => {
      const options = [
        `password = ${literal(password)}`,
        mustChange && "must_change_password = true",
        isAdministrator && "granted_admin = true",
      ];
      return [
        `CREATE USER ${name(user)} WITH ${options.filter(Boolean).join(", ")}`,
        `GRANT ${name(role)} TO ${name(user)}`,
      ];
    },
    done: "The user is created",
  };
}

/** Without a user, the form asks for one. */
export function roleOfUserForm(roles: string[], user?: string, role = "member"): StatementForm<"user" | "role"> {
  return {
    title: user === undefined ? "Add a member" : `Role of ${user}`,
    verb: "Give role",
    explanation: `This replaces the user's other roles in the tenant ${tenant.peek()}.`,
    fields: {
      user: { label: "User", choices: user === undefined ? undefined : [user] },
      role: { label: "Role", initial: role, choices: roles },
    },
    statements: (values) => [
      `ALTER TENANT ${name(tenant.peek())} SET USER ${name(values.user)} AS ${name(values.role)}`,
    ],
    done: "The role is given",
    after: isAdmin.peek() ? undefined : identify,
  };
}

export function newRoleForm(): StatementForm<"role"> {
  return {
    title: "New role",
    verb: "Create role",
    explanation: "Privileges are granted to roles, and roles to users.",
    fields: { role: { label: "Name" } },
    statements: ({ role }) => [`CREATE ROLE ${name(role)}`],
    done: "The role is created",
  };
}

export function grantForm(
  roles: string[],
  databases: string[],
): StatementForm<"role" | "level" | "database" | "table"> {
  return {
    title: "Grant a privilege",
    verb: "Grant",
    fields: {
      role: { label: "Role", choices: roles },
      level: { label: "Privilege", choices: LEVELS },
      database: { label: "Database", choices: databases },
      table: { label: "Table", isOptional: true, help: "Empty means the whole database." },
    },
    statements: ({ role, level, database, table }) => {
      // On a table, ALL is only what PostgreSQL has.
      const privileges = level === "ALL" && table ? "WRITE, REFERENCES, TRIGGER, ALTER" : level;
      return [`GRANT ${privileges} ON ${objectOf(database, table)} TO ${name(role)}`];
    },
    done: "The privilege is granted",
  };
}

export function newTenantForm(): StatementForm<"tenant"> {
  return {
    title: "New tenant",
    verb: "Create tenant",
    explanation: "A tenant has its own databases, roles and members.",
    fields: { tenant: { label: "Name" } },
    statements: (values) => [`CREATE TENANT ${name(values.tenant)}`],
    done: "The tenant is created",
    after: identify,
  };
}
