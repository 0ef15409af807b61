//! Who owns what a session creates. A view, a schedule or a publication works with the privileges of its owner.

use meta::{AclCommand, AlterTable, Catalog, Command, Securable, View, ViewChange};
use model::{DatabaseId, TableId, UserId, sqlstate};
use runtime::access::Need;
use values::error::{Error, Result};

use crate::state::Session;

/// The setting with which an administrator creates objects for another user, as a restore does.
pub const OWNER_SETTING: &str = "cnosdb.owner";

impl Session {
    /// In PostgreSQL mode, follows each command that creates an object by one that gives it its owner.
    pub(crate) fn with_owners(&self, commands: Vec<Command>) -> Result<Vec<Command>> {
        if !self.is_postgres_mode() {
            return Ok(commands);
        }
        let mut all = Vec::with_capacity(commands.len());
        for command in commands {
            self.check_owns_partner(&command)?;
            let created = command.created();
            all.push(command);
            if let Some(object) = created {
                all.push(Command::Acl(object, AclCommand::Adopt(self.new_owner()?)));
            }
        }
        Ok(all)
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

    /// Returns the owner of a relation, if the tenant is in PostgreSQL mode.
    pub fn owner_of(&self, relation: TableId) -> Option<UserId> {
        self.is_postgres_mode().then(|| self.catalog().acl(Securable::Relation(relation)).owner)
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
        let named = self.catalog().user(&name).map(|user| user.id);
        if self.is_postgres_mode() {
            return Err(Error::unsupported(format!("{OWNER_SETTING} in PostgreSQL mode"))
                .hint("use SET ROLE"));
        }
        if named != Some(own) {
            self.check(Need::Administer)?;
        }
        named.ok_or_else(|| {
            let message = format!("user \"{name}\" of {OWNER_SETTING} does not exist");
            Error::new(sqlstate::UNDEFINED_OBJECT, message).hint("create the user first")
        })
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
