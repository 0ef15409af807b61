//! Decides between the type that the analyzer infers for a parameter and a weak demand.
//!
//! In `f < $1 AND coalesce($1, 0) > 0`, the analyzer infers the double of `f`, and the call demands
//! the integer of `0`. The analyzer decides, unless it finds no type.

use analyzer::{Demand, declared_or_demanded};
use datafusion::arrow::datatypes::DataType;
use session::Session;
use session::state::prepared::Prepared;
use sql::statement::Statement;
use values::error::Result;
use values::wire_type::WireType;

use super::{describe_query, prepare_as_demanded};
use crate::parameters::places::queries_of;

/// Finds out the parameters and columns of a statement.
pub(super) async fn prepare(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Result<Prepared> {
    let is_open = |index: &usize| {
        demands[*index].is_some_and(|demand| demand.is_weak)
            && declared.get(*index).is_none_or(Option::is_none)
    };
    let open: Vec<usize> = (0..demands.len()).filter(is_open).collect();
    if open.is_empty() {
        return prepare_as_demanded(session, statement, declared, demands).await;
    }
    let demanded = declared_or_demanded(declared, demands);
    let (mut known, mut corrected) = (demanded.clone(), declared.to_vec());
    open.iter().for_each(|index| known[*index] = None);
    // The first query that gives a parameter a type counts.
    for query in queries_of(session, &statement, &demanded).into_iter().rev() {
        let Statement::Query(query) = query else { continue };
        let inferred = describe_query(session, query.into_inner(), known.clone());
        let Ok(inferred) = Box::pin(inferred).await else { continue };
        // A parameter without a type is described as a string.
        let overrules = |index: &&usize| inferred.parameters[**index] != DataType::Utf8;
        if matches!(statement, Statement::Query(_)) && open.iter().all(|index| overrules(&index)) {
            return Ok(inferred);
        }
        for index in open.iter().filter(overrules) {
            let form = &inferred.parameters[*index];
            if demanded[*index].as_ref().map(WireType::of_form) != Some(WireType::of_form(form)) {
                corrected.resize(demanded.len(), None);
                corrected[*index] = Some(form.clone());
            }
        }
    }
    if corrected != declared
        && let Ok(prepared) =
            prepare_as_demanded(session, statement.clone(), &corrected, demands).await
    {
        return Ok(prepared);
    }
    prepare_as_demanded(session, statement, declared, demands).await
}
