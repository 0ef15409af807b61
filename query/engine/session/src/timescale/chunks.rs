//! Chooses the chunks of a call or of a retention policy, and schedules the policies.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::timescale::{Chunk, RETENTION, chunk, chunks, chunks_of};
use meta::{ScheduleDefinition, ScheduleKind, Securable, View};
use model::hypertable::INTEGER_NOW;
use model::routine::Volatility;
use model::time::{DAY_NS, HOUR_NS};
use model::windows::window_of;
use model::{DatabaseId, TableSchema, TimeRange, sqlstate};
use runtime::access::{Need, Object};
use sql::fragment::Fragment;
use table_definitions::define::not_hypertable;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::timescale::arguments::Arguments;
use crate::write::aggregates::Aggregate;
use crate::write::bounds::{bound_in, integer_bound, time_in};

/// How often the retention policies of a database are applied.
const RETENTION_PERIOD_NS: i64 = HOUR_NS;
const MONTH_DAYS_MIN: i64 = 28;

/// The chunks of a hypertable that end at or before one time, and begin at or after another.
#[derive(Clone)]
pub struct Selection {
    pub(super) table: Arc<TableSchema>,
    pub(super) database: Arc<meta::Database>,
    pub(super) older_than: Option<i64>,
    pub(super) newer_than: Option<i64>,
    pub(super) is_of_policy: bool,
    /// The materialized view whose history the table is. Its sealed windows count too.
    view: Option<Arc<View>>,
}

impl Selection {
    /// Reads the arguments of `show_chunks` or `drop_chunks`. Returns `None` for a view without chunks.
    ///
    /// # Errors
    /// A table that is no hypertable or may not be read, and bounds that are neither times nor intervals.
    pub async fn of_call(session: &Arc<Session>, arguments: &Arguments) -> Result<Option<Self>> {
        if arguments.text("created_before").or(arguments.text("created_after")).is_some() {
            return Err(Error::unsupported("choosing chunks by when they were created")
                .hint("that is not recorded: use older_than or newer_than"));
        }
        let arguments = &arguments.of_history(session);
        let bounds = ["older_than", "newer_than"].map(|name| arguments.text(name));
        let Some(view) = arguments.view(session) else {
            return Self::of(session, arguments.table(session)?, bounds).await.map(Some);
        };
        if session.catalog().sealed_of(&view).is_some()
            && let Some(found) = Aggregate::open(session, &view).await?
            && let Some(history) = found.new_history()?
        {
            return Ok(Some(Self {
                view: Some(view),
                ..Self::of(session, Arc::new(history), bounds).await?
            }));
        }
        Ok(None)
    }

    /// Chooses the chunks that are older than the age of a retention policy.
    ///
    /// # Errors
    /// As [`Self::of_call`].
    pub async fn of_policy(
        session: &Arc<Session>,
        table: Arc<TableSchema>,
        age: &str,
    ) -> Result<Self> {
        let function = table.hypertable().and_then(|table| table.options.get(INTEGER_NOW));
        let bound = match function {
            Some(function) => {
                // Others than the table's owner may define the function, so it must change nothing.
                let catalog = session.catalog();
                let owner = catalog.user_by_id(catalog.acl(Securable::Relation(table.id)).owner);
                let owner = owner.ok_or_else(|| Error::internal("a table has its owner"))?;
                let reader = session.for_functions_of(owner)?;
                let now =
                    integer_now(&reader, &[session.database_name(), function.clone()]).await?;
                now.saturating_sub(integer_bound(age)?).to_string()
            }
            None => age.to_owned(),
        };
        Ok(Self { is_of_policy: true, ..Self::of(session, table, [Some(&bound), None]).await? })
    }

    /// Returns their table.
    pub fn table(&self) -> &Arc<TableSchema> {
        &self.table
    }

