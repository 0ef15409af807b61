// The screen of users, roles, grants and tenants. Owners of a tenant see its members; administrators see all users.

import type { JSX } from "preact";
import { tenant } from "../api/request";
import type { NamedRow } from "../api/result";
import { identify, isAdmin } from "../app/session";
import { databases } from "../schema/catalog";
import { name } from "../text/quote";
import { useLoaded } from "../ui/hooks";
import { Button, Page } from "../ui/parts";
import { openDropForm, openForm } from "../ui/statement_form";
import { Badge, List, type ListColumn, Listing, useRows } from "./listing";
import {
  grantForm,
  newRoleForm,
  newTenantForm,
  newUserForm,
  objectOf,
  openPasswordForm,
  roleOfUserForm,
} from "./user_forms";

const ROLES = "SELECT role_name, role_type, inherit_role FROM information_schema.roles";
const MEMBERS = "SELECT user_name, role_name FROM information_schema.members ORDER BY 1";
const USERS = `SELECT user_name, is_admin, role_name
FROM cluster_schema.users LEFT JOIN information_schema.members USING (user_name)
ORDER BY 1`;
const GRANTS = `SELECT role_name, privilege_type, database_name, table_name
FROM information_schema.database_privileges
ORDER BY 1, 3, 4`;

function Users({ roles }: { roles: string[] }): JSX.Element {
  const actions = ({ user_name: user = "", role_name: role }: NamedRow): JSX.Element => {
    const remove = (): void =>
      openForm({
        title: `Remove ${user} from the tenant`,
        verb: "Remove",
        isDangerous: true,
        statements: () => [`ALTER TENANT ${name(tenant.peek())} REMOVE USER ${name(user)}`],
        done: `Removed ${user}`,
      });
    return (
      <>
        {isAdmin.value && (
          <Button
            label="Password"
            description={`Password of ${user}`}
            look="quiet"
            onClick={() => openPasswordForm(user)}
          />
        )}
        {user !== "root" && (
          <Button
            label="Role"
            description={`Role of ${user}`}
            look="quiet"
            onClick={() => openForm(roleOfUserForm(roles, user, role || undefined))}
          />
        )}
        {role && <Button label="Remove" description={`Remove ${user} from the tenant`} look="quiet" onClick={remove} />}
        {isAdmin.value && user !== "root" && (
          <Button
            label="Drop"
            description={`Drop user ${user}`}
            look="quiet"
            onClick={() => openDropForm("user", user, `DROP USER ${name(user)}`)}
          />
        )}
      </>
    );
  };
  const columns: ListColumn[] = [
    { name: "user_name", title: "User" },
    {
      name: "role_name",
      title: `Role in ${tenant.value}`,
      show: (role, { is_admin }) =>
        is_admin?.startsWith("t") ? (
          <Badge tone="plain">administrator</Badge>
        ) : (
          role || <span class="muted">not a member</span>
        ),
    },
  ];
  const add = isAdmin.value ? (
    <Button label="New user" icon="plus" onClick={() => openForm(newUserForm(roles))} />
  ) : (
    <Button label="Add a member" icon="plus" onClick={() => openForm(roleOfUserForm(roles))} />
  );
  return (
    <Listing
      title={isAdmin.value ? "Users" : "Members"}
      statement={isAdmin.value ? USERS : MEMBERS}
      columns={columns}
      empty="The tenant has no members."
      actions={add}
      rowActions={actions}
    />
  );
}

function Grants({ roles }: { roles: string[] }): JSX.Element {
  const names = useLoaded("databases", databases).value;
  const revoke = ({ role_name: role = "", database_name = "", table_name = "" }: NamedRow): JSX.Element => {
    const statement = `REVOKE ALL ON ${objectOf(database_name, table_name)} FROM ${name(role)}`;
    const form = {
      title: "Revoke a privilege",
      verb: "Revoke",
      isDangerous: true,
      statements: () => [statement],
      done: "The privilege is revoked",
    };
    return (
      <Button
        label="Revoke"
        description={`Revoke ${table_name || database_name} from ${role}`}
        look="quiet"
        onClick={() => openForm(form)}
      />
    );
  };
  const columns: ListColumn[] = [
    { name: "role_name", title: "Role" },
    { name: "privilege_type", title: "Privilege" },
    { name: "database_name", title: "Database" },
    { name: "table_name", title: "Table", show: (table) => table || <span class="muted">all</span> },
  ];
  const add = (
    <Button
      label="Grant a privilege"
      icon="plus"
      isDisabled={!names || roles.length === 0}
      onClick={() => openForm(grantForm(roles, names ?? []))}
    />
  );
  return (
    <Listing
      title="Grants"
      statement={GRANTS}
      columns={columns}
      empty={roles.length > 0 ? "Nothing is granted." : "Create a role first: privileges are granted to roles."}
      actions={add}
      rowActions={revoke}
      keyOf={(row) => JSON.stringify(row)}
    />
  );
}

function dropTenant(own: string): void {
  openForm({
    title: "Drop tenant",
    verb: "Drop",
    explanation: "This cannot be undone. It also deletes the tenant's files, with the backups among them.",
    confirmedBy: own,
    statements: () => [`DROP TENANT ${name(own)} CASCADE`],
    done: `Dropped tenant ${own}`,
    after: identify,
  });
}

function Tenants(): JSX.Element {
  const drop = ({ tenant_name: own = "" }: NamedRow): JSX.Element | false =>
    own !== "cnosdb" &&
    own !== tenant.value && (
      <Button label="Drop" description={`Drop tenant ${own}`} look="quiet" onClick={() => dropTenant(own)} />
    );
  const add = <Button label="New tenant" icon="plus" onClick={() => openForm(newTenantForm())} />;
  return (
    <Listing
      title="Tenants"
      statement="SHOW TENANTS"
      columns={[{ name: "tenant_name", title: "Tenant" }, { name: "comment" }]}
      empty="There is no tenant."
      actions={add}
      rowActions={drop}
    />
  );
}

export function UsersScreen(): JSX.Element {
  const roles = useRows(ROLES);
  const namesOf = (rows: NamedRow[] = []): string[] => rows.map(({ role_name = "" }) => role_name);
  const drop = ({ role_name: role = "", role_type }: NamedRow): JSX.Element | false =>
    role_type === "custom" && (
      <Button
        label="Drop"
        description={`Drop role ${role}`}
        look="quiet"
        onClick={() => openDropForm("role", role, `DROP ROLE ${name(role)}`)}
      />
    );
  const meaning = (_: string, { role_name, role_type, inherit_role }: NamedRow): string => {
    if ((role_type === "custom" ? inherit_role : role_name) === "owner") return "everything in the tenant";
    return role_type === "custom" ? "what is granted to it" : "see what there is";
  };
  return (
    <Page title="Users" subtitle="Users belong to the server. Roles and grants belong to a tenant.">
      <Users roles={namesOf(roles.value)} />
      <List
        title="Roles"
        statement={ROLES}
        rows={roles}
        columns={[
          { name: "role_name", title: "Role" },
          { name: "role_type", title: "May", show: meaning },
        ]}
        empty="There is no role."
        actions={<Button label="New role" icon="plus" onClick={() => openForm(newRoleForm())} />}
        rowActions={drop}
      />
      <Grants roles={namesOf(roles.value?.filter(({ role_type }) => role_type === "custom"))} />
      {isAdmin.value && <Tenants />}
    </Page>
  );
}
