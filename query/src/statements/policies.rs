//! Placement policies: on which nodes replicas may be.

use meta::{Catalog, Command, PlacementPolicy, PlacementTerms};
use values::error::{Error, Result, nearest};

use crate::session::Session;
use crate::statements::output::Output;
use instance::access::Need;
use instance::catalog::descriptions::policy_in_words;

/// Returns a placement policy by its name.
pub(crate) fn policy_of<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a PlacementPolicy> {
    catalog.policy(name).map(AsRef::as_ref).ok_or_else(|| {
        let error = Error::new("42704", format!("placement policy \"{name}\" does not exist"));
        match nearest(name, catalog.policies().map(|policy| policy.name.as_str())) {
            Some(near) => error.hint(format!("perhaps you meant {near}")),
            None => error,
        }
    })
}

impl Session {
    pub(crate) fn policy_lines(&self) -> Result<Vec<Vec<String>>> {
        self.check(Need::Administer)?;
        let catalog = self.catalog();
        Ok(catalog.policies().map(|policy| policy_in_words(&catalog, policy)).collect())
    }

    pub(crate) async fn create_policy(
        &self,
        name: &str,
        if_not_exists: bool,
        terms: &PlacementTerms,
    ) -> Result<Output> {
        const TAG: &str = "CREATE PLACEMENT POLICY";
        if if_not_exists && self.catalog().policy(name).is_some() {
            return Ok(self.skip("placement policy", name, "already exists", TAG));
        }
        let command = Command::CreatePolicy { name: name.to_owned(), terms: terms.clone() };
        self.submit(command, TAG).await
    }

    pub(crate) async fn alter_policy(
        &self,
        name: &str,
        if_exists: bool,
        terms: &PlacementTerms,
    ) -> Result<Output> {
        const TAG: &str = "ALTER PLACEMENT POLICY";
        let found = policy_of(&self.catalog(), name).map(|policy| policy.id);
        match found {
            Ok(policy) => {
                self.submit(Command::AlterPolicy { policy, terms: terms.clone() }, TAG).await
            }
            Err(_) if if_exists => Ok(self.skip("placement policy", name, "does not exist", TAG)),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn drop_policy(&self, name: &str, if_exists: bool) -> Result<Output> {
        const TAG: &str = "DROP PLACEMENT POLICY";
        let found = policy_of(&self.catalog(), name).map(|policy| policy.id);
        match found {
            Ok(policy) => self.submit(Command::DropPolicy { policy }, TAG).await,
            Err(_) if if_exists => Ok(self.skip("placement policy", name, "does not exist", TAG)),
            Err(error) => Err(error),
        }
    }
}
