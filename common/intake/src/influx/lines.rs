//! Writes rows as line protocol that InfluxDB 1.x reads back as the same rows.
//!
//! A name or tag that it would misread is an error. Values that it has no spelling for are left out and counted.

use std::fmt::Write;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int64Type, UInt64Type};
use model::input_error::{Error, Result};

use super::keys::{IN_FIELD, IN_MEASUREMENT, IN_STRING, IN_TAG};

/// What line protocol cannot express.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftOut {
    /// Floats that are NaN or infinite.
    pub values: u64,
    /// Rows without any other value.
    pub rows: u64,
}

/// Writes the rows of one table.
#[derive(Debug)]
pub struct LineWriter {
    table: String,
    measurement: String,
    /// `,name=` of each tag, and the index of its column, by name.
    tags: Vec<(String, usize)>,
    /// `name=` of each field.
    fields: Vec<String>,
}

/// Returns the first lines of a file for `influx -import`, with statements of InfluxQL that create its database.
pub fn export_header(definitions: &[String]) -> String {
    format!("# INFLUXDB EXPORT: written by CnosDB\n# DDL\n{}\n# DML\n", definitions.join("\n"))
}

/// Returns the lines that come before the rows of a retention policy in such a file.
pub fn export_context(database: &str, policy: &str) -> String {
    format!("# CONTEXT-DATABASE:{database}\n# CONTEXT-RETENTION-POLICY:{policy}\n")
}

impl LineWriter {
    /// Begins a table with these tags and fields.
    ///
    /// # Errors
    /// 22P05 for a name that line protocol cannot express.
    pub fn new(table: &str, tags: &[&str], fields: &[&str]) -> Result<Self> {
        let name = |name: &str, escaped: &[u8]| {
            // InfluxDB's parser takes these apart differently than it splits the line.
            let is_misread = name
                .as_bytes()
                .windows(2)
                .any(|pair| escaped != IN_TAG && pair[0] == b'\\' && IN_FIELD.contains(&pair[1]));
            let mut text = String::new();
            match is_misread || !put_name(&mut text, name, escaped) {
                true => Err(inexpressible("name", name, table)),
                false => Ok(text),
            }
        };
        if table.starts_with(['#', '\t']) {
            return Err(inexpressible("name", table, table));
        }
        let mut order: Vec<usize> = (0..tags.len()).collect();
        order.sort_by_key(|at| tags[*at]);
        let tag = |at: usize| Ok((format!(",{}=", name(tags[at], IN_TAG)?), at));
        let field = |field: &&str| Ok(name(field, IN_FIELD)? + "=");
        Ok(Self {
            table: table.to_owned(),
            measurement: name(table, IN_MEASUREMENT)?,
            tags: order.into_iter().map(tag).collect::<Result<_>>()?,
            fields: fields.iter().map(field).collect::<Result<_>>()?,
        })
    }

    /// Appends a line for each row. Tags are `Utf8`; fields have the types that tables store. Returns the number of lines.
    ///
    /// # Errors
    /// 22P05 for a tag value that line protocol cannot express.
    pub fn write(
        &self,
        (times, tags, fields): (&[i64], &[ArrayRef], &[ArrayRef]),
        out: &mut String,
        left_out: &mut LeftOut,
    ) -> Result<u64> {
        let tags =
            self.tags.iter().map(|(name, at)| Some((name, tags[*at].as_string_opt::<i32>()?)));
        let tags: Vec<_> = tags.collect::<Option<_>>().ok_or_else(other_type)?;
        let mut lines = 0;
        for (row, time) in times.iter().enumerate() {
            let start = out.len();
            out.push_str(&self.measurement);
            for (name, values) in &tags {
                let value = if values.is_valid(row) { values.value(row) } else { "" };
                if !value.is_empty() {
                    out.push_str(name);
                    if !put_name(out, value, IN_TAG) {
                        return Err(inexpressible("tag value", value, &self.table));
                    }
                }
            }
            let mut separator = ' ';
            for (name, values) in self.fields.iter().zip(fields).filter(|one| one.1.is_valid(row)) {
                let before = out.len();
                out.push(separator);
                out.push_str(name);
                if put_value(out, values, row)? {
                    separator = ',';
                } else {
                    out.truncate(before);
                    left_out.values += 1;
                }
            }
            if separator == ' ' {
                out.truncate(start);
                left_out.rows += 1;
                continue;
            }
            put(out, format_args!(" {time}\n"));
            lines += 1;
        }
        Ok(lines)
    }
}

/// Appends a name or a tag value. Returns whether line protocol can express it.
fn put_name(out: &mut String, name: &str, escaped: &[u8]) -> bool {
    put_escaped(out, name, escaped);
    !name.ends_with('\\') && !name.contains('\n')
}

fn put_escaped(out: &mut String, text: &str, escaped: &[u8]) {
    let mut from = 0;
    for (at, _) in text.bytes().enumerate().filter(|(_, byte)| escaped.contains(byte)) {
        out.push_str(&text[from..at]);
        out.push('\\');
        from = at;
    }
    out.push_str(&text[from..]);
}

/// Appends a value. Returns whether line protocol can express it.
fn put_value(out: &mut String, values: &ArrayRef, row: usize) -> Result<bool> {
    match values.data_type() {
        DataType::Float64 => {
            let value = values.as_primitive::<Float64Type>().value(row);
            // The shortest digits that read back as the same bits, with an exponent for extreme values.
            put(out, format_args!("{value:?}"));
            return Ok(value.is_finite());
        }
        DataType::Int64 => {
            put(out, format_args!("{}i", values.as_primitive::<Int64Type>().value(row)))
        }
        DataType::UInt64 => {
            put(out, format_args!("{}u", values.as_primitive::<UInt64Type>().value(row)))
        }
        DataType::Boolean => put(out, format_args!("{}", values.as_boolean().value(row))),
        DataType::Utf8 => {
            out.push('"');
            put_escaped(out, values.as_string::<i32>().value(row), IN_STRING);
            out.push('"');
        }
        _ => return Err(other_type()),
    }
    Ok(true)
}

fn put(out: &mut String, what: std::fmt::Arguments<'_>) {
    out.write_fmt(what).expect("a string takes all that is written");
}

fn inexpressible(what: &str, text: &str, table: &str) -> Error {
    let message = format!("line protocol cannot express the {what} {text:?} of table \"{table}\"");
    Error::new("22P05", message)
        .hint("change it, leave its rows out with WHERE, or export as Parquet")
}

fn other_type() -> Error {
    Error::new("XX000", "internal error: a column has a type that tables do not store")
}
