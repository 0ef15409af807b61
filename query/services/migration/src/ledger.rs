//! The table `cnosdb_copies`, which has a row for each copied table.
//!
//! Invariant: a row changes in the same transaction as its table. So a copy resumes after any
//! failure, and never replaces a table that it did not create.
// FORMAT: docs/formats/copies.md, v1

use model::sqlstate::{DATA_CORRUPTED, OBJECT_IN_USE};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::plan::{ColumnTypes, Table};
use crate::postgres::pgoutput::Lsn;
use crate::postgres::revision::Revision;
use crate::target::{Row, Target};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS cnosdb_copies (table_name text PRIMARY KEY, \
    state text, row_count bigint, notices text, origin text, attempt text, slot text, lsn text, \
    column_types text, revision text) USING heap";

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
        let damaged = || {
            Error::new(
                DATA_CORRUPTED,
                format!("the row of \"{table}\" in cnosdb_copies is invalid"),
            )
            .hint("drop that table, so that it is copied again")
        };
        rows.first().map(|row| decode(row).ok_or_else(damaged)).transpose()
    }

    /// Notes that a table is empty and being loaded. Returns the name of this attempt.
    pub(crate) async fn begin(self, table: &Table, follows: &Follows) -> Result<String> {
        let types = serde_json::json!(table.types).to_string();
        let notices: String = table.notices.iter().flat_map(|notice| [notice, "\n"]).collect();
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
