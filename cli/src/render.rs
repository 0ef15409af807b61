//! Answers as tables, records, csv and json.

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};

/// A column up to this width is never wrapped: it is that of a timestamp with nanoseconds and any offset.
const UNWRAPPED_WIDTH_MAX: u16 = 38;
/// A wider one is wrapped to no less than this.
const WRAPPED_WIDTH_MIN: u16 = 24;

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
}

/// Writes rows.
pub(crate) fn rows(
    columns: &[String],
    rows: &[Vec<Option<String>>],
    format: Format,
    expanded: bool,
) -> String {
    match format {
        Format::Table if expanded => records(columns, rows),
        Format::Table => table(columns, rows),
        Format::Csv => csv(columns, rows),
        Format::Tsv => tsv(columns, rows),
        Format::Json => json(columns, rows),
        Format::NdJson => {
            let object = |row: &Vec<Option<String>>| serde_json::Value::from(object(columns, row));
            lines(rows.iter().map(|row| object(row).to_string()))
        }
    }
}

fn lines(all: impl Iterator<Item = String>) -> String {
    all.fold(String::new(), |mut text, line| {
        text.push_str(&line);
        text.push('\n');
        text
    })
}

fn table(columns: &[String], rows: &[Vec<Option<String>>]) -> String {
    let mut table = Table::new();
    table.load_preset(presets::ASCII_MARKDOWN).set_content_arrangement(ContentArrangement::Dynamic);
    table.set_header(columns);
    for row in rows {
        table.add_row(row.iter().map(|cell| cell.as_deref().unwrap_or("NULL")));
    }
    let widths = table.column_max_content_widths();
    table.set_constraints(widths.into_iter().map(|width| match width {
        ..=UNWRAPPED_WIDTH_MAX => ColumnConstraint::ContentWidth,
        _ => ColumnConstraint::LowerBoundary(Width::Fixed(WRAPPED_WIDTH_MIN)),
    }));
    format!("{table}\n({} row{})\n", rows.len(), if rows.len() == 1 { "" } else { "s" })
}

fn records(columns: &[String], rows: &[Vec<Option<String>>]) -> String {
    let mut text = String::new();
    let width = columns.iter().map(|column| column.chars().count()).max().unwrap_or(0);
    for (number, row) in rows.iter().enumerate() {
        text.push_str(&format!("-[ RECORD {} ]-\n", number + 1));
        for (column, cell) in columns.iter().zip(row) {
            let cell = cell.as_deref().unwrap_or("NULL");
            text.push_str(&format!("{column:width$} | {cell}\n"));
        }
    }
    text
}

fn csv(columns: &[String], rows: &[Vec<Option<String>>]) -> String {
    let quote = |text: &str| {
        if text.is_empty() || text.contains([',', '"', '\n', '\r']) {
            format!("\"{}\"", text.replace('"', "\"\""))
        } else {
            text.to_owned()
        }
    };
    let head: Vec<String> = columns.iter().map(|column| quote(column)).collect();
    let row = |row: &Vec<Option<String>>| {
        row.iter().map(|cell| cell.as_deref().map(quote).unwrap_or_default()).collect::<Vec<_>>()
    };
    lines(std::iter::once(head).chain(rows.iter().map(row)).map(|cells| cells.join(",")))
}

fn tsv(columns: &[String], rows: &[Vec<Option<String>>]) -> String {
    let escaped = |text: &str| {
        let text = text.replace('\\', "\\\\").replace('\t', "\\t");
        text.replace('\n', "\\n").replace('\r', "\\r")
    };
    let head: Vec<String> = columns.iter().map(|column| escaped(column)).collect();
    let cell = |cell: &Option<String>| cell.as_deref().map_or("\\N".to_owned(), escaped);
    let row = |row: &Vec<Option<String>>| row.iter().map(cell).collect::<Vec<_>>();
    lines(std::iter::once(head).chain(rows.iter().map(row)).map(|cells| cells.join("\t")))
}

fn json(columns: &[String], rows: &[Vec<Option<String>>]) -> String {
    let all: Vec<serde_json::Value> = rows.iter().map(|row| object(columns, row).into()).collect();
    format!("{}\n", serde_json::Value::from(all))
}

/// Returns a row as an object of texts.
fn object(
    columns: &[String],
    row: &[Option<String>],
) -> serde_json::Map<String, serde_json::Value> {
    let cells = columns.iter().zip(row);
    cells.map(|(column, cell)| (column.clone(), cell.clone().into())).collect()
}
