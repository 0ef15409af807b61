//! Who owns what a session creates. A view, a schedule or a publication works with the privileges of its owner.

use meta::{
    AclCommand, AlterTable, Catalog, Command, InstanceCommand, Privileges, Securable,
    SecurableName, View, ViewChange,
};
use model::{DatabaseId, TableId, TenantId, UserId, sqlstate};
use runtime::access::Need;
use runtime::access::postgres::Actor;
use values::error::{Error, Result};

use crate::state::Session;

/// The setting with which an administrator creates objects for another user, as a restore does.
pub const OWNER_SETTING: &str = "cnosdb.owner";

impl Session {
    /// Follows each command that creates an object by one that gives it its owner.
    pub(crate) fn with_owners(&self, commands: Vec<Command>) -> Result<Vec<Command>> {
        let stored = self.database.meta().catalog();
        let has_old_roles = |id| stored.tenant_by_id(id).is_some_and(|it| it.postgres.is_none());
        let own = self.identity().tenant;
        if commands.iter().filter_map(|one| tenant_of_roles(one, own)).any(has_old_roles) {
            let message = "a change of roles, owners or grants needs all nodes to run this version";
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("upgrade all nodes"));
        }
        // The conversion gives these objects their owners.
        if has_old_roles(own) {
            return Ok(commands);
        }
        let mut all = Vec::with_capacity(commands.len());
        for command in commands {
            self.check_owns_partner(&command)?;
            let created = command.created();
            all.push(command);
            if let Some(name) = created {
                let replaced = self.catalog().securable(&name);
                let owner = self.owner_of_new(&name)?;
                all.push(Command::Acl(name, AclCommand::Adopt(owner)));
                let is_view = |it: &Securable| matches!(it, Securable::Relation(id) if self.catalog().view_by_id(*id).is_some());
                all.extend(replaced.filter(is_view).and_then(|view| self.takeover(view)));
            }
        }
        Ok(all)
    }

    /// Returns the owner of a new object. A table that rows have created belongs to the owner of its schema.
    fn owner_of_new(&self, name: &SecurableName) -> Result<UserId> {
        let (catalog, who) = (self.catalog(), self.identity());
        let (SecurableName::Relation(schema, _), Some(actor)) =
            (name, Actor::acting(&catalog, who))
        else {
            return self.new_owner();
        };
        let schema = Securable::Schema(*schema);
        let held = actor.held(schema);
        if held.contains(Privileges::CREATE) || !held.contains(Privileges::EXTEND) {
            return self.new_owner();
        }
        let owners = [schema, Securable::Database(who.tenant)].map(|one| catalog.acl(one).owner);
        let user = owners.into_iter().find(|owner| catalog.user_by_id(*owner).is_some());
        Ok(user.unwrap_or(meta::FIRST_USER_ID))
    }

    /// Returns the owner of a view or a function once the session has replaced it. Its text runs with
    /// the privileges of its owner, so a role that may only alter it becomes that.
    pub(crate) fn owner_after_change(&self, object: Securable) -> UserId {
        let (catalog, who) = (self.catalog(), self.identity());
        let old = catalog.acl(object).owner;
        let takes_over = Actor::acting(&catalog, who).is_some_and(|actor| {
            !actor.inherits(old)
                && (actor.governs() || actor.held(object).contains(Privileges::ALTER))
        });
        if takes_over { who.user } else { old }
    }

    /// Returns the command that gives a replaced view or function that owner, if it is another.
    pub fn takeover(&self, object: Securable) -> Option<Command> {
        let (catalog, new) = (self.catalog(), self.owner_after_change(object));
        let old = Some(catalog.acl(object).owner).filter(|old| *old != new)?;
        Some(Command::Acl(catalog.name_of(object)?, AclCommand::Owner(old, new)))
    }

    /// A view finds the tables of its expired windows by their names. So whoever gives one of these
    /// names must own the other relation.
    fn check_owns_partner(&self, command: &Command) -> Result<()> {
        let catalog = self.catalog();
        let Some((schema, name)) = name_given(&catalog, command) else {
            return Ok(());
        };
        for prefix in View::TABLE_PREFIXES {
            let view = name.strip_prefix(prefix).and_then(|name| catalog.view(schema, name));
            let table = catalog.relation(schema, &format!("{prefix}{name}"));
            for id in view.map(|one| one.id).into_iter().chain(table.map(|one| one.id)) {
                self.check(Need::Own(schema, Securable::Relation(id)))?;
            }
        }
        Ok(())
    }

    /// Returns the owner of a relation.
    pub fn owner_of(&self, relation: TableId) -> UserId {
        self.catalog().acl(Securable::Relation(relation)).owner
    }

    /// Returns whether the user who logged in governs the tenant, whatever the current role is.
    pub fn login_governs(&self) -> bool {
        let catalog = self.catalog();
        Actor::acting(&catalog, self.system.identity).is_some_and(|actor| actor.governs())
    }

    /// Finds a role of the tenant, or else a user of the server.
    pub fn role_or_user(&self, name: &str) -> Option<UserId> {
        let catalog = self.catalog();
        let role = catalog.instance(self.identity().tenant).and_then(|it| it.role_named(name));
        catalog.user_by_id(role.or_else(|| Some(catalog.user(name)?.id))?).map(|user| user.id)
    }

    /// Returns the owner of an object that the session creates now.
    ///
    /// # Errors
    /// 42501 if [`OWNER_SETTING`] names another user and this one is no administrator; 42704 if it names none.
    pub fn new_owner(&self) -> Result<UserId> {
        let own = self.identity().user;
        let Some(name) = self.own_setting(OWNER_SETTING).filter(|name| !name.is_empty()) else {
            return Ok(own);
        };
        let named = self.role_or_user(&name);
        if named != Some(own) {
            self.check(Need::Administer)?;
        }
        named.ok_or_else(|| {
            let message = format!("user \"{name}\" of {OWNER_SETTING} does not exist");
            Error::new(sqlstate::UNDEFINED_OBJECT, message).hint("create the user first")
        })
    }
}

/// Returns the tenant whose roles, owners or grants a command changes.
fn tenant_of_roles(command: &Command, own: TenantId) -> Option<TenantId> {
    match command {
        Command::Acl(SecurableName::Database(tenant), _)
        | Command::Instance(
            InstanceCommand::Alter(tenant, _)
            | InstanceCommand::AlterRole(tenant, ..)
            | InstanceCommand::CreateRole { tenant, .. },
        ) => Some(*tenant),
        Command::Acl(..) => Some(own),
        _ => None,
    }
}

/// Returns the name of a relation that a command gives, if nothing has it yet.
pub(crate) fn name_given<'a>(
    catalog: &Catalog,
    command: &'a Command,
) -> Option<(DatabaseId, &'a str)> {
    let (database, name) = match command {
        Command::CreateTable { database, name, .. }
        | Command::CreateRelation { database, name, .. }
        | Command::CreateView { database, name, .. }
        | Command::AlterView { database, change: ViewChange::Name(name), .. } => (*database, name),
        Command::AlterTable { table, change: AlterTable::Rename(name) } => {
            (catalog.table_by_id(*table)?.database, name)
        }
        _ => return None,
    };
    let is_free =
        catalog.relation(database, name).is_none() && catalog.view(database, name).is_none();
    is_free.then_some((database, name))
}
