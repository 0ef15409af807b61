//! The table `cnosdb_copies`, which has a row for each copied table, and `cnosdb_copied_chunks`,
//! which has one for each chunk of a followed table.
//!
//! Invariant: a row changes in the same transaction as its table. So a copy resumes after any
//! failure, and never replaces a table that it did not create.
// FORMAT: docs/formats/copies.md, v1

use std::collections::BTreeMap;

use model::sqlstate::{DATA_CORRUPTED, OBJECT_IN_USE};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::plan::{ColumnTypes, Table};
use crate::postgres::pgoutput::Lsn;
use crate::postgres::revision::Revision;
use crate::target::{Row, Target};
use crate::times::Times;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS cnosdb_copies (table_name text PRIMARY KEY, \
    state text, row_count bigint, notices text, origin text, attempt text, slot text, lsn text, \
    column_types text, revision text) USING heap";
const CHUNKS: &str = "cnosdb_copied_chunks";
const CREATE_CHUNKS: &str = "CREATE TABLE IF NOT EXISTS cnosdb_copied_chunks (table_name text, \
    range_start bigint, range_end bigint, state text, lsn text, files text, \
    PRIMARY KEY (table_name, range_start, range_end)) USING heap";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Loading,
    Loaded,
    Indexed,
    Done,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            Self::Loading => "loading",
            Self::Loaded => "loaded",
            Self::Indexed => "indexed",
            Self::Done => "done",
        }
    }
}

/// The subscription that a table is copied for; empty for a copy alone.
#[derive(Clone, Default)]
pub(crate) struct Follows {
    pub(crate) slot: String,
    /// The copy has the transactions that committed before this.
    pub(crate) from: Lsn,
}

pub(crate) struct Entry {
    pub(crate) state: State,
    pub(crate) origin: String,
    pub(crate) follows: Follows,
    pub(crate) types: ColumnTypes,
    pub(crate) revision: Revision,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ChunkState {
    /// It must be copied before the stream goes on.
    Due,
    #[default]
    Copied,
    /// Further rows here may be those of a dropped chunk, until the counts are found equal.
    Unproven,
    /// It was dropped there, and its rows stay here.
    Kept,
}

impl ChunkState {
    fn name(self) -> &'static str {
        match self {
            Self::Due => "due",
            Self::Copied => "copied",
            Self::Unproven => "unproven",
            Self::Kept => "kept",
        }
    }
}

/// The times of a chunk, or all times of a partitioned table.
#[derive(Clone, Default)]
pub(crate) struct ChunkEntry {
    pub(crate) state: ChunkState,
    /// Its copy has the transactions that committed before this.
    pub(crate) from: Lsn,
    /// Its files when its rows were last known to be equal.
    pub(crate) files: String,
}

