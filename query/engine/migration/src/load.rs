//! Stores the rows of one table in parts. The next part is read while others are stored.

use std::sync::Arc;

use model::sqlstate::FEATURE_NOT_SUPPORTED;
use sql::fragment::Fragment;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use values::error::{Error, Result};

use crate::ledger::{ChunkEntry, ChunkState, Follows, Ledger, State};
use crate::plan::Table;
use crate::postgres::chunks::Files;
use crate::steps::is_refusal;
use crate::target::Target;

/// Rows are stored each time their text has so many bytes.
pub(crate) const PART_BYTES: usize = 4 << 20;
/// With room for the row that fills it.
const PART_CAPACITY: usize = PART_BYTES + (64 << 10);

pub(crate) struct Load {
    /// Rows in COPY's text format.
    pub(crate) part: Vec<u8>,
    target: Arc<dyn Target>,
    /// Each stores one part at a time, and returns from `storing`.
    idle: Vec<Destination>,
    storing: JoinSet<Result<(Destination, u64)>>,
    largest_part_bytes: usize,
    rows_count: u64,
    /// The table's state until the last part.
    state: State,
}

#[derive(Clone)]
struct Destination {
    target: Arc<dyn Target>,
    table: String,
    columns: Vec<String>,
    /// Locked while a part commits: each changes the same row of the ledger.
    attempt: Arc<Mutex<String>>,
}

/// Creates a table, in place of an unfinished copy of it. Returns the name of the attempt.
/// `files` are given for a followed table: a hypertable's chunks are then due.
pub(crate) async fn create(
    target: &Arc<dyn Target>,
    table: &Table,
    follows: &Follows,
    files: Files,
) -> Result<String> {
    let ledger = Ledger(target.as_ref());
    if target.relation(&table.name).is_some()
        && ledger.entry(&table.name).await?.is_some_and(|entry| entry.state == State::Loading)
    {
        target.run("DROP TABLE {0}", &[&Fragment::name(&table.name)]).await?;
    }
    target.run("BEGIN", &[]).await?;
    let (definition, mut notice) = (table.definition(), None);
    if let Err(error) = target.define(&definition).await {
        if !is_refusal(&error) || table.series.as_ref().is_none_or(|series| !series.is_optional) {
            return Err(refused(error, table, &definition));
        }
        target.run("ROLLBACK", &[]).await?;
        target.run("BEGIN", &[]).await?;
        let definition = table.definition_as(None);
        target.define(&definition).await.map_err(|error| refused(error, table, &definition))?;
        let reason = notice.insert(format!("it becomes an ordinary table: {error}"));
        target.notice(format!("table \"{}\": {reason}", table.name));
    }
    let attempt = ledger.begin(table, follows, notice.as_ref()).await?;
    let state = if table.is_hypertable { ChunkState::Due } else { ChunkState::Copied };
    for (times, files) in files {
        ledger
            .set_chunk(&table.name, times, &ChunkEntry { state, files, ..ChunkEntry::default() })
            .await?;
    }
    target.run("COMMIT", &[]).await?;
    Ok(attempt)
}

fn refused(error: Error, table: &Table, definition: &str) -> Error {
    let error = error.detail(definition);
    if table.columns.iter().all(|column| !column.is_generated) {
        return error;
    }
    error.hint(format!(
        "a generated column is copied with its values by as_text = '{}.COLUMN'; a subscription then leaves it out",
        table.name
    ))
}

impl Load {
    /// Begins to add rows to a table, as long as `attempt` is its newest.
    pub(crate) fn open(
        target: &Arc<dyn Target>,
        table: &Table,
        columns: Vec<String>,
        attempt: String,
        state: State,
    ) -> Result<Self> {
        target.reserve(PART_CAPACITY)?;
        let attempt = Arc::new(Mutex::new(attempt));
        let destination =
            Destination { target: Arc::clone(target), table: table.name.clone(), columns, attempt };
        let mut idle = vec![destination.clone()];
        // Such parts cannot conflict, so one is parsed while another commits.
        if target.relation(&table.name).is_some_and(|here| here.is_series()) && table.key.is_empty()
        {
            idle.push(Destination { target: target.another()?, ..destination });
        }
        Ok(Self {
            part: Vec::with_capacity(PART_CAPACITY),
            target: Arc::clone(target),
            idle,
            largest_part_bytes: PART_BYTES,
            storing: JoinSet::new(),
            rows_count: 0,
            state,
        })
    }

    /// Notes that the part ends with a whole row.
    pub(crate) async fn end_row(&mut self) -> Result<()> {
        if self.part.len() >= PART_BYTES {
            let destination = self.take_idle().await?;
            self.largest_part_bytes = self.largest_part_bytes.max(self.part.len());
            // A row that overfills a part has also grown the buffer of the connection.
            let excess = self.largest_part_bytes - PART_BYTES;
            let storing_bytes = (self.storing.len() + 1) * self.largest_part_bytes;
            self.target.reserve(storing_bytes + excess + PART_CAPACITY)?;
            let part = std::mem::replace(&mut self.part, Vec::with_capacity(PART_CAPACITY));
            self.storing.spawn(destination.store(part, self.state));
        }
        Ok(())
    }

    /// Stores the last rows if all were `read`, and gives the table a state. Returns the number of all.
    pub(crate) async fn finish(mut self, mut read: Result<()>, state: State) -> Result<u64> {
        while !self.storing.is_empty() {
            read = read.and(self.settle_one().await);
        }
        read?;
        let destination = self.take_idle().await?;
        let (_, last_count) = destination.store(self.part, state).await?;
        self.target.reserve(0)?;
        Ok(self.rows_count + last_count)
    }

    async fn take_idle(&mut self) -> Result<Destination> {
        if self.idle.is_empty() {
            self.settle_one().await?;
        }
        self.idle.pop().ok_or_else(|| Error::internal("a load goes on after its error"))
    }

    async fn settle_one(&mut self) -> Result<()> {
        if let Some(stored) = self.storing.join_next().await {
            let (destination, count) = stored.map_err(Error::internal)??;
            self.idle.push(destination);
            self.rows_count += count;
        }
        Ok(())
    }
}

impl Destination {
    async fn store(self, part: Vec<u8>, state: State) -> Result<(Self, u64)> {
        let Self { target, table, columns, attempt } = &self;
        target.run("BEGIN", &[]).await?;
        let count = target.store(table, columns, part).await.map_err(|error| {
            if !is_of_value(&error) {
                return error;
            }
            error.hint(format!(
                "keep the column's values as strings with as_text = '{table}.COLUMN'"
            ))
        })?;
        let attempt = attempt.lock().await;
        Ledger(target.as_ref()).add_rows(table, &attempt, count, state).await?;
        target.run("COMMIT", &[]).await?;
        drop(attempt);
        Ok((self, count))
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