    async fn of(
        session: &Arc<Session>,
        table: Arc<TableSchema>,
        bounds: [Option<&str>; 2],
    ) -> Result<Self> {
        session.check(Need::Read(Object::table(table.database, table.id)))?;
        if !table.is_series() {
            return Err(not_hypertable(&table.name));
        }
        let mut times = [None, None];
        for (time, bound) in times.iter_mut().zip(bounds) {
            if let Some(bound) = bound {
                *time = Some(bound_in(session, &table, bound).await?);
            }
        }
        let view = session.catalog().view_kept_in(&table).cloned();
        let database = session.catalog().database_by_id(table.database).cloned();
        let database = database.ok_or_else(|| Error::internal("a table has its database"))?;
        let [older_than, newer_than] = times;
        if older_than.zip(newer_than).is_some_and(|(older, newer)| older <= newer) {
            let error =
                Error::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid time range for chunks");
            return Err(error.hint("older_than must be later than newer_than"));
        }
        Ok(Self { table, database, older_than, newer_than, is_of_policy: false, view })
    }

    /// Returns the materialized view whose chunks they are.
    pub fn view(&self) -> Option<&Arc<View>> {
        self.view.as_ref()
    }

    /// Returns whether their table exists. A view gets its history only with a policy.
    pub fn has_table(&self) -> bool {
        self.view.as_ref().is_none_or(|view| view.id != self.table.id)
    }

    /// Returns their times.
    pub fn times(&self) -> TimeRange {
        let length = self.table.chunk_ns();
        TimeRange {
            min: self
                .newer_than
                .map_or(i64::MIN, |time| window_of(time.saturating_add(length - 1), length).min),
            max: self
                .older_than
                .map_or(i64::MAX, |time| window_of(time, length).min.saturating_sub(1)),
        }
    }

    /// Refuses to drop all chunks, or those of a table that the user does not own.
    ///
    /// # Errors
    /// 42501; 22023 without a bound.
    pub fn check_drop(&self, session: &Session) -> Result<()> {
        let table = Object::table(self.table.database, self.table.id);
        // As in TimescaleDB, a role that may only write rows cannot drop them by the chunk.
        session.check(if self.view.is_none() {
            Need::Define(table)
        } else {
            Need::Write(table)
        })?;
        if session.catalog().is_referenced_hypertable(&self.table) {
            let message = format!(
                "cannot drop chunks of \"{}\", because a foreign key refers to it",
                self.table.name
            );
            return Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .hint("use DELETE, or drop the foreign key"));
        }
        if self.older_than.or(self.newer_than).is_none() {
            let message = "invalid time range for dropping chunks";
            return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                .hint("give older_than or newer_than"));
        }
        Ok(())
    }

    /// Returns a time or more of each that has rows or sealed windows.
    ///
    /// # Errors
    /// What storage says.
    pub async fn occupied(&self, session: &Arc<Session>) -> Result<BTreeSet<i64>> {
        let chunks = match self.changed_chunks(session).await? {
            Some(chunks) => chunks,
            None => self.chunks(session).await?,
        };
        let mut all: BTreeSet<_> = chunks.iter().map(|chunk| chunk.start_ns).collect();
        if let Some(view) = self.view().filter(|view| session.catalog().sealed_of(view).is_some())
            && let Some(found) = Aggregate::open(session, view).await?
        {
            all.extend(found.sealed.windows(self.times()).await?);
        }
        Ok(all)
    }

    /// Returns the names of the chunks in which some times lie.
    pub fn names(&self, times: &BTreeSet<i64>) -> Vec<String> {
        let length = self.table.chunk_ns();
        let numbers: BTreeSet<_> = times.iter().map(|time| time.div_euclid(length)).collect();
        numbers.into_iter().map(|number| chunk(number, length).full_name(&self.table)).collect()
    }

    /// Returns those with committed rows.
    ///
    /// # Errors
    /// What storage says.
    pub async fn chunks(&self, session: &Session) -> Result<Vec<Chunk>> {
        if !self.has_table() {
            return Ok(Vec::new());
        }
        Ok(self.among(chunks(session.database(), &self.database, &self.table).await?))
    }

    /// Returns those with rows for a transaction that has changed their table.
    pub(super) async fn changed_chunks(
        &self,
        session: &Arc<Session>,
    ) -> Result<Option<Vec<Chunk>>> {
        let table = &self.table;
        let is_changed = session
            .held()
            .is_some_and(|own| own.changes().iter().any(|one| one.table() == table.id));
        if !is_changed || self.view.is_some() {
            return Ok(None);
        }
        let name = Fragment::dotted([&self.database.name, &table.name]);
        let query =
            Fragment::fill("SELECT {0} FROM {1}", &[&Fragment::name(table.time_name()), &name]);
        let times = planning::query(session, &query.statement()?, &[]).await?;
        Ok(Some(self.among(chunks_of(times, table).await?)))
    }

    /// Returns the chosen ones among some chunks of the table.
    pub(super) fn among(&self, mut chunks: Vec<Chunk>) -> Vec<Chunk> {
        chunks.retain(|chunk| {
            self.older_than.is_none_or(|time| chunk.end_ns <= time)
                && self.newer_than.is_none_or(|time| chunk.start_ns >= time)
        });
        chunks
    }
}

