//! Writes results. Annotations and header are repeated when the columns or the group key change.

use std::fmt::Write;

use super::DATATYPES;
use crate::column::{Cells, Column, Kind};
use crate::convert::scalar_text;
use crate::error::Result;
use crate::meter::Meter;
use crate::table::{Table, Tables};
use crate::time::{DAY_NS, SECOND_NS, civil};
use crate::value::{Text, Value};

const PIECE_BYTES: usize = 256 << 10;
const LINE_END: &str = "\r\n";

/// How an answer is written.
#[derive(Clone, Debug)]
pub struct Dialect {
    /// Whether the names of the columns are written.
    pub header: bool,
    /// What separates cells.
    pub delimiter: char,
    /// Whether the annotation `datatype` is written.
    pub datatype: bool,
    /// Whether the annotation `group` is written.
    pub group: bool,
    /// Whether the annotation `default` is written.
    pub default: bool,
}

pub(crate) struct Writer<'a> {
    dialect: &'a Dialect,
    meter: &'a Meter,
    send: &'a mut dyn FnMut(Vec<u8>) -> Result<()>,
    text: String,
    /// The day of the last time, and its cell up to the hour.
    day: (i64, String),
}

impl Default for Dialect {
    fn default() -> Self {
        Self { header: true, delimiter: ',', datatype: false, group: false, default: false }
    }
}

impl Dialect {
    /// Returns the table that ends an answer which has failed after its first piece.
    #[must_use]
    pub fn error_table(&self, message: &str) -> Vec<u8> {
        let mut text = LINE_END.to_owned();
        let columns = ["error", "reference"].map(|name| Column::key(name, Value::Null));
        self.head(&mut text, &columns);
        self.line(&mut text, "", [message.into(), Value::Null]);
        text.into_bytes()
    }

    /// Writes what comes before rows. The columns are constant, and hold their defaults.
    fn head(&self, text: &mut String, columns: &[Column]) {
        let datatype = |column: &Column| {
            DATATYPES
                .iter()
                .find(|(kind, _)| *kind == column.kind)
                .map_or("string", |(_, word)| word)
                .into()
        };
        if self.datatype {
            self.line(text, "#datatype", columns.iter().map(datatype));
        }
        if self.group {
            self.line(text, "#group", columns.iter().map(|column| Value::Bool(column.is_key)));
        }
        if self.default {
            self.line(text, "#default", columns.iter().map(|column| column.get(0)));
        }
        if self.header {
            self.line(text, "", columns.iter().map(|column| Value::from(&*column.name)));
        }
    }

    fn line(&self, text: &mut String, annotation: &str, cells: impl IntoIterator<Item = Value>) {
        text.push_str(annotation);
        cells.into_iter().for_each(|cell| self.cell(text, &cell));
        text.push_str(LINE_END);
    }

