//! Runs an INSERT, UPDATE or DELETE as a client has written it.
//!
//! Its name may mean a table, a partition, a view, or the downsampled states of a table. A [`Route`] has that
//! decision, and the outcome of the checks of privileges. A statement keeps it for as long as its context lasts.

use std::sync::Arc;

use cluster::census::Activity;
use datafusion::common::ScalarValue;
use meta::View;
use model::TableSchema;
use runtime::database::session_memory::Lease;
use session::Session;
use session::state::context::ContextCell;
use session::write;
use session::write::implied_time::ImpliedTime;
use session::write::privileges::Permit;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::Batch;

use crate::output::{self, Output};
use crate::sealing::deletion::{ViewDelete, warn_of_sealed_windows};
use crate::sealing::pruning::{prune, views_keeping_pruned};
use crate::{cursors, downsampled, table_locks, transaction, views};

/// The way from a write to its table.
pub(crate) struct Route {
    /// The table that it locks as a writer.
    pub(crate) locked: Option<Arc<TableSchema>>,
    /// The statement that runs instead, if it names a view or a partition, or a hypertable after ONLY.
    rewritten: Option<Statement>,
    permit: Permit,
    branch: Branch,
    /// The memory of `rewritten`, if the route is kept.
    memory: Option<Lease>,
}

/// The code that takes a write.
enum Branch {
    /// The writer does. A DELETE may first have to seal some views.
    Table { table: Arc<TableSchema>, keeping_views: Vec<Arc<View>> },
    /// The name is like that of the downsampled states of a table.
    Downsampled(Vec<String>),
    /// No table has the name. Only a DELETE of the sealed windows of a view can succeed.
    NoTable,
}

/// Runs a write, for all rows of a batch if there is one.
pub(crate) async fn run(
    session: &Arc<Session>,
    written: &Statement,
    params: &[ScalarValue],
    batch: Option<&Batch>,
) -> Result<Output> {
    let _locks = table_locks::lock_targets(session, written).await?;
    // After the lock, whose last holder may have changed the catalog.
    let route = Route::of(session, written)?;
    if let Branch::Downsampled(name) = &route.branch
        && let Some(output) = Box::pin(downsampled::run(session, name, written, params)).await?
    {
        return Ok(output);
    }
    let statement = route.rewritten.as_ref().unwrap_or(written);
    let _loan = route.permit.enter(session);
    transaction::check_read_only(session, statement)?;
    cursors::note_write(session, statement);
    route.write_rows(session, statement, params, batch).await.map_err(|mut error| {
        if let Some(details) = error.details.as_mut().filter(|_| route.permit.hides_rows) {
            details.text = None;
        }
        with_hint_of_implied_time(session, statement, error)
    })
}

/// Explains an error that only the implied hypertable of a statement has caused.
pub(crate) fn with_hint_of_implied_time(
    session: &Session,
    statement: &Statement,
    error: Error,
) -> Error {
    let name = match statement {
        Statement::Compound(query) => sql::compound::targets(query).next(),
        other => sql::ast::target_name(other),
    };
    let table = name.and_then(|name| session.relation_named(&sql::ast::parts(name).ok()?));
    ImpliedTime::explain(table.and_then(|table| ImpliedTime::of(&table)).as_ref(), error)
}

impl Route {
    /// Returns that of a write in the present context.
    ///
    /// # Errors
    /// 42501 without the privileges; 55000 for a view that takes no writes.
    pub(crate) fn of(session: &Session, written: &Statement) -> Result<Arc<Self>> {
        let (cell, context) =
            (written.derived(ContextCell::<Arc<Self>>::default), session.statement_context());
        if let Some(known) = cell.get(&context) {
            return Ok(known);
        }
        let route = Arc::new(Self::find(session, written)?);
        if route.rewritten.is_none() || route.memory.is_some() {
            cell.set(&context, Arc::clone(&route));
        }
        Ok(route)
    }

    fn find(session: &Session, written: &Statement) -> Result<Self> {
        let narrowed = session::timescale::only::narrowed(session, written)?;
        let written = narrowed.as_deref().unwrap_or(written);
        let of_table = views::write_of_table(session, written)?;
        let statement = of_table.as_ref().unwrap_or(written);
        let permit = write::privileges::permit(session, written, statement)?;
        let locked = table_locks::written_table(session, written, statement);
        let branch = Branch::of(session, statement);
        let rewritten = of_table.or(narrowed.map(|own| *own));
        let bytes = rewritten.as_ref().map(write::bind::tree_bytes);
        let memory = bytes.and_then(|bytes| session.system.memory.lease_spare(bytes));
        Ok(Self { locked, rewritten, permit, branch, memory })
    }

    async fn write_rows(
        &self,
        session: &Arc<Session>,
        statement: &Statement,
        params: &[ScalarValue],
        batch: Option<&Batch>,
    ) -> Result<Output> {
        let tag = output::tag_of(statement);
        match &self.branch {
            Branch::NoTable => {
                if let Some(delete) = ViewDelete::try_from(session, statement)? {
                    return Box::pin(delete.run(session, params)).await;
                }
            }
            Branch::Table { table, keeping_views } => {
                if !keeping_views.is_empty()
                    && session.restricted_write(table.id).is_none()
                    && let Some(pruned) =
                        Box::pin(prune(session, table, keeping_views, statement, params)).await?
                {
                    session.system.count_rows(table.object_id(), Activity::Deleted, pruned.count);
                    return Ok(output::changed(tag, pruned));
                }
            }
            Branch::Downsampled(_) => {}
        }
        let mut written = write::run_for(session, statement, params, batch).await?;
        if let Some(batch) = batch {
            batch.trace().skipped = Some(std::mem::take(&mut written.skipped));
        }
        if let Branch::Table { table, .. } = &self.branch {
            note_written(session, statement, table, written.count);
        }
        Ok(output::changed(tag, written))
    }
}

impl Branch {
    fn of(session: &Session, statement: &Statement) -> Self {
        if let Some(name) = downsampled::target(session, statement) {
            return Self::Downsampled(name);
        }
        let Ok(table) = write::table_of(session, statement) else { return Self::NoTable };
        let keeping_views = match statement {
            Statement::Delete(_) if table.is_series() => views_keeping_pruned(session, &table),
            _ => Vec::new(),
        };
        Self::Table { table, keeping_views }
    }
}

/// Counts the rows of a write, and tells its client of views that do not follow it as it may expect.
fn note_written(session: &Session, statement: &Statement, table: &TableSchema, count: u64) {
    let activity = match statement {
        Statement::Insert(_) => Activity::Inserted,
        Statement::Update(_) => Activity::Updated,
        _ => Activity::Deleted,
    };
    session.system.count_rows(table.object_id(), activity, count);
    warn_of_sealed_windows(session, table);
    if matches!(statement, Statement::Delete(_)) {
        session::timescale::freshness::tell_of_delete(session, table);
    }
}
