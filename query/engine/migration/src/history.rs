//! Keeps those stored windows of a continuous aggregate that its rows no longer give.
//!
//! A copy or a restore first loads all stored windows into `_history_VIEW`. A history is final, so it
//! keeps no more than it must: the windows up to the last one that has lost a group, and the next one
//! if it differs, as when a drop of chunks has cut through it.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::TableSchema;
use model::hypertable::{INTEGER_NOW, history_name};
use model::ordinary::ColumnType;
use model::sqlstate::{DATATYPE_MISMATCH, OBJECT_NOT_IN_PREREQUISITE_STATE};
use sql::fragment::Fragment;
use values::error::{Error, Result};
use values::quoting::{name, text};

use crate::target::{Target, View};

/// The last window that has lost a group, and the newest one with rows, which may get more.
const LOST: &str = "SELECT max(CASE WHEN n_stored > n_computed AND (n_computed = 0 OR w < newest) THEN w END)::text,
      max(newest)::text
    FROM (SELECT w, n_stored, n_computed, max(CASE WHEN n_computed > 0 THEN w END) OVER () AS newest
      FROM (SELECT w, sum(n) AS n_stored, sum(1 - n) AS n_computed
        FROM (SELECT {0} AS w, 1 AS n FROM {1} {3} UNION ALL SELECT {0}, 0 FROM {2}) all_rows GROUP BY w) counts) marked";
const DIFFERING: &str = "SELECT min({0})::text, count(DISTINCT {0})::text
    FROM (SELECT {3} FROM {1} WHERE {0} >= {4} EXCEPT SELECT {3} FROM {2} WHERE {0} >= {4}) differing";

/// A view beside all its stored windows.
struct Windows<'a> {
    target: &'a Arc<dyn Target>,
    name: &'a str,
    view: View,
    history: Arc<TableSchema>,
}

/// Makes a view's table `_history_VIEW` its history, or drops it if the rows give all its windows.
pub fn attach_history<'a>(target: &'a Arc<dyn Target>, name: &'a str) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let Some((view, history)) = target.view(name).zip(unattached(target.as_ref(), name)) else {
            let message = format!("materialized view \"{name}\" has no history to attach");
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(format!(
                "load its windows into a hypertable \"{}\" with the option tsdb.stored_until = ''",
                history_name(name)
            )));
        };
        let windows = Windows { target, name, view, history };
        match windows.last_needed().await? {
            Some(last) => windows.keep_through(&last).await,
            None => target
                .run("DROP TABLE {0}", &[&Fragment::name(&windows.history.name)])
                .await
                .map(drop),
        }
    })
}

/// Returns the table with the windows of a view, unless the view reads it already.
pub(crate) fn unattached(target: &dyn Target, view: &str) -> Option<Arc<TableSchema>> {
    target.relation(&history_name(view)).filter(|table| {
        table
            .hypertable()
            .and_then(|one| one.options.get("stored_until"))
            .is_some_and(String::is_empty)
    })
}

