//! Stores the rows of one table in parts. The next part is read while one is stored.

use std::sync::Arc;

use model::sqlstate::FEATURE_NOT_SUPPORTED;
use sql::fragment::Fragment;
use tokio::task::JoinSet;
use values::error::{Error, Result};

use crate::ledger::{Follows, Ledger, State};
use crate::plan::Table;
use crate::target::Target;

/// Rows are stored each time their text has so many bytes.
pub(crate) const PART_BYTES: usize = 4 << 20;

pub(crate) struct Load {
    /// Rows in COPY's text format.
    pub(crate) part: Vec<u8>,
    destination: Arc<Destination>,
    storing: JoinSet<Result<u64>>,
    rows_count: u64,
}

struct Destination {
    target: Arc<dyn Target>,
    table: String,
    columns: Vec<String>,
    attempt: String,
}

impl Load {
    /// Creates the table, in place of an unfinished copy of it.
    pub(crate) async fn begin(
        target: &Arc<dyn Target>,
        table: &Table,
        follows: &Follows,
    ) -> Result<Self> {
        let ledger = Ledger(target.as_ref());
        if target.relation(&table.name).is_some()
            && ledger.entry(&table.name).await?.is_some_and(|entry| entry.state == State::Loading)
        {
            target.run("DROP TABLE {0}", &[&Fragment::name(&table.name)]).await?;
        }
        target.run("BEGIN", &[]).await?;
        let definition = table.definition();
        target.define(&definition).await.map_err(|error| error.detail(&definition))?;
        let attempt = ledger.begin(table, follows).await?;
        target.run("COMMIT", &[]).await?;
        let columns = table.columns.iter().map(|column| column.name.clone()).collect();
        let destination =
            Destination { target: Arc::clone(target), table: table.name.clone(), columns, attempt };
        Ok(Self {
            part: Vec::new(),
            destination: Arc::new(destination),
            storing: JoinSet::new(),
            rows_count: 0,
        })
    }

    /// Notes that the part ends with a whole row.
    pub(crate) async fn end_row(&mut self) -> Result<()> {
        if self.part.len() >= PART_BYTES {
            self.settle().await?;
            let (destination, part) =
                (Arc::clone(&self.destination), std::mem::take(&mut self.part));
            self.storing.spawn(async move { destination.store(&part, State::Loading).await });
        }
        Ok(())
    }

    /// Stores the last rows if all were `read`. Returns the number of all.
    pub(crate) async fn finish(mut self, read: Result<()>) -> Result<u64> {
        self.settle().await?;
        read?;
        Ok(self.rows_count + self.destination.store(&self.part, State::Loaded).await?)
    }

    async fn settle(&mut self) -> Result<()> {
        if let Some(stored) = self.storing.join_next().await {
            self.rows_count += stored.map_err(Error::internal)??;
        }
        Ok(())
    }
}

impl Destination {
    async fn store(&self, part: &[u8], state: State) -> Result<u64> {
        let Self { target, table, columns, attempt } = self;
        target.run("BEGIN", &[]).await?;
        let count = target.store(table, columns, part).await.map_err(|error| {
            if !is_of_value(&error) {
                return error;
            }
            error.hint(format!(
                "keep the column's values as strings with as_text = '{table}.COLUMN'"
            ))
        })?;
        Ledger(target.as_ref()).add_rows(table, attempt, count, state).await?;
        target.run("COMMIT", &[]).await?;
        Ok(count)
    }
}

/// Returns whether a type here cannot hold a value.
pub(crate) fn is_of_value(error: &Error) -> bool {
    error.sqlstate.starts_with("22") || error.sqlstate == FEATURE_NOT_SUPPORTED
}

/// Appends a row in COPY's text format.
pub(crate) fn write_row<'a>(values: impl Iterator<Item = Option<&'a [u8]>>, out: &mut Vec<u8>) {
    for (index, value) in values.enumerate() {
        if index > 0 {
            out.push(b'\t');
        }
        let Some(value) = value else {
            out.extend(b"\\N");
            continue;
        };
        for byte in value {
            match byte {
                b'\\' => out.extend(b"\\\\"),
                b'\t' => out.extend(b"\\t"),
                b'\n' => out.extend(b"\\n"),
                b'\r' => out.extend(b"\\r"),
                0 => out.extend(b"\\000"),
                _ => out.push(*byte),
            }
        }
    }
    out.push(b'\n');
}
