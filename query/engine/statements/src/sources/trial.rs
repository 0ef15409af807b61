//! TRY SOURCE: the rows that a format and a query make of one pasted message. Nothing is stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use connectors::{Headers, Message};
use datafusion::arrow::datatypes::SchemaRef;
use runtime::access::Need;
use session::Session;
use session::state::notice::Notice;
use sql::statement::sources::{QUERY, SourceTrial};
use values::error::Result;

use super::error;
use super::options::{Decoding, PLAIN_QUERY, Unread, invalid};
use super::query::SourceQuery;
use crate::output::{self, Output};

pub(crate) async fn columns(session: &Session, trial: &SourceTrial) -> Result<SchemaRef> {
    read(session, trial)?.1.columns(session).await
}

pub(crate) async fn run(session: &Arc<Session>, trial: &SourceTrial) -> Result<Output> {
    let (decoding, query, mut message) = read(session, trial)?;
    query.columns(session).await?;
    let (now_ns, mut decoder) = (session.now_ns(), decoding.decoder(session)?);
    message.payload = decoder.decode(&message, now_ns).await.map_err(error)?;
    if let Some(fault) = decoder.take_partial_fault() {
        session.notice(Notice::warning(model::sqlstate::WARNING, fault.to_string()));
    }
    Ok(output::rows(query.run(session, &[message], &[now_ns]).await?.rows))
}

fn read(session: &Session, trial: &SourceTrial) -> Result<(Decoding, SourceQuery, Message)> {
    session.check(Need::See)?;
    let mut unread = Unread(trial.options.iter().cloned().collect());
    unread.0.entry(QUERY.to_owned()).or_insert_with(|| PLAIN_QUERY.to_owned());
    let (format, encoding) = unread.table_format()?;
    let decoding = unread.decoding(encoding)?;
    let reads_tombstones = unread.deletes_by_tombstones()?;
    let query = unread.query(format, reads_tombstones)?.expect("a query was inserted above");
    let headers = unread.0.remove("headers").unwrap_or_else(|| "{}".to_owned());
    let headers: BTreeMap<String, String> = serde_json::from_str(&headers)
        .map_err(|_| invalid("headers must be an object of JSON whose values are strings"))?;
    let headers = headers.into_iter().map(|(name, value)| (name.into(), value.into()));
    let message = Message {
        key: pasted(&unread.0.remove("key").unwrap_or_default())?,
        headers: Some(Box::new(Headers::Pairs(headers.collect()))),
        ..Message::new(unread.0.remove("topic").unwrap_or_default().into(), pasted(&trial.message)?)
    };
    unread.finish("TRY SOURCE").map(|()| (decoding, query, message))
}

/// Other backslashes than that of `\x` stay, because JSON has its own.
fn pasted(text: &str) -> Result<bytes::Bytes> {
    let bytes =
        if text.starts_with(r"\x") { values::bytes::parse_bytes(text)? } else { text.into() };
    Ok(bytes.into())
}
