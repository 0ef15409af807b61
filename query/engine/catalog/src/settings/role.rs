//! The setting `role`, which privileges are checked by without a lock on the settings.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use runtime::access::Identity;
use runtime::access::assumed_role::{RoleKey, acts_as_admin, check_may_assume};
use values::error::{Error, Result};

use crate::SystemCatalog;
use crate::settings::Settings;

pub(super) const ROLE: &str = "role";
pub(super) const IS_SUPERUSER: &str = "is_superuser";

/// The role that a session has assumed.
#[derive(Debug, Default)]
pub(crate) struct CurrentRole(AtomicU64);

impl CurrentRole {
    pub(crate) fn get(&self) -> Option<RoleKey> {
        NonZeroU64::new(self.0.load(Ordering::Acquire)).map(RoleKey)
    }
}

impl Settings {
    /// Lets SET ROLE change the privileges of the session that a catalog belongs to.
    pub fn belong_to(&mut self, system: &Arc<SystemCatalog>) {
        self.system = Arc::downgrade(system);
    }

    /// Returns the name that SET ROLE has chosen.
    pub fn role(&self) -> Option<&str> {
        self.changed.get(ROLE).map(String::as_str)
    }

    /// Returns the value of `is_superuser` after SET ROLE.
    pub(super) fn superuser_of_role(&self) -> Option<&'static str> {
        let (role, system) = (Some(RoleKey::of(self.role()?)), self.system.upgrade()?);
        let is_admin = acts_as_admin(&system.catalog(), Identity { role, ..system.identity });
        Some(if is_admin { "on" } else { "off" })
    }

    pub(super) fn check_role(&self, name: &str) -> Result<()> {
        let system = self
            .system
            .upgrade()
            .ok_or_else(|| Error::new("42501", "permission denied to set role"))?;
        check_may_assume(&system.catalog(), system.identity, name)
    }

    /// Must follow whatever may change the setting.
    pub(super) fn publish_role(&self) {
        if let Some(system) = Weak::upgrade(&self.system) {
            system
                .role
                .0
                .store(self.role().map_or(0, |name| RoleKey::of(name).0.get()), Ordering::Release);
        }
    }
}
