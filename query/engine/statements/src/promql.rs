//! The requests of PromQL, each supervised like a statement. `metric_scans` reads the data.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use metric_scans::Scope;
pub use metric_scans::{Evaluated, Listed, error};
pub use promql::{
    Answer, Labels, Matcher, NAME, Options, Sample, Series, Steps, Value, format, parse_duration,
    parse_selector,
};
use promql::{Query, ValueType};
use runtime::database::usage::Counted;
use session::Session;
use session::state::notice::Notice;
use values::error::{Error, Result};

use crate::supervision::Supervision;

/// A time and a value.
const SAMPLE_BYTES: usize = 16;

/// Evaluates a query in the session's database.
///
/// # Errors
/// 42601 for an invalid query, 22000 if the data does not fit it, 54000 above a limit; those of any statement.
pub fn evaluate<'a>(
    session: &'a Session,
    text: &'a str,
    steps: Steps,
    options: Options,
) -> BoxFuture<'a, Result<Evaluated>> {
    Box::pin(async move {
        let scope = session.promql_scope();
        let work = async {
            // Many regular expressions take a while to compile.
            let query = beside_if_long(text, || Query::new(text, steps, options)).map_err(error)?;
            scope.evaluate(Arc::new(query)).await
        };
        supervised(session, text.to_owned(), Box::pin(work), |evaluated| {
            let rows = match &evaluated.answer().value {
                Value::Scalar(_) | Value::Text(_) => 1,
                Value::Series(all) => all.iter().map(|series| series.points().count()).sum(),
                Value::Samples(all) => {
                    all.iter().map(|it| it.samples.len() + it.histograms.len()).sum()
                }
            };
            (rows, rows * SAMPLE_BYTES)
        })
        .await
    })
}

/// Lists the labels of series.
///
/// # Errors
/// Those of any statement.
pub fn series<'a>(
    session: &'a Session,
    listed: &'a Listed,
) -> BoxFuture<'a, Result<BTreeSet<Labels>>> {
    Box::pin(async move {
        let size = |all: &BTreeSet<Labels>| (all.len(), all.iter().map(Labels::size_bytes).sum());
        let scope = session.promql_scope();
        let found =
            supervised(session, described("series", listed), scope.series(listed), size).await;
        tell_of_left_out(session, &scope);
        found
    })
}

/// Lists the values of a label, or the names of all labels if none is given.
///
/// # Errors
/// Those of any statement.
pub fn labels<'a>(
    session: &'a Session,
    label: Option<&'a str>,
    listed: &'a Listed,
) -> BoxFuture<'a, Result<BTreeSet<String>>> {
    Box::pin(async move {
        let scope = session.promql_scope();
        let (what, work) = match label {
            Some(label) => (format!("values of {label}"), scope.label_values(label, listed)),
            None => ("labels".to_owned(), scope.label_names(listed)),
        };
        let size = |all: &BTreeSet<String>| (all.len(), all.iter().map(String::len).sum());
        let found = supervised(session, described(&what, listed), work, size).await;
        tell_of_left_out(session, &scope);
        found
    })
}

fn tell_of_left_out(session: &Session, scope: &Scope) {
    scope.notices.take_late().into_iter().for_each(|text| session.notice(Notice::incomplete(text)));
}

/// Checks that a text is a query whose result can be recorded: an instant vector or a scalar.
///
/// # Errors
/// 42601.
pub fn check(text: &str) -> Result<()> {
    recordable(text, 0).map(drop)
}

/// Evaluates an instant vector or a scalar, which has no labels. The caller supervises it; dropping the future stops it.
///
/// # Errors
/// As [`evaluate`].
pub async fn instant(session: &Session, text: &str, time_ms: i64) -> Result<Vec<(Labels, Sample)>> {
    let query = Arc::new(recordable(text, time_ms)?);
    Ok(match &session.promql_scope().evaluate(query).await?.answer().value {
        Value::Scalar(value) => vec![(Labels::default(), Sample::Float(*value))],
        Value::Series(all) => {
            all.iter().filter_map(|it| Some((it.labels.clone(), it.sample(0)?))).collect()
        }
        Value::Text(_) | Value::Samples(_) => Vec::new(),
    })
}

fn recordable(text: &str, time_ms: i64) -> Result<Query> {
    let query = Query::new(text, Steps::instant(time_ms), Options::default()).map_err(error)?;
    match query.value_type() {
        ValueType::Scalar | ValueType::Vector => Ok(query),
        other => Err(Error::syntax(format!(
            "the query gives a {other}, not an instant vector or a scalar"
        ))),
    }
}

/// Runs work on a text, and lets the other tasks of the thread go on elsewhere if the text is long.
fn beside_if_long<T>(text: &str, work: impl FnOnce() -> T) -> T {
    const LONG_BYTES: usize = 2_048;
    if text.len() < LONG_BYTES {
        work()
    } else {
        runtime::database::threads::beside_the_network(work)
    }
}

fn described(what: &str, listed: &Listed) -> String {
    let selector = |matchers: &Vec<Matcher>| {
        format!(" {{{}}}", matchers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    };
    listed.selectors.iter().map(selector).fold(what.to_owned(), |text, selector| text + &selector)
}

/// Runs a request as a statement. `size` returns the rows and bytes of its result.
async fn supervised<T>(
    session: &Session,
    text: String,
    work: BoxFuture<'_, Result<T>>,
    size: impl FnOnce(&T) -> (usize, usize),
) -> Result<T> {
    let supervision = Supervision::begin(session, "PROMQL", text)?;
    let result = supervision.run(Some(Counted::Queries), work).await?;
    let (rows, bytes) = size(&result);
    supervision.count_output(rows as u64, bytes as u64).await?;
    Ok(result)
}
