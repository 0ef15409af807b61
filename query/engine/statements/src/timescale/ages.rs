//! Checks the ages of compression and refresh policies as TimescaleDB does. Only `keep_pruned` reads one.

use meta::{JobPolicy, JobSettings};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::time::DAY_NS;
use serde_json::Value;
use session::Session;
use session::timescale::arguments::Arguments;
use session::write::aggregates::Aggregate;
use values::error::{Error, Result};

/// The members of a config that are an interval or an integer, besides the age of retention.
const AGES: [&str; 3] = ["start_offset", "end_offset", "compress_after"];
/// Windows are measured at this time, at which no clock changes, or at this integer.
const SAMPLE_NS: i64 = 11_370 * DAY_NS;
const SAMPLE_INTEGER: i64 = 1_000;
/// Windows from this width on may be months, whose length varies.
const MONTH_NS_MIN: i64 = 28 * DAY_NS;
/// More than the age of the first timestamp, in 4714 BC.
const AGE_NS_MAX: i128 = 7_000 * 366 * DAY_NS as i128;

/// The ages between which a policy refreshes: from the greater `start` down to `end`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct RefreshWindow {
    start: i128,
    end: i128,
}

impl RefreshWindow {
    /// Reads the config of a policy. A missing offset leaves that end open.
    pub(super) fn of(settings: &JobSettings) -> Self {
        let config = settings.config.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let config: Value = config.unwrap_or_default();
        let [start, end] = ["start_offset", "end_offset"].map(|name| match &config[name] {
            Value::String(text) => length_of(text),
            other => other.as_i64().map(i128::from),
        });
        Self { start: start.unwrap_or(i128::MAX), end: end.unwrap_or(i128::MIN) }
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.start > other.end && other.start > self.end
    }
}

/// Returns the greatest age that the policies of a view refresh; 0 without any.
pub(crate) fn refreshed_age(catalog: &meta::Catalog, view: model::TableId) -> i128 {
    let policies = catalog.policy_jobs(JobPolicy::Refresh, view);
    policies.map(|job| RefreshWindow::of(&job.settings).start).max().unwrap_or(0)
}

/// Returns the length of an interval. A month has 30 days.
fn length_of(text: &str) -> Option<i128> {
    let (months, days, ns) = values::interval::parse(text)?;
    Some((i128::from(months) * 30 + i128::from(days)) * i128::from(DAY_NS) + i128::from(ns))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, message)
}

/// Refuses a new config of a policy whose ages are neither integers nor intervals, or that names another view.
pub(super) fn check_config(text: &str, relation: model::TableId) -> Result<()> {
    let config: Value = serde_json::from_str(text).unwrap_or_default();
    if let Some(id) = config.get("mat_hypertable_id").filter(|id| **id != relation.0) {
        return Err(invalid(format!("mat_hypertable_id of this policy is {relation}, not {id}"))
            .hint("add a policy to the other continuous aggregate"));
    }
    let is_invalid = |name: &&str| match &config[*name] {
        Value::String(age) => length_of(age).is_none(),
        other => !(other.is_null() || other.is_i64()),
    };
    AGES.into_iter().find(is_invalid).map_or(Ok(()), |name| {
        Err(invalid(format!("{name} must be an interval or an integer, not {}", config[name])))
    })
}

/// Refuses ages that are not in the unit of the relation's time, and a refresh of less than two windows.
pub(super) async fn check(
    session: &Session,
    policy: JobPolicy,
    arguments: &Arguments,
    settings: &JobSettings,
) -> Result<()> {
    let view = arguments.view(session);
    let aggregate = match &view {
        Some(view) => Aggregate::open(session, view).await?,
        None => None,
    };
    let is_integer = match (&aggregate, &view) {
        (Some(aggregate), _) => Some(aggregate.table()?.has_integer_time()),
        (None, Some(_)) => None,
        (None, None) => Some(arguments.table(session)?.has_integer_time()),
    };
    for name in AGES {
        let Some(age) = arguments.text(name) else { continue };
        let is_number = age.trim().parse::<i64>().is_ok();
        if !is_number {
            arguments.interval(name)?;
        }
        if is_integer == Some(!is_number) {
            let hint =
                if is_number { "give an interval" } else { "give an integer, as the time is" };
            return Err(invalid(format!("invalid parameter value for {name}")).hint(hint));
        }
    }
    if arguments.interval("compress_created_before")?.is_some() && view.is_some() {
        return Err(invalid("cannot use compress_created_before with a continuous aggregate")
            .hint("use compress_after"));
    }
    if policy != JobPolicy::Refresh {
        return Ok(());
    }
    arguments.required("schedule_interval")?;
    let width = aggregate.as_ref().and_then(|one| one.sealed.window()).map(|window| {
        let start =
            window.start_of(if is_integer == Some(true) { SAMPLE_INTEGER } else { SAMPLE_NS });
        start.saturating_sub(window.start_of(start.saturating_sub(1)))
    });
    let width = width.filter(|width| *width < MONTH_NS_MIN).unwrap_or(0);
    let RefreshWindow { start, end } = RefreshWindow::of(settings);
    // No time is older, so a window beyond that age is empty.
    let start = if is_integer == Some(false) { start.min(AGE_NS_MAX) } else { start };
    if start.saturating_sub(end) < (2 * i128::from(width)).max(1) {
        return Err(invalid("policy refresh window too small")
            .hint("start_offset must exceed end_offset by at least two windows of the view"));
    }
    Ok(())
}
