//! Compares some times of a table on both servers, and copies them again where they differ.
//!
//! Both servers run the same query: the count of the rows, and the sum of 18 digits of each row's MD5.

use std::sync::Arc;

use futures::future::join;
use model::time::{HOUR_NS, MICROSECOND_NS};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::ledger::{Entry, Ledger, State};
use crate::load::Load;
use crate::plan::{Column, Table};
use crate::postgres::client::Client;
use crate::postgres::transaction::Transaction;
use crate::target::{Row, Target};
use crate::times::{TimeColumn, Times};

/// Rows that expire so soon are not compared, because they might do so between the two queries.
const EXPIRY_MARGIN_NS: i64 = HOUR_NS;
/// PostgreSQL's functions take at most 100 arguments.
const ARGUMENTS_MAX: usize = 50;
const CHECKSUM: &str =
    "count(*)::text, sum(translate(substr(md5({0}), 1, 18), 'abcdef', '012345')::bigint)::text";

/// The rows that are compared within some times of a table.
pub(crate) struct Selection {
    condition: Fragment,
}

/// A table whose rows only this run may replace.
pub(crate) struct Repair<'a> {
    target: &'a Arc<dyn Target>,
    table: &'a Table,
    /// Those that both servers have, and that are not generated.
    columns: Vec<&'a Column>,
    attempt: String,
    state: State,
}

impl Selection {
    pub(crate) fn new(target: &dyn Target, table: &Table, times: Times) -> Self {
        let mut conditions = conditions(table, times);
        if let Some(oldest_ns) = target.oldest_kept_ns()
            && let Some(here) = target.relation(&table.name).filter(|here| here.is_series())
            && let Some(column) = table.columns.iter().find(|one| one.name == here.time_name())
        {
            let start = oldest_ns.saturating_add(EXPIRY_MARGIN_NS) / MICROSECOND_NS;
            let kept = Times { start, ..Times::ALL };
            conditions.extend(TimeColumn::of(column).iter().flat_map(|time| time.conditions(kept)));
        }
        Self { condition: Fragment::join(" AND ", conditions).clause("WHERE {0}") }
    }

    /// Returns PostgreSQL's query of some aggregates.
    pub(crate) fn query(&self, table: &Table, list: &Fragment) -> String {
        format!("SELECT {list} FROM ({}) selected {}", table.query, self.condition)
    }

    /// Computes some aggregates here.
    pub(crate) async fn row(
        &self,
        target: &Arc<dyn Target>,
        table: &Table,
        list: &Fragment,
    ) -> Result<Row> {
        let parts = [list, &Fragment::name(&table.name), &self.condition];
        let row = target.run("SELECT {0} FROM {1} {2}", &parts).await?.pop();
        row.ok_or_else(|| Error::internal("an aggregate has a row"))
    }

    /// Returns whether PostgreSQL has the key of each row that is here, or without one the row.
    /// It sends a hash of each.
    pub(crate) async fn are_all_there(
        &self,
        target: &Arc<dyn Target>,
        client: &mut Client,
        table: &Table,
    ) -> Result<bool> {
        let Some(own) = target.relation(&table.name) else { return Ok(false) };
        let is_compared = |Column { name, .. }: &&Column| {
            own.column(name).is_some() && (table.key.is_empty() || table.key.contains(name))
        };
        let columns: Vec<_> = table.columns.iter().filter(is_compared).collect();
        let [here, there] = [text_here, text_there]
            .map(|text_of| row_text(&columns, text_of).clause("substr(md5({0}), 1, 16)"));
        let ours = self.row(target, table, &here.clause("string_agg({0}, ',')")).await?;
        let ours = Fragment::text(&ours.into_iter().flatten().collect::<String>());
        let theirs = self.query(table, &there);
        let query =
            format!("SELECT unnest(string_to_array({ours}, ',')) EXCEPT ALL {theirs} LIMIT 1");
        Ok(client.query(&query).await?.is_empty())
    }
}

impl<'a> Repair<'a> {
    /// Takes the table over, so that the parts of an earlier run no longer commit.
    pub(crate) async fn begin(
        target: &'a Arc<dyn Target>,
        table: &'a Table,
        entry: &Entry,
    ) -> Result<Self> {
        let attempt = Ledger(target.as_ref()).take_over(&table.name).await?;
        let columns = table.columns.iter().filter(|one| entry.types.contains_key(&one.name));
        Ok(Self { target, table, columns: columns.collect(), attempt, state: entry.state })
    }

