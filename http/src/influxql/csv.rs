//! Results as CSV, as InfluxDB writes them: the columns `name` and `tags` come first, times are nanoseconds, and
//! an empty line precedes each further header. Unlike InfluxDB it also writes the error of a statement.

use query::influxql::{Series, Value};

use super::json::{write_float, write_integer};

/// Writes tables piece by piece.
#[derive(Default)]
pub(super) struct Csv {
    /// What waits to be sent.
    pub bytes: Vec<u8>,
    has_table: bool,
    /// The columns of the statement's last header.
    columns: Option<Vec<String>>,
    /// The first two fields of each row of the open series.
    row_start: Vec<u8>,
}

impl Csv {
    pub(super) fn begin_statement(&mut self) {
        self.columns = None;
    }

    pub(super) fn begin_series(&mut self, series: &Series) {
        if self.columns.as_ref() != Some(&series.columns) {
            self.header("name,tags", &series.columns);
            self.columns = Some(series.columns.clone());
        }
        let escaped = |text: &str| text.replace(',', r"\,").replace(' ', r"\ ").replace('=', r"\=");
        let tags = series.tags.iter().filter(|(_, value)| !value.is_empty());
        let tags: Vec<_> =
            tags.map(|(key, value)| format!("{}={}", escaped(key), escaped(value))).collect();
        self.row_start.clear();
        write_field(&mut self.row_start, &series.name);
        self.row_start.push(b',');
        write_field(&mut self.row_start, &tags.join(","));
    }

    pub(super) fn rows(&mut self, rows: &[Vec<Value>]) {
        let bytes = &mut self.bytes;
        for row in rows {
            bytes.extend_from_slice(&self.row_start);
            for value in row {
                bytes.push(b',');
                match value {
                    Value::Float(number) if number.is_finite() => {
                        write_float(bytes, *number, i32::MIN..i32::MAX);
                    }
                    Value::Null | Value::Float(_) => {}
                    Value::Integer(number) | Value::Time(number) => write_integer(bytes, *number),
                    Value::Unsigned(number) => write_integer(bytes, *number),
                    Value::Boolean(is) => write_field(bytes, if *is { "true" } else { "false" }),
                    Value::String(text) => write_field(bytes, text),
                }
            }
            bytes.push(b'\n');
        }
    }

    pub(super) fn error(&mut self, message: &str) {
        self.header("error", &[]);
        write_field(&mut self.bytes, message);
        self.bytes.push(b'\n');
    }

    fn header(&mut self, start: &str, columns: &[String]) {
        self.bytes.extend(std::mem::replace(&mut self.has_table, true).then_some(b'\n'));
        self.bytes.extend_from_slice(start.as_bytes());
        for column in columns {
            self.bytes.push(b',');
            write_field(&mut self.bytes, column);
        }
        self.bytes.push(b'\n');
    }
}

fn write_field(bytes: &mut Vec<u8>, text: &str) {
    if text.contains([',', '"', '\r', '\n'])
        || text.starts_with(char::is_whitespace)
        || text == r"\."
    {
        bytes.extend_from_slice(format!("\"{}\"", text.replace('"', "\"\"")).as_bytes());
    } else {
        bytes.extend_from_slice(text.as_bytes());
    }
}
