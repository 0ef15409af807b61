//! The statements that make instances: their roles, databases and settings.
//!
//! An administrator runs them. The objects of their tenants follow, and `grants` gives them their owners.

use std::collections::BTreeSet;

use catalog::descriptions::time_text;
use catalog::search_path;
use catalog::settings::definition::is_retired;
use meta::{
    Catalog, FIRST_USER_ID, Instance, InstanceRole, PUBLIC_ROLE, StoredSettings, Tenant, User,
};
use model::UserId;
use model::ordinary::OrdinaryTable;
use model::partitions::{BoundValue, Bounds};
use model::{TableId, TenantId};
use values::quoting;

use super::users::{DumpedUsers, has_login_limits};
use super::{change_tenant, database_options};

/// An instance, with those of its databases that a dump has.
pub(super) struct DumpedInstance<'a> {
    /// As its first database sees it. That has the roles, so it is created even if it is not dumped.
    first: Instance<'a>,
    databases: Vec<&'a Tenant>,
    users: &'a DumpedUsers<'a>,
}

impl<'a> DumpedInstance<'a> {
    /// Returns the instances of some tenants.
    pub(super) fn all(
        catalog: &'a Catalog,
        tenants: &[&'a Tenant],
        users: &'a DumpedUsers<'a>,
    ) -> Vec<Self> {
        let mut firsts: Vec<TenantId> = tenants.iter().map(|one| one.first()).collect();
        firsts.sort_by_key(|id| catalog.tenant_by_id(*id).map(|one| &one.name));
        firsts.dedup();
        let instance = |id| {
            let databases = tenants.iter().copied().filter(|one| one.first() == id).collect();
            Some(Self { first: catalog.instance(id)?, databases, users })
        };
        firsts.into_iter().filter_map(instance).collect()
    }

    /// Adds the statements that create its databases and its roles, which cannot log in yet.
    pub(super) fn creation_lines(&self, lines: &mut Vec<String>) {
        let (first, name) = (self.first.tenant, quoting::name(&self.first.tenant.name));
        lines.push(change_tenant(meta::FIRST_TENANT));
        lines.push(match self.schema_defaults(first) {
            Some(defaults) => {
                let owner = quoting::name(meta::FIRST_USER);
                format!("CREATE DATABASE IF NOT EXISTS {name} WITH OWNER {owner} {defaults}")
            }
            None if first.has_separate_databases() => {
                format!("CREATE TENANT IF NOT EXISTS {name} WITH mode = 'postgresql'")
            }
            None => format!("CREATE TENANT IF NOT EXISTS {name}"),
        });
        lines.extend(self.admissions(|id| !self.users.is_instance_role(id)));
        lines.push(change_tenant(&first.name));
        for database in self.databases.iter().filter(|one| one.id != first.id) {
            let with = self.schema_defaults(database).map(|defaults| format!(" WITH {defaults}"));
            let name = quoting::name(&database.name);
            lines.push(format!("CREATE DATABASE IF NOT EXISTS {name}{}", with.unwrap_or_default()));
        }
        // In the order of ids, each creator exists before its roles.
        for (user, role) in self.roles() {
            let Some(creator) = role.creator else { continue };
            let kind = if user.scope.is_some() { "ROLE" } else { "USER" };
            let create =
                format!("CREATE {kind} IF NOT EXISTS {} NOLOGIN", quoting::name(&user.name));
            let creator = self.users.heir(creator).filter(|one| self.first.has(one) && !one.admin);
            match creator.map(|one| quoting::name(&one.name)) {
                Some(creator) => lines.extend([
                    format!("ALTER ROLE {creator} CREATEROLE"),
                    format!("SET ROLE {creator}"),
                    create,
                    "RESET ROLE".to_owned(),
                ]),
                None => lines.push(create),
            }
        }
    }

    /// Adds the statements that give its roles their attributes, once all users exist.
    pub(super) fn role_lines(&self, lines: &mut Vec<String>) {
        lines.push(change_tenant(meta::FIRST_TENANT));
        lines.extend(self.admissions(|id| self.users.is_instance_role(id)));
        lines.push(change_tenant(&self.first.tenant.name));
        let creators: BTreeSet<_> =
            self.first.roles.values().filter_map(|one| one.creator).collect();
        for (user, role) in self.roles().filter(|(user, _)| user.id != FIRST_USER_ID) {
            let name = quoting::name(&user.name);
            let is_creator = creators.contains(&user.id);
            let is_limited = has_login_limits(&User {
                no_login: user.no_login && user.scope.is_none(),
                ..user.clone()
            });
            let is_made_here = role.creator.is_some() && user.scope.is_none();
            let InstanceRole { creator, member_of, settings, .. } = role.clone();
            let is_plain =
                *role == InstanceRole { creator, member_of, settings, ..Default::default() };
            if !is_plain || is_made_here || is_creator || is_limited {
                lines.push(format!("ALTER ROLE {name} WITH {}", attributes(user, role)));
            }
            lines.extend(self.users.options_of_scoped(user));
        }
        for (user, role) in self.roles() {
            for (group, is_admin) in &role.member_of {
                let Some(group) = self.users.name(*group) else { continue };
                let option = if *is_admin { " WITH ADMIN OPTION" } else { "" };
                lines.push(format!("GRANT {group} TO {}{option}", quoting::name(&user.name)));
            }
        }
    }

    /// Adds the statements that would change or refuse the sessions of the restore.
    pub(super) fn setting_lines(&self, lines: &mut Vec<String>) {
        // No session can close its own database.
        let is_open = |one: &&Tenant| one.postgres.as_ref().is_some_and(|mode| !mode.is_closed);
        let mut all = [self.first.tenant].into_iter().chain(self.databases.iter().copied());
        let open = all.find(is_open);
        lines.push(change_tenant(&open.unwrap_or(self.first.tenant).name));
        for (user, role) in self.roles() {
            lines.extend(settings(&format!("ROLE {}", quoting::name(&user.name)), &role.settings));
        }
        for database in &self.databases {
            let Some(mode) = &database.postgres else { continue };
            let own = format!("DATABASE {}", quoting::name(&database.name));
            for (role, stored) in &mode.settings {
                match self.users.name(*role) {
                    _ if *role == PUBLIC_ROLE => lines.extend(settings(&own, stored)),
                    Some(role) => lines.extend(settings(&format!("ROLE {role} IN {own}"), stored)),
                    None => {}
                }
            }
            let limit = mode.connections_max;
            lines.extend(limit.map(|limit| format!("ALTER {own} CONNECTION LIMIT {limit}")));
            if mode.is_closed && open.is_some() {
                lines.push(format!("ALTER {own} ALLOW_CONNECTIONS false"));
            }
        }
    }

    /// Returns those of its roles that exist after the restore.
    fn roles(&self) -> impl Iterator<Item = (&'a User, &'a InstanceRole)> {
        let roles = self.first.roles.iter().filter(|(id, _)| self.users.name(**id).is_some());
        roles.filter_map(|(id, role)| Some((self.first.catalog.user_by_id(*id)?.as_ref(), role)))
    }

    /// Returns the statements that let in some of its users.
    fn admissions(&self, is_meant: impl Fn(UserId) -> bool) -> Vec<String> {
        let tenant = quoting::name(&self.first.tenant.name);
        let guests = self.roles().filter(|(user, _)| {
            user.scope.is_none() && user.id != FIRST_USER_ID && is_meant(user.id)
        });
        let names = guests.map(|(user, _)| quoting::name(&user.name));
        names.map(|user| format!("ALTER TENANT {tenant} ADD USER {user} AS member")).collect()
    }

    fn schema_defaults(&self, database: &Tenant) -> Option<String> {
        let defaults = database.postgres.as_ref()?.schema_options.as_ref()?;
        Some(database_options(self.first.catalog, defaults))
    }
}

/// Returns the statements that attach the partitions of a database, unless they are attached.
pub(super) fn partition_lines(catalog: &Catalog, tenant: &Tenant) -> Vec<String> {
    let name = |id: TableId| {
        let (schema, name) = catalog.relation_name(id)?;
        Some(quoting::dotted(&[catalog.database_by_id(schema)?.name.clone(), name.to_owned()]))
    };
    let mut lines = Vec::new();
    for table in catalog.databases(tenant.id).flat_map(|one| catalog.relations(one.id)) {
        for partition in table.definition().map_or(&[][..], OrdinaryTable::partitions) {
            let Some((parent, own)) = name(table.id).zip(name(partition.table)) else { continue };
            let block = format!(
                "BEGIN IF NOT (SELECT relispartition FROM pg_catalog.pg_class WHERE oid = {}::regclass) \
                 THEN ALTER TABLE {parent} ATTACH PARTITION {own} {}; END IF; END",
                quoting::text(&own),
                bounds(&partition.bounds)
            );
            lines.push(format!("DO {}", quoting::text(&block)));
        }
    }
    lines
}

fn bounds(bounds: &Bounds) -> String {
    let text = |value: &Option<BoundValue>, absent: &str| {
        value.as_ref().map_or_else(|| absent.to_owned(), |value| quoting::text(&value.text))
    };
    match bounds {
        Bounds::Default => "DEFAULT".to_owned(),
        Bounds::Range(from, to) => {
            format!("FOR VALUES FROM ({}) TO ({})", text(from, "MINVALUE"), text(to, "MAXVALUE"))
        }
        Bounds::List(values) => {
            let values: Vec<_> = values.iter().map(|one| text(one, "NULL")).collect();
            format!("FOR VALUES IN ({})", values.join(", "))
        }
    }
}

fn attributes(user: &User, role: &InstanceRole) -> String {
    let words = [
        (true, if user.no_login { "NOLOGIN" } else { "LOGIN" }),
        (role.is_superuser, "SUPERUSER"),
        (role.creates_databases, "CREATEDB"),
        // It may have got this only to create its roles.
        (true, if role.creates_roles { "CREATEROLE" } else { "NOCREATEROLE" }),
        (role.inherits_nothing, "NOINHERIT"),
        (role.bypasses_policies, "BYPASSRLS"),
        (user.verifier.as_deref() == Some(""), "PASSWORD NULL"),
    ];
    let words = words.into_iter().filter(|(is_set, _)| *is_set).map(|(_, word)| word.to_owned());
    let limit = role.connections_max.map(|limit| format!("CONNECTION LIMIT {limit}"));
    let end = user.valid_until_us.map(|end_us| time_text(end_us.saturating_mul(1_000)));
    let end = end.map(|end| format!("VALID UNTIL '{end}+00'"));
    words.chain(limit).chain(end).collect::<Vec<_>>().join(" ")
}

/// Returns the statements that store settings for a role or a database.
fn settings(subject: &str, stored: &StoredSettings) -> Vec<String> {
    let line = |(name, value): (&String, &String)| {
        let path = search_path::names(value).filter(|all| name == "search_path" && !all.is_empty());
        let values = path.unwrap_or_else(|| vec![value.clone()]);
        let values: Vec<_> = values.iter().map(|one| quoting::text(one)).collect();
        let name: Vec<_> = name.split('.').map(quoting::name).collect();
        format!("ALTER {subject} SET {} TO {}", name.join("."), values.join(", "))
    };
    stored.iter().filter(|(name, _)| !is_retired(name)).map(line).collect()
}
