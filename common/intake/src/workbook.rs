//! Turns a sheet of an Excel workbook (.xlsx) into CSV, which is then read as any other.
//!
//! Cells have their stored values, not their formats. Each row of the sheet gives one record.
//! Numbers have a point. A text that looks like such a number is in quotes.
//! A cell that is merged with those below it gives its value to each of these rows.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};

use calamine::{
    DataRef, Dimensions, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx, XlsxError,
    XlsxFormulaMetadata,
};
use flate2::bufread::DeflateDecoder;
use memchr::memmem;
use model::input_error::{Error, Result};

use crate::encoding::Encoding;
use crate::names::listed;
use crate::numbers::{NumberStyle, is_fraction};
use crate::options::Options;
use crate::records::FIELDS_MAX;

/// The largest workbook: it is held in memory.
pub const WORKBOOK_BYTES_MAX: usize = 64 << 20;
/// The most that its parts may unpack to, and the longest CSV of a sheet.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
const PARTS_MAX: usize = 10_000;
/// The rows of a sheet of Excel.
const ROWS_MAX: usize = 1 << 20;
const SAVE_AS_CSV: &str = "save the sheet as \"CSV UTF-8\"";

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

/// Sets the options by which the CSV of a sheet is read.
pub fn complete_options(options: &mut Options) {
    options.is_workbook = true;
    (options.delimiter, options.quote, options.escape) = (Some(b','), None, None);
    options.encoding = Encoding::Utf8;
}

/// Returns the error of a workbook that is beyond a limit.
pub fn too_large(what: &str) -> Error {
    Error::new("54000", format!("the workbook {what}")).hint(SAVE_AS_CSV)
}

/// Returns the named sheet as CSV, or else the only visible one that has a table.
/// `check_room` is asked after each cell whether so many more bytes may be allocated.
///
/// # Errors
/// 22P04 for a damaged file, 54000 beyond a limit, 22023 if it is not known which sheet is meant.
pub fn to_csv<E: From<Error>>(
    bytes: &[u8],
    sheet: Option<&str>,
    options: &Options,
    check_room: fn(usize) -> std::result::Result<(), E>,
) -> std::result::Result<Vec<u8>, E> {
    if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        let error = Error::format("the workbook has a password, or the old format of .xls");
        return Err(error.hint("save it as .xlsx without a password").into());
    }
    check_unpacked_size(bytes)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let name = choose(&mut workbook, sheet)?;
    let mut merges = workbook.merge_cells_by_sheet_name(&name).map_err(damaged)?;
    merges.retain(|merge| merge.end.0 > merge.start.0);
    merges.sort_unstable_by_key(|merge| merge.start);
    let mut cells = workbook.worksheet_cells_reader(&name).map_err(damaged)?;
    let decimal = NumberStyle::of(options).decimal;
    let mut records = Records { decimal, merges, ..Records::default() };
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged)? {
        match (cell.value, cell.formula) {
            (DataRef::Empty, None) => {}
            (DataRef::Empty, Some(formula)) => records.push(cell.pos, &uncomputed(formula))?,
            (value, _) => records.push(cell.pos, &value)?,
        }
        // Cells share their strings, so a small file can be a long text. Padding copies it.
        check_room(records.text.len())?;
    }
    records.fill_merged(FIELDS_MAX)?;
    Ok(records.padded()?)
}

/// Returns the text of a formula that a program wrote without its result, so that it is not NULL.
fn uncomputed(formula: XlsxFormulaMetadata) -> DataRef<'static> {
    DataRef::String(match formula {
        XlsxFormulaMetadata::Normal { formula } | XlsxFormulaMetadata::Shared { formula, .. } => {
            format!("={formula}")
        }
        _ => "=".to_owned(),
    })
}

fn damaged(error: XlsxError) -> Error {
    Error::format(format!("it cannot be read as an Excel workbook: {error}")).hint(SAVE_AS_CSV)
}

