//! The table `cnosdb_changes_rejects`, which keeps what a destination does not take.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, BinaryArray, Int64Array, RecordBatch, StringArray};
use feeds::definition::REJECTS_OWNER;
use session::Session;
use session::write::copy::batches::BatchCopy;
use sql::fragment::Fragment;
use statements::execute::execute;
use statements::output::Output;
use statements::received::rejects::start_tracking;
use statements::sources::rejects_table;
use values::error::{Error, Result};

use crate::change::project;

/// The most that a reject keeps of its message, and of its error.
const MESSAGE_BYTES_MAX: usize = 3 << 20;
const REASON_BYTES_MAX: usize = 500;

pub(crate) struct Reject {
    /// Empty for lines of several tables.
    pub(crate) table: String,
    pub(crate) error: Error,
    pub(crate) message: Bytes,
    /// The columns of these names, for a row that can be applied later.
    pub(crate) place: Option<i64>,
    pub(crate) tracking: Option<String>,
}

impl Reject {
    pub(crate) fn new(table: String, error: Error, message: Bytes) -> Self {
        Self { table, error, message, place: None, tracking: None }
    }

    /// Returns one without a row, which says why a table may differ from the sender's.
    pub(crate) fn warning(table: &str, reason: String) -> Self {
        let error = Error::new(model::sqlstate::WARNING, reason);
        Self::new(table.to_owned(), error, Bytes::new())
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
    let mut batch = batch_of(sender, &rejects)?;
    if rejects.iter().any(|it| it.tracking.is_some()) {
        Box::pin(start_tracking(session)).await?;
    } else {
        batch = project(&batch, |name| name != "place" && name != "tracking")?;
    }
    let names = Fragment::names(batch.schema_ref().fields().iter().map(|field| field.name()));
    let copy = Fragment::fill("COPY {0} ({1}) FROM STDIN", &[&table, &names]);
    let Output::CopyIn(copy) = execute(session, &copy.statement()?, &[]).await? else {
        return Err(Error::internal("COPY FROM takes rows"));
    };
    let mut copy = BatchCopy::new(*copy);
    copy.push(&batch).await?;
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
        ("place", Arc::new(Int64Array::from_iter(rejects.iter().map(|it| it.place)))),
        (
            "tracking",
            Arc::new(StringArray::from_iter(rejects.iter().map(|it| it.tracking.as_deref()))),
        ),
    ])?)
}
