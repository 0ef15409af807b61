//! The state of a statement with several changes. Its parts write one after another, while their
//! queries go on reading the rows of its start.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::{ReadView, UncommittedChange};
use datafusion::sql::sqlparser::ast;
use execution::storage_error::storage_error;
use model::{TableId, TableSchema};
use ordinary_tables::read::Moment;
use ordinary_tables::temporary::TemporaryRows;
use sql::compound::has_locks;
use sql::relations::{RELATIONS_MAX, each_table, tables_of, too_many_relations};
use values::error::{Error, Result};
use writer::Unfinished;

use crate::state::Session;
use crate::state::transaction::checks::Expected;

/// What the parts of a statement share.
#[derive(Debug)]
pub struct Compound {
    pub(crate) moment: Arc<Moment>,
    /// The series that all parts read. `None` if the view of a single query is enough.
    pub(crate) view: Option<Arc<ReadView>>,
    /// The tables that its parts read, as often as they name them.
    tables: Vec<Arc<TableSchema>>,
    /// The transaction's changes of series at its start.
    pub(crate) held: Arc<Vec<UncommittedChange>>,
    pub(crate) temporary_rows: Arc<TemporaryRows>,
    pub(crate) unfinished: Arc<Unfinished>,
}

/// Gives a session its former statement back when it is dropped.
pub(crate) struct Entered<'a> {
    session: &'a Session,
    before: Option<Arc<Compound>>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.session.transaction.lock().compound = self.before.take();
    }
}

impl Compound {
    /// Starts a statement in the open transaction, after [`Session::start_holding`].
    pub async fn begin(
        session: &Session,
        query: &ast::Query,
        parts_count: usize,
    ) -> Result<Arc<Self>> {
        let Some((held, rows)) = session.held().zip(session.row_changes()) else {
            return Err(Error::internal("no transaction is open"));
        };
        session.take_snapshot().await?;
        let has_snapshot = session.transaction.lock().snapshot.is_some();
        let tables = if parts_count > 1 { tables_read(session, query)? } else { Vec::new() };
        let (mut series, mut ordinary) = (Vec::new(), Vec::new());
        for table in &tables {
            match table.is_series() {
                true => series.push((table.database, table.id)),
                false => ordinary.push(table.database),
            }
        }
        let (mut view, mut snapshots) = (None, Vec::new());
        if tables.len() > 1 && !series.is_empty() && !has_snapshot {
            let pinned = ReadView::of_tables(session.database().cluster(), &series, &ordinary);
            let pinned = Box::pin(pinned).await.map_err(storage_error)?;
            (view, snapshots) = (Some(Arc::new(pinned.0)), pinned.1);
        }
        Ok(Arc::new(Self {
            moment: Arc::new(Moment::new(rows.position(), has_locks(query), snapshots)),
            view,
            tables,
            held: held.changes(),
            temporary_rows: session.temporary.rows.snapshot(),
            unfinished: Arc::default(),
        }))
    }

    /// Returns whether the statement reads a table in several places.
    pub(crate) fn rereads(&self, table: TableId) -> bool {
        self.tables.iter().filter(|one| one.id == table).count() > 1
    }

    /// Returns the series tables and hypertables that its parts have changed so far.
    pub(crate) fn changed_series(&self, session: &Session) -> HashSet<TableId> {
        let changes = session.held().map(|held| held.changes()).unwrap_or_default();
        changes.iter().skip(self.held.len()).map(UncommittedChange::table).collect()
    }

    /// Runs a part.
    ///
    /// # Errors
    /// Its own; 0A000 if a read that COMMIT checks meets series that an earlier part has changed,
    /// because such a read sees all changes before it.
    pub async fn run<T>(
        self: &Arc<Self>,
        session: &Session,
        part: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let changed = self.changed_series(session);
        let checks_count = session.transaction.lock().checks.all.len();
        let _entered = session.enter_compound(Some(Arc::clone(self)));
        let outcome = part.await?;
        let checks = session.transaction.lock().checks.all[checks_count..].to_vec();
        let reads = checks.iter().filter(|check| {
            matches!(
                check.expected,
                Expected::Rows | Expected::Matched(_) | Expected::Unchanged(..)
            )
        });
        if reads.flat_map(|check| check.scans.all()).any(|scan| changed.contains(&scan.table)) {
            let what = "an UPDATE, a DELETE or a locking read of a series table that another part of the statement has changed";
            return Err(Error::unsupported(what).hint("use two statements in a transaction"));
        }
        Ok(outcome)
    }
}

impl Session {
    pub(crate) fn compound(&self) -> Option<Arc<Compound>> {
        self.transaction.lock().compound.clone()
    }

    /// Does [`writer::Host::pin_reads`]. The reads of a statement's parts are pinned already.
    pub(crate) fn pin_reads(&self) -> Entered<'_> {
        let start = self.compound().unwrap_or_else(|| {
            let position = self.row_changes().map_or(0, |rows| rows.position());
            Arc::new(Compound {
                moment: Arc::new(Moment::of_row_by_row(position)),
                view: None,
                tables: Vec::new(),
                held: self.held().map(|held| held.changes()).unwrap_or_default(),
                temporary_rows: self.temporary.rows.snapshot(),
                unfinished: Arc::default(),
            })
        });
        self.enter_compound(Some(start))
    }

    pub(crate) fn enter_compound(&self, compound: Option<Arc<Compound>>) -> Entered<'_> {
        Entered {
            session: self,
            before: std::mem::replace(&mut self.transaction.lock().compound, compound),
        }
    }
}

/// Returns the shared tables that a statement reads, also through views, once for each mention.
pub fn tables_read(session: &Session, query: &ast::Query) -> Result<Vec<Arc<TableSchema>>> {
    let (mut names, mut tables) = (Vec::new(), Vec::new());
    each_table(&mut query.clone(), |name, _| {
        names.push(name.to_vec());
        Ok(())
    })?;
    for _ in 0..=RELATIONS_MAX {
        let Some(name) = names.pop() else { return Ok(tables) };
        match session.view_named(&name) {
            Some(view) => {
                names.extend(tables_of(&sql::view_sources::definition(&session.catalog(), &view)))
            }
            None => {
                let table = session.relation_named(&name).filter(|one| !one.id.is_temporary());
                tables.extend(
                    table.map(|one| session.catalog().parent_of(&one).cloned().unwrap_or(one)),
                );
            }
        }
    }
    Err(too_many_relations())
}