    /// Returns whether both servers have the same rows within some times. `None` if none is here.
    pub(crate) async fn is_equal(
        &self,
        tx: &mut Transaction,
        times: Times,
    ) -> Result<Option<bool>> {
        let selection = Selection::new(self.target.as_ref(), self.table, times);
        // Most differences show in the counts, which cost far less.
        let count = Fragment::sql("count(*)::text");
        let ours = selection.row(self.target, self.table, &count).await?;
        if ours.iter().flatten().all(|rows_count| rows_count == "0") {
            return Ok(None);
        }
        if tx.row(self.table, times, &selection.query(self.table, &count)).await? != ours {
            return Ok(Some(false));
        }
        let [here, there] = [text_here, text_there]
            .map(|text_of| row_text(&self.columns, text_of).clause(CHECKSUM));
        let query = selection.query(self.table, &there);
        let both =
            join(selection.row(self.target, self.table, &here), tx.row(self.table, times, &query));
        let (ours, theirs) = Box::pin(both).await;
        Ok(Some(ours? == theirs?))
    }

    /// Replaces the rows within some times. Returns the number of the new ones.
    pub(crate) async fn copy(&self, tx: &mut Transaction, times: Times) -> Result<u64> {
        let Self { target, table, .. } = self;
        let condition = Fragment::join(" AND ", conditions(table, times)).clause("WHERE {0}");
        let own = Fragment::name(&table.name);
        if !target.run("SELECT 1 FROM {0} {1} LIMIT 1", &[&own, &condition]).await?.is_empty() {
            let remove = if times == Times::ALL { "TRUNCATE {0}" } else { "DELETE FROM {0} {1}" };
            target.run("BEGIN", &[]).await?;
            target.run(remove, &[&own, &condition]).await?;
            self.commit().await?;
        }
        let names: Vec<_> = self.columns.iter().map(|column| column.name.clone()).collect();
        let list = Fragment::names(&names);
        let query = format!("SELECT {list} FROM ({}) selected {condition}", table.query);
        let mut load = Load::open(target, table, names, self.attempt.clone(), self.state)?;
        let read = tx.copy_out(table, times, &query, &mut load).await;
        load.finish(read, self.state).await
    }

    /// Commits the target's transaction, unless another run has taken the table over.
    pub(crate) async fn commit(&self) -> Result<()> {
        self.commit_as(self.state).await
    }

    /// Like [`Self::commit`], and brings the table into a state.
    pub(crate) async fn commit_as(&self, state: State) -> Result<()> {
        Ledger(self.target.as_ref()).add_rows(&self.table.name, &self.attempt, 0, state).await?;
        self.target.run("COMMIT", &[]).await.map(drop)
    }
}

/// Returns one text for the values that a row has in some columns.
fn row_text(columns: &[&Column], text_of: fn(&Column) -> &'static str) -> Fragment {
    let joined = |values: Vec<Fragment>| Fragment::join(", ", values).clause("concat_ws('|', {0})");
    let value = |column: &&Column| {
        Fragment::name(&column.name).clause(text_of(column)).clause("coalesce({0} || ';', '')")
    };
    let groups = columns.chunks(ARGUMENTS_MAX);
    joined(groups.map(|group| joined(group.iter().map(value).collect())).collect())
}

fn conditions(table: &Table, times: Times) -> Vec<Fragment> {
    table.time.iter().flat_map(|time| time.conditions(times)).collect()
}

/// The cast to `text` takes the padding off a `char(n)`.
fn text_here(column: &Column) -> &'static str {
    let is_padded = column.type_sql.starts_with("character(") && column.type_sql.ends_with("[]");
    if is_padded { "{0}::text[]::text" } else { "{0}::text" }
}

/// A type that is `text` here has arrived as its output, which its cast need not give.
fn text_there(column: &Column) -> &'static str {
    match column.type_sql.as_str() {
        "text" | "text[]" => "CASE num_nulls({0}) WHEN 0 THEN format('%s', {0}) END",
        _ => text_here(column),
    }
}
