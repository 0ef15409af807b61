//! Prepares an INSERT, UPDATE or DELETE: plans the queries that `writer::describe` asks for.

use datafusion::arrow::datatypes::DataType;
use values::error::Result;
use writer::Description;

use crate::prepare;
use session::Session;
use session::state::prepared::Prepared;

/// Plans the queries of a description.
pub(super) async fn complete(session: &Session, mut description: Description) -> Result<Prepared> {
    let readings =
        std::mem::take(&mut description.readings).into_iter().map(|query| (query, false));
    let queries: Vec<_> =
        readings.chain(description.returned.take().map(|query| (query, true))).collect();
    for (query, is_returned) in queries {
        let found =
            Box::pin(prepare::prepare_statement(session, query.clone(), &description.parameters))
                .await?;
        description.learn(&query, &found.parameters);
        if is_returned {
            description.columns = found.columns;
        }
    }
    let parameters =
        description.parameters.into_iter().map(|found| found.unwrap_or(DataType::Utf8));
    Ok(Prepared {
        statement: None,
        source: None,
        parameters: parameters.collect(),
        casts: description.casts,
        columns: description.columns,
    })
}