impl Windows<'_> {
    /// Returns the start of the last window that the view cannot compute, and tells of later ones that differ.
    async fn last_needed(&self) -> Result<Option<String>> {
        // One row with a wrong clock, deleted since, would otherwise shut all new rows out.
        let begun = match self.history.hypertable().is_some_and(|table| table.has_integer_time()) {
            true => Fragment::default(),
            false => self.start().clause("WHERE {0} <= now()"),
        };
        let [mut last, newest] = self.values(LOST, &[&begun]).await?;
        let later = match &last {
            Some(last) => {
                Fragment::fill("WHERE {0} > {1}", &[&self.start(), &Fragment::text(last)])
            }
            None => Fragment::default(),
        };
        let [Some(next), _] = self.values("SELECT min({0})::text FROM {2} {3}", &[&later]).await?
        else {
            if let Some((last, newest)) = last.as_ref().zip(newest) {
                self.target.warn(format!(
                    "{} has stored windows up to '{last}', but rows only up to '{newest}': new rows within these windows will not reach it",
                    name(self.name)
                ));
            }
            return Ok(last);
        };
        let [first, count] =
            match self.values(DIFFERING, &[&self.compared(), &Fragment::text(&next)]).await {
                // A value is beyond the range of `real`. In doubt the stored window is kept.
                Err(error) if error.sqlstate.starts_with("22") => [Some(next.clone()), None],
                Err(error) if error.sqlstate == DATATYPE_MISMATCH => {
                    let message = "its columns have other types than its stored windows";
                    return Err(Error::new(DATATYPE_MISMATCH, message));
                }
                found => found?,
            };
        let mut differing_count: u64 = count.and_then(|count| count.parse().ok()).unwrap_or(1);
        let view = name(self.name);
        if first.as_ref() == Some(&next) {
            differing_count = differing_count.saturating_sub(1);
            if first == newest {
                self.target.warn(format!(
                    "the window '{next}' of {view} differs from the stored one: it may still get rows, so it is computed from those that are left"
                ));
            } else {
                last = first;
            }
        }
        if differing_count > 0 {
            self.target.notice(format!(
                "{view}: stored windows that were not refreshed after their rows changed are computed from the rows: {differing_count}"
            ));
        }
        Ok(last)
    }

    async fn keep_through(&self, last: &str) -> Result<()> {
        let definition = self.history.hypertable();
        let time = definition.and_then(|table| table.column(table.time));
        let just_after = match time.map(|column| &column.column_type) {
            Some(ColumnType::Date) => "SELECT ({3}::date + 1)::text",
            Some(other) if other.is_integer() => "SELECT ({3}::bigint + 1)::text",
            Some(ColumnType::Timestamp) => {
                "SELECT to_char({3}::timestamp + INTERVAL '1 microsecond', 'YYYY-MM-DD HH24:MI:SS.US')"
            }
            _ => {
                "SELECT to_char({3}::timestamptz + INTERVAL '1 microsecond', 'YYYY-MM-DD HH24:MI:SS.US') || '+00'"
            }
        };
        let [until, _] = self.values(just_after, &[&Fragment::text(last)]).await?;
        let until = until.ok_or_else(|| Error::internal("a window has a start"))?;
        let bound = Fragment::text(&until);
        self.values("DELETE FROM {1} WHERE {0} >= {3}", &[&bound]).await?;
        // A retention policy of the view counts back from the result of this function.
        let clock = self.view.tables.iter().find_map(|table| {
            table
                .hypertable()?
                .options
                .get(INTEGER_NOW)
                .filter(|_| table.database == self.history.database)
        });
        let clock = clock.filter(|_| definition.is_some_and(|table| table.has_integer_time()));
        let clock = clock.map(|one| Fragment::text(one).clause(", tsdb.integer_now_func = {0}"));
        self.values(
            "ALTER TABLE {1} SET (tsdb.stored_until = {3} {4})",
            &[&bound, &clock.unwrap_or_default()],
        )
        .await?;
        self.target.notice(format!(
            "{} keeps its stored windows before {}",
            name(self.name),
            text(&until)
        ));
        Ok(())
    }

    /// Returns the columns of the view, without the digits that depend on the order of a sum.
    fn compared(&self) -> Fragment {
        let columns = self.history.definition().into_iter().flat_map(|table| &table.columns);
        let shared = columns.filter(|column| self.view.columns.contains(&column.name));
        let compared = shared.map(|column| {
            Fragment::name(&column.name).clause(match column.type_sql().as_str() {
                "double precision" | "numeric" => "{0}::real AS {0}",
                "json" => "{0}::text AS {0}",
                _ => "{0}",
            })
        });
        Fragment::join(", ", compared)
    }

    fn start(&self) -> Fragment {
        Fragment::name(self.history.time_name())
    }

    /// Runs a statement whose first places are the start of a window, the history and the view.
    /// Returns the first two values of its row.
    async fn values(
        &self,
        template: &'static str,
        others: &[&Fragment],
    ) -> Result<[Option<String>; 2]> {
        let own = [self.start(), Fragment::name(&self.history.name), Fragment::name(self.name)];
        let parts: Vec<_> = own.iter().chain(others.iter().copied()).collect();
        let mut values = self.target.run(template, &parts).await?.into_iter().flatten();
        Ok([values.next().flatten(), values.next().flatten()])
    }
}
