//! What a session keeps by name: prepared statements and cursors.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use catalog::pg_catalog::prepared::{CursorText, PreparedText};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use model::{TableId, sqlstate};
use parking_lot::Mutex as SyncMutex;
use runtime::database::session_memory::Lease;
use sql::statement::Statement;
use tokio::sync::Mutex;
use values::error::{Error, Result};
use values::wire_type::WireType;

use crate::state::Session;
use crate::state::cursor::{CursorRows, Scrolling};
use crate::state::recent_statements::RecentStatements;

/// The most statements a session keeps.
const PREPARED_MAX: usize = 10_000;
/// About what the lists of a session and of its connection take for a statement, and for each parameter.
const ENTRY_BYTES: usize = 768;
const PARAMETER_BYTES: usize = 112;
/// The most cursors a session keeps open; each pins files and memory.
const CURSORS_MAX: usize = 64;

/// What a session keeps by name.
#[derive(Default)]
pub struct PreparedStatements {
    pub prepared: SyncMutex<HashMap<String, (Arc<Prepared>, Lease)>>,
    pub cursors: SyncMutex<HashMap<String, Cursor>>,
    pub recent: RecentStatements,
    /// How many cursors have got their names from the session.
    unnamed_count: AtomicU64,
}

#[derive(Clone)]
pub struct Cursor {
    pub schema: SchemaRef,
    pub listed: Arc<CursorText>,
    pub rows: Arc<Mutex<CursorRows>>,
    pub validity: Validity,
}

/// How long the rows of a cursor are right. DECLARE computes them, whereas in PostgreSQL volatile
/// functions and row locks see what the transaction writes before FETCH.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Validity {
    /// They depend only on the snapshot.
    Always,
    /// Until a write to one of the tables that its volatile functions may read.
    UntilWriteOf(Vec<TableId>),
    /// Until one of the tables that it locks is updated or deleted from before the first FETCH.
    UntilChangeOf(Vec<TableId>),
    /// FETCH is refused.
    Ended,
}

/// What a statement was prepared from, which is enough to prepare it again.
#[derive(Debug)]
pub enum PreparedBy {
    /// The whole text of which PREPARE was a part.
    Sql(Arc<str>),
    /// A message of the protocol, with the types that the client gave and their OIDs.
    Protocol { text: Arc<str>, declared: Vec<Option<DataType>>, oids: Vec<u32> },
}

impl PreparedBy {
    pub fn text(&self) -> &Arc<str> {
        let (Self::Sql(text) | Self::Protocol { text, .. }) = self;
        text
    }

    /// Returns whether the text surely has no other statement.
    fn is_alone(&self) -> bool {
        match self {
            Self::Sql(text) => !text.trim_end().trim_end_matches(';').contains(';'),
            Self::Protocol { .. } => true,
        }
    }
}

/// The cursors that were open at one moment.
#[derive(Clone, Debug)]
pub(crate) struct SavedCursors(Vec<Weak<Mutex<CursorRows>>>);

impl PreparedStatements {
    /// Returns the columns an EXECUTE or FETCH gives.
    pub fn columns(&self, statement: &Statement) -> Result<Option<SchemaRef>> {
        match statement {
            Statement::Execute(name, _) => Ok(self.prepared(name)?.columns.clone()),
            Statement::Fetch(name, _) => Ok(Some(self.cursor(name)?.schema)),
            _ => Ok(None),
        }
    }

    /// Returns the columns of an open cursor.
    pub(crate) fn cursor_columns(&self, name: &str) -> Option<SchemaRef> {
        self.cursor(name).ok().map(|cursor| cursor.schema)
    }

    pub fn prepared(&self, name: &str) -> Result<Arc<Prepared>> {
        let found = self.prepared.lock().get(name).map(|(prepared, _)| Arc::clone(prepared));
        found.ok_or_else(|| missing_statement(name))
    }

    pub fn cursor(&self, name: &str) -> Result<Cursor> {
        let found = self.cursors.lock().get(name).cloned();
        found.ok_or_else(|| Error::new("34000", format!("cursor \"{name}\" does not exist")))
    }

