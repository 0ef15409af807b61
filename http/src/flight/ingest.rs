//! Bulk ingestion: `CommandStatementIngest` and its batches become a [`query::Ingest`].

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use arrow_flight::FlightData;
use arrow_flight::sql::{CommandStatementIngest, TableExistsOption, TableNotExistOption};
use query::{Error, IfExists, Ingest, IngestTarget};

use super::decode::BatchDecoder;
use super::refuse_transaction;
use crate::failure::Failure;
use crate::grpc::GrpcCall;

/// Loads the batches of a call, and returns the number of their rows.
pub(super) async fn run(
    call: &mut GrpcCall,
    command: CommandStatementIngest,
    first: FlightData,
) -> Result<u64, Failure> {
    refuse_transaction(command.transaction_id.as_ref())?;
    if command.temporary {
        let error = Error::unsupported("a temporary table over Flight");
        return Err(error.hint("it would end with this call").into());
    }
    if let Some(option) = command.options.keys().next() {
        return Err(Error::unsupported(format!("the ingest option \"{option}\"")).into());
    }
    let mut batches = BatchDecoder::open(call, first).await?;
    call.delays_error &= batches.sent.flattened_fields().into_iter().any(is_dictionary);
    let options = command.table_definition_options.unwrap_or_default();
    let given = |name: Option<String>| name.filter(|name| !name.is_empty());
    let database = given(command.schema).unwrap_or_else(|| call.session.database_name());
    let target = IngestTarget {
        name: given(command.catalog).into_iter().chain([database, command.table]).collect(),
        if_exists: match options.if_exists() {
            TableExistsOption::Fail => IfExists::Fail,
            TableExistsOption::Replace => IfExists::Replace,
            TableExistsOption::Append | TableExistsOption::Unspecified => IfExists::Append,
        },
        creates: options.if_not_exist() == TableNotExistOption::Create,
        tags: batches.sent.fields().iter().filter_map(tag_name).collect(),
    };
    let session = Arc::clone(&call.session);
    let mut ingest = Ingest::begin(&session, &target, &batches.plain).await?;
    // A load that replaces a table keeps its writers waiting.
    while let Some(batch) = tokio::select! {
        batch = batches.next(call) => batch?,
        error = session.until_idle_too_long() => return Err(error.into()),
    } {
        ingest.push(batch).await?;
    }
    let count = ingest.finish().await?;
    call.shared.metrics.rows_in("flight", count as usize);
    Ok(count)
}

/// Returns the name of a dictionary column. If its type is not one of tags, CREATE TABLE refuses it:
/// as a field it would be missing from the key, and rows would replace each other.
fn tag_name(field: &FieldRef) -> Option<String> {
    let is_tag = is_dictionary(field) && field.name() != "time";
    is_tag.then(|| field.name().clone())
}

fn is_dictionary(field: &Field) -> bool {
    matches!(field.data_type(), DataType::Dictionary(..))
}
