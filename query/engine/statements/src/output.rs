//! What a statement gives back.

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use sql::statement::Statement;

use session::write::copy::{CopyIn, CopyOut};
use session::write::returned::ChangedRows;

/// The result of a statement.
pub enum Output {
    /// Rows, as they are computed.
    Rows(SendableRecordBatchStream),
    /// Rows of a cursor, as they are computed.
    Fetched(SendableRecordBatchStream),
    /// What RETURNING gives, with the command tag that their number follows.
    Returned(&'static str, SendableRecordBatchStream),
    /// A command that changed rows: its tag's first word, and how many.
    Affected(&'static str, u64),
    /// A command without rows: its tag.
    Done(&'static str),
    /// The client shall now send rows.
    CopyIn(Box<CopyIn>),
    /// Rows for the client to store.
    CopyOut(CopyOut),
    /// There was no statement.
    Empty,
}

impl std::fmt::Debug for Output {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Rows(_) | Self::Fetched(_) | Self::Returned(..) => f.write_str("Rows"),
            Self::Affected(tag, rows) => write!(f, "Affected({tag}, {rows})"),
            Self::Done(tag) => f.write_str(tag),
            Self::CopyIn(_) => f.write_str("CopyIn"),
            Self::CopyOut(_) => f.write_str("CopyOut"),
            Self::Empty => f.write_str("Empty"),
        }
    }
}

/// Gives one batch as rows.
pub(crate) fn rows(batch: RecordBatch) -> Output {
    Output::Rows(stream_of(batch))
}

/// Returns the first word of the command tag of an INSERT, UPDATE or DELETE.
pub(crate) fn tag_of(statement: &Statement) -> &'static str {
    match statement {
        Statement::Insert(_) => "INSERT",
        Statement::Update(_) => "UPDATE",
        _ => "DELETE",
    }
}

/// Gives what an INSERT, UPDATE or DELETE did.
pub(crate) fn changed(tag: &'static str, changed: ChangedRows) -> Output {
    match changed.returned {
        None => Output::Affected(tag, changed.count),
        // PostgreSQL's tag has the object id of a row, which is always 0.
        Some(rows) if tag == "INSERT" => Output::Returned("INSERT 0", stream_of(rows)),
        Some(rows) => Output::Returned(tag, stream_of(rows)),
    }
}

fn stream_of(batch: RecordBatch) -> SendableRecordBatchStream {
    let schema = batch.schema();
    let stream = futures::stream::once(async move { Ok(batch) });
    Box::pin(RecordBatchStreamAdapter::new(schema, stream))
}
