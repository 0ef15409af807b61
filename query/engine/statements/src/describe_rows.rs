//! Prepares an INSERT, UPDATE or DELETE of an ordinary table: plans the queries that `ordinary_tables::write::describe` asks for.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use model::TableSchema;
use ordinary_tables::write::{Description, describe};
use sql::statement::Statement;
use values::error::Result;

use crate::prepare;
use session::Session;
use session::state::prepared::Prepared;

pub(super) async fn prepare_ordinary(
    session: &Session,
    table: &TableSchema,
    statement: Statement,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let prepared = complete(session, describe(table, &statement, declared)?).await?;
    Ok(Prepared { statement: Some(Arc::new(statement)), ..prepared })
}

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