/// Returns the time before which the retention policy of a hypertable may drop rows.
pub fn retained_from(table: &TableSchema, now_ns: i64) -> Option<i64> {
    if table.has_integer_time() {
        // Only its function knows the present.
        return table.drop_after().map(|_| i64::MAX);
    }
    let (months, days, ns) = values::interval::parse(table.drop_after()?)?;
    let days = i64::from(months) * MONTH_DAYS_MIN + i64::from(days);
    Some(now_ns.saturating_sub(days.saturating_mul(DAY_NS).saturating_add(ns)))
}

/// Calls the function that tells the present of an integer time.
///
/// # Errors
/// 22023 unless it is a user's function without arguments that is not volatile and gives an integer.
pub async fn integer_now(session: &Arc<Session>, name: &[String]) -> Result<i64> {
    let invalid = || {
        let message = format!("invalid integer_now function \"{}\"", name.join("."));
        Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint(
            "it must exist, be STABLE, take no arguments, and return an integer that is not NULL",
        )
    };
    let found = session.routines_named(name).into_iter().find(|(_, one)| one.arguments.is_empty());
    found
        .filter(|(_, one)| one.volatility != Volatility::Volatile && !one.returns_set)
        .ok_or_else(invalid)?;
    let call = Fragment::dotted(name).clause("SELECT {0}()").statement()?;
    let now = async {
        let rows = planning::query(session, &call, &[]).await?;
        if rows.schema().field(0).data_type().is_integer() { time_in(rows).await } else { Ok(None) }
    };
    session.serving_calls(Box::pin(now)).await?.ok_or_else(invalid)
}

/// Has the retention policies of a database applied, by default each hour, unless it has their schedule already.
/// That runs as the first user, because the tables may have several owners.
///
/// # Errors
/// Those of the catalog.
pub async fn schedule_retention(session: &Session, database: DatabaseId) -> Result<()> {
    let (who, kind) = (session.identity(), ScheduleKind::Retention);
    if session.catalog().schedule(who.tenant, Some(database), kind, RETENTION).is_some() {
        return Ok(());
    }
    session
        .create_schedule(ScheduleDefinition {
            name: RETENTION.to_owned(),
            tenant: who.tenant,
            database: Some(database),
            owner: meta::FIRST_USER_ID,
            kind,
            text: "the retention policies of hypertables".to_owned(),
            every_ns: RETENTION_PERIOD_NS,
            offset_ns: 0,
            delay_ns: 0,
            missed: Vec::new(),
        })
        .await
}