/// Unpacks all that could be a part of the archive, because the sizes that it states may be wrong.
fn check_unpacked_size(bytes: &[u8]) -> Result<()> {
    const HEADER_BYTES: usize = 30;
    let mut total = 0;
    for (number, at) in memmem::find_iter(bytes, b"PK\x03\x04").enumerate() {
        let Some(header) = bytes.get(at..at + HEADER_BYTES) else { break };
        let length = |at: usize| usize::from(u16::from_le_bytes([header[at], header[at + 1]]));
        let packed = bytes.get(at + HEADER_BYTES + length(26) + length(28)..).unwrap_or_default();
        let mut part = DeflateDecoder::new(packed);
        let room = (UNPACKED_BYTES_MAX + 1 - total) as u64;
        // A part that is not deflated fails here, and is no larger than the file.
        drop(std::io::copy(&mut part.by_ref().take(room), &mut std::io::sink()));
        total += part.total_out().max(part.total_in()) as usize;
        if total > UNPACKED_BYTES_MAX {
            return Err(too_large("unpacks to more than 256 MiB"));
        }
        if number == PARTS_MAX {
            return Err(too_large(&format!("has more than {PARTS_MAX} parts")));
        }
    }
    Ok(())
}

fn choose(workbook: &mut Workbook<'_>, wanted: Option<&str>) -> Result<String> {
    /// So many sheets are looked into, and named in an error.
    const SHEETS_MAX: usize = 32;
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    if wanted.is_none() && sheets.len() <= SHEETS_MAX {
        let mut found = Vec::new();
        for sheet in sheets.into_iter().filter(|sheet| sheet.visible == SheetVisible::Visible) {
            found.push((content(workbook, &sheet.name)?, sheet));
        }
        let best = found.iter().map(|(content, _)| *content).fold(Content::Notes, Ord::max);
        sheets = found.into_iter().filter(|one| one.0 == best).map(|(_, sheet)| sheet).collect();
    }
    let names = || sheets.iter().map(|sheet| sheet.name.as_str());
    let message = match (wanted, &sheets[..]) {
        (None, []) => return Err(Error::format("the workbook has no visible sheet with values")),
        (None, [only]) => return Ok(only.name.clone()),
        (None, _) => "the workbook has several sheets".to_owned(),
        (Some(wanted), _) => {
            match names().find(|name| name.to_lowercase() == wanted.to_lowercase()) {
                Some(name) => return Ok(name.to_owned()),
                None => format!("the workbook has no sheet \"{wanted}\""),
            }
        }
    };
    Err(Error::new("22023", message)
        .hint(format!("the option sheet names one of {}", listed(names()))))
}

/// What a sheet holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Nothing,
    /// No row has more than one value.
    Notes,
    Table,
}

fn content(workbook: &mut Workbook<'_>, sheet: &str) -> Result<Content> {
    let (mut cells, mut last_row) =
        (workbook.worksheet_cells_reader(sheet).map_err(damaged)?, None);
    while let Some(cell) = cells.next_cell().map_err(damaged)? {
        let (row, _) = cell.get_position();
        if !matches!(cell.get_value(), DataRef::Empty) && last_row.replace(row) == Some(row) {
            return Ok(Content::Table);
        }
    }
    Ok(last_row.map_or(Content::Nothing, |_| Content::Notes))
}

/// The rows of a sheet, each up to its last value.
#[derive(Default)]
struct Records {
    decimal: char,
    text: String,
    /// For each row, where it ends in the text, and its number of fields.
    rows: Vec<(usize, usize)>,
    /// The merged cells that span rows, in the order of their starts.
    merges: Vec<Dimensions>,
    /// Those that reach the current row, by their column.
    merged: BTreeMap<usize, Merged>,
}

/// A value that spans rows.
struct Merged {
    last_row: usize,
    /// `None` for a number, which may hold for each of the rows or be their total.
    text: Option<String>,
}

