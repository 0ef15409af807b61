//! Answers as tables, records, csv and json.

use std::io::{self, Write};

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use unicode_width::UnicodeWidthStr;

use crate::rows::{Cells, Rows};

/// A column up to this width is never wrapped: it is that of a timestamp with nanoseconds and any offset.
const UNWRAPPED_WIDTH_MAX: u16 = 38;
/// A wider one is wrapped to no less than this.
const WRAPPED_WIDTH_MIN: u16 = 24;
/// A table with more values is not fitted to the terminal, because that needs them all in memory.
const FITTED_CELLS_MAX: u64 = 100_000;

/// The form of answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Drawn, as wide as the terminal.
    Table,
    /// Comma-separated, with a header.
    Csv,
    /// Separated by tabs, with a header; tabs, line ends and backslashes are escaped, NULL is \\N.
    Tsv,
    /// One array of objects.
    Json,
    /// An object a line.
    #[value(alias = "ndjson")]
    NdJson,
    /// psql's `-A`: values as they are, with a separator between them.
    #[value(skip)]
    Unaligned,
    /// psql's `--csv`, in which NULL and an empty text look alike.
    #[value(skip)]
    PsqlCsv,
}

/// How rows are written.
#[derive(Clone)]
pub(crate) struct Style {
    pub(crate) format: Format,
    /// Whether each value gets a line.
    pub(crate) is_expanded: bool,
    /// Whether header and footer are left out.
    pub(crate) is_bare: bool,
    pub(crate) has_footer: bool,
    /// That of [`Format::Unaligned`].
    pub(crate) separator: String,
    /// Takes the place of the format's own text for NULL.
    pub(crate) null: Option<String>,
}

impl Style {
    pub(crate) fn write(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let cell_count = rows.count * rows.columns.len() as u64;
        match self.format {
            Format::Table | Format::Unaligned | Format::PsqlCsv if self.is_expanded => {
                return self.records(rows, out);
            }
            Format::Table if self.is_bare || cell_count > FITTED_CELLS_MAX => {
                self.aligned(rows, out)?
            }
            Format::Table => self.fitted(rows, out)?,
            Format::Json | Format::NdJson => self.json(rows, out)?,
            Format::Csv | Format::Tsv | Format::Unaligned | Format::PsqlCsv => {
                if !self.is_bare {
                    self.separated(rows.columns.iter().map(|name| Some(name.as_str())), out)?;
                }
                rows.for_each(|_, cells| self.separated(cells, out))?;
            }
        }
        if matches!(self.format, Format::Table | Format::Unaligned)
            && self.has_footer
            && !self.is_bare
        {
            writeln!(out, "({} row{})", rows.count, if rows.count == 1 { "" } else { "s" })?;
        }
        Ok(())
    }

    fn text<'a>(&'a self, cell: Option<&'a str>) -> &'a str {
        cell.or(self.null.as_deref()).unwrap_or(match self.format {
            Format::Table if !self.is_bare => "NULL",
            Format::Tsv => "\\N",
            _ => "",
        })
    }

    /// Draws a table whose wide columns are wrapped at a terminal.
    fn fitted(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let mut table = Table::new();
        table
            .load_preset(presets::ASCII_MARKDOWN)
            .set_content_arrangement(ContentArrangement::Dynamic);
        table.set_header(&rows.columns);
        rows.for_each(|_, cells| {
            table.add_row(cells.map(|cell| self.text(cell)));
            Ok(())
        })?;
        let widths = table.column_max_content_widths();
        table.set_constraints(widths.into_iter().map(|width| match width {
            ..=UNWRAPPED_WIDTH_MAX => ColumnConstraint::ContentWidth,
            _ => ColumnConstraint::LowerBoundary(Width::Fixed(WRAPPED_WIDTH_MIN)),
        }));
        writeln!(out, "{table}")
    }

    /// Draws a table in two passes: one for the widths, one for the lines.
    fn aligned(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let widest_line = |text: &str| text.split('\n').map(width_of).fold(1, usize::max);
        let mut widths = Vec::from_iter(rows.columns.iter().map(|name| widest_line(name)));
        rows.for_each(|_, cells| {
            for (width, cell) in widths.iter_mut().zip(cells) {
                // No text is wider than its bytes.
                if self.text(cell).len() > *width {
                    *width = widest_line(self.text(cell)).max(*width);
                }
            }
            Ok(())
        })?;
        let blanks = Vec::from_iter(widths.iter().map(|width| " ".repeat(*width)));
        if !self.is_bare {
            self.padded(rows.columns.iter().map(String::as_str), &blanks, out)?;
            widths.iter().try_for_each(|width| write!(out, "|{}", "-".repeat(width + 2)))?;
            writeln!(out, "|")?;
        }
        rows.for_each(|_, cells| self.padded(cells.map(|cell| self.text(cell)), &blanks, out))
    }

