//! The database that receives tables. The crate `statements`, which lies above, implements it.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::TableSchema;
use sql::fragment::Fragment;
use sql::parser::parse_one;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::expiry::Expiry;

/// The values of a row as strings.
pub type Row = Vec<Option<String>>;

/// A view of the receiving database.
pub struct View {
    /// The names of its columns.
    pub columns: Vec<String>,
    /// The tables that it reads, also through other views.
    pub tables: Vec<Arc<TableSchema>>,
}

/// A session in the receiving database, in UTC.
pub trait Target: Send + Sync {
    /// Opens another such session.
    fn another(&self) -> Result<Arc<dyn Target>>;
    /// Runs a statement, and returns its rows.
    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Row>>>;
    /// Runs `COPY … FROM STDIN`, and returns the number of rows.
    fn copy<'a>(&'a self, statement: Statement, rows: &'a [u8]) -> BoxFuture<'a, Result<u64>>;
    /// Returns a table or a sequence.
    fn relation(&self, name: &str) -> Option<Arc<TableSchema>>;
    /// Returns a materialized view.
    fn view(&self, name: &str) -> Option<View>;
    /// Returns whether a foreign key refers to a table.
    fn is_referenced(&self, name: &str) -> bool;
    /// Returns whether a subscription of the database has this slot.
    fn has_subscription(&self, slot: &str) -> bool;
    /// Returns the time before which rows of hypertables have expired, if the database has a TTL.
    fn oldest_kept_ns(&self) -> Option<i64>;
    /// Sets how much of the memory of queries the rows take that wait to be stored.
    fn reserve(&self, bytes: usize) -> Result<()>;
    /// Tells the user something.
    fn notice(&self, message: String);
    /// Tells the user that answers may differ from those of the other database.
    fn warn(&self, message: String);
}

impl dyn Target {
    /// Runs constant SQL with names and strings in its places.
    pub(crate) fn run(
        &self,
        template: &'static str,
        parts: &[&Fragment],
    ) -> BoxFuture<'_, Result<Vec<Row>>> {
        let statement = Fragment::fill(template, parts);
        Box::pin(async move { self.execute(statement.statement()?).await })
    }

    /// Runs a definition. Like a line of a dump it holds expressions that the other server wrote,
    /// so it must be exactly one statement.
    pub(crate) fn define<'a>(&'a self, text: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.query(text).await.map(drop) })
    }

    /// Like [`Self::define`], and returns the rows.
    pub(crate) fn query<'a>(&'a self, text: &'a str) -> BoxFuture<'a, Result<Vec<Row>>> {
        Box::pin(async move {
            let outcome = match parse_one(text) {
                Ok(Some(statement)) => self.execute(statement).await,
                Ok(None) => Err(Error::internal("a definition is empty")),
                Err(error) => Err(error),
            };
            outcome.map_err(|mut error| {
                error.position = None;
                error.without_place()
            })
        })
    }

    /// Stores rows in COPY's text format, without the expired ones.
    pub(crate) async fn store(
        &self,
        table: &str,
        columns: &[String],
        mut rows: Vec<u8>,
    ) -> Result<u64> {
        if let Some(expiry) = Expiry::of(self, table, columns) {
            expiry.remove_from(&mut rows);
        }
        let parts = [&Fragment::name(table), &Fragment::names(columns)];
        self.copy(Fragment::fill("COPY {0} ({1}) FROM STDIN", &parts).statement()?, &rows).await
    }
}
