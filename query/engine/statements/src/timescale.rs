//! TimescaleDB's extension and functions. What CnosDB has no use for is accepted, and says so.
//!
//! | module     | holds                                                          |
//! |------------|----------------------------------------------------------------|
//! | `calls`    | where a function may run, which module answers, and its rows   |
//! | `tables`   | the functions that make and change hypertables                 |
//! | `dimensions` | `by_range`, `by_hash`, and the dimensions beside the time    |
//! | `aggregates` | which options and queries a continuous aggregate takes       |
//! | `sizes`    | the functions that tell sizes and counts                       |
//! | `policies` | adding, removing and running policies                          |
//! | `ages`     | which ages the policies of compression and refresh take        |
//! | `jobs`     | `add_job`, `alter_job`, `delete_job` and `run_job`             |
//! | `runs`     | the scheduled run of a job, and when the next one is due       |
//! | `dump`     | jobs in dumps                                                  |

pub(crate) mod ages;
pub(crate) mod aggregates;
pub(crate) mod calls;
mod dimensions;
pub(crate) mod dump;
pub(crate) mod jobs;
mod policies;
pub mod runs;
mod sizes;
mod tables;

use meta::{Command, TenantChange};
use model::{UserId, sqlstate};
use runtime::access::Need;
use runtime::access::postgres::Actor;
use session::Session;
use session::state::notice::Notice;
use sql::statement::timescale::Timescale;
use values::error::{Error, Result};

use crate::ddl::skip;
use crate::output::Output;

pub(crate) async fn run(session: &Session, statement: Timescale) -> Result<Output> {
    session.check(Need::See)?;
    match statement {
        Timescale::CreateExtension { if_not_exists } => {
            create_extension(session, if_not_exists).await
        }
        Timescale::DropExtension { if_exists } => drop_extension(session, if_exists).await,
    }
}

/// Returns whether the session's user is a role, or inherits its privileges.
pub(crate) fn has_privileges_of(session: &Session, role: UserId) -> bool {
    let (catalog, who) = (session.catalog(), session.identity());
    let inherits = |instance| Actor::of(instance, who.user).inherits(role);
    who.user == role || catalog.instance(who.tenant).is_some_and(inherits)
}

fn has_extension(session: &Session) -> bool {
    session.catalog().tenant_by_id(session.identity().tenant).is_some_and(|one| one.has_timescale)
}

async fn create_extension(session: &Session, if_not_exists: bool) -> Result<Output> {
    const TAG: &str = "CREATE EXTENSION";
    match has_extension(session) {
        true if if_not_exists => {
            return Ok(skip(session, "extension", "timescaledb", "already exists", TAG));
        }
        true => {
            return Err(Error::new(
                sqlstate::DUPLICATE_OBJECT,
                "extension \"timescaledb\" already exists",
            ));
        }
        // Migrations begin with it, and need nothing of it.
        false if if_not_exists && session.check(Need::Extend).is_err() => {
            let reason = "works without it, and only an owner of the tenant can list it";
            return Ok(skip(session, "extension", "timescaledb", reason, TAG));
        }
        false => set_extension(session, true).await?,
    }
    session.notice(Notice::plain(
        "CnosDB implements the interface of TimescaleDB itself, in one version",
    ));
    Ok(Output::Done(TAG))
}

async fn drop_extension(session: &Session, if_exists: bool) -> Result<Output> {
    const TAG: &str = "DROP EXTENSION";
    match has_extension(session) {
        false if if_exists => Ok(skip(session, "extension", "timescaledb", "does not exist", TAG)),
        false => {
            Err(Error::new(sqlstate::UNDEFINED_OBJECT, "extension \"timescaledb\" does not exist"))
        }
        true => set_extension(session, false).await.map(|()| Output::Done(TAG)),
    }
}

async fn set_extension(session: &Session, is_created: bool) -> Result<()> {
    session.check(Need::Extend)?;
    let (tenant, change) = (session.identity().tenant, TenantChange::Timescale(is_created));
    session.submit_all(vec![Command::AlterTenant { tenant, change }]).await
}
