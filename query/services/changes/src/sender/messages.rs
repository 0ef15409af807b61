//! Gathers changes as messages, one for each row: in JSON or in line protocol.
//! The key of a message is its table with its tags or its primary key, as line protocol writes a series.
// FORMAT: docs/formats/feeds.md, v1

use bytes::{BufMut, Bytes, BytesMut};
use connectors::KeyedMessage;
use datafusion::arrow::array::RecordBatch;
use feeds::definition::{Format, Options};
use model::sqlstate;
use serde_json::json;
use values::error::{Error, Result};
use values::text::TypedColumn;

use super::choice::Item;
use crate::body::Step;
use crate::change::{RowOperation, project, times};
use crate::rejects::Reject;
use crate::shape::{TableKind, TableShape};
use crate::texts::{Texts, is_finite};

const NAME_SPECIALS: &[char] = &[',', '=', ' '];

pub(super) struct Messages {
    format: Format,
    message_bytes_max: usize,
    writes_unsigned: bool,
    database: String,
    messages: Vec<KeyedMessage>,
    rejects: Vec<Reject>,
    pub(super) bytes: usize,
}

impl Messages {
    pub(super) fn new(options: &Options, database: &str) -> Self {
        let (format, message_bytes_max) = (options.format, options.message_bytes_max);
        Self {
            format,
            message_bytes_max,
            writes_unsigned: options.writes_unsigned,
            database: database.to_owned(),
            messages: Vec::new(),
            rejects: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn take(&mut self) -> (Vec<KeyedMessage>, Vec<Reject>) {
        self.bytes = 0;
        (std::mem::take(&mut self.messages), std::mem::take(&mut self.rejects))
    }

    pub(super) fn add(&mut self, cut: u64, item: &Item) -> Result<()> {
        let table = &item.shape.name;
        match (&item.step, self.format) {
            (Step::Write(rows), Format::LineProtocol) => self.add_lines(&item.shape, rows)?,
            (_, Format::LineProtocol) | (Step::ExpectEmpty(_) | Step::Displace(_), _) => {}
            (Step::Write(rows) | Step::Delete(rows), _) => {
                let operation = match item.operation {
                    RowOperation::Insert | RowOperation::MoveIn => "insert",
                    RowOperation::Update => "update",
                    RowOperation::Upsert => "upsert",
                    RowOperation::Copy => "copy",
                    RowOperation::Delete | RowOperation::DeleteEqual | RowOperation::MoveOut => {
                        "delete"
                    }
                };
                let head = format!(
                    r#"{{"database":{},"table":{},"op":"{operation}","cut":{cut},"seq":"#,
                    json!(self.database),
                    json!(table)
                );
                let (mut texts, mut value) = (Texts::of(rows)?, BytesMut::new());
                for (row, key) in keys(&item.shape, rows)?.into_iter().enumerate() {
                    value.clear();
                    value.put_slice(format!(r#"{head}{},"row":"#, item.seqs[row]).as_bytes());
                    texts.put_json(row, &mut value)?;
                    value.put_u8(b'}');
                    self.push(
                        table,
                        KeyedMessage {
                            key,
                            value: Bytes::copy_from_slice(&value),
                            is_for_all: false,
                        },
                    );
                }
            }
            (Step::DeleteRange(range) | Step::Clear(range), _) => {
                let operation = if range.is_truncate { "truncate" } else { "delete_range" };
                let value = json!({"database": self.database, "table": table, "op": operation, "cut": cut, "seq": item.seqs[0], "where": range.terms, "times": range.times});
                self.push(
                    table,
                    KeyedMessage {
                        key: table.clone(),
                        value: value.to_string().into(),
                        is_for_all: true,
                    },
                );
            }
        }
        Ok(())
    }

    /// Line protocol has neither NULL nor NaN, so such fields are left out.
    fn add_lines(&mut self, shape: &TableShape, rows: &RecordBatch) -> Result<()> {
        use TypedColumn::{Bool, Decimal, F32, F64, I16, I32, I64, Numeric, U64};
        let mut fields = Texts::of(&project(rows, |name| !shape.key.contains(name))?)?;
        let names: Vec<_> = fields.names.iter().map(|name| escaped(name, NAME_SPECIALS)).collect();
        for (row, (key, time)) in
            keys(shape, rows)?.into_iter().zip(times(shape, rows)?).enumerate()
        {
            let mut line = key.clone();
            for (at, name) in names.iter().enumerate() {
                let (suffix, is_float) = match fields.columns[at] {
                    I16(_) | I32(_) | I64(_) => (Some("i"), false),
                    U64(_) => (Some(if self.writes_unsigned { "u" } else { "i" }), false),
                    Bool(_) => (Some(""), false),
                    F32(_) | F64(_) | Decimal(_) | Numeric(_) => (Some(""), true),
                    _ => (None, false),
                };
                let Some(text) = fields.get(at, row)?.filter(|text| !is_float || is_finite(text))
                else {
                    continue;
                };
                line.extend([if line.len() == key.len() { " " } else { "," }, name, "="]);
                match suffix {
                    Some(suffix) => line.extend([text, suffix]),
                    None => line.extend(["\"", &escaped(text, &['"', '\\']), "\""]),
                }
            }
            if shape.has_integer_time()
                || key.starts_with('#')
                || key.contains('\n')
                || names.iter().any(|name| name.contains('\n'))
            {
                let mut message = BytesMut::new();
                Texts::of(&rows.slice(row, 1))?.put_json(0, &mut message)?;
                let reason = match shape.has_integer_time() {
                    true => "line protocol cannot express an integer time",
                    false => "line protocol cannot express a name or a tag of the row",
                };
                self.reject(&shape.name, reason, message.freeze());
            } else if line.len() > key.len() {
                self.push(
                    &shape.name,
                    KeyedMessage {
                        key,
                        value: format!("{line} {time}\n").into(),
                        is_for_all: false,
                    },
                );
            }
        }
        Ok(())
    }

    fn push(&mut self, table: &str, message: KeyedMessage) {
        let bytes = message.key.len() + message.value.len();
        if bytes > self.message_bytes_max {
            return self.reject(
                table,
                "the message is larger than the option message_bytes_max",
                message.value,
            );
        }
        self.bytes += size_of::<KeyedMessage>() + bytes;
        self.messages.push(message);
    }

    fn reject(&mut self, table: &str, reason: &str, message: Bytes) {
        self.bytes += size_of::<Reject>() + message.len();
        let error = Error::new(sqlstate::DATA_EXCEPTION, reason);
        self.rejects.push(Reject::new(table.to_owned(), error, message));
    }
}

fn keys(shape: &TableShape, rows: &RecordBatch) -> Result<Vec<String>> {
    let has_key = !(shape.kind == TableKind::Ordinary && shape.is_keyless);
    let mut tags = Texts::of(&project(rows, |name| {
        has_key && shape.key.contains(name) && shape.time().is_none_or(|time| time.name != *name)
    })?)?;
    let mut names: Vec<(String, usize)> =
        tags.names.iter().map(|name| escaped(name, NAME_SPECIALS)).zip(0..).collect();
    names.sort_unstable();
    let mut keys = vec![escaped(&shape.name, &[',', ' ']); rows.num_rows()];
    for (row, key) in keys.iter_mut().enumerate() {
        for (name, at) in &names {
            if let Some(value) = tags.get(*at, row)?.filter(|value| !value.is_empty()) {
                key.extend([",", name, "=", &escaped(value, NAME_SPECIALS)]);
            }
        }
    }
    Ok(keys)
}

/// Puts a backslash before some characters. A name that ends in a backslash would swallow the separator,
/// so it gets a line break, for which its row is rejected.
fn escaped(text: &str, specials: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        out.extend(specials.contains(&letter).then_some('\\'));
        out.push(letter);
    }
    out.extend((text.ends_with('\\') && !specials.contains(&'\\')).then_some('\n'));
    out
}
