//! The values of a batch as PostgreSQL's text in UTC, and as JSON.

use bytes::{BufMut, BytesMut};
use datafusion::arrow::array::RecordBatch;
use values::error::{Error, Result};
use values::text::{TypedColumn, typed_columns};
use values::time_zone::Zone;

pub(crate) struct Texts {
    pub(crate) names: Vec<String>,
    pub(crate) columns: Vec<TypedColumn>,
    value: BytesMut,
}

impl Texts {
    pub(crate) fn of(batch: &RecordBatch) -> Result<Self> {
        let names = batch.schema_ref().fields().iter().map(|field| field.name().clone()).collect();
        Ok(Self { names, columns: typed_columns(batch, &Zone::default())?, value: BytesMut::new() })
    }

    /// Returns `None` for NULL.
    pub(crate) fn get(&mut self, column: usize, row: usize) -> Result<Option<&str>> {
        self.value.clear();
        let is_valid = self.columns[column].put_text(row, &mut self.value)?;
        is_valid.then(|| str::from_utf8(&self.value).map_err(Error::internal)).transpose()
    }

    /// Writes a row as an object. Integers, finite floats and booleans are JSON's, and the rest strings.
    pub(crate) fn put_json(&mut self, row: usize, out: &mut BytesMut) -> Result<()> {
        use TypedColumn::{Bool, F32, F64, I16, I32, I64, Time, U64, WideTime};
        out.put_u8(b'{');
        for at in 0..self.columns.len() {
            out.extend((at > 0).then_some(b','));
            put_json_text(&self.names[at], out)?;
            out.put_u8(b':');
            self.value.clear();
            let is_valid = self.columns[at].put_text(row, &mut self.value)?;
            let text = str::from_utf8(&self.value).map_err(Error::internal)?;
            match self.columns[at] {
                _ if !is_valid => out.put_slice(b"null"),
                Bool(_) => out.put_slice(if text == "t" { b"true" } else { b"false" }),
                I16(_) | I32(_) | I64(_) | U64(_) | F32(_) | F64(_) if is_finite(text) => {
                    out.put_slice(text.as_bytes())
                }
                Time(..) | WideTime(..) => put_json_text(&rfc_3339(text), out)?,
                _ => put_json_text(text, out)?,
            }
        }
        out.put_u8(b'}');
        Ok(())
    }
}

/// Tells the text of a number from `NaN` and `Infinity`.
pub(crate) fn is_finite(text: &str) -> bool {
    text.ends_with(|last: char| last.is_ascii_digit())
}

fn rfc_3339(text: &str) -> String {
    text.replacen(' ', "T", 1).replace("+00", "Z")
}

fn put_json_text(text: &str, out: &mut BytesMut) -> Result<()> {
    serde_json::to_writer(out.writer(), text).map_err(Error::internal)
}
