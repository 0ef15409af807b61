//! Placement policies: on which nodes replicas may be.

use meta::{Catalog, Command, PlacementPolicy, PlacementTerms};
use values::error::{Error, Result, nearest};

use crate::ddl::skip;
use crate::ddl::submit;
use crate::output::Output;
use catalog::descriptions::policy_in_words;
use runtime::access::Need;
use session::Session;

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

pub(crate) fn policy_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::Administer)?;
    let catalog = session.catalog();
    Ok(catalog.policies().map(|policy| policy_in_words(&catalog, policy)).collect())
}

pub(crate) async fn create_policy(
    session: &Session,
    name: &str,
    if_not_exists: bool,
    terms: &PlacementTerms,
) -> Result<Output> {
    const TAG: &str = "CREATE PLACEMENT POLICY";
    if if_not_exists && session.catalog().policy(name).is_some() {
        return Ok(skip(session, "placement policy", name, "already exists", TAG));
    }
    let command = Command::CreatePolicy { name: name.to_owned(), terms: terms.clone() };
    submit(session, command, TAG).await
}

pub(crate) async fn alter_policy(
    session: &Session,
    name: &str,
    if_exists: bool,
    terms: &PlacementTerms,
) -> Result<Output> {
    const TAG: &str = "ALTER PLACEMENT POLICY";
    let found = policy_of(&session.catalog(), name).map(|policy| policy.id);
    match found {
        Ok(policy) => {
            submit(session, Command::AlterPolicy { policy, terms: terms.clone() }, TAG).await
        }
        Err(_) if if_exists => Ok(skip(session, "placement policy", name, "does not exist", TAG)),
        Err(error) => Err(error),
    }
}

pub(crate) async fn drop_policy(session: &Session, name: &str, if_exists: bool) -> Result<Output> {
    const TAG: &str = "DROP PLACEMENT POLICY";
    let found = policy_of(&session.catalog(), name).map(|policy| policy.id);
    match found {
        Ok(policy) => submit(session, Command::DropPolicy { policy }, TAG).await,
        Err(_) if if_exists => Ok(skip(session, "placement policy", name, "does not exist", TAG)),
        Err(error) => Err(error),
    }
}
