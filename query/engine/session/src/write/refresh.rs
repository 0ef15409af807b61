//! Stores the result of a snapshot's query in the open transaction.
//!
//! Invariant: the query and its functions run with the privileges of the snapshot's owner, and no others.

use std::sync::Arc;

use catalog::settings::SavedSettings;
use catalog::settings::role::Loan;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::time::MICROSECOND_NS;
use model::{TableSchema, UserId, sqlstate};
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::{Refill, RowSource};

use crate::planning;
use crate::state::Session;
use crate::state::loans::Borrowing;
use crate::write::ordinary::Writing;

/// While it lives, a session has the zone of a snapshot. Then it gets all its settings back.
pub struct InZone<'a>(&'a Session, SavedSettings);

impl<'a> InZone<'a> {
    /// Sets a zone, if there is one. `+02:00` is ahead of UTC.
    ///
    /// # Errors
    /// 22023 for an unknown zone.
    pub fn begin(session: &'a Session, zone: Option<&str>) -> Result<Self> {
        let guard = Self(session, session.settings.lock().save());
        if let Some(zone) = zone {
            session.set("TimeZone", Some(&values::time_zone::iso_zone_setting(zone)))?;
        }
        Ok(guard)
    }
}

impl Drop for InZone<'_> {
    fn drop(&mut self) {
        self.0.settings.lock().restore(&self.1);
    }
}

/// The session that runs the query of a snapshot.
pub struct Reader {
    /// That of the statement, or a new one of the owner.
    pub session: Arc<Session>,
    /// The owner that the statement's session acts as, and the error of each call of a user's
    /// function, which could leave objects in that session.
    borrowed: Option<(UserId, Error)>,
}

impl Reader {
    /// Returns that of a snapshot with some owner.
    ///
    /// # Errors
    /// 25001 if it needs another session, which would miss the changes of the open transaction.
    pub fn of(session: &Arc<Session>, name: &str, owner: Option<UserId>) -> Result<Self> {
        let Some(owner) = owner.filter(|owner| *owner != session.identity().user) else {
            return Ok(Self { session: Arc::clone(session), borrowed: None });
        };
        let catalog = session.catalog();
        let owner = catalog.user_by_id(owner).ok_or_else(|| {
            let message = format!("the owner of materialized view \"{name}\" was dropped");
            Error::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
                .hint("drop the view, and create it again")
        })?;
        if !session.has_changes() {
            return Ok(Self { session: session.for_functions_of(owner)?, borrowed: None });
        }
        let message = format!(
            "only its owner can fill materialized view \"{name}\" after changes in the same transaction"
        );
        let error = Error::new(sqlstate::ACTIVE_SQL_TRANSACTION, message)
            .hint("it calls a user's function: COMMIT first, or SET ROLE to its owner");
        Ok(Self { session: Arc::clone(session), borrowed: Some((owner.id, error)) })
    }

    /// Gives its session the privileges of the owner, until the result is dropped.
    pub fn act_as_owner(&self) -> Option<Borrowing<'_>> {
        let definer = Some(self.borrowed.as_ref()?.0);
        let is_in_routine = self.session.system.loan().is_in_routine;
        Some(self.session.borrow_privileges(Loan { definer, is_in_routine, ..Loan::default() }))
    }
}

/// Replaces the rows of a table by those of a query in a session, or by none. Returns their number.
pub fn store<'a>(
    session: &'a Arc<Session>,
    table: &'a TableSchema,
    how: Refill,
    query: Option<(&'a Reader, &'a Statement)>,
) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        let writing = Writing::of(session);
        let ctx = writing.context()?;
        let outcome = match query {
            Some((Reader { session: reader, borrowed }, query)) => {
                let source: &RowSource<'_> = &move || {
                    Box::pin(async move {
                        let _limited = reader.pause_maintenance();
                        let rows = planning::query(reader, query, &[]).await?;
                        Ok(warning_of_nanoseconds(session, &table.name, rows))
                    })
                };
                let runner = borrowed.as_ref().map_or(Ok(reader), |(_, error)| Err(error));
                reader
                    .serving_calls_in(runner, writer::refill(&ctx, table, how, Some(source)))
                    .await?
            }
            None => writer::refill(&ctx, table, how, None).await?,
        };
        let submitted = session.submit_all(outcome.commands).await;
        submitted.map(|()| outcome.count).map_err(|error| match error.sqlstate {
            sqlstate::OBJECT_IN_USE => catalog::deferred::catalog_conflict(error),
            _ => error,
        })
    })
}

/// Passes rows on, and warns if an ordinary table has to round their times.
fn warning_of_nanoseconds(
    session: &Arc<Session>,
    view: &str,
    rows: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    let has_nanoseconds = |values: &ArrayRef| {
        let mut times =
            values.as_primitive_opt::<TimestampNanosecondType>().into_iter().flatten().flatten();
        times.any(|ns| ns % MICROSECOND_NS != 0 && ns != i64::MIN && ns != i64::MAX)
    };
    let (session, schema) = (Arc::clone(session), rows.schema());
    let message = format!("materialized view \"{view}\" rounds its times to microseconds");
    let rows = rows.inspect_ok(move |batch| {
        if batch.columns().iter().any(has_nanoseconds) {
            session.warn_once(message.clone());
        }
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
