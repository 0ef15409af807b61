//! Decides between the type that the analyzer infers for a parameter and a weak demand.
//!
//! In `f < $1 AND coalesce($1, 0) > 0`, the analyzer infers the double of `f`, and the call demands
//! the integer of `0`. In PostgreSQL mode the analyzer decides, unless it finds no type. Other tenants
//! describe the demanded type, but such a parameter also takes a fraction.

use analyzer::{Demand, declared_or_demanded};
use datafusion::arrow::datatypes::DataType;
use session::Session;
use session::state::prepared::Prepared;
use sql::statement::Statement;
use values::error::Result;
use values::numeric::arrays::is_free;
use values::pg_type::type_oid;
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
    let follows_postgresql = session.is_postgres_mode();
    let is_open = |index: &usize| {
        let Some(demand) = demands[*index] else { return false };
        let may_lose_fraction =
            demand.has_earlier_place && demand.form().is_some_and(|form| form.is_integer());
        demand.is_weak
            && declared.get(*index).is_none_or(Option::is_none)
            && (follows_postgresql || may_lose_fraction)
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
            if demanded[*index].as_ref().map(WireType::of_form) != Some(WireType::of_form(form)) {
                corrected.resize(demanded.len(), None);
                corrected[*index] = Some(form.clone());
            }
        }
    }
    let as_demanded = prepare_as_demanded(session, statement.clone(), declared, demands).await;
    if corrected == declared {
        return as_demanded;
    }
    match (prepare_as_demanded(session, statement, &corrected, demands).await, as_demanded) {
        (Ok(corrected), _) if follows_postgresql => Ok(corrected),
        (Ok(corrected), Ok(as_demanded))
            if column_types(&corrected) == column_types(&as_demanded) =>
        {
            Ok(Prepared { oids: as_demanded.parameter_oids().map(Some).collect(), ..corrected })
        }
        (_, as_demanded) => as_demanded,
    }
}

fn column_types(prepared: &Prepared) -> Vec<i32> {
    prepared
        .columns
        .iter()
        .flat_map(|columns| columns.fields())
        .map(|column| type_oid(column))
        .collect()
}
