//! The statements that give objects their owners, grants and policies.
//!
//! They follow the objects, which belong to whoever restores until then.

use catalog::pg_catalog::policies;
use catalog::pg_catalog::routines::functions;
use meta::{
    Acl, AclItem, Catalog, Database, FIRST_USER, FIRST_USER_ID, Level, PUBLIC_ROLE, Privileges,
    Securable, SecurableKind, SecurableName, Tenant,
};
use model::{TableId, UserId};
use values::quoting;

use super::users::DumpedUsers;

/// Writes the statements of one database.
struct GrantWriter<'a> {
    catalog: &'a Catalog,
    users: &'a DumpedUsers<'a>,
    lines: Vec<String>,
}

/// Returns the statements for a tenant itself.
pub(super) fn lines_of_tenant(
    catalog: &Catalog,
    tenant: &Tenant,
    users: &DumpedUsers<'_>,
) -> Vec<String> {
    let mut writer = GrantWriter { catalog, users, lines: Vec::new() };
    let name = format!("DATABASE {}", quoting::name(&tenant.name));
    writer.add_object(Securable::Database(tenant.id), &name);
    writer.lines
}

/// Returns the statements for all objects in it.
pub(super) fn lines(catalog: &Catalog, tenant: &Tenant, users: &DumpedUsers<'_>) -> Vec<String> {
    let mut writer = GrantWriter { catalog, users, lines: Vec::new() };
    // A role that passes a privilege on needs the schema of the object.
    for schema in catalog.databases(tenant.id) {
        let name = format!("SCHEMA {}", quoting::name(&schema.name));
        let object = Securable::Schema(schema.id);
        match schema.name == meta::FIRST_DATABASE {
            true if *catalog.acl(object) == Acl::of_public() => {}
            // It begins with another owner and other grants than a new schema.
            true => {
                writer.add_owner(object, &name);
                writer.add_all_grants(object, &name);
            }
            false => writer.add_object(object, &name),
        }
    }
    catalog.databases(tenant.id).for_each(|schema| writer.add_contents(schema));
    for defaults in tenant.postgres.iter().flat_map(|mode| &mode.default_privileges) {
        let schema = defaults.schema.map(|id| catalog.database_by_id(id));
        if !matches!(schema, Some(None)) {
            writer.add_defaults(schema.flatten().map(AsRef::as_ref), defaults.kind, &defaults.acl);
        }
    }
    writer.lines
}

