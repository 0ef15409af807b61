//! Applies Debezium's change events in JSON, with or without their schema.
//!
//! Debezium may repeat events, so a new or changed row replaces the one with its key.

mod types;

use connectors::Message;
use intake::messages::{Object, Value, json_objects};
use model::sqlstate;
use statements::sources::options::{BrokerOptions, Target};
use statements::sources::run::SourceRun;
use values::error::{Error, Result};

use self::types::Types;
use super::changes::Changes;
use super::rows::{Row, text_of};

struct Event {
    operation: String,
    table: Option<String>,
    before: Option<Object>,
    after: Option<Object>,
}

/// Adds the changes of messages to the open transaction.
pub(super) async fn hold(
    run: &SourceRun,
    options: &BrokerOptions,
    messages: &[Message],
) -> Result<()> {
    let (session, mut types, mut open) = (&run.session, Types::default(), None::<Changes<'_>>);
    for message in messages {
        let Some(event) = Event::read(&message.payload, &mut types)? else { continue };
        let table = run
            .source
            .table
            .as_ref()
            .or(event.table.as_ref())
            .ok_or_else(|| lacks("source.table"))?;
        if let Some(mut other) = open.take_if(|open| open.maker().target.table.name != *table) {
            other.flush().await?;
        }
        let changes = match &mut open {
            Some(changes) => changes,
            None => {
                let target =
                    Target::find(session, &run.source, &session.database_name(), table).await?;
                open.insert(Changes::new(session, options, target)?)
            }
        };
        apply(changes, event, &types, &message.topic).await?;
    }
    match open {
        Some(mut last) => last.flush().await,
        None => Ok(()),
    }
}

impl Event {
    /// Returns `None` for the tombstone that follows a delete.
    fn read(message: &[u8], types: &mut Types) -> Result<Option<Self>> {
        if matches!(message.trim_ascii(), b"" | b"null") {
            return Ok(None);
        }
        let mut event = only_object(message)?;
        types.follow(take(&mut event, "schema"))?;
        if event.iter().any(|(key, _)| key == "payload") {
            let Some(payload) = take_object(&mut event, "payload")? else { return Ok(None) };
            event = payload;
        }
        let mut source = take_object(&mut event, "source")?.unwrap_or_default();
        types.connector = take(&mut source, "connector").unwrap_or_default();
        Ok(Some(Self {
            operation: take(&mut event, "op").ok_or_else(|| lacks("op"))?,
            table: take(&mut source, "table"),
            before: take_object(&mut event, "before")?,
            after: take_object(&mut event, "after")?,
        }))
    }
}

async fn apply(changes: &mut Changes<'_>, event: Event, types: &Types, topic: &str) -> Result<()> {
    let is_partial =
        event.after.iter().flatten().any(|(name, value)| types.is_unavailable(name, value));
    let row = |object| -> Result<Row> {
        let maker = changes.maker();
        Ok(changes.without_generated(maker.row([], types.decode(object, maker)?, topic)?))
    };
    let (before, after) = (event.before.map(row).transpose()?, event.after.map(row).transpose()?);
    match (event.operation.as_str(), before, after) {
        ("u", before, Some(after)) if is_partial => {
            changes.update(before.as_ref().unwrap_or(&after), &after).await
        }
        _ if is_partial => Err(lacks("all values of a new row")),
        ("c" | "r" | "u", before, Some(after)) => changes.replace(before, after).await,
        ("d", Some(before), _) => changes.delete(&before).await,
        ("t", ..) => changes.delete_all().await,
        _ => Err(lacks("a known op with its row")),
    }
}

fn take(object: &mut Object, key: &str) -> Option<String> {
    let (_, value) = object.iter_mut().find(|(own, _)| own == key)?;
    text_of(std::mem::replace(value, Value::Null))
}

fn take_object(object: &mut Object, key: &str) -> Result<Option<Object>> {
    take(object, key).map(|json| only_object(json.as_bytes())).transpose()
}

fn only_object(json: &[u8]) -> Result<Object> {
    let mut objects = json_objects(json)?;
    objects
        .next()
        .transpose()?
        .filter(|_| objects.next().is_none())
        .ok_or_else(|| lacks("exactly one object"))
}

fn lacks(what: &str) -> Error {
    Error::new(sqlstate::DATA_EXCEPTION, format!("a change event of Debezium needs {what}"))
}