    /// Writes a row, in as many lines as its highest value has. `blanks` fill each column.
    fn padded<'a>(
        &self,
        texts: impl Iterator<Item = &'a str>,
        blanks: &[String],
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (start, end) = if self.is_bare { (" ", "\n") } else { ("| ", " |\n") };
        let (mut texts, mut has_more) = (Vec::from_iter(texts), true);
        while std::mem::take(&mut has_more) {
            for (at, text) in texts.iter_mut().enumerate() {
                let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
                has_more |= line.len() < text.len();
                *text = rest;
                out.write_all(if at == 0 { start } else { " | " }.as_bytes())?;
                out.write_all(line.as_bytes())?;
                if !self.is_bare || at + 1 < blanks.len() {
                    out.write_all(blanks[at].as_bytes().get(width_of(line)..).unwrap_or_default())?;
                }
            }
            out.write_all(end.as_bytes())?;
        }
        Ok(())
    }

    fn records(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let width = rows.columns.iter().map(|column| column.chars().count()).max().unwrap_or(0);
        rows.for_each(|number, cells| {
            match self.format {
                Format::Table => writeln!(out, "-[ RECORD {} ]-", number + 1)?,
                Format::Unaligned if number > 0 => writeln!(out)?,
                _ => {}
            }
            rows.columns.iter().zip(cells).try_for_each(|(column, cell)| match self.format {
                Format::Table => writeln!(out, "{column:width$} | {}", self.text(cell)),
                _ => self.separated([Some(column.as_str()), cell].into_iter(), out),
            })
        })
    }

    fn separated<'a>(
        &self,
        cells: impl Iterator<Item = Option<&'a str>>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let separator = match self.format {
            Format::Unaligned => &self.separator,
            Format::Tsv => "\t",
            _ => ",",
        };
        for (at, cell) in cells.enumerate() {
            if at > 0 {
                out.write_all(separator.as_bytes())?;
            }
            let text = self.text(cell);
            let has_any = |[a, b]: [u8; 2]| {
                let is_special =
                    |byte: u8| (byte == a) | (byte == b) | (byte == b'\n') | (byte == b'\r');
                // Without an early exit, the compiler tests many bytes at once.
                text.bytes().fold(false, |found, byte| found | is_special(byte))
            };
            match self.format {
                Format::Csv | Format::PsqlCsv if has_any(*b",\"") => {
                    write!(out, "\"{}\"", text.replace('"', "\"\""))?
                }
                Format::Csv if cell == Some("") => write!(out, "\"\"")?,
                Format::PsqlCsv if text == "\\." => write!(out, "\"{text}\"")?,
                Format::Tsv if cell.is_some() && has_any(*b"\\\t") => {
                    let text = text.replace('\\', "\\\\").replace('\t', "\\t");
                    write!(out, "{}", text.replace('\n', "\\n").replace('\r', "\\r"))?;
                }
                _ => out.write_all(text.as_bytes())?,
            }
        }
        out.write_all(b"\n")
    }

    /// Writes each row as an object of texts.
    fn json(&self, rows: &Rows, out: &mut impl Write) -> io::Result<()> {
        let object =
            |cells: Cells<'_>| serde_json::Value::from_iter(rows.columns.iter().zip(cells));
        if self.format == Format::NdJson {
            return rows.for_each(|_, cells| writeln!(out, "{}", object(cells)));
        }
        write!(out, "[")?;
        rows.for_each(|number, cells| {
            write!(out, "{}{}", if number > 0 { "," } else { "" }, object(cells))
        })?;
        writeln!(out, "]")
    }
}

fn width_of(line: &str) -> usize {
    if line.is_ascii() { line.len() } else { line.width() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_table_looks_like_a_short_one() {
        let values = [[Some("a\nbcd\n"), None, Some("")], [Some("温度"), Some("x\ty\r"), Some("")]];
        let values = values.map(|row| row.map(|cell| cell.map(str::to_owned)).into());
        let rows = Rows::of(vec!["k".to_owned(), "größe".to_owned(), String::new()], &values);
        let style = Style {
            format: Format::Table,
            is_expanded: false,
            is_bare: false,
            has_footer: true,
            separator: String::new(),
            null: None,
        };
        let (mut long, mut short) = (Vec::new(), Vec::new());
        style.aligned(&rows, &mut long).unwrap();
        style.fitted(&rows, &mut short).unwrap();
        assert_eq!(str::from_utf8(&long), str::from_utf8(&short));
    }
}
