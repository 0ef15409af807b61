//! Prepares an INSERT, UPDATE or DELETE: plans the queries that its `Description` asks for.

use analyzer::{Places, declared_or_demanded};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::base_type;
use session::write::bind::describe::Description;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::parameters::places::find_demands;
use crate::prepare::describe_query;
use session::Session;
use session::state::prepared::Prepared;

/// Plans the queries of a description.
pub(super) async fn complete(session: &Session, mut description: Description) -> Result<Prepared> {
    let readings =
        std::mem::take(&mut description.readings).into_iter().map(|query| (query, false));
    let queries: Vec<_> =
        readings.chain(description.returned.take().map(|query| (query, true))).collect();
    for (query, is_returned) in queries {
        let Statement::Query(tree) = query.clone() else {
            return Err(Error::internal("a query was expected"));
        };
        // The query may have casts of its own, or lack the first place of a parameter.
        let demands = match description.repeats_parameter {
            true => find_demands(session, &query, &description.parameters).await?,
            false => Places::find(&query).demands(),
        };
        let known = declared_or_demanded(&description.parameters, &demands);
        let found = Box::pin(describe_query(session, tree.into_inner(), known)).await?;
        description.oids.iter_mut().zip(&found.oids).for_each(|(oid, found)| *oid = oid.or(*found));
        description.learn(&query, &found.parameters);
        if is_returned {
            description.columns = found.columns;
        }
    }
    for (at, column) in &description.targets {
        if description.parameters[*at].as_ref().is_none_or(|form| base_type(form) == DataType::Utf8)
        {
            description.oids[*at] = Some(session.wire_type(column).oid);
        }
    }
    let parameters =
        description.parameters.into_iter().map(|found| found.unwrap_or(DataType::Utf8));
    Ok(Prepared {
        statement: None,
        source: None,
        parameters: parameters.collect(),
        oids: description.oids,
        columns: description.columns,
    })
}