#[derive(Clone, Copy)]
pub(crate) struct Ledger<'a>(pub(crate) &'a (dyn Target + 'static));

impl Ledger<'_> {
    pub(crate) async fn create(self) -> Result<()> {
        if self.0.relation("cnosdb_copies").is_none() {
            self.0.define(CREATE).await?;
        }
        Ok(())
    }

    pub(crate) async fn entry(self, table: &str) -> Result<Option<Entry>> {
        let query = "SELECT state, origin, slot, lsn, column_types, revision FROM cnosdb_copies WHERE table_name = {0}";
        let rows = self.0.run(query, &[&Fragment::text(table)]).await?;
        rows.first()
            .map(|row| decode(row).ok_or_else(|| damaged(table, "cnosdb_copies")))
            .transpose()
    }

    /// Returns whether chunks are noted. Until then a subscription copies and follows whole tables.
    pub(crate) fn has_chunks(self) -> bool {
        self.0.relation(CHUNKS).is_some()
    }

    /// Begins to note chunks.
    pub(crate) async fn create_chunks(self) -> Result<()> {
        if !self.has_chunks() {
            self.0.define(CREATE_CHUNKS).await?;
        }
        Ok(())
    }

    pub(crate) async fn chunks(self, table: &str) -> Result<BTreeMap<Times, ChunkEntry>> {
        if !self.has_chunks() {
            return Ok(BTreeMap::new());
        }
        let query = "SELECT range_start, range_end, state, lsn, files FROM cnosdb_copied_chunks WHERE table_name = {0}";
        let rows = self.0.run(query, &[&Fragment::text(table)]).await?;
        rows.iter().map(|row| decode_chunk(row).ok_or_else(|| damaged(table, CHUNKS))).collect()
    }

    pub(crate) async fn set_chunk(
        self,
        table: &str,
        times: Times,
        entry: &ChunkEntry,
    ) -> Result<()> {
        let upsert = "INSERT INTO cnosdb_copied_chunks VALUES ({0}, {1}, {2}, {3}, {4}, {5}) \
            ON CONFLICT (table_name, range_start, range_end) DO UPDATE SET state = {3}, lsn = {4}, files = {5}";
        let (start, end, from) =
            (times.start.to_string(), times.end.to_string(), entry.from.to_string());
        let values =
            [table, &start, &end, entry.state.name(), &from, &entry.files].map(Fragment::text);
        self.0.run(upsert, &values.each_ref()).await.map(drop)
    }

    pub(crate) async fn forget_chunks(self, table: &str) -> Result<()> {
        if self.has_chunks() {
            let delete = "DELETE FROM cnosdb_copied_chunks WHERE table_name = {0}";
            self.0.run(delete, &[&Fragment::text(table)]).await?;
        }
        Ok(())
    }

    /// Begins another attempt with the rows that a table has. Returns its name.
    pub(crate) async fn take_over(self, table: &str) -> Result<String> {
        let update = "UPDATE cnosdb_copies SET attempt = gen_random_uuid()::text WHERE table_name = {0} RETURNING attempt";
        Ok(self
            .0
            .run(update, &[&Fragment::text(table)])
            .await?
            .into_iter()
            .flatten()
            .flatten()
            .collect())
    }

    /// Notes that a table is empty and being loaded. Returns the name of this attempt.
    pub(crate) async fn begin(
        self,
        table: &Table,
        follows: &Follows,
        notice: Option<&String>,
    ) -> Result<String> {
        let types = serde_json::json!(table.types).to_string();
        let notices: String =
            table.notices.iter().chain(notice).flat_map(|notice| [notice, "\n"]).collect();
        let values = [
            &table.name,
            &notices,
            &table.origin,
            &follows.slot,
            &follows.from.to_string(),
            &types,
            &serde_json::json!(table.revision).to_string(),
        ]
        .map(|value| Fragment::text(value));
        let insert = "INSERT INTO cnosdb_copies VALUES \
            ({0}, 'loading', 0, {1}, {2}, gen_random_uuid()::text, {3}, {4}, {5}, {6}) RETURNING attempt";
        self.0.run("DELETE FROM cnosdb_copies WHERE table_name = {0}", &[&values[0]]).await?;
        self.forget_chunks(&table.name).await?;
        Ok(self.0.run(insert, &values.each_ref()).await?.into_iter().flatten().flatten().collect())
    }

    /// Counts stored rows. Fails if another attempt has taken the table over.
    pub(crate) async fn add_rows(
        self,
        table: &str,
        attempt: &str,
        count: u64,
        state: State,
    ) -> Result<()> {
        let update = "UPDATE cnosdb_copies SET row_count = row_count + {0}, state = {1} \
            WHERE table_name = {2} AND attempt = {3} RETURNING state";
        let [state, name, attempt] = [state.name(), table, attempt].map(Fragment::text);
        if self
            .0
            .run(update, &[&Fragment::integer(count), &state, &name, &attempt])
            .await?
            .is_empty()
        {
            return Err(Error::new(
                OBJECT_IN_USE,
                format!("another copy has taken over table \"{table}\""),
            ));
        }
        Ok(())
    }

    pub(crate) async fn advance(self, table: &str, state: State, notices: &str) -> Result<()> {
        let update = "UPDATE cnosdb_copies SET state = {0}, notices = notices || {1} \
            WHERE table_name = {2} AND state <> 'loading'";
        let values = [state.name(), notices, table].map(Fragment::text);
        self.0.run(update, &values.each_ref()).await.map(drop)
    }

    pub(crate) async fn set_types(self, table: &str, types: &ColumnTypes) -> Result<()> {
        let update = "UPDATE cnosdb_copies SET column_types = {0} WHERE table_name = {1}";
        let types = Fragment::text(&serde_json::json!(types).to_string());
        self.0.run(update, &[&types, &Fragment::text(table)]).await.map(drop)
    }

    pub(crate) async fn set_revision(self, table: &str, revision: &Revision) -> Result<()> {
        let update = "UPDATE cnosdb_copies SET revision = {0} WHERE table_name = {1}";
        let revision = Fragment::text(&serde_json::json!(revision).to_string());
        self.0.run(update, &[&revision, &Fragment::text(table)]).await.map(drop)
    }
}

fn damaged(table: &str, ledger: &str) -> Error {
    Error::new(DATA_CORRUPTED, format!("the row of \"{table}\" in {ledger} is invalid"))
        .hint("drop that table, so that it is copied again")
}

fn decode_chunk(row: &Row) -> Option<(Times, ChunkEntry)> {
    let [Some(start), Some(end), Some(state), Some(lsn), Some(files)] = row.as_slice() else {
        return None;
    };
    let states = [ChunkState::Due, ChunkState::Copied, ChunkState::Unproven, ChunkState::Kept];
    let entry = ChunkEntry {
        state: states.into_iter().find(|one| one.name() == state)?,
        from: Lsn::parse(lsn).ok()?,
        files: files.clone(),
    };
    Some((Times { start: start.parse().ok()?, end: end.parse().ok()? }, entry))
}

fn decode(row: &Row) -> Option<Entry> {
    let [Some(state), Some(origin), Some(slot), Some(lsn), Some(types), Some(revision)] =
        row.as_slice()
    else {
        return None;
    };
    let states = [State::Loading, State::Loaded, State::Indexed, State::Done];
    Some(Entry {
        state: states.into_iter().find(|one| one.name() == state)?,
        origin: origin.clone(),
        follows: Follows { slot: slot.clone(), from: Lsn::parse(lsn).ok()? },
        types: serde_json::from_str(types).ok()?,
        revision: serde_json::from_str(revision).ok()?,
    })
}
