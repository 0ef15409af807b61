//! The settings `role` and `session_authorization`, which privileges are checked by without a lock on the settings.
//!
//! They make the session another user.

use std::sync::{Arc, Weak};

use model::sqlstate::{INSUFFICIENT_PRIVILEGE, INVALID_PARAMETER_VALUE};
use model::{TableId, UserId};
use runtime::access::postgres::{Actor, denied};
use runtime::access::{Identity, acts_as_superuser};
use sql::access_marks::RestrictedWrite;
use values::error::{Error, Result};

use super::{SESSION_USER, Settings};
use crate::SystemCatalog;

pub(super) const ROLE: &str = "role";
const ROW_SECURITY: &str = "row_security";
pub(super) const IS_SUPERUSER: &str = "is_superuser";

/// Whose privileges a session has now, if not those of its login.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CurrentRole {
    user: Option<UserId>,
    pub(crate) loan: Loan,
}

/// The privileges that a part of a statement borrows. No rollback brings them back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loan {
    /// The owner of the SECURITY DEFINER function that runs.
    pub definer: Option<UserId>,
    /// The owner of the table that a foreign key changes, or whose constraints are checked.
    pub table_owner: Option<UserId>,
    /// Whether a function, a procedure or a trigger runs.
    pub is_in_routine: bool,
    /// See [`Identity::target`].
    pub target: Option<TableId>,
    /// The view through which the target is written. Its subqueries read as its owner.
    pub view: Option<TableId>,
    /// The partition that a write of a partitioned table is confined to.
    pub partition: Option<TableId>,
    /// The write whose privileges were checked, and whose binding must apply its restrictions.
    pub restricted: Option<RestrictedWrite>,
    /// See [`Identity::is_maintaining`].
    pub is_maintaining: bool,
}

impl Loan {
    /// Returns the user that the session acts as, if that is borrowed.
    pub fn user(self) -> Option<UserId> {
        self.table_owner.or(self.definer)
    }

    /// Returns it with the privileges to read and write a table.
    #[must_use]
    pub fn with_table(self, table: TableId) -> Self {
        Self { target: Some(table), ..self }
    }

    /// Does [`Self::with_table`] for a partitioned table, whose rows must belong to one partition.
    #[must_use]
    pub fn with_partition(self, table: TableId, partition: TableId) -> Self {
        Self { partition: Some(partition), ..self.with_table(table) }
    }
}

impl CurrentRole {
    pub(crate) fn applied_to(self, login: Identity) -> Identity {
        let user = self.loan.user().or(self.user).unwrap_or(login.user);
        let is_client = login.is_client && user == login.user;
        let is_confined = self.loan.is_in_routine || user != login.user;
        let Loan { target, is_maintaining, .. } = self.loan;
        Identity { user, target, is_client, is_confined, is_maintaining, ..login }
    }
}

impl Settings {
    /// Lets SET ROLE change the privileges of the session that a catalog belongs to.
    pub fn belong_to(&mut self, system: &Arc<SystemCatalog>) {
        self.system = Arc::downgrade(system);
    }

    /// Returns whether policies filter rows. With `row_security = off` they are an error instead.
    pub fn applies_policies(&self) -> bool {
        !self.changed.contains_key(ROW_SECURITY)
            || self.get(ROW_SECURITY).is_ok_and(|value| value == "on")
    }

    /// Returns what `session_user` does.
    pub fn session_user(&self) -> &str {
        self.changed
            .get(SESSION_USER)
            .or_else(|| self.facts.get(SESSION_USER))
            .map_or("", String::as_str)
    }

    /// Returns what `current_user` does.
    pub fn current_user(&self) -> String {
        let definer = self.system.upgrade().and_then(|system| {
            let definer = system.loan().user()?;
            system.catalog().role_name(definer).map(str::to_owned)
        });
        definer
            .or_else(|| self.changed.get(ROLE).cloned())
            .unwrap_or_else(|| self.session_user().to_owned())
    }

    fn chosen(&self) -> Option<&String> {
        self.changed.get(ROLE).or_else(|| self.changed.get(SESSION_USER))
    }

    /// Returns the value of `is_superuser` after SET ROLE.
    pub(super) fn superuser_of_role(&self) -> Option<&'static str> {
        let system = self.chosen().and_then(|_| self.system.upgrade())?;
        Some(if acts_as_superuser(&system.catalog(), system.acting()) { "on" } else { "off" })
    }

    /// Refuses a setting that only superusers may change.
    pub(super) fn check_is_superuser(&self, setting: &str) -> Result<()> {
        let system = self.system.upgrade();
        if system.is_some_and(|system| acts_as_superuser(&system.catalog(), system.acting())) {
            return Ok(());
        }
        let message = format!("permission denied to set parameter \"{setting}\"");
        Err(Error::new(INSUFFICIENT_PRIVILEGE, message))
    }

    /// Checks a change of one of the two settings. Returns the value to be kept.
    pub(super) fn checked_role(
        &mut self,
        setting: &str,
        name: Option<&str>,
    ) -> Result<Option<String>> {
        let system = self.system.upgrade();
        if system.as_ref().is_some_and(|system| system.loan().user().is_some()) {
            let message =
                format!("cannot set parameter \"{setting}\" within security-definer function");
            return Err(Error::new(INSUFFICIENT_PRIVILEGE, message));
        }
        let Some(name) = name else { return Ok(self.reset_value(setting)) };
        let is_role = setting == ROLE;
        let is_own = if is_role {
            ["none", self.session_user()].contains(&name)
        } else {
            self.facts.get(SESSION_USER).is_some_and(|own| own == name)
        };
        if is_own {
            return Ok(None);
        }
        let refusal = || denied(format_args!("to set {} \"{name}\"", setting.replace('_', " ")));
        let system = system.ok_or_else(refusal)?;
        let (catalog, login) = (system.catalog(), system.identity);
        let instance = catalog.instance(login.tenant).ok_or_else(refusal)?;
        runtime::access::check_password(&catalog, login)?;
        let missing =
            || Error::new(INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist"));
        // An administrator also knows the users that have not entered the tenant.
        let logged_in = Actor::of(instance, login.user);
        let knows_all = logged_in.is_admin && logged_in.admits_guests();
        let outsider = || catalog.user(name).filter(|_| knows_all).map(|user| user.id);
        let id = instance.role_named(name).or_else(outsider).ok_or_else(missing)?;
        catalog
            .user_by_id(id)
            .ok_or_else(|| Error::unsupported("SET ROLE to a predefined role"))?;
        let session_user = self.changed.get(SESSION_USER).and_then(|own| self.role_ids.get(own));
        let actor =
            Actor::of(instance, session_user.copied().filter(|_| is_role).unwrap_or(login.user));
        if !((is_role || actor.is_superuser) && actor.is_member(id)) {
            return Err(refusal());
        }
        self.role_ids.insert(name.to_owned(), id);
        Ok(Some(name.to_owned()))
    }

    /// Must follow whatever may change the settings.
    pub(super) fn publish_role(&self) {
        if let Some(system) = Weak::upgrade(&self.system) {
            let mut current = system.role.lock();
            current.user = self.chosen().and_then(|name| self.role_ids.get(name)).copied();
        }
    }
}
