//! OWNER TO, REASSIGN OWNED and DROP OWNED.

use meta::{
    AclChange, AclCommand, AclItem, Catalog, Command, InstanceCommand, Level, ModeChange,
    Privileges, Securable, SecurableKind, SecurableName,
};
use model::sqlstate::DEPENDENT_OBJECTS_STILL_EXIST;
use model::{TenantId, UserId};
use runtime::access::postgres::{Actor, denied};
use sql::fragment::Fragment;
use sql::statement::Statement;
use sql::statement::postgres::RoleName;
use sql::statement::routines::{RoutineStatement, Signature};
use values::error::{Error, Result};

use super::Draft;

impl Draft<'_> {
    pub(super) fn alter_owner(&mut self, object: Securable, role: &RoleName) -> Result<()> {
        let to = if matches!(object, Securable::Database(_)) {
            self.admitted(role)?
        } else {
            self.grantee(role)?
        };
        // Those dumps call the first user the owner of everything, and name that of a view in a note.
        if to == meta::FIRST_USER_ID && self.session.restores_old_dump() {
            return Ok(());
        }
        if let Securable::Relation(id) = object {
            self.actor.check_owns(object)?;
            if let Some(main) = self.catalog.owned_with(id).map(Securable::Relation)
                && self.catalog.acl(main).owner != to
            {
                let [own, main] = [object, main].map(|one| self.catalog.describe_securable(one));
                return Err(Error::unsupported(format!("another owner of {own}"))
                    .hint(format!("it belongs to {main}: change that")));
            }
        }
        self.give(object, to, true)
    }

    pub(super) fn reassign(&mut self, from: &[RoleName], to: &RoleName) -> Result<()> {
        let (from, to) = (self.own_roles(from)?, self.own_roles(std::slice::from_ref(to))?[0]);
        self.actor.check_member(to)?;
        let mut all = owned(self.catalog, self.tenant, &from);
        all.extend(self.databases().filter(|one| from.contains(&self.catalog.acl(*one).owner)));
        self.commands.extend(crate::timescale::jobs::reassigned(self.session, &from, to));
        all.into_iter().try_for_each(|object| self.give(object, to, false))
    }

    pub(super) async fn drop_owned(mut self, roles: &[RoleName], cascade: bool) -> Result<()> {
        let (roles, catalog, session) = (self.own_roles(roles)?, self.catalog, self.session);
        let inner = catalog.databases(self.tenant).flat_map(|schema| catalog.securables(schema));
        let all: Vec<_> = inner.chain(self.databases()).collect();
        for object in all {
            let acl = catalog.acl(object);
            let given = acl
                .items
                .iter()
                .filter(|item| roles.contains(&item.grantee) && item.grantee != acl.owner);
            self.change_acl(object, given.copied().map(AclChange::RevokeCascade).collect())?;
            let of_columns = acl.columns.iter().flat_map(|(column, items)| {
                let given = items.iter().filter(|item| roles.contains(&item.grantee));
                given.map(|item| (column.clone(), AclChange::RevokeCascade(*item)))
            });
            self.change_columns(object, of_columns.collect())?;
            if let (Securable::Relation(id), false) = (object, roles.contains(&acl.owner)) {
                self.leave_policies(id, &roles);
            }
        }
        for role in &roles {
            self.commands.push(Command::Instance(InstanceCommand::Alter(
                self.tenant,
                ModeChange::ForgetDefaults(*role),
            )));
        }
        // Its objects may depend on each other. Each round drops at least one.
        let mut left = owned(catalog, self.tenant, &roles);
        let revocations = std::mem::take(&mut self.commands);
        while !left.is_empty() {
            let mut refusal = None;
            for statement in drops(&session.catalog(), &left, cascade)? {
                let outcome = match &statement {
                    Statement::Definition(definition) => {
                        crate::ddl::define(session, definition).await
                    }
                    Statement::Routine(own) => crate::functions::run(session, own, &[]).await,
                    _ => Err(Error::internal("a DROP was expected")),
                };
                match outcome {
                    Err(error) if error.sqlstate == DEPENDENT_OBJECTS_STILL_EXIST => {
                        refusal = refusal.or(Some(error))
                    }
                    outcome => drop(outcome?),
                }
            }
            let before =
                std::mem::replace(&mut left, owned(&session.catalog(), self.tenant, &roles));
            if left.len() >= before.len() {
                return Err(refusal.unwrap_or_else(|| {
                    catalog::deferred::catalog_conflict("the role has new objects")
                }));
            }
        }
        let after = session.catalog();
        let is_left = |command: &Command| !matches!(command, Command::Acl(name, _) if after.securable(name).is_none());
        session.submit_all(revocations.into_iter().filter(is_left).collect()).await
    }

    /// Changes an owner. With `checks_schema`, the new one must be able to create the object.
    fn give(&mut self, object: Securable, to: UserId, checks_schema: bool) -> Result<()> {
        let (actor, from) = (&self.actor, self.catalog.acl(object).owner);
        if from == to {
            return Ok(());
        }
        actor.check_controls(object)?;
        actor.check_member(to)?;
        match (object, self.catalog.schema_of(object)) {
            (Securable::Schema(_), _) => {
                actor.check_holds(Securable::Database(self.tenant), Privileges::CREATE)?
            }
            _ if self.catalog.user_by_id(to).is_none() => {
                return Err(Error::unsupported(
                    "a predefined role as the owner of anything but a schema",
                ));
            }
            (_, None) if !actor.has(|own| own.creates_databases) => {
                return Err(denied("to change owner of database").hint("this takes CREATEDB"));
            }
            (_, Some(schema)) if checks_schema && !actor.governs() => Actor::of(actor.instance, to)
                .check_holds(Securable::Schema(schema), Privileges::CREATE)?,
            _ => {}
        }
        self.change_owner(object, to);
        Ok(())
    }

    /// Adds the commands that change an owner. The new one takes over the grants to the old one,
    /// except those on all relations of a schema or a tenant, which are no part of owning it.
    pub(super) fn change_owner(&mut self, object: Securable, to: UserId) {
        let Some(name) = self.catalog.name_of(object) else { return };
        let (acl, kind) = (self.catalog.acl(object), self.catalog.kind_of(object));
        let from = acl.owner;
        let to_owner = acl.items.iter().filter(|item| item.grantee == from);
        let held: Privileges = to_owner.map(|item| item.privileges).collect();
        let (mut commands, kept) = (vec![AclCommand::Owner(from, to)], held.on_relations());
        if matches!(object, Securable::Schema(_) | Securable::Database(_)) && !kept.is_empty() {
            let entry = Level::within(held, kind).unwrap_or(Level::Read).on(kind) & kind.all();
            let revoke = AclChange::Revoke(AclItem::plain(from, from, kept));
            let grant = AclChange::Grant(AclItem::plain(from, to, kept | entry));
            commands.insert(0, AclCommand::Change(from, vec![revoke]));
            commands.push(AclCommand::Change(to, vec![grant]));
        }
        self.commands.extend(commands.into_iter().map(|one| Command::Acl(name.clone(), one)));
    }

    /// Finds roles whose privileges the current one has.
    fn own_roles(&self, roles: &[RoleName]) -> Result<Vec<UserId>> {
        let own = |role| {
            let user = self.user(role)?;
            let is_governed = self.actor.governs() && !self.actor.instance.is_superuser(user.id);
            (is_governed || self.actor.inherits(user.id))
                .then_some(user.id)
                .ok_or_else(|| denied(format_args!("for the objects of role \"{}\"", user.name)))
        };
        roles.iter().map(own).collect()
    }

    fn databases(&self) -> impl Iterator<Item = Securable> {
        self.actor.instance.databases().map(|one| Securable::Database(one.id))
    }
}

