//! Chunks that are listed and dropped, by a call or by a retention policy.
//!
//! Dropping is a DELETE by time. Invariant: it takes no rows that a materialized view sums up, because
//! the view would lose them too.

use std::sync::Arc;

use catalog::timescale::{Chunk, RETENTION, chunks};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use meta::{ScheduleDefinition, ScheduleKind};
use model::ordinary::ColumnType;
use model::time::HOUR_NS;
use model::{DatabaseId, TableSchema, sqlstate};
use ordinary_tables::define::not_hypertable;
use runtime::access::{Need, Object};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::notice::Notice;
use crate::timescale::arguments::Arguments;
use crate::write::change::change;
use crate::write::points::time_value;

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

    /// Deletes their rows.
    ///
    /// # Errors
    /// 22023 without a bound; 0A000 if a materialized view reads the table.
    pub async fn drop_rows(&self, session: &Arc<Session>) -> Result<()> {
        check_no_aggregates(session, &self.table)?;
        let length = self.table.hypertable().map_or(1, |table| table.chunk_ns);
        let start_of = |time: i64| time.saturating_sub(time.rem_euclid(length));
        // The days of a column of dates begin at midnight, so a bound within a day means the next one.
        let is_date = matches!(time_value(&self.table, 0), ScalarValue::Date32(_));
        let value = |time: i64| {
            time_value(
                &self.table,
                time.saturating_add(i64::from(is_date) * (model::time::DAY_NS - 1)),
            )
        };
        let bounds = [
            ("{0} < {1}", self.older_than.map(start_of)),
            ("{0} >= {1}", self.newer_than.map(|time| start_of(time.saturating_add(length - 1)))),
        ];
        let (time, mut terms, mut params) =
            (Fragment::name(self.table.time_name()), Vec::new(), Vec::new());
        for (term, bound) in bounds {
            params.extend(bound.map(value));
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

/// Refuses to drop the chunks of a table whose materialized view would lose their windows.
///
/// # Errors
/// 0A000 if it has one.
pub fn check_no_aggregates(session: &Session, table: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    let tenant = catalog.databases(session.identity().tenant);
    let views = tenant.flat_map(|database| catalog.views(database.id));
    let mut views = views.filter(|view| view.materialized.is_some());
    let Some(view) = views.find(|view| session.view_reads(view, table)) else { return Ok(()) };
    let what = format!(
        "dropping chunks of \"{}\", which the materialized view \"{}\" would lose too,",
        table.name, view.name
    );
    Err(Error::unsupported(what)
        .hint("give the database a TTL and the view a longer ttl; DELETE removes rows from both"))
}

/// Warns of the retention policies that a new materialized view stops.
pub fn warn_of_stopped_retention(session: &Session, view: &meta::View) {
    let catalog = session.catalog();
    let databases = catalog.databases(session.identity().tenant);
    for table in databases.flat_map(|database| catalog.tables(database.id)) {
        let has_policy = table.hypertable().is_some_and(|table| table.drop_after.is_some());
        if has_policy && session.view_reads(view, table) {
            let message = format!(
                "the retention policy of \"{}\" fails from now on, because \"{}\" would lose its times too: remove it, and give the database a TTL",
                table.name, view.name
            );
            session.notice(Notice::warning("01000", message));
        }
    }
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
            owner: who.user,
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
                .drop_rows(session)
                .await
        };
        outcome = outcome.and(dropped.await);
    }
    outcome
}
