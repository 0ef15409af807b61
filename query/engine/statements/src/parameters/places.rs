//! Asks the analyzer what the places of a statement do with its parameters.

use std::sync::OnceLock;

use analyzer::{Demand, Places};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use session::write::bind::describe::{Description, describe};
use session::{Session, write};
use sql::statement::Statement;
use values::error::Result;
use values::infinity::misplaced_bound;

/// For each parameter of a statement, whether all its places only compare it.
#[derive(Default)]
struct ComparedParameters(OnceLock<Vec<bool>>);

/// Returns the type that a place demands of each parameter, if one does.
pub(crate) async fn find_demands(
    session: &Session,
    statement: &Statement,
    declared: &[Option<DataType>],
) -> Result<Vec<Option<Demand>>> {
    let mut places = Places::find(statement);
    places.request_demands(declared);
    Ok(survey(session, statement, places).await?.demands())
}

/// Checks the parameters that are the first or the last timestamp, which stand for all beyond.
///
/// # Errors
/// 22008 if one would be stored, returned or computed with.
pub(crate) async fn check_infinite(
    session: &Session,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<()> {
    let is_infinite = |at: &usize| {
        matches!(params[*at], ScalarValue::TimestampNanosecond(Some(i64::MIN | i64::MAX), _))
    };
    let infinite: Vec<usize> = (0..params.len()).filter(is_infinite).collect();
    if infinite.is_empty() {
        return Ok(());
    }
    // The places within these are not known.
    if statement.is_explain() || matches!(statement, Statement::Routine(_)) {
        return Err(misplaced_bound());
    }
    let cached = statement.derived(ComparedParameters::default);
    let are_compared = match cached.0.get() {
        Some(are_compared) => are_compared,
        None => {
            let mut places = Places::find(statement);
            places.request(|_| true);
            let mut are_compared = vec![true; places.parameters_count()];
            for place in survey(session, statement, places).await?.all() {
                are_compared[place.parameter] &= place.is_compared;
            }
            cached.0.get_or_init(|| are_compared)
        }
    };
    match infinite.iter().any(|at| are_compared.get(*at) == Some(&false)) {
        true => Err(misplaced_bound()),
        false => Ok(()),
    }
}

/// Analyzes the places that were requested, if there are any.
pub(super) fn survey<'a>(
    session: &'a Session,
    statement: &'a Statement,
    places: Places,
) -> BoxFuture<'a, Result<Places>> {
    Box::pin(async move {
        if places.pending().next().is_none() {
            return Ok(places);
        }
        // The values of an INSERT get no query if all their parameters have types.
        let mut known = vec![Some(DataType::Utf8); places.parameters_count()];
        places.pending().for_each(|at| known[at] = None);
        let of_table = crate::views::write_of_table(session, statement).ok().flatten();
        let of_table = of_table.as_ref().unwrap_or(statement);
        let permit = write::privileges::permit_description(session, statement, of_table);
        let _loan = permit.ok().and_then(|permit| permit.enter(session));
        session.survey(places, statement, &queries_of(session, of_table, &known)).await
    })
}

/// Returns the queries in which the expressions of a statement are analyzed.
pub(crate) fn queries_of(
    session: &Session,
    statement: &Statement,
    known: &[Option<DataType>],
) -> Vec<Statement> {
    match statement {
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            write::table_of(session, statement)
                .and_then(|table| describe(&table, statement, known))
                .map(Description::into_queries)
                .unwrap_or_default()
        }
        Statement::Compound(query) => crate::compound::queries_of(session, query, known),
        Statement::Declare(_, _, query, _) => vec![Statement::clone(query)],
        query => vec![query.clone()],
    }
}
