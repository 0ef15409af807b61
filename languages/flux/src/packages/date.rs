//! The calendar: `date`, `boundaries`, `timezone`, and the current time.

use jiff::civil::DateTime;

use crate::arguments::{Arguments, Builtin, builtin};
use crate::error::Result;
use crate::time::{DAY_NS, Duration, Location, civil};
use crate::value::Value;
use crate::windows::Windows;

const DAYS: &str = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday";
const MONTHS: &str =
    "January February March April May June July August September October November December";

pub(super) const GLOBAL: &[Builtin] = &[
    builtin("now", "", |call| Ok(Value::Time(call.ctx.now.get()))),
    builtin("today", "", |call| Ok(Value::Time(call.location()?.time(midnight(call)?)))),
];

pub(super) const SYSTEM: &[Builtin] =
    &[builtin("time", "", |call| Ok(Value::Time(call.ctx.system_time)))];

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("nanosecond", "t", |call| part(call, |clock| clock.subsec_nanosecond())),
    builtin("microsecond", "t", |call| part(call, |clock| clock.subsec_nanosecond() / 1000)),
    builtin("millisecond", "t", |call| part(call, |clock| clock.millisecond().into())),
    builtin("second", "t", |call| part(call, |clock| clock.second().into())),
    builtin("minute", "t location", |call| part(call, |clock| clock.minute().into())),
    builtin("hour", "t location", |call| part(call, |clock| clock.hour().into())),
    builtin("weekDay", "t location", |call| part(call, week_day)),
    builtin("monthDay", "t location", |call| part(call, |clock| clock.day().into())),
    builtin("yearDay", "t location", |call| part(call, |clock| clock.day_of_year().into())),
    builtin("week", "t location", |call| part(call, |clock| clock.iso_week_date().week().into())),
    builtin("month", "t location", |call| part(call, |clock| clock.month().into())),
    builtin("quarter", "t location", |call| part(call, |clock| i32::from(clock.month() + 2) / 3)),
    builtin("year", "t location", |call| part(call, |clock| clock.year().into())),
    builtin("time", "t location", |call| Ok(Value::Time(call.location()?.clock(call.time("t")?)))),
    builtin("add", "d to location", |call| add(call, "to", 1)),
    builtin("sub", "d from location", |call| add(call, "from", -1)),
    builtin("scale", "d n", |call| {
        Ok(Value::Duration(call.get::<Duration>("d")?.times(call.get("n")?)))
    }),
    builtin("truncate", "t unit location", |call| {
        Ok(Value::Time(
            Windows::new(call.get("unit")?, call.location()?)?.truncate(call.time("t")?),
        ))
    }),
];

pub(super) const EXPERIMENTAL: &[Builtin] = &[
    builtin("addDuration", "d to location", |call| add(call, "to", 1)),
    builtin("subDuration", "d from location", |call| add(call, "from", -1)),
];

pub(super) const TIMEZONE: &[Builtin] = &[
    builtin("fixed", "offset", |call| Ok(location("UTC", call.get("offset")?))),
    builtin("location", "name", |call| {
        let name = call.text("name")?;
        Location::new(&name, Duration::ZERO).map(|_| location(&name, Duration::ZERO))
    }),
];

pub(super) const BOUNDARIES: &[Builtin] = &[
    builtin("yesterday", "", |call| period(call, 1, Duration::DAY, 0)),
    builtin("sunday", "", |call| last_day(call, 0)),
    builtin("monday", "", |call| last_day(call, 1)),
    builtin("tuesday", "", |call| last_day(call, 2)),
    builtin("wednesday", "", |call| last_day(call, 3)),
    builtin("thursday", "", |call| last_day(call, 4)),
    builtin("friday", "", |call| last_day(call, 5)),
    builtin("saturday", "", |call| last_day(call, 6)),
    builtin("week", "week_offset start_sunday", |call| {
        let days_ago =
            week_day(civil(midnight(call)?)) - i32::from(!call.or("start_sunday", false)?);
        period(call, days_ago.rem_euclid(7), Duration::DAY.times(7), call.or("week_offset", 0)?)
    }),
    builtin("month", "month_offset", |call| {
        period(
            call,
            i32::from(civil(midnight(call)?).day()) - 1,
            Duration::MONTH,
            call.or("month_offset", 0)?,
        )
    }),
];

pub(super) fn constant(name: &str) -> Option<Value> {
    let mut numbered = DAYS.split(' ').zip(0..).chain(MONTHS.split(' ').zip(1..));
    numbered.find(|(own, _)| *own == name).map(|(_, number)| Value::Int(number))
}

pub(super) fn location(zone: &str, offset: Duration) -> Value {
    Value::record([("zone", zone.into()), ("offset", Value::Duration(offset))])
}

fn part(call: &Arguments<'_>, of: fn(DateTime) -> i32) -> Result<Value> {
    Ok(Value::Int(of(civil(call.location()?.clock(call.time("t")?))).into()))
}

fn week_day(clock: DateTime) -> i32 {
    clock.weekday().to_sunday_zero_offset().into()
}

fn add(call: &Arguments<'_>, parameter: &str, sign: i64) -> Result<Value> {
    let (location, duration) = (call.location()?, call.get::<Duration>("d")?.times(sign));
    Ok(Value::Time(location.time(duration.after(location.clock(call.time(parameter)?)))))
}

/// Returns what the clocks showed when this day began.
fn midnight(call: &Arguments<'_>) -> Result<i64> {
    Ok(call.location()?.clock(call.ctx.now.get()).div_euclid(DAY_NS).saturating_mul(DAY_NS))
}

/// Returns the last such day of the week before today.
fn last_day(call: &Arguments<'_>, day: i32) -> Result<Value> {
    period(call, (week_day(civil(midnight(call)?)) - day - 1).rem_euclid(7) + 1, Duration::DAY, 0)
}

/// Returns the bounds of the period that is `offset` periods after the one which began some days
/// ago.
fn period(call: &Arguments<'_>, days_ago: i32, length: Duration, offset: i64) -> Result<Value> {
    let start =
        length.times(offset).after(Duration::DAY.times((-days_ago).into()).after(midnight(call)?));
    let location = call.location()?;
    Ok(Value::record(
        [("start", start), ("stop", length.after(start))]
            .map(|(name, clock)| (name, Value::Time(location.time(clock)))),
    ))
}