/// Returns the objects of some roles in a database, without those that go with another.
fn owned(catalog: &Catalog, tenant: TenantId, roles: &[UserId]) -> Vec<Securable> {
    let is_owned = |object: Securable| roles.contains(&catalog.acl(object).owner);
    let follows = |object| matches!(object, Securable::Relation(id) if catalog.owned_with(id).map(Securable::Relation).is_some_and(is_owned));
    let all = catalog.databases(tenant).flat_map(|schema| catalog.securables(schema));
    all.filter(|object| is_owned(*object) && !follows(*object)).collect()
}

/// Returns the statements that drop some objects. Tables go together, because foreign keys may form a circle.
fn drops(catalog: &Catalog, objects: &[Securable], cascade: bool) -> Result<Vec<Statement>> {
    let behavior = Fragment::sql(if cascade { "CASCADE" } else { "RESTRICT" });
    let statement = |kind, names: &Fragment| {
        Fragment::fill("DROP {0} IF EXISTS {1} {2}", &[&Fragment::sql(kind), names, &behavior])
            .statement()
    };
    let (mut all, mut tables) = (Vec::new(), Vec::new());
    for object in objects.iter().copied() {
        let Some(schema) = catalog.schema_of(object).and_then(|id| catalog.database_by_id(id))
        else {
            continue;
        };
        let full = |name: &String| Fragment::dotted([&schema.name, name]);
        match (object, catalog.name_of(object)) {
            (Securable::Relation(id), Some(SecurableName::Relation(_, name))) => {
                match catalog.view_by_id(id) {
                    Some(view) if view.materialized.is_some() || view.snapshot.is_some() => {
                        all.push(statement("MATERIALIZED VIEW", &full(&name))?)
                    }
                    Some(view) if !view.external => all.push(statement("VIEW", &full(&name))?),
                    _ if catalog.kind_of(object) == SecurableKind::Sequence => {
                        all.push(statement("SEQUENCE", &full(&name))?)
                    }
                    _ => tables.push(full(&name)),
                }
            }
            (_, Some(SecurableName::Function(_, name, inputs))) => {
                let functions =
                    vec![Signature { name: vec![schema.name.clone(), name], inputs: Some(inputs) }];
                all.push(Statement::Routine(Box::new(RoutineStatement::Drop {
                    functions,
                    tag: "DROP ROUTINE",
                    if_exists: true,
                    cascade,
                })));
            }
            (_, Some(SecurableName::Type(_, name))) => all.push(statement("TYPE", &full(&name))?),
            (Securable::Schema(_), _) => {
                all.push(statement("SCHEMA", &Fragment::name(&schema.name))?)
            }
            _ => {}
        }
    }
    if !tables.is_empty() {
        all.insert(0, statement("TABLE", &Fragment::join(", ", tables))?);
    }
    Ok(all)
}
