//! Reads the text of `csv.from`.

use std::borrow::Cow;

use jiff::Timestamp;

use super::DATATYPES;
use crate::column::{Cells, Column, Kind};
use crate::context::Context;
use crate::convert;
use crate::error::{Error, Result, invalid};
use crate::execute::Buffer;
use crate::table::Table;
use crate::value::Value;

/// The estimated memory of a cell while it is read.
const CELL_BYTES: usize = 96;

struct Line<'a> {
    number: usize,
    cells: Vec<Cow<'a, str>>,
}

/// Reads a header and rows as one table of strings.
pub(crate) fn raw(ctx: &Context, text: &str) -> Result<Vec<Table>> {
    let lines = split(ctx, text)?;
    let Some((header, rows)) = lines.split_first() else { return Ok(Vec::new()) };
    check_widths(header, rows)?;
    let mut table = Table { columns: Vec::new(), rows: rows.len() };
    for (index, name) in header.cells.iter().enumerate() {
        ctx.meter.work(index + rows.len())?;
        let values = rows.iter().map(|row| row.value(index, Kind::String));
        table.set(Column::from_values(&**name, Kind::String, values.collect::<Result<Vec<_>>>()?));
    }
    Ok(vec![table])
}

/// Reads tables as they are written: keys may repeat, and may vary within a table.
pub(crate) fn annotated(ctx: &Context, text: &str) -> Result<Vec<Table>> {
    let lines = split(ctx, text)?;
    let mut tables = Vec::new();
    for block in lines.chunk_by(|line, next| line.is_annotation() || !next.is_annotation()) {
        tables.extend(read_block(ctx, block)?);
    }
    Ok(tables)
}

/// Reads annotations, a header and the tables that follow.
fn read_block(ctx: &Context, lines: &[Line<'_>]) -> Result<Vec<Table>> {
    let (annotations, rest) = lines.split_at(lines.partition_point(Line::is_annotation));
    let annotation = |name: &str| annotations.iter().find(|line| line.cells[0] == name);
    let (Some(datatypes), Some((header, rows))) = (annotation("#datatype"), rest.split_first())
    else {
        return Err(lines[0].error(
            "expected the annotation #datatype and a header; plain CSV needs mode: \"raw\"",
        ));
    };
    let (groups, defaults) = (annotation("#group"), annotation("#default"));
    check_widths(header, rows.iter().chain([datatypes]).chain(groups).chain(defaults))?;
    let table_index = header.cells.iter().take(3).position(|name| name == "table");
    let mut columns = Vec::new();
    for (index, name) in header.cells.iter().enumerate().skip(table_index.unwrap_or(0) + 1) {
        let datatype = &datatypes.cells[index];
        let found =
            DATATYPES.iter().find(|(_, word)| word.split(':').next() == datatype.split(':').next());
        let &(kind, _) =
            found.ok_or_else(|| datatypes.error(&format!("unsupported data type {datatype:?}")))?;
        let default = defaults.map_or(Ok(Value::Null), |line| line.value(index, kind))?;
        let is_key = groups.is_some_and(|line| line.cells[index] == "true");
        columns.push((
            index,
            Column { is_key, ..Column::new(&**name, kind, Cells::Constant(default)) },
        ));
    }
    let parts = rows.chunk_by(|row, next| {
        table_index.is_none_or(|index| row.cells[index] == next.cells[index])
    });
    let tables = parts.chain(rows.is_empty().then_some(rows)).map(|rows| {
        let columns =
            columns.iter().map(|(index, default)| read_column(ctx, rows, *index, default));
        Ok(Table { columns: columns.collect::<Result<_>>()?, rows: rows.len() })
    });
    Ok(Buffer::fill(ctx, tables)?.tables)
}

fn read_column(ctx: &Context, rows: &[Line<'_>], index: usize, default: &Column) -> Result<Column> {
    let values = rows.iter().map(|row| {
        ctx.meter.work(1)?;
        if row.cells[index].is_empty() {
            Ok(default.get(0))
        } else {
            row.value(index, default.kind)
        }
    });
    let values = values.collect::<Result<Vec<_>>>()?;
    if values.iter().all(|value| *value == values[0]) {
        return Ok(
            default.with_cells(Cells::Constant(values.first().cloned().unwrap_or(default.get(0))))
        );
    }
    Ok(default.with_cells(Column::from_values("", default.kind, values).cells))
}

fn check_widths<'a>(
    header: &Line<'_>,
    lines: impl IntoIterator<Item = &'a Line<'a>>,
) -> Result<()> {
    match lines.into_iter().find(|line| line.cells.len() != header.cells.len()) {
        Some(line) => Err(line.error(&format!(
            "{} cells, but the header has {}",
            line.cells.len(),
            header.cells.len()
        ))),
        None => Ok(()),
    }
}

impl Line<'_> {
    fn is_annotation(&self) -> bool {
        self.cells[0].starts_with('#')
    }

    fn error(&self, message: &str) -> Error {
        Error::invalid(format!("line {} of the CSV: {message}", self.number))
    }

    fn value(&self, index: usize, kind: Kind) -> Result<Value> {
        match (&*self.cells[index], kind) {
            ("", _) => Ok(Value::Null),
            ("1" | "t" | "T" | "True" | "TRUE", Kind::Bool) => Ok(Value::Bool(true)),
            ("0" | "f" | "F" | "False" | "FALSE", Kind::Bool) => Ok(Value::Bool(false)),
            // InfluxDB takes the nanoseconds of a time after 2262 for an unsigned integer.
            (text, Kind::Time)
                if let Ok(time) = text.parse::<Timestamp>()
                    && let Ok(time) = u64::try_from(time.as_nanosecond()) =>
            {
                Ok(Value::Time(time as i64))
            }
            (text, _) => {
                convert::to_kind(kind)(&text.into()).map_err(|error| self.error(&error.to_string()))
            }
        }
    }
}

/// Splits a text into lines of cells, and leaves out blank lines.
fn split<'a>(ctx: &Context, text: &'a str) -> Result<Vec<Line<'a>>> {
    let (mut rest, memory) = (text.trim_start_matches('\u{feff}'), ctx.meter.reservation());
    let (mut lines, mut cells, mut number) = (Vec::new(), Vec::new(), 1);
    while !rest.is_empty() || !cells.is_empty() {
        memory.grow(CELL_BYTES)?;
        let Some((cell, after)) = first_cell(rest) else {
            return invalid(format!(
                "line {number} of the CSV: a quoted cell does not end with its quote"
            ));
        };
        number += cell.matches('\n').count();
        cells.push(cell);
        rest = after.get(1..).unwrap_or_default();
        if !after.starts_with(',') {
            let cells = std::mem::take(&mut cells);
            if cells.len() > 1 || !cells[0].trim().is_empty() {
                lines.push(Line { number, cells });
            }
            number += 1;
        }
    }
    Ok(lines)
}

/// Returns a cell, and the text from the comma or line feed that ends it.
fn first_cell(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (cell, rest) = text.split_at(text.find([',', '\n']).unwrap_or(text.len()));
        return Some((cell.trim_end_matches('\r').into(), rest));
    };
    let mut end = quoted.find('"')?;
    while quoted[end + 1..].starts_with('"') {
        end += 2 + quoted[end + 2..].find('"')?;
    }
    let rest = quoted[end + 1..].trim_start_matches('\r');
    (rest.is_empty() || rest.starts_with([',', '\n']))
        .then(|| (quoted[..end].replace("\"\"", "\"").into(), rest))
}
