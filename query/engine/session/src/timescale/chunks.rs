//! Chunks that are listed and dropped, by a call or by a retention policy.
//!
//! Dropping is a DELETE by time. Materialized views store their windows first (`aggregates`).

use std::sync::Arc;

use catalog::timescale::{Chunk, RETENTION, chunks};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::common::ScalarValue;
use execution::storage_error::storage_error;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{ScheduleDefinition, ScheduleKind};
use model::ordinary::ColumnType;
use model::time::HOUR_NS;
use model::{DatabaseId, TableSchema, sqlstate};
use runtime::access::{Need, Object};
use sql::fragment::Fragment;
use table_definitions::define::not_hypertable;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::timescale::aggregates::aggregates_of;
use crate::timescale::arguments::Arguments;
use crate::write::change::change;
use crate::write::ordinary::atomically;
use crate::write::points::{bound_of, time_value};

/// How often the retention policies of a database are applied.
const RETENTION_PERIOD_NS: i64 = HOUR_NS;

/// The chunks of a hypertable that end at or before one time, and begin at or after another.
pub struct Selection {
    table: Arc<TableSchema>,
    database: Arc<meta::Database>,
    older_than: Option<i64>,
    newer_than: Option<i64>,
}

impl Selection {
    /// Reads the arguments of `show_chunks` or `drop_chunks`.
    ///
    /// # Errors
    /// A table that is no hypertable or may not be read, and bounds that are neither times nor intervals.
    pub async fn of_call(session: &Arc<Session>, arguments: &Arguments) -> Result<Self> {
        let bounds = ["older_than", "newer_than"].map(|name| arguments.text(name));
        Self::of(session, arguments.table(session)?, bounds).await
    }

    async fn of(
        session: &Arc<Session>,
        table: Arc<TableSchema>,
        bounds: [Option<&str>; 2],
    ) -> Result<Self> {
        session.check(Need::Read(Object::table(table.database, table.id)))?;
        let time = table.hypertable().and_then(|one| one.column(one.time));
        let has_zone =
            time.ok_or_else(|| not_hypertable(&table.name))?.column_type == ColumnType::TimestampTz;
        let mut times = [None, None];
        for (time, bound) in times.iter_mut().zip(bounds) {
            if let Some(bound) = bound {
                *time = Some(time_of(session, bound, has_zone).await?);
            }
        }
        let database = session.catalog().database_by_id(table.database).cloned();
        let database = database.ok_or_else(|| Error::internal("a table has its database"))?;
        let [older_than, newer_than] = times;
        if older_than.zip(newer_than).is_some_and(|(older, newer)| older <= newer) {
            let error =
                Error::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid time range for chunks");
            return Err(error.hint("older_than must be later than newer_than"));
        }
        Ok(Self { table, database, older_than, newer_than })
    }

    /// Returns the names of those that have rows.
    ///
    /// # Errors
    /// What storage says.
    pub async fn names(&self, session: &Session) -> Result<Vec<String>> {
        let is_chosen = |chunk: &Chunk| {
            self.older_than.is_none_or(|time| chunk.end_ns <= time)
                && self.newer_than.is_none_or(|time| chunk.start_ns >= time)
        };
        let all = chunks(session.database(), &self.database, &self.table).await?;
        Ok(all.into_iter().filter(is_chosen).map(|chunk| chunk.full_name(&self.table)).collect())
    }

