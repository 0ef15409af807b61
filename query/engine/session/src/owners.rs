//! Who owns what a session creates. A view, a schedule or a publication works with the privileges of its owner.

use model::{UserId, sqlstate};
use runtime::access::Need;
use values::error::{Error, Result};

use crate::state::Session;

/// The setting with which an administrator creates objects for another user, as a restore does.
pub const OWNER_SETTING: &str = "cnosdb.owner";

impl Session {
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
        if named != Some(own) {
            self.check(Need::Administer)?;
        }
        named.ok_or_else(|| {
            let message = format!("user \"{name}\" of {OWNER_SETTING} does not exist");
            Error::new(sqlstate::UNDEFINED_OBJECT, message).hint("create the user first")
        })
    }
}
