//! One run of a schedule: a statement in a new session of its owner.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Outcome, Run, ScheduleKind};
use runtime::database::QueryRuntime;
use runtime::database::threads::caught;
use runtime::database::usage::Counted;
use session::Session;
use values::error::{Error, Result};

use statements::supervision::{Supervision, owner_session};

/// How long a run may take, unless it is a backup or an Iceberg copy.
const RUN_TIMEOUT: &str = "1h";

/// Does the work of a run.
fn task<'a>(session: &'a Arc<Session>, run: &'a Run) -> BoxFuture<'a, Result<()>> {
    match run.schedule.definition.kind {
        ScheduleKind::Source | ScheduleKind::Subscription | ScheduleKind::Job => {
            async { Err(Error::internal("this kind has no such runs")) }.boxed()
        }
        ScheduleKind::Rule => super::rules::run(session, run).boxed(),
        ScheduleKind::Alert => statements::alerts::run::run(session, run).boxed(),
        ScheduleKind::ContinuousQuery => crate::influxql::continuous::run(session, run).boxed(),
        ScheduleKind::Retention => statements::expiry::apply_retention(session),
        ScheduleKind::Refresh => statements::snapshots::run_scheduled(session, &run.schedule),
        ScheduleKind::Iceberg => statements::iceberg::run_scheduled(session, &run.schedule).boxed(),
        ScheduleKind::Backup => statements::backups::scheduled::run(session, &run.schedule).boxed(),
    }
}

pub(super) async fn outcome_of(database: &Arc<QueryRuntime>, run: &Run) -> Outcome {
    if run.schedule.job.is_some() {
        // The job records how its run went. An error means that the catalog took no record.
        let recorded = statements::timescale::runs::run_due(database, &run.schedule).await;
        return recorded
            .map_or_else(|error| Outcome::Interrupted(error.message), |()| Outcome::Done);
    }
    let Err(error) = caught(supervised(database, run)).await else { return Outcome::Done };
    let message = format!("{}: {}", error.sqlstate, error.message);
    // Nodes, stores and room on disks come back; a limit that a run exceeds does not pass.
    let may_pass = ["08", "40", "55P03", "57P03", "53000", "53100", "58030"];
    match may_pass.iter().any(|class| error.sqlstate.starts_with(class)) {
        true => Outcome::Interrupted(message),
        false => Outcome::Failed(message),
    }
}

async fn supervised(database: &Arc<QueryRuntime>, run: &Run) -> Result<()> {
    let definition = &run.schedule.definition;
    let session = Arc::new(owner_session(database, definition)?);
    let timeout = if definition.kind.runs_long() { "0" } else { RUN_TIMEOUT };
    session.set("statement_timeout", Some(timeout))?;
    let text = format!("{} {}", definition.kind.name(), definition.name);
    let supervision = Supervision::begin(&session, "SCHEDULE", text)?;
    supervision.run(Some(Counted::Queries), task(&session, run)).await
}
