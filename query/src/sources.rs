//! The tasks of sources, and of subscriptions that read another database.
//!
//! While two nodes run the same one, the claim of the position lets only one commit.

mod broker;
mod changes;
mod clock;
mod debezium;
mod documents;
mod lines;
mod rows;
pub(crate) mod subscriptions;

use std::sync::Arc;

use connectors::{Source, System};
use feeds::definition::Subscription;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, Schedule, ScheduleKind};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use statements::sources::run::{SourceRun, record_error};
use values::error::{Error, Result};

use statements::supervision::owner_session;

/// Returns the tasks of the sources and subscriptions that are enabled.
pub(crate) fn due(catalog: &Catalog) -> Vec<Arc<dyn Task>> {
    let mut all = Vec::from_iter(subscriptions::orphans(catalog));
    let records = catalog.sources().chain(catalog.subscriptions());
    for record in records.filter(|one| !catalog.is_paused(one)) {
        let definition = &record.definition;
        // Nodes of all releases must choose the node by the same text.
        let place = |number: i64| Place::OneNode(format!("{} {number}", definition.name));
        if definition.kind == ScheduleKind::Subscription {
            if let Some(one) = Subscription::of(definition).ok().filter(Subscription::is_enabled) {
                all.extend(subscriptions::routes(record, &one, &place(one.id.cast_signed())));
            }
        } else if let Some(source) =
            Source::decode(&definition.text).ok().filter(|one| one.is_enabled)
        {
            all.push(Arc::new(SourceTask {
                record: Arc::clone(record),
                place: place(source.created_ns),
            }));
        }
    }
    all
}

struct SourceTask {
    record: Arc<Schedule>,
    place: Place,
}

impl Task for SourceTask {
    fn key(&self) -> String {
        format!("source {}", self.record.id)
    }

    fn place(&self) -> Place {
        self.place.clone()
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (record, mut claimed) = (&self.record, None);
            let reading = async {
                let session = task_session(&attempt.runtime, record)?;
                read(claimed.insert(SourceRun::claim(session, record).await?), record).await
            };
            let outcome = attempt.until_stopped(reading.boxed()).await;
            if let Some(run) = claimed {
                run.session.roll_back().await;
                if run.has_stored() {
                    attempt.note_progress();
                }
            }
            outcome
        })
    }

    fn report<'a>(
        &'a self,
        runtime: &'a QueryRuntime,
        error: Option<&'a Error>,
    ) -> BoxFuture<'a, ()> {
        record_error(runtime, self.record.id, error).boxed()
    }

    fn forget(&self, runtime: &QueryRuntime) {
        runtime.sources().forget(self.record.id);
    }
}

fn task_session(runtime: &Arc<QueryRuntime>, record: &Schedule) -> Result<Arc<Session>> {
    let session = Arc::new(owner_session(runtime, &record.definition)?);
    session.set("statement_timeout", Some("0"))?;
    Ok(session)
}

/// Reads until something fails.
fn read<'a>(run: &'a SourceRun, record: &'a Schedule) -> BoxFuture<'a, Result<()>> {
    match run.connection.system {
        System::Postgres => statements::moving_in::follow(run),
        _ => broker::read(run, record).boxed(),
    }
}
