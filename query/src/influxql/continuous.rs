//! Continuous queries. Each is a schedule whose text is its CREATE statement; a run is a SELECT … INTO over the
//! windows that are due, with the rights of the user who created it. Repeating a run writes the same rows.

use std::sync::Arc;

use influxql::{
    ContinuousQuery, Expr, Operator, Parameters, Select, Series, Statement, parse, split_condition,
};
use meta::{Command, Run, ScheduleDefinition, ScheduleKind};
use model::time::MINUTE_NS;
use runtime::access::{Need, Object};
use session::Session;
use values::error::{Error, Result};

use super::listings::all_databases;
use super::{Defaults, invalid, listing, policies, select};

const KIND: ScheduleKind = ScheduleKind::ContinuousQuery;
/// The offsets of all time zones are multiples of this.
const ZONE_STEP_NS: i64 = 15 * MINUTE_NS;

/// When a continuous query runs, and over which times. All are nanoseconds.
struct Timing<'a> {
    /// The length of a window of GROUP BY time().
    window: i64,
    /// The offset of the windows.
    offset: i64,
    /// The time between runs.
    every: i64,
    /// How far back a run looks.
    reach: i64,
    zone: Option<&'a influxql::Zone>,
}

/// Runs CREATE CONTINUOUS QUERY, which may be repeated with the same text.
pub(crate) async fn create(
    session: &Arc<Session>,
    query: &ContinuousQuery,
    defaults: &Defaults,
) -> Result<()> {
    let database = policies::database(session, &query.database)?;
    session.check(Need::Define(Object::database(database.id)))?;
    let mut defaults = defaults.clone();
    if defaults.database.is_empty() {
        defaults.database.clone_from(&database.name);
    }
    let mut query = query.clone();
    let mut target = query.select.target.take();
    for measurement in target.iter_mut().chain(query.select.measurements_mut()) {
        defaults.qualify(session, measurement)?;
        let (database, policy) = (&measurement.database, &measurement.policy);
        if policies::resolve(session, database, Some(policy)).is_err() {
            let message = format!("retention policy not found: {database}.{policy}");
            return Err(Error::new("42704", message));
        }
    }
    query.select.target = target;
    let (timing, text) = (Timing::of(&query)?, query.to_string());
    match session.catalog().schedule(database.tenant, Some(database.id), KIND, &query.name) {
        Some(existing) if existing.definition.text.eq_ignore_ascii_case(&text) => return Ok(()),
        Some(_) => return Err(Error::new("42710", "continuous query already exists")),
        None => {}
    }
    let every_ns = timing.tick();
    let definition = ScheduleDefinition {
        name: query.name.clone(),
        tenant: database.tenant,
        database: Some(database.id),
        owner: session.identity().user,
        kind: KIND,
        text,
        every_ns,
        offset_ns: timing.offset.rem_euclid(every_ns),
        delay_ns: 0,
        missed: Vec::new(),
    };
    session.create_schedule(definition).await
}

/// Runs DROP CONTINUOUS QUERY.
pub(super) async fn remove(session: &Session, database: &str, name: &str) -> Result<()> {
    let Ok(database) = policies::database(session, database) else { return Ok(()) };
    session.check(Need::Define(Object::database(database.id)))?;
    let catalog = session.catalog();
    let found = catalog.schedule(database.tenant, Some(database.id), KIND, name);
    let commands = found.map(|schedule| Command::DropSchedule { schedule: schedule.id });
    session.submit_all(commands.into_iter().collect()).await
}

/// Runs SHOW CONTINUOUS QUERIES: a series for each database.
pub(super) fn list(session: &Session) -> Vec<Series> {
    let catalog = session.catalog();
    let series = all_databases(session).into_iter().map(|database| {
        let all = catalog.schedules().map(|schedule| &schedule.definition);
        let own = all.filter(|one| one.kind == KIND && one.database == Some(database.id));
        let rows = own.map(|one| vec![one.name.as_str().into(), one.text.as_str().into()]);
        listing(&database.name, &["name", "query"], rows)
    });
    series.collect()
}

/// Does one run of a continuous query.
pub(crate) async fn run(session: &Arc<Session>, run: &Run) -> Result<()> {
    let text = &run.schedule.definition.text;
    let mut parsed = parse(text, &Parameters::default()).map_err(select::error)?;
    let Some(Statement::CreateContinuousQuery(query)) = parsed.pop() else {
        return Err(Error::internal("a continuous query was expected"));
    };
    let Some((start, end)) = Timing::of(&query)?.times(run.due) else { return Ok(()) };
    let time = |operator, time| Expr::binary(Expr::variable("time"), operator, Expr::Integer(time));
    let times = Expr::binary(
        time(Operator::GreaterOrEqual, start),
        Operator::And,
        time(Operator::Less, end),
    );
    // As in InfluxDB, the times of the run replace those of the query.
    let own = split_condition(query.select.condition.as_ref(), run.due, None);
    let condition = match own.map_err(select::error)?.rest {
        Some(rest) => Expr::binary(Expr::Paren(Box::new(rest)), Operator::And, times),
        None => times,
    };
    let select = Select { condition: Some(condition), ..query.select };
    super::run(session, &Statement::Select(Box::new(select)), &Defaults::default()).await.map(drop)
}

impl<'a> Timing<'a> {
    fn of(query: &'a ContinuousQuery) -> Result<Self> {
        let window = query.select.interval().map_err(select::error)?;
        if window <= 0 || query.select.is_raw() {
            return Err(invalid("continuous queries must be aggregate queries"));
        }
        let offset = match query.select.time_arguments() {
            Some([_, Expr::Duration(offset)]) => offset % window,
            Some([_, _]) => {
                return Err(invalid("the offset of a continuous query must be a duration"));
            }
            _ => 0,
        };
        let every = if query.resample_every > 0 { query.resample_every } else { window };
        let reach = if query.resample_for > 0 { query.resample_for } else { window.max(every) };
        Ok(Self { window, offset, every, reach, zone: query.select.zone.as_ref() })
    }

    /// Returns the interval of the schedule. Schedules count in UTC, so with a zone it must meet each time
    /// at which a run can be due there.
    fn tick(&self) -> i64 {
        let (mut tick, mut rest) = (self.every, self.zone.map_or(0, |_| ZONE_STEP_NS));
        while rest != 0 {
            (tick, rest) = (rest, tick % rest);
        }
        tick
    }

    /// Returns the start and the end of the times to compute at `due`, if a run is due then: from the first window
    /// that starts within reach, to the last that is over or has run for `every`.
    fn times(&self, due: i64) -> Option<(i64, i64)> {
        if self.floor(due, self.every) != due {
            return None;
        }
        let start = self.floor(due.saturating_add(self.window - self.reach) - 1, self.window);
        let end = self.floor(due.saturating_add((self.window - self.every).max(0)), self.window);
        (start < end).then_some((start, end))
    }

    /// Returns the last multiple of `step` on the zone's clock that is not after `time`.
    fn floor(&self, time: i64, step: i64) -> i64 {
        let zone_offset = |time| self.zone.map_or(0, |zone| zone.offset_at(time));
        let time = time.saturating_sub(self.offset);
        let start = time.saturating_sub(time.saturating_add(zone_offset(time)).rem_euclid(step));
        // The clock may have been changed since then.
        let change = zone_offset(time) - zone_offset(start);
        start.saturating_add(self.offset + if change.abs() < step { change } else { 0 })
    }
}
