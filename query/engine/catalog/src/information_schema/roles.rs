//! The views of roles, members and grants that `information_schema` has beyond the standard.

use std::collections::BTreeSet;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use meta::{
    AclItem, Catalog, Database, Instance, Level, PUBLIC_ROLE, PredefinedRole, Privileges, Securable,
};
use model::UserId;

use super::{InformationSchema, texts};

impl InformationSchema {
    pub(super) fn roles(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let mut rows = Vec::new();
        if let Some(instance) = catalog.instance(self.0.identity.tenant) {
            let own = instance.predefined().filter(|(_, name)| !name.starts_with("pg_"));
            rows.extend(own.map(|(_, name)| row([name, "system", ""])));
            let mut groups: Vec<_> = instance.users().filter(|user| user.no_login).collect();
            groups.sort_by_key(|role| &role.name);
            for role in groups {
                let is_owner = instance.inherited(role.id).contains(&PredefinedRole::Owner.id());
                rows.push(row([&role.name, "custom", if is_owner { "owner" } else { "member" }]));
            }
        }
        texts(&["role_name", "role_type", "inherit_role"], &rows)
    }

    /// The roles of who asks; an administrator who has not entered the tenant has none.
    pub(super) fn enabled_roles(&self) -> Vec<Vec<String>> {
        let (catalog, who) = (self.0.system.catalog(), self.0.identity);
        let roles = catalog.instance(who.tenant).map(|instance| roles_of(instance, who.user));
        roles.into_iter().flatten().map(|role| vec![role]).collect()
    }

    pub(super) fn members(&self) -> Result<RecordBatch> {
        let (catalog, mut rows) = (self.0.system.catalog(), Vec::new());
        if let Some(instance) = catalog.instance(self.0.identity.tenant) {
            for user in instance.users().filter(|user| !user.no_login) {
                let roles = roles_of(instance, user.id).into_iter();
                rows.extend(roles.map(|role| vec![user.name.clone(), role]));
            }
        }
        texts(&["user_name", "role_name"], &rows)
    }

    pub(super) fn database_privileges(&self) -> Result<RecordBatch> {
        let (catalog, mut rows) = (self.0.system.catalog(), Vec::new());
        let (tenant, tenant_name) = (self.0.identity.tenant, self.tenant_name());
        let mut add = |database: &str, object: Securable, item: &AclItem| {
            let table = match object {
                Securable::Relation(id) => catalog.relation_name(id).map_or("", |(_, it)| it),
                _ => "",
            };
            let role = catalog.role_name(item.grantee).unwrap_or("PUBLIC");
            let privilege = in_words(item.privileges, catalog.kind_of(object));
            let cells = [tenant_name.as_str(), database, table, &privilege, role];
            rows.push(cells.map(str::to_owned).to_vec());
        };
        let whole = Securable::Database(tenant);
        for item in catalog.acl(whole).items.iter().filter(|item| is_on_all_relations(item)) {
            add(&tenant_name, whole, item);
        }
        for database in catalog.databases(tenant) {
            for (object, item) in grants_in(&catalog, database) {
                add(&database.name, object, &item);
            }
        }
        let names = ["tenant_name", "database_name", "table_name", "privilege_type", "role_name"];
        texts(&names, &rows)
    }
}

/// Returns the roles that a user was granted, or `member` if it has entered without any.
fn roles_of(instance: Instance<'_>, user: UserId) -> Vec<String> {
    let Some(own) = instance.roles.get(&user) else { return Vec::new() };
    let names = own.member_of.keys().filter_map(|role| instance.catalog.role_name(*role));
    let names: Vec<_> = names.map(str::to_owned).collect();
    if names.is_empty() { vec!["member".to_owned()] } else { names }
}

/// Returns the grants on a database and on its relations, without those that come with others: on
/// the sequence of a column, and the USAGE of a role that has a table there.
fn grants_in(catalog: &Catalog, database: &Database) -> Vec<(Securable, AclItem)> {
    let given = |object: Securable| {
        let acl = catalog.acl(object);
        let is_schema = matches!(object, Securable::Schema(_));
        let items = (acl.items.iter())
            .filter(|item| item.grantee != acl.owner || (is_schema && is_on_all_relations(item)));
        items.map(|item| (object, *item)).collect::<Vec<_>>()
    };
    let is_listed =
        |it: &Securable| matches!(it, Securable::Relation(id) if catalog.owned_with(*id).is_none());
    let inner: Vec<_> = catalog.securables(database).filter(is_listed).flat_map(given).collect();
    let mut entering: BTreeSet<UserId> = inner.iter().map(|(_, item)| item.grantee).collect();
    entering.insert(PUBLIC_ROLE);
    let mut all = given(Securable::Schema(database.id));
    all.retain(|(_, item)| {
        item.privileges != Privileges::USAGE || !entering.contains(&item.grantee)
    });
    all.extend(inner);
    all
}

/// Returns whether a grant on a schema or a tenant reaches its relations.
fn is_on_all_relations(item: &AclItem) -> bool {
    !item.privileges.on_relations().is_empty()
}

/// Names some privileges by their level, and those beyond it one by one.
fn in_words(privileges: Privileges, kind: meta::SecurableKind) -> String {
    let level = Level::within(privileges, kind);
    let rest = privileges - level.map_or(Privileges::NONE, |level| level.on(kind));
    let names = level.map(Level::sql).into_iter().chain(rest.each().map(|(.., name)| name));
    names.collect::<Vec<_>>().join(", ")
}
