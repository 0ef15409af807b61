//! The table `cnosdb_changes_rejects`, which keeps what a destination does not take.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, BinaryArray, RecordBatch, StringArray};
use feeds::definition::REJECTS_OWNER;
use session::Session;
use session::write::copy::batches::BatchCopy;
use statements::execute::execute;
use statements::output::Output;
use statements::sources::rejects_table;
use values::error::{Error, Result};

/// The most that a reject keeps of its message, and of its error.
const MESSAGE_BYTES_MAX: usize = 3 << 20;
const REASON_BYTES_MAX: usize = 500;

pub(crate) struct Reject {
    /// Empty for lines of several tables.
    pub(crate) table: String,
    pub(crate) error: Error,
    pub(crate) message: Bytes,
}

impl Reject {
    /// Returns one without a row, which says why a table may differ from the sender's.
    pub(crate) fn warning(table: &str, reason: String) -> Self {
        let error = Error::new(model::sqlstate::WARNING, reason);
        Self { table: table.to_owned(), error, message: Bytes::new() }
    }
}

/// Stores the rejects of a sender, in the session's transaction if it has one.
pub(crate) async fn store(
    session: &Arc<Session>,
    sender: &str,
    rejects: Vec<Reject>,
) -> Result<()> {
    let Some(first) = rejects.first() else { return Ok(()) };
    tracing::warn!(
        sender,
        count = rejects.len(),
        sqlstate = first.error.sqlstate,
        "changes go to the table cnosdb_changes_rejects"
    );
    let table = rejects_table(session, &session.database_name(), REJECTS_OWNER).await?;
    let copy = table.clause("COPY {0} (topic, \"position\", sqlstate, error, message) FROM STDIN");
    let Output::CopyIn(copy) = execute(session, &copy.statement()?, &[]).await? else {
        return Err(Error::internal("COPY FROM takes rows"));
    };
    let mut copy = BatchCopy::new(*copy);
    copy.push(&batch_of(sender, &rejects)?).await?;
    copy.finish().await.map(drop)
}

fn batch_of(sender: &str, rejects: &[Reject]) -> Result<RecordBatch> {
    let texts = |of: fn(&Reject) -> &str| -> ArrayRef {
        let texts = rejects
            .iter()
            .map(of)
            .map(|text| text[..text.floor_char_boundary(REASON_BYTES_MAX)].replace('\0', ""));
        Arc::new(StringArray::from_iter_values(texts))
    };
    let messages = rejects.iter().map(|it| &it.message[..it.message.len().min(MESSAGE_BYTES_MAX)]);
    Ok(RecordBatch::try_from_iter([
        ("topic", texts(|it| &it.table)),
        ("position", Arc::new(StringArray::from(vec![sender; rejects.len()]))),
        ("sqlstate", texts(|it| it.error.sqlstate)),
        ("error", texts(|it| &it.error.message)),
        ("message", Arc::new(BinaryArray::from_iter_values(messages))),
    ])?)
}