impl Records {
    fn push(&mut self, position: (u32, u32), value: &DataRef<'_>) -> Result<()> {
        let (row, column) = (position.0 as usize, position.1 as usize);
        if row >= ROWS_MAX || column >= FIELDS_MAX {
            return Err(too_large(&format!(
                "has more than {ROWS_MAX} rows or {FIELDS_MAX} columns"
            )));
        }
        if row >= self.rows.len() {
            self.fill_merged(FIELDS_MAX)?;
            self.rows.resize(row + 1, (self.text.len(), 0));
            self.merged.retain(|_, merged| merged.last_row >= row);
        }
        if row + 1 != self.rows.len() || column < self.rows[row].1 {
            return Err(Error::format(format!("the cells of row {} are out of order", row + 1)));
        }
        self.fill_merged(column)?;
        let is_number = matches!(value, DataRef::Int(_) | DataRef::Float(_));
        let mut text = text_of(value);
        // Quotes would keep the blanks that the option `trim` drops.
        let is_like_number = !is_number
            && is_fraction(text.as_bytes())
            && (self.decimal == ',' || text.trim() == text);
        if is_like_number || text.contains([',', '"', '\n', '\r']) {
            text = format!("\"{}\"", text.replace('"', "\"\""));
        }
        self.append(row, column, &text)?;
        if let Ok(at) = self.merges.binary_search_by_key(&position, |merge| merge.start) {
            let (last_row, text) = (self.merges[at].end.0 as usize, (!is_number).then_some(text));
            self.merged.insert(column, Merged { last_row, text });
        }
        Ok(())
    }

    /// Adds the merged values that the current row has between its last field and the column `end`.
    fn fill_merged(&mut self, end: usize) -> Result<()> {
        let Some(row) = self.rows.len().checked_sub(1) else { return Ok(()) };
        while let Some((&column, merged)) = self.merged.range(self.rows[row].1..end).next() {
            let text = merged.text.clone().ok_or_else(|| {
                let (row, column) = (row + 1, column + 1);
                Error::format(format!("a number in column {column} is merged into row {row}"))
                    .hint("unmerge the cells, and write the number into each row that it holds for")
            })?;
            self.append(row, column, &text)?;
        }
        Ok(())
    }

    fn append(&mut self, row: usize, column: usize, text: &str) -> Result<()> {
        self.text.extend(std::iter::repeat_n(',', column + 1 - self.rows[row].1.max(1)));
        self.text.push_str(text);
        self.rows[row] = (self.text.len(), column + 1);
        check_length(self.text.len())
    }

    /// Returns the CSV, in which all rows that have a value have the same number of fields.
    fn padded(self) -> Result<Vec<u8>> {
        let width = self.rows.iter().map(|(_, fields)| *fields).max().unwrap_or(0);
        let (mut csv, mut start) = (Vec::with_capacity(self.text.len() + self.rows.len()), 0);
        for (end, fields) in self.rows {
            csv.extend_from_slice(&self.text.as_bytes()[start..end]);
            csv.extend(std::iter::repeat_n(b',', if fields == 0 { 0 } else { width - fields }));
            csv.push(b'\n');
            check_length(csv.len())?;
            start = end;
        }
        Ok(csv)
    }
}

fn text_of(value: &DataRef<'_>) -> String {
    match value {
        DataRef::Empty => String::new(),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => number.to_string(),
        DataRef::Bool(truth) => truth.to_string(),
        DataRef::DateTime(time) => time_text(time),
        DataRef::Error(error) => error.to_string(),
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
    }
}

fn check_length(bytes: usize) -> Result<()> {
    if bytes > UNPACKED_BYTES_MAX {
        return Err(too_large("has a sheet of more than 256 MiB as text"));
    }
    Ok(())
}

/// Writes a date, a time of day, a duration, or a date with a time.
fn time_text(time: &ExcelDateTime) -> String {
    let days = time.as_f64();
    if time.is_duration() || days < 1.0 {
        let (sign, ms) =
            (if days < 0.0 { "-" } else { "" }, (days.abs() * 86_400_000.0).round() as u64);
        let (hours, minutes, seconds) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60);
        return format!("{sign}{hours:02}:{minutes:02}:{seconds:02}{}", fraction(ms % 1_000));
    }
    match time.to_ymd_hms_milli() {
        (year, month, day, 0, 0, 0, 0) => format!("{year:04}-{month:02}-{day:02}"),
        (year, month, day, hour, minute, second, ms) => format!(
            "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{}",
            fraction(ms.into())
        ),
    }
}

fn fraction(ms: u64) -> String {
    if ms == 0 { String::new() } else { format!(".{ms:03}") }
}