    /// Deletes their rows, but for those of windows that a materialized view has not ended. Returns their names.
    ///
    /// # Errors
    /// 22023 without a bound; 0A000 if a materialized view would lose windows.
    pub async fn drop_rows(mut self, session: &Arc<Session>) -> Result<Vec<String>> {
        let aggregates = aggregates_of(session, &self.table)?;
        if !aggregates.is_empty() && self.newer_than.is_some() {
            let error = Error::unsupported("newer_than for a table with a materialized view");
            return Err(error.hint("DELETE removes rows from both"));
        }
        let Some(asked) = self.older_than.filter(|_| !aggregates.is_empty()) else {
            let names = self.names(session).await?;
            return self.delete(session).await.map(|()| names);
        };
        let has_zone =
            matches!(time_value(&self.table, 0), ScalarValue::TimestampNanosecond(_, Some(_)));
        let asked = asked.min(time_of(session, "0 seconds", has_zone).await?);
        for aggregate in &aggregates {
            let start = Box::pin(aggregate.window_start(session, asked));
            self.older_than = self.older_than.min(Some(aggregate.computing(session, start).await?));
        }
        let (names, end) =
            (self.names(session).await?, self.start_of(self.older_than.unwrap_or(asked)));
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async {
                for aggregate in &aggregates {
                    aggregate
                        .computing(session, Box::pin(aggregate.store_until(session, end)))
                        .await?;
                }
                self.delete(session).await
            })
        };
        if !names.is_empty() {
            atomically(session, self.database.id, work).await?;
        }
        Ok(names)
    }

    /// Drops them for a retention policy, unless a subscription still needs them.
    async fn expire(self, session: &Arc<Session>) -> Result<()> {
        let rows = meta::ExpiringRows {
            database: self.database.id,
            table: Some(self.table.id),
            before_ns: self.start_of(self.older_than.unwrap_or(i64::MAX)),
        };
        let log = cluster::ChangeLog::new(session.database().cluster());
        if session.catalog().log_epoch() > 0
            && !self.names(session).await?.is_empty()
            && !Box::pin(log.admit_expiry(rows)).await.map_err(storage_error)?
        {
            return Ok(());
        }
        self.drop_rows(session).await.map(drop)
    }

    fn length(&self) -> i64 {
        self.table.hypertable().map_or(1, |table| table.chunk_ns)
    }

    /// Returns the start of the chunk of a time.
    fn start_of(&self, time: i64) -> i64 {
        time.saturating_sub(time.rem_euclid(self.length()))
    }

    async fn delete(&self, session: &Arc<Session>) -> Result<()> {
        let next_start = |time: i64| self.start_of(time.saturating_add(self.length() - 1));
        let bounds = [
            ("{0} < {1}", self.older_than.map(|time| self.start_of(time))),
            ("{0} >= {1}", self.newer_than.map(next_start)),
        ];
        let (time, mut terms, mut params) =
            (Fragment::name(self.table.time_name()), Vec::new(), Vec::new());
        for (term, bound) in bounds {
            params.extend(bound.map(|time| bound_of(&self.table, time)));
            terms.extend(
                bound.map(|_| Fragment::fill(term, &[&time, &Fragment::parameter(params.len())])),
            );
        }
        if terms.is_empty() {
            let error = Error::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid time range for dropping chunks",
            );
            return Err(error.hint("give older_than or newer_than"));
        }
        let name = Fragment::dotted([&self.database.name, &self.table.name]);
        let delete =
            Fragment::fill("DELETE FROM {0} WHERE {1}", &[&name, &Fragment::join(" AND ", terms)]);
        change(session, &delete.statement()?, &params).await.map(drop)
    }
}

/// Returns a time, or the present less an interval, as the time column stores it.
async fn time_of(session: &Arc<Session>, bound: &str, has_zone: bool) -> Result<i64> {
    if bound.trim().parse::<f64>().is_ok() {
        let message = format!("{bound} is neither a time nor an interval");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
            .hint("write it as INTERVAL '30 days'"));
    }
    let is_time =
        values::time_zone::parse_zoned_timestamp(bound, &session.zone(), session.now_ns())
            .is_some();
    let time = Fragment::text(bound).clause(match (is_time, has_zone) {
        (true, true) => "SELECT CAST({0} AS timestamptz)",
        (true, false) => "SELECT CAST({0} AS timestamp)",
        (false, true) => "SELECT now() - CAST({0} AS interval)",
        (false, false) => "SELECT CAST(now() AS timestamp) - CAST({0} AS interval)",
    });
    let row = planning::query(session, &time.statement()?, &[]).await?.try_next().await?;
    let time = row.and_then(|row| {
        row.column(0).as_primitive_opt::<TimestampNanosecondType>()?.iter().next()?
    });
    time.ok_or_else(|| Error::internal("a bound is a time"))
}

/// Has the retention policies of a database applied at least so often, by default each hour.
///
/// # Errors
/// 42501 unless the user may define objects in the whole database, because the schedule runs as that user.
pub async fn schedule_retention(
    session: &Session,
    database: DatabaseId,
    every_ns: Option<i64>,
) -> Result<()> {
    session.check(Need::Define(Object::database(database)))?;
    let (who, kind) = (session.identity(), ScheduleKind::Retention);
    let every_ns = every_ns.unwrap_or(i64::MAX).min(RETENTION_PERIOD_NS);
    if let Some(known) = session.catalog().schedule(who.tenant, Some(database), kind, RETENTION) {
        if known.definition.every_ns <= every_ns {
            return Ok(());
        }
        session.submit_all(vec![meta::Command::DropSchedule { schedule: known.id }]).await?;
    }
    session
        .create_schedule(ScheduleDefinition {
            name: RETENTION.to_owned(),
            tenant: who.tenant,
            database: Some(database),
            owner: session.new_owner()?,
            kind,
            text: "the retention policies of hypertables".to_owned(),
            every_ns,
            offset_ns: 0,
            delay_ns: 0,
        })
        .await
}

/// Applies the retention policies of the session's database.
///
/// # Errors
/// The first error of a table. The other tables get their turn all the same.
pub async fn apply_retention(session: &Arc<Session>) -> Result<()> {
    let (catalog, database) = (session.catalog(), session.user_database(&session.database_name())?);
    let mut outcome = Ok(());
    // Like the TTL, it waits while the clocks are in doubt.
    if session.database().cluster().clock_in_doubt() {
        let error = Error::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "the clock of this node is in doubt",
        );
        return Err(error.hint("run ALTER SYSTEM CONFIRM CLOCK if it is right"));
    }
    for table in catalog.tables(database.id) {
        let Some(age) = table.hypertable().and_then(|table| table.drop_after.as_deref()) else {
            continue;
        };
        let dropped = async {
            Selection::of(session, Arc::clone(table), [Some(age), None])
                .await?
                .expire(session)
                .await
        };
        outcome = outcome.and(dropped.await);
    }
    outcome
}