    /// Writes a delimiter and a value.
    fn cell(&self, text: &mut String, value: &Value) {
        text.push(self.delimiter);
        let start = text.len();
        let written = match value {
            Value::String(string) => text.write_str(string),
            Value::Time(time) => write!(text, "{}Z", civil(*time)),
            Value::Int(number) => write!(text, "{number}"),
            Value::Float(number) if number.is_finite() => {
                match zmij::Buffer::new().format_finite(*number) {
                    digits if digits.contains('e') => write!(text, "{number}"),
                    digits => text.write_str(digits.strip_suffix(".0").unwrap_or(digits)),
                }
            }
            _ => text.write_str(&scalar_text(value).unwrap_or_default()),
        };
        written.expect("a string takes any text");
        let is_plain = self.delimiter == ',' && !matches!(value, Value::String(_));
        if !is_plain
            && (text[start..].contains([self.delimiter, '"', '\r', '\n'])
                || text[start..].starts_with(char::is_whitespace))
        {
            let cell = text.split_off(start).replace('"', "\"\"");
            text.extend(["\"", &cell, "\""]);
        }
    }
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        dialect: &'a Dialect,
        meter: &'a Meter,
        send: &'a mut dyn FnMut(Vec<u8>) -> Result<()>,
    ) -> Self {
        Self { dialect, meter, send, text: String::new(), day: (i64::MIN, String::new()) }
    }

    pub(crate) fn write_result(&mut self, name: &str, tables: Tables) -> Result<()> {
        let mut last_shape: Option<Vec<(Text, Kind, bool)>> = None;
        for (number, table) in (0..).zip(tables) {
            let table = table?;
            let shape = table
                .columns
                .iter()
                .map(|column| (Text::clone(&column.name), column.kind, column.is_key));
            if table.rows == 0
                || last_shape.as_ref().is_none_or(|last| !shape.clone().eq(last.iter().cloned()))
            {
                if number > 0 {
                    self.text.push_str(LINE_END);
                }
                self.write_head(name, number, &table)?;
                last_shape = (table.rows > 0).then(|| shape.collect());
            }
            self.write_rows(name, number, &table)?;
        }
        self.text.push_str(LINE_END);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<()> {
        (self.send)(self.text.into_bytes())
    }

    /// A table without rows has its number and its group key in the defaults.
    fn write_head(&mut self, name: &str, number: i64, table: &Table) -> Result<()> {
        let default = |column: &Column, is_shown: bool| {
            column.with_cells(Cells::Constant(if is_shown && table.rows == 0 {
                column.get(0)
            } else {
                Value::Null
            }))
        };
        let mut columns = vec![
            Column::constant("result", name.into()),
            default(&Column::constant("table", Value::Int(number)), true),
        ];
        columns.extend(table.columns.iter().map(|column| default(column, column.is_key)));
        self.dialect.head(&mut self.text, &columns);
        self.send_if_full()
    }

    fn write_rows(&mut self, name: &str, number: i64, table: &Table) -> Result<()> {
        // Constant cells are formatted once: a row is fixed texts with the other cells between
        // them.
        let (mut parts, mut fixed, memory) = (Vec::new(), String::new(), self.meter.reservation());
        self.dialect
            .cell(&mut fixed, &if self.dialect.default { Value::Null } else { name.into() });
        self.dialect.cell(&mut fixed, &Value::Int(number));
        for column in &table.columns {
            if let Some(value) = column.as_constant() {
                memory.grow(value.bytes())?;
                self.dialect.cell(&mut fixed, value);
            } else {
                parts.push((std::mem::take(&mut fixed), column));
            }
        }
        fixed.push_str(LINE_END);
        for row in 0..table.rows {
            for (before, column) in &parts {
                self.text.push_str(before);
                match column.get(row) {
                    Value::Time(time) if self.dialect.delimiter == ',' => self.write_time(time),
                    value => self.dialect.cell(&mut self.text, &value),
                }
                if self.text.len() > PIECE_BYTES {
                    self.meter.reserve(self.text.len())?;
                }
            }
            self.text.push_str(&fixed);
            self.send_if_full()?;
        }
        Ok(())
    }

    /// Does what `Dialect::cell` does, without consulting the calendar for every row.
    fn write_time(&mut self, time: i64) {
        if self.day.0 != time.div_euclid(DAY_NS) {
            self.day = (time.div_euclid(DAY_NS), format!(",{}", civil(time).date()));
        }
        self.text.push_str(&self.day.1);
        let (seconds, mut fraction) =
            (time.rem_euclid(DAY_NS) / SECOND_NS, time.rem_euclid(SECOND_NS));
        let digit = |number: i64| char::from(b'0' + (number % 10) as u8);
        for (before, part) in [('T', seconds / 3600), (':', seconds / 60 % 60), (':', seconds % 60)]
        {
            self.text.extend([before, digit(part / 10), digit(part)]);
        }
        self.text.extend((fraction > 0).then_some('.'));
        while fraction > 0 {
            self.text.push(digit(fraction * 10 / SECOND_NS));
            fraction = fraction * 10 % SECOND_NS;
        }
        self.text.push('Z');
    }

    fn send_if_full(&mut self) -> Result<()> {
        if self.text.len() < PIECE_BYTES {
            return Ok(());
        }
        self.meter.work_on_bytes(self.text.len())?;
        (self.send)(
            std::mem::replace(&mut self.text, String::with_capacity(PIECE_BYTES * 9 / 8))
                .into_bytes(),
        )
    }
}
