//! Decides between the type that the analyzer infers for a parameter and a released guess.
//!
//! In `f < $1 AND coalesce($1, 0) > 0`, the analyzer infers the double of `f`, and the guess is the
//! integer of `0`. In PostgreSQL mode the analyzer decides, unless it finds no type. Other tenants
//! keep their released descriptions, but such a parameter also takes a fraction.

use analyzer::{declared_or_hinted, statement_hints};
use datafusion::arrow::datatypes::DataType;
use session::Session;
use session::planning::parameters::RowUse;
use session::state::prepared::Prepared;
use session::write;
use sql::statement::Statement;
use values::error::Result;
use values::numeric::arrays::is_free;
use values::pg_type::type_oid;
use values::wire_type::WireType;

use super::{describe, describe_query, prepare_with_guesses};

/// Finds out the parameters and columns of a statement.
pub(super) async fn prepare(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let follows_postgresql =
        session.is_postgres_mode() && session.dialect() == model::Dialect::Postgresql;
    let hints = statement_hints(&statement, session.is_postgres_mode());
    let is_open = |index: &usize| {
        let hint = hints[*index];
        let may_lose_fraction =
            hint.has_earlier_place && hint.form().is_some_and(|form| form.is_integer());
        hint.is_guess
            && declared.get(*index).is_none_or(Option::is_none)
            && (follows_postgresql || may_lose_fraction)
    };
    let open: Vec<usize> = (0..hints.len()).filter(is_open).collect();
    if open.is_empty() {
        return prepare_with_guesses(session, statement, declared).await;
    }
    let guessed = declared_or_hinted(&hints, declared);
    let (mut known, mut corrected) = (guessed.clone(), declared.to_vec());
    open.iter().for_each(|index| known[*index] = None);
    // The first query that gives a parameter a type counts.
    for query in queries_of(session, &statement, declared).into_iter().rev() {
        let Statement::Query(query) = query else { continue };
        let inferred = describe_query(session, query.into_inner(), known.clone(), RowUse::Sent);
        let Ok(inferred) = Box::pin(inferred).await else { continue };
        // A parameter without a type is described as a string.
        let overrules = |index: &&usize| match &inferred.parameters[**index] {
            form if follows_postgresql => *form != DataType::Utf8,
            form => form.is_floating() || form.is_decimal() || is_free(form),
        };
        if follows_postgresql
            && matches!(statement, Statement::Query(_))
            && open.iter().all(|index| overrules(&index))
        {
            return Ok(inferred);
        }
        for index in open.iter().filter(overrules) {
            let form = &inferred.parameters[*index];
            if guessed[*index].as_ref().map(WireType::of_form) != Some(WireType::of_form(form)) {
                corrected.resize(guessed.len(), None);
                corrected[*index] = Some(form.clone());
            }
        }
    }
    let released = prepare_with_guesses(session, statement.clone(), declared).await;
    if corrected == declared {
        return released;
    }
    match (prepare_with_guesses(session, statement, &corrected).await, released) {
        (Ok(corrected), _) if follows_postgresql => Ok(corrected),
        (Ok(corrected), Ok(released)) if column_types(&corrected) == column_types(&released) => {
            Ok(Prepared { oids: released.parameter_oids().map(Some).collect(), ..corrected })
        }
        (_, released) => released,
    }
}

/// Returns the queries in which the expressions of a statement are analyzed.
fn queries_of(
    session: &Session,
    statement: &Statement,
    declared: &[Option<DataType>],
) -> Vec<Statement> {
    if !matches!(statement, Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)) {
        return vec![statement.clone()];
    }
    let description = write::table_of(session, statement)
        .and_then(|table| describe(&table, statement, declared, session.is_postgres_mode()));
    description
        .map(|found| found.readings.into_iter().chain(found.returned).collect())
        .unwrap_or_default()
}

fn column_types(prepared: &Prepared) -> Vec<i32> {
    prepared
        .columns
        .iter()
        .flat_map(|columns| columns.fields())
        .map(|column| type_oid(column))
        .collect()
}