    /// Returns a name for a cursor that a function opens without one.
    pub fn new_cursor_name(&self) -> String {
        format!("<unnamed portal {}>", self.unnamed_count.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Checks that a cursor can be opened.
    ///
    /// # Errors
    /// 42P03 for a name that another one has, 53400 for too many cursors.
    pub fn check_new_cursor(&self, name: &str) -> Result<()> {
        let cursors = self.cursors.lock();
        if cursors.contains_key(name) {
            let message = format!("cursor \"{name}\" already exists");
            return Err(Error::new(sqlstate::DUPLICATE_CURSOR, message));
        }
        if cursors.len() >= CURSORS_MAX {
            let message = format!("more than {CURSORS_MAX} open cursors");
            return Err(Error::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Closes a cursor, or all.
    pub fn close(&self, name: Option<&str>) -> Result<()> {
        match name {
            None => self.cursors.lock().clear(),
            Some(name) => {
                self.cursor(name)?;
                self.cursors.lock().remove(name);
            }
        }
        Ok(())
    }

    /// Returns the open cursors, without keeping them open.
    pub(crate) fn save_cursors(&self) -> SavedCursors {
        SavedCursors(self.cursors.lock().values().map(|one| Arc::downgrade(&one.rows)).collect())
    }

    /// Closes the cursors that were opened since: they may read rows that were rolled back.
    pub(crate) fn close_newer(&self, saved: &SavedCursors) {
        let was_open =
            |cursor: &Cursor| saved.0.iter().any(|old| old.as_ptr() == Arc::as_ptr(&cursor.rows));
        self.cursors.lock().retain(|_, cursor| was_open(cursor));
    }

    /// Closes the cursors that live as long as the block of statements.
    pub(crate) fn end_block(&self) {
        self.cursors.lock().retain(|_, cursor| {
            if cursor.validity != Validity::Ended {
                cursor.validity = Validity::Always;
            }
            cursor.listed.is_held
        });
    }
}

impl Session {
    /// Keeps a statement under a name, and returns what it keeps. Where memory is scarce that is the text, because a
    /// tree is a hundred times as large.
    ///
    /// # Errors
    /// 42P05 for a name that another one has, 53400 for too many statements, 53200 for too large ones.
    pub fn keep_prepared(
        &self,
        name: &str,
        mut prepared: Prepared,
        source: PreparedBy,
    ) -> Result<Arc<Prepared>> {
        let mut kept = self.kept.prepared.lock();
        if kept.contains_key(name) {
            return Err(taken(name));
        }
        if kept.len() >= PREPARED_MAX {
            let message = format!("more than {PREPARED_MAX} prepared statements");
            return Err(Error::new("53400", message).hint("close or DEALLOCATE those not needed"));
        }
        let (text, is_from_sql) = (Arc::clone(source.text()), matches!(source, PreparedBy::Sql(_)));
        // The statements of one text share it.
        let text_bytes = text.len() / (Arc::strong_count(&text) - 2).max(1) + 3 * name.len();
        let lease = self.system.memory.lease_spare(prepared.size_bytes() + text_bytes);
        if lease.is_none() && source.is_alone() && prepared.statement.take().is_some() {
            prepared.source = Some(Arc::new(source));
        }
        let lease = match lease {
            Some(lease) => lease,
            None => self.system.memory.lease(prepared.size_bytes() + text_bytes)?,
        };
        let prepared = Arc::new(prepared);
        kept.insert(name.to_owned(), (Arc::clone(&prepared), lease));
        let (parameter_oids, prepared_ns) = (prepared.parameter_oids().collect(), self.now_ns());
        self.system
            .prepared
            .insert(name, PreparedText { text, parameter_oids, is_from_sql, prepared_ns });
        Ok(prepared)
    }

    /// Returns a statement that was prepared under a name, by the protocol or by PREPARE.
    pub fn kept_prepared(&self, name: &str) -> Option<Arc<Prepared>> {
        self.kept.prepared.lock().get(name).map(|(prepared, _)| Arc::clone(prepared))
    }

    /// Forgets a statement that must be there, or all.
    pub fn deallocate(&self, name: Option<&str>) -> Result<()> {
        if let Some(name) = name {
            return self.kept.prepared(name).map(|_| self.forget_prepared(name));
        }
        self.kept.prepared.lock().clear();
        self.kept.recent.clear();
        self.system.prepared.remove(None);
        Ok(())
    }

    /// Forgets a statement, if it is there.
    pub fn forget_prepared(&self, name: &str) {
        self.kept.prepared.lock().remove(name);
        self.system.prepared.remove(Some(name));
    }

    /// Opens a cursor over some rows, whose last columns have the `ctid` of the `addressed` tables.
    ///
    /// # Errors
    /// Those of [`PreparedStatements::check_new_cursor`].
    pub fn keep_cursor(
        &self,
        listed: CursorText,
        rows: SendableRecordBatchStream,
        addressed: Vec<TableId>,
        scrolling: Scrolling,
        validity: Validity,
    ) -> Result<()> {
        self.kept.check_new_cursor(&listed.name)?;
        let (schema, listed) = (rows.schema(), Arc::new(listed));
        let memory = MemoryConsumer::new("cursor").register(&self.runtime().memory_pool);
        let rows = CursorRows::new(rows, addressed, scrolling, memory);
        let (schema, rows) = (rows.shown_columns(&schema)?, Arc::new(Mutex::new(rows)));
        self.system.prepared.list_cursor(&listed);
        let name = listed.name.clone();
        self.kept.cursors.lock().insert(name, Cursor { schema, listed, rows, validity });
        Ok(())
    }

    /// Closes a cursor, if it is there.
    pub fn close_cursor(&self, name: &str) {
        self.kept.cursors.lock().remove(name);
    }
}

/// Makes the error of a name that no prepared statement has.
pub fn missing_statement(name: &str) -> Error {
    let message = format!("prepared statement \"{name}\" does not exist");
    Error::new(sqlstate::INVALID_SQL_STATEMENT_NAME, message).in_routine("FetchPreparedStatement")
}

/// Makes the error of a name that another prepared statement has.
pub fn taken(name: &str) -> Error {
    Error::new("42P05", format!("prepared statement \"{name}\" already exists"))
}

/// A statement that was parsed and looked at, ready to be run with parameters.
#[derive(Clone, Debug, Default)]
pub struct Prepared {
    /// The statement; `None` where the text holds none, or where only `source` is kept.
    pub statement: Option<Arc<Statement>>,
    /// What stands for the statement while memory is scarce.
    pub source: Option<Arc<PreparedBy>>,
    /// The type of each parameter.
    pub parameters: Vec<DataType>,
    /// The OID of each parameter's type, where its physical type does not tell it.
    pub oids: Vec<Option<i32>>,
    /// The columns of the rows it gives, if it gives rows.
    pub columns: Option<SchemaRef>,
}

impl Prepared {
    /// Returns the OIDs of the types of its parameters.
    pub fn parameter_oids(&self) -> impl Iterator<Item = i32> {
        self.parameters.iter().enumerate().map(|(at, form)| {
            self.oids.get(at).copied().flatten().unwrap_or_else(|| WireType::of_form(form).oid)
        })
    }

    /// Returns whether its text holds no statement.
    pub fn is_empty(&self) -> bool {
        self.statement.is_none() && self.source.is_none()
    }

    /// Returns about how much memory it takes.
    pub fn size_bytes(&self) -> usize {
        // A copy has no spare capacity, of which the original may have as much again.
        struct TreeBytes(usize);
        let tree_bytes = self.statement.as_ref().map_or(0, |statement| {
            statement.derived(|| TreeBytes(heap::measure(|| Box::new(statement.unshared())).1)).0
        });
        let columns_bytes = self.columns.as_ref().map_or(0, |schema| schema.fields().size());
        let parameters_bytes = self.parameters.len() * PARAMETER_BYTES;
        ENTRY_BYTES + tree_bytes + tree_bytes / 2 + columns_bytes + parameters_bytes
    }
}