impl GrantWriter<'_> {
    fn add_contents(&mut self, schema: &Database) {
        let catalog = self.catalog;
        let full = |name: String| quoting::dotted(&[schema.name.clone(), name]);
        for function in functions(schema) {
            self.add_object(function.securable(), &format!("ROUTINE {}", function.signature()));
        }
        for object in catalog.securables(schema) {
            match (object, catalog.name_of(object)) {
                (_, Some(SecurableName::Type(_, name))) => {
                    self.add_object(object, &format!("TYPE {}", full(name)));
                }
                (Securable::Relation(id), Some(SecurableName::Relation(_, name))) => {
                    self.add_relation(id, &full(name));
                }
                _ => {}
            }
        }
        // These have their owners only now, through their tables.
        for sequence in catalog.relations(schema.id) {
            if sequence.sequence().is_some_and(|own| own.owner.is_some()) {
                let name = format!("SEQUENCE {}", full(sequence.name.clone()));
                self.add_grants(Securable::Relation(sequence.id), &name);
            }
        }
    }

    fn add_relation(&mut self, id: TableId, name: &str) {
        let (catalog, object) = (self.catalog, Securable::Relation(id));
        if catalog.owned_with(id).is_some_and(|main| main != id) {
            return;
        }
        // The definition of a continuous view has its policies.
        if let Some(rows) = catalog.row_security(id).filter(|_| catalog.view_by_id(id).is_none()) {
            let names = rows.policies.iter().map(|policy| quoting::name(&policy.name));
            self.lines.extend(names.map(|own| format!("DROP POLICY IF EXISTS {own} ON {name}")));
            self.lines.extend(policies::statements(catalog, id));
        }
        let kind = catalog.kind_of(object).name().to_uppercase();
        self.add_object(object, &format!("{kind} {name}"));
    }

    /// `name` begins with the kind of the object. What the first user owns stays with whoever restores.
    fn add_object(&mut self, object: Securable, name: &str) {
        if self.catalog.acl(object).owner != FIRST_USER_ID {
            self.add_owner(object, name);
        }
        self.add_grants(object, name);
    }

    fn add_owner(&mut self, object: Securable, name: &str) {
        let owner = self.owner_name(self.catalog.acl(object).owner);
        self.lines.push(format!("ALTER {name} OWNER TO {owner}"));
    }

    fn add_grants(&mut self, object: Securable, name: &str) {
        let (acl, kind) = (self.catalog.acl(object), self.catalog.kind_of(object));
        let usual = Acl::new(kind, acl.owner).items;
        match acl.items.starts_with(&usual) {
            true => self.add_items(object, name, usual.len()),
            false => self.add_all_grants(object, name),
        }
    }

    fn add_all_grants(&mut self, object: Securable, name: &str) {
        let (acl, kind) = (self.catalog.acl(object), self.catalog.kind_of(object));
        let holders = self.first_holders(kind, acl.owner);
        self.lines.push(format!("REVOKE ALL ON {name} FROM {holders} CASCADE"));
        self.add_items(object, name, 0);
    }

    /// Adds the grants of a list, without so many at its start.
    fn add_items(&mut self, object: Securable, name: &str, skipped_count: usize) {
        let (acl, kind) = (self.catalog.acl(object), self.catalog.kind_of(object));
        let (skipped, listed) = acl.items.split_at(skipped_count);
        let own = in_order(listed, acl.owner, skipped).into_iter().map(|item| (None, item));
        let of_columns = acl.columns.iter().flat_map(|(name, items)| {
            in_order(items, acl.owner, &acl.items).into_iter().map(move |item| (Some(name), item))
        });
        for (column, item) in own.chain(of_columns) {
            let column = column.map(|name| format!(" ({})", quoting::name(name)));
            let grants = self.grants(&item, (kind, acl.owner), &column.unwrap_or_default(), name);
            // An administrator grants in the name of the owner.
            match self.users.heir(item.grantor).filter(|_| item.grantor != acl.owner) {
                Some(grantor) if !grants.is_empty() => {
                    self.lines.push(format!("SET ROLE {}", quoting::name(&grantor.name)));
                    self.lines.extend(grants);
                    self.lines.push("RESET ROLE".to_owned());
                }
                _ => self.lines.extend(grants),
            }
        }
    }

    fn add_defaults(&mut self, schema: Option<&Database>, kind: SecurableKind, acl: &Acl) {
        let within = schema.map(|one| format!(" IN SCHEMA {}", quoting::name(&one.name)));
        let (owner, within) = (self.owner_name(acl.owner), within.unwrap_or_default());
        let objects = format!("{}S", kind.name().to_uppercase());
        let holders = self.first_holders(kind, acl.owner);
        let revoke = schema.is_none().then(|| format!("REVOKE ALL ON {objects} FROM {holders}"));
        let grants =
            acl.items.iter().flat_map(|item| self.grants(item, (kind, acl.owner), "", &objects));
        let changes: Vec<_> = revoke.into_iter().chain(grants).collect();
        let line = |change| format!("ALTER DEFAULT PRIVILEGES FOR ROLE {owner}{within} {change}");
        self.lines.extend(changes.into_iter().map(line));
    }

    /// Returns the GRANT of the privileges without the grant option, and that of the others.
    fn grants(
        &self,
        item: &AclItem,
        (kind, owner): (SecurableKind, UserId),
        column: &str,
        objects: &str,
    ) -> Vec<String> {
        let grantee = match item.grantee {
            PUBLIC_ROLE => Some("PUBLIC".to_owned()),
            role if role == owner => Some(self.owner_name(owner)),
            role => self.users.name(role),
        };
        let Some(grantee) = grantee else { return Vec::new() };
        let line = |(privileges, place, option): (Privileges, &str, &str)| {
            let names: Vec<_> =
                privileges.each().map(|(.., name)| format!("{name}{column}")).collect();
            let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
            Some(format!("GRANT {names} ON {place}{objects} TO {grantee}{option}"))
        };
        let has_relations = matches!(kind, SecurableKind::Schema | SecurableKind::Database);
        let shared = if has_relations { item.privileges.on_relations() } else { Privileges::NONE };
        let level =
            [Level::Read, Level::Write].into_iter().find(|it| it.on(kind) == item.privileges);
        if let Some(level) = level.filter(|_| has_relations && item.options.is_empty()) {
            return vec![format!("GRANT {} ON {objects} TO {grantee}", level.sql())];
        }
        let parts = [
            (item.privileges - item.options - shared, "", ""),
            (item.options, "", " WITH GRANT OPTION"),
            (shared, "ALL RELATIONS IN ", ""),
        ];
        parts.into_iter().filter_map(line).collect()
    }

    /// Returns the roles that have privileges on a new object, and can lose them.
    fn first_holders(&self, kind: SecurableKind, owner: UserId) -> String {
        let public = if kind == SecurableKind::Type { "" } else { "PUBLIC, " };
        format!("{public}{}", self.owner_name(owner))
    }

    /// The first user takes the place of an administrator that the dump leaves out.
    fn owner_name(&self, owner: UserId) -> String {
        self.users.name(owner).unwrap_or_else(|| quoting::name(FIRST_USER))
    }
}

/// Splits and orders grants so that each follows the one that gives its grantor the option.
fn in_order(items: &[AclItem], owner: UserId, earlier: &[AclItem]) -> Vec<AclItem> {
    let mut given = Acl { items: earlier.to_vec(), ..Acl::empty(owner) };
    let (mut ordered, mut waiting) = (Vec::new(), items.to_vec());
    loop {
        let ordered_count = ordered.len();
        for item in &mut waiting {
            let ready = given.grantable_by(&[item.grantor], item.privileges);
            if !ready.is_empty() {
                let part = AclItem { privileges: ready, options: item.options & ready, ..*item };
                given.add(part);
                ordered.push(part);
                (item.privileges, item.options) = (item.privileges - ready, item.options - ready);
            }
        }
        waiting.retain(|item| !item.privileges.is_empty());
        if ordered.len() == ordered_count {
            // Their grantors have the option through another role.
            ordered.extend(waiting);
            return ordered;
        }
    }
}
