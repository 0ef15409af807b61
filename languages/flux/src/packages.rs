//! The names that scripts can use: those that need no import, the packages, and what is refused.

mod collections;
mod date;
mod display;
mod math;
mod regexp;
mod schema;
mod strings;
mod values;

use influxql::Zone;

use crate::arguments::Builtin;
use crate::context::Context;
use crate::error::{Error, Result, invalid};
use crate::tables::{
    aggregate, averages, changes, columns, distribution, extract, join, pivot, regroup, rows,
    select, storage, window,
};
use crate::time::Duration;
use crate::value::Value;

pub(crate) struct Package {
    path: &'static str,
    functions: &'static [&'static [Builtin]],
    /// Finds the members that are not in `functions`.
    others: fn(&str) -> Option<Value>,
}

const UNIVERSE: Package = package(
    "universe",
    &[
        values::FUNCTIONS,
        storage::FUNCTIONS,
        window::FUNCTIONS,
        rows::FUNCTIONS,
        aggregate::FUNCTIONS,
        regroup::FUNCTIONS,
        columns::FUNCTIONS,
        select::FUNCTIONS,
        changes::FUNCTIONS,
        pivot::FUNCTIONS,
        join::FUNCTIONS,
        distribution::FUNCTIONS,
        averages::FUNCTIONS,
        extract::FUNCTIONS,
        date::GLOBAL,
    ],
);

const EXPERIMENTAL: &[&[Builtin]] = &[
    columns::EXPERIMENTAL,
    date::EXPERIMENTAL,
    join::EXPERIMENTAL,
    pivot::EXPERIMENTAL,
    regroup::EXPERIMENTAL,
    storage::EXPERIMENTAL,
    collections::EXPERIMENTAL,
];

/// The functions of `experimental` that are those of the same name without a package.
const GRADUATED: &str = "count distinct fill first histogram histogramQuantile integral kaufmansAMA \
    last max mean min mode quantile skew spread stddev sum unique window";

static PACKAGES: &[Package] = &[
    UNIVERSE,
    package("array", &[collections::ARRAY]),
    package("bitwise", &[math::BITWISE]),
    package("csv", &[collections::CSV]),
    Package { others: date::constant, ..package("date", &[date::FUNCTIONS]) },
    package("date/boundaries", &[date::BOUNDARIES]),
    package("dict", &[collections::DICT]),
    Package { others: graduated, ..package("experimental", EXPERIMENTAL) },
    package("experimental/aggregate", &[window::RATE]),
    package("experimental/array", &[collections::ARRAY]),
    package("experimental/bitwise", &[math::BITWISE]),
    package("experimental/date/boundaries", &[date::BOUNDARIES]),
    package("experimental/record", &[collections::RECORD]),
    package("experimental/table", &[window::FILL]),
    package("generate", &[collections::GENERATE]),
    package("influxdata/influxdb", &[storage::FUNCTIONS, schema::CARDINALITY]),
    package("influxdata/influxdb/schema", &[schema::FUNCTIONS]),
    package("influxdata/influxdb/v1", &[schema::FUNCTIONS]),
    package("internal/debug", &[values::DEBUG]),
    package("interpolate", &[changes::INTERPOLATE]),
    package("join", &[join::PACKAGE]),
    package("json", &[display::JSON]),
    Package { others: math::constant, ..package("math", &[math::FUNCTIONS]) },
    package("regexp", &[regexp::FUNCTIONS]),
    package("strings", &[strings::FUNCTIONS]),
    package("system", &[date::SYSTEM]),
    Package {
        others: |name| (name == "utc").then(|| date::location("UTC", Duration::ZERO)),
        ..package("timezone", &[date::TIMEZONE])
    },
    package("types", &[values::TYPES]),
];

/// Parts of the paths of packages that are refused, and what to do instead.
const REFUSED: [(&str, &str); 9] = [
    ("contrib", "define the function in the script"),
    (
        "http slack pagerduty pushbullet kafka mqtt socket",
        "scripts reach no other server; let the client send the result there",
    ),
    (
        "sql bigtable iox",
        "scripts reach no other database; load its rows with COPY, and query them with SQL",
    ),
    (
        "csv sample sampledata prometheus",
        "write the rows to a bucket, or give them to csv.from(csv:) or array.from()",
    ),
    ("secrets", "pass the value in the params of the request"),
    ("monitor", "use the alerts of a client such as Grafana"),
    ("tasks", "use DOWNSAMPLE or a continuous query"),
    ("geo", "use the geometry functions of SQL"),
    ("profiler testing", "measure and compare results in the client"),
];

impl Package {
    pub(crate) fn member(&self, name: &str) -> Result<Value> {
        self.find(name).ok_or_else(|| {
            Error::invalid(format!(
                "the package {:?} has no {name} here; see docs/show/flux.md",
                self.path
            ))
        })
    }

    fn find(&self, name: &str) -> Option<Value> {
        let function =
            self.functions.iter().copied().flatten().find(|function| function.name == name);
        function.map(Value::Builtin).or_else(|| (self.others)(name))
    }
}

pub(crate) fn import(path: &str) -> Result<&'static Package> {
    PACKAGES.iter().find(|package| package.path == path).ok_or_else(|| {
        let refusal = REFUSED
            .iter()
            .find(|(parts, _)| parts.split(' ').any(|part| path.split('/').any(|own| own == part)));
        let remedy =
            refusal.map_or("see docs/show/flux.md for those that are", |(_, remedy)| remedy);
        Error::invalid(format!("the package {path:?} is not supported: {remedy}"))
    })
}

/// Returns the value of a name that the script has not defined.
pub(crate) fn global(ctx: &Context, name: &str) -> Result<Value> {
    match name {
        "true" | "false" => Ok(Value::Bool(name == "true")),
        "inf" => Ok(Value::Duration(Duration::INFINITE)),
        "location" => {
            let location = ctx.location.borrow();
            Ok(date::location(
                location.zone.as_ref().map_or("UTC", Zone::name),
                Duration::fixed(location.offset),
            ))
        }
        _ => UNIVERSE.find(name).map_or_else(|| undefined(name), Ok),
    }
}

fn undefined(name: &str) -> Result<Value> {
    match PACKAGES.iter().find(|package| package.path.rsplit('/').next() == Some(name)) {
        Some(package) => {
            invalid(format!("undefined identifier {name}; add import {:?}", package.path))
        }
        None => invalid(format!("undefined identifier {name}")),
    }
}

const fn package(path: &'static str, functions: &'static [&'static [Builtin]]) -> Package {
    Package { path, functions, others: |_| None }
}

fn graduated(name: &str) -> Option<Value> {
    UNIVERSE.find(GRADUATED.split(' ').find(|own| *own == name)?)
}
