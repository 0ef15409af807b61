//! The table `cnosdb_sources`, which has the position of each source of its database.
//!
//! A run first writes a random *claim* into the row, and each commit requires it. So of two runs only the later
//! one commits, and a commit with an unknown outcome takes effect before the next claim or never.

use std::sync::Arc;

use datafusion::arrow::util::display::array_value_to_string;
use futures::TryStreamExt;
use model::sqlstate;
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::run::Advance;
use super::{ensure_table, run_within};
use crate::output::Output;

// FORMAT: docs/formats/sources.md, v1
pub(super) const TABLE: &str = "cnosdb_sources";
const COLUMNS: &str = "source_name text PRIMARY KEY, \"position\" text NOT NULL DEFAULT '', claim bigint, node_id bigint, \
    messages bigint NOT NULL DEFAULT 0, rejects bigint NOT NULL DEFAULT 0, lag bigint, committed_at timestamptz";

/// The row of one source.
pub(super) struct PositionRow<'a> {
    pub(super) session: &'a Arc<Session>,
    pub(super) database: &'a str,
    pub(super) source: &'a str,
}

impl PositionRow<'_> {
    /// Returns false if the row was there, as after a restore.
    pub(super) async fn insert(&self) -> Result<bool> {
        ensure_table(self.session, &self.table(), COLUMNS).await?;
        let sql = "INSERT INTO {0} (source_name) VALUES ({1}) ON CONFLICT DO NOTHING RETURNING source_name";
        Ok(self.run(sql, &[]).await?.is_some())
    }

    pub(super) async fn delete(&self) -> Result<()> {
        self.run("DELETE FROM {0} WHERE source_name = {1}", &[]).await.map(drop)
    }

    /// Shuts out all earlier runs. Returns the position.
    pub(super) async fn claim(&self, claim: i64) -> Result<String> {
        let node = self.session.database().cluster().node().0;
        let sql = "UPDATE {0} SET claim = {2}, node_id = {3} WHERE source_name = {1} RETURNING \"position\"";
        let row = self.run(sql, &[Fragment::integer(claim), Fragment::integer(node)]).await?;
        row.and_then(|mut row| row.pop()).ok_or_else(|| {
            Error::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the position of the source is missing from the table {TABLE}"),
            )
            .hint("drop the source and create it again")
        })
    }

    pub(super) async fn unclaim(&self) -> Result<()> {
        self.run(
            "UPDATE {0} SET claim = NULL, node_id = NULL, lag = NULL WHERE source_name = {1}",
            &[],
        )
        .await
        .map(drop)
    }

    pub(super) async fn advance(&self, claim: i64, advance: &Advance) -> Result<()> {
        let sql = "UPDATE {0} SET \"position\" = {3}, messages = messages + {4}, rejects = rejects + {5}, lag = {6}, \
            committed_at = now() WHERE source_name = {1} AND claim = {2} RETURNING claim";
        let values = [
            Fragment::integer(claim),
            Fragment::text(&advance.position),
            Fragment::integer(advance.messages),
            Fragment::integer(advance.rejects),
            advance
                .lag
                .and_then(|lag| i64::try_from(lag).ok())
                .map_or(Fragment::sql("NULL"), Fragment::integer),
        ];
        let taken =
            || Error::new(sqlstate::SERIALIZATION_FAILURE, "another run has taken over the source");
        self.run(sql, &values).await?.map(drop).ok_or_else(taken)
    }

    /// Returns the columns that SHOW SOURCES has of it.
    pub(super) async fn shown(&self) -> Result<[String; 6]> {
        let sql = "SELECT node_id, messages, rejects, lag, committed_at::text, \"position\" FROM {0} WHERE source_name = {1}";
        Ok(self.run(sql, &[]).await?.and_then(|row| row.try_into().ok()).unwrap_or_default())
    }

    fn table(&self) -> [String; 2] {
        [self.database.to_owned(), TABLE.to_owned()]
    }

    /// Fills in the table, the source and the values. Returns the first row, with NULL as an empty string.
    async fn run(
        &self,
        template: &'static str,
        values: &[Fragment],
    ) -> Result<Option<Vec<String>>> {
        if self.session.relation_named(&self.table()).is_none() {
            return Ok(None);
        }
        let own = [Fragment::dotted(self.table()), Fragment::text(self.source)];
        let sql = Fragment::fill(template, &own.iter().chain(values).collect::<Vec<_>>());
        let (Output::Rows(rows) | Output::Returned(_, rows)) =
            run_within(self.session, sql).await?
        else {
            return Ok(None);
        };
        let batches: Vec<_> = rows.try_collect().await?;
        let first = batches.iter().find(|batch| batch.num_rows() > 0);
        first
            .map(|batch| {
                batch.columns().iter().map(|column| Ok(array_value_to_string(column, 0)?)).collect()
            })
            .transpose()
    }
}
