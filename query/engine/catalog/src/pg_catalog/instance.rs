//! The tables of pg_catalog for roles, databases, stored settings and default privileges.

use meta::{
    FIRST_USER_ID, Instance, InstanceRole, PUBLIC_ROLE, Securable, SecurableKind, StoredSettings,
    User,
};
use model::UserId;
use runtime::access::postgres::{Actor, denied};
use values::error::Result;

use super::SystemCatalog;
use super::acl::{Ownership, items_of};
use super::objects::{ALIAS_OID, schema_oid, tenant_oid, user_oid};
use super::rows::{Cell, Rows};
use super::server::instant;

/// The columns of `pg_database` that all databases share: UTF-8, the order of bytes, the tablespace `pg_default`.
const DATABASE_FACTS: [(&str, &str); 5] = [
    ("encoding", "6"),
    ("datlocprovider", "c"),
    ("dattablespace", "1663"),
    ("datcollate", "C.UTF-8"),
    ("datctype", "C.UTF-8"),
];
/// Where the OIDs of default privileges begin.
const DEFAULT_ACL_OID: i32 = 1 << 26;
/// The system table that comments on databases refer to, and that of roles.
const PG_DATABASE: i32 = 1_262;
const PG_AUTHID: i32 = 1_260;

/// Adds the rows of one of these tables. Returns whether it is one of them.
pub(super) fn add(rows: &mut Rows<'_>, name: &str, system: &SystemCatalog) -> Result<bool> {
    let catalog = system.catalog();
    let Some(instance) = catalog.instance(system.identity.tenant) else { return Ok(false) };
    let reader = Actor::of(instance, system.acting().user);
    match name {
        "pg_authid" | "pg_shadow" if !reader.is_superuser => {
            return Err(
                denied(format_args!("for table {name}")).hint("pg_roles has all but the passwords")
            );
        }
        "pg_roles" | "pg_authid" => roles(rows, &reader, name == "pg_authid"),
        "pg_user" | "pg_shadow" => users(rows, &reader, name == "pg_shadow"),
        "pg_auth_members" => members(rows, instance),
        "pg_database" => databases(rows, instance, system),
        "pg_db_role_setting" => settings(rows, instance),
        "pg_default_acl" => default_privileges(rows, instance),
        "pg_shdescription" => {
            for (oid, table, text) in comments(instance) {
                rows.add([
                    ("objoid", oid.into()),
                    ("classoid", table.into()),
                    ("description", text.into()),
                ]);
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Returns the comments on databases and roles, each with the OID of its object and of that object's table.
pub(crate) fn comments(instance: Instance<'_>) -> impl Iterator<Item = (i32, i32, &String)> {
    let databases = instance.databases().map(|one| (tenant_oid(one.id), PG_DATABASE, &one.comment));
    let roles = instance.users().filter(move |one| instance.roles.contains_key(&one.id));
    databases
        .chain(roles.map(|one| (user_oid(one.id), PG_AUTHID, &one.comment)))
        .filter(|(.., text)| !text.is_empty())
}

fn roles(rows: &mut Rows<'_>, reader: &Actor<'_>, shows_secrets: bool) {
    let (instance, usual) = (reader.instance, InstanceRole::default());
    for user in instance.users() {
        let role = instance.roles.get(&user.id).unwrap_or(&usual);
        let cells = [
            ("oid", user_oid(user.id).into()),
            ("rolname", (&user.name).into()),
            ("rolsuper", instance.is_superuser(user.id).into()),
            ("rolinherit", (!role.inherits_nothing).into()),
            ("rolcreaterole", (user.admin || role.creates_roles).into()),
            ("rolcreatedb", (user.admin || role.creates_databases).into()),
            ("rolcanlogin", (!user.no_login).into()),
            ("rolreplication", (user.admin || user.replication).into()),
            ("rolbypassrls", (user.admin || role.bypasses_policies).into()),
            ("rolconnlimit", limit(role.connections_max)),
            ("rolpassword", password(reader, user, shows_secrets)),
            ("rolvaliduntil", valid_until(user)),
        ];
        rows.add(
            cells
                .into_iter()
                .chain((!shows_secrets).then(|| ("rolconfig", config(&role.settings)))),
        );
    }
    for (role, name) in instance.predefined() {
        let flags = [
            "rolsuper",
            "rolcreaterole",
            "rolcreatedb",
            "rolcanlogin",
            "rolreplication",
            "rolbypassrls",
        ];
        let cells = [
            ("oid", user_oid(role.id()).into()),
            ("rolname", name.into()),
            ("rolinherit", true.into()),
            ("rolconnlimit", limit(None)),
        ];
        rows.add(cells.into_iter().chain(flags.map(|flag| (flag, false.into()))));
    }
}

fn users(rows: &mut Rows<'_>, reader: &Actor<'_>, shows_secrets: bool) {
    let (instance, usual) = (reader.instance, InstanceRole::default());
    for user in instance.users().filter(|user| !user.no_login) {
        let role = instance.roles.get(&user.id).unwrap_or(&usual);
        rows.add([
            ("usename", (&user.name).into()),
            ("usesysid", user_oid(user.id).into()),
            ("usecreatedb", (user.admin || role.creates_databases).into()),
            ("usesuper", instance.is_superuser(user.id).into()),
            ("userepl", (user.admin || user.replication).into()),
            ("usebypassrls", (user.admin || role.bypasses_policies).into()),
            ("passwd", password(reader, user, shows_secrets)),
            ("valuntil", valid_until(user)),
            ("useconfig", config(&role.settings)),
        ]);
    }
}

/// A customer's pooler must not get the verifiers of the server's other administrators.
fn password<'a>(reader: &Actor<'_>, user: &User, shows_secrets: bool) -> Cell<'a> {
    if !shows_secrets {
        return "********".into();
    }
    let instance = reader.instance;
    let founder = instance
        .catalog
        .quota_tenant(instance.tenant.id)
        .and_then(|one| one.postgres.as_ref()?.founder);
    let is_own =
        instance.roles.get(&user.id).is_some_and(|role| !user.admin || role.creator.is_some());
    user.verifier
        .clone()
        .filter(|text| !text.is_empty() && (is_own || founder == Some(user.id)))
        .filter(|_| reader.is_admin || reader.is_local(user))
        .into()
}

fn valid_until<'a>(user: &User) -> Cell<'a> {
    user.valid_until_us.map(|end_us| instant(end_us.saturating_mul(1_000))).into()
}

fn limit<'a>(most: Option<u32>) -> Cell<'a> {
    most.and_then(|most| i32::try_from(most).ok()).unwrap_or(-1).into()
}

fn config<'a>(settings: &StoredSettings) -> Cell<'a> {
    let all: Vec<String> = settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Cell::texts(Some(all.as_slice()).filter(|all| !all.is_empty()))
}

fn members(rows: &mut Rows<'_>, instance: Instance<'_>) {
    for (member, role) in instance.roles {
        for (group, is_admin) in &role.member_of {
            rows.add([
                ("roleid", user_oid(*group).into()),
                ("member", user_oid(*member).into()),
                ("grantor", user_oid(FIRST_USER_ID).into()),
                ("admin_option", (*is_admin).into()),
            ]);
        }
    }
}

fn databases(rows: &mut Rows<'_>, instance: Instance<'_>, system: &SystemCatalog) {
    let mut all: Vec<_> =
        instance.databases().map(|one| (tenant_oid(one.id), &one.name, one.as_ref())).collect();
    // Drivers look for the name of their connection.
    if !instance.tenant.has_separate_databases() {
        all = vec![(tenant_oid(instance.tenant.id), &system.name, instance.tenant)];
        all.extend(system.alias.get().map(|name| (ALIAS_OID, name, instance.tenant)));
    }
    for (oid, name, tenant) in all {
        let Some(mode) = &tenant.postgres else { continue };
        let ownership = Ownership::of(instance.catalog, Securable::Database(tenant.id));
        let own = [
            ("oid", oid.into()),
            ("datname", name.into()),
            ("datdba", ownership.oid.into()),
            ("datallowconn", (!mode.is_closed).into()),
            ("datconnlimit", limit(mode.connections_max)),
            ("datacl", Cell::texts(ownership.acl.as_deref())),
        ];
        rows.add(own.into_iter().chain(DATABASE_FACTS.map(|(name, value)| (name, value.into()))));
    }
}

fn settings(rows: &mut Rows<'_>, instance: Instance<'_>) {
    let mut add = |database: i32, role: UserId, settings: &StoredSettings| {
        let role = if role == PUBLIC_ROLE { 0 } else { user_oid(role) };
        if !settings.is_empty() {
            rows.add([
                ("setdatabase", database.into()),
                ("setrole", role.into()),
                ("setconfig", config(settings)),
            ]);
        }
    };
    instance.roles.iter().for_each(|(id, role)| add(0, *id, &role.settings));
    for tenant in instance.databases() {
        let all = tenant.postgres.iter().flat_map(|mode| &mode.settings);
        all.for_each(|(id, settings)| add(tenant_oid(tenant.id), *id, settings));
    }
}

fn default_privileges(rows: &mut Rows<'_>, instance: Instance<'_>) {
    for (one, oid) in instance.mode.default_privileges.iter().zip(DEFAULT_ACL_OID..) {
        let kind = match one.kind {
            SecurableKind::Table => "r",
            SecurableKind::Sequence => "S",
            SecurableKind::Function => "f",
            SecurableKind::Type => "T",
            SecurableKind::Schema | SecurableKind::Database => "n",
        };
        rows.add([
            ("oid", oid.into()),
            ("defaclrole", user_oid(one.acl.owner).into()),
            ("defaclnamespace", one.schema.map_or(0, schema_oid).into()),
            ("defaclobjtype", kind.into()),
            ("defaclacl", Cell::texts(Some(&items_of(instance.catalog, &one.acl)))),
        ]);
    }
}
