//! Restores compressed chunks. Each of their rows is a batch: the values of its `segmentby` columns,
//! the other columns compressed, and its number of rows.

use bytes::Bytes;

use super::compression::{BATCH_ROWS_MAX, Decoded};
use super::file::{Dump, PART_BYTES, Rows, pieces};
use super::syntax::{Name, find, identifier};
use super::tables::{Column, is_generated};
use super::values::Type;
use super::{COPY_INSTEAD, Restore};
use crate::quoting;

pub(super) const COUNT_COLUMN: &str = "_ts_meta_count";
const NULL: &[u8] = b"\\N";

/// The rows of a compressed chunk, and how they become those of its hypertable.
pub(super) struct Batches<'a> {
    rows: &'a Rows,
    count_at: usize,
    sources: Vec<Source>,
}

/// A column of the hypertable.
struct Source {
    /// As SQL.
    name: String,
    /// Its place in a batch.
    at: usize,
    /// `None` for a `segmentby` column.
    compressed: Option<Type>,
    /// Whether a batch that lacks it is older than it, and so stands for its default.
    takes_default: bool,
}

/// A column of one batch.
enum Values<'a> {
    /// In COPY's text format.
    Same(&'a [u8]),
    Each(Decoded),
}

type Columns<'a> = Vec<(&'a Source, Values<'a>)>;

/// Rows that wait to be sent, which all have the same columns.
#[derive(Default)]
struct Part {
    columns: Vec<String>,
    text: Vec<u8>,
}

impl<'a> Batches<'a> {
    /// Refuses a chunk whose columns cannot be decoded. `marks_nulls` says whether the version of
    /// TimescaleDB tells a column of NULLs from one that was added later.
    pub(super) fn of(
        dump: &Dump,
        rows: &'a Rows,
        table: &Name,
        marks_nulls: bool,
    ) -> Result<Self, String> {
        let chunk = &rows.table;
        let unfit = || {
            format!("the compressed chunk {chunk} does not fit {table}; dump the whole database")
        };
        let names: Vec<_> =
            rows.columns.iter().map(|one| Some(quoting::name(&identifier(one)?.0))).collect();
        let place = |name: &str| {
            names.iter().position(|one| one.as_deref() == Some(name)).ok_or_else(unfit)
        };
        let stored = dump.tables.get(dump.parents.get(chunk).unwrap_or(chunk)).ok_or_else(unfit)?;
        let stored: Vec<_> = stored.iter().filter_map(|item| Column::of(item)).collect();
        let mut sources = Vec::new();
        for item in
            dump.tables.get(table).ok_or_else(unfit)?.iter().filter(|item| !is_generated(item))
        {
            let Some(Column { name, type_name, .. }) = Column::of(item) else { continue };
            let is_compressed = stored.iter().any(|one| {
                one.name == name
                    && Name::split(one.type_name).is_some_and(|(of, _)| of.is_internal())
            });
            let unknown = || {
                format!(
                    "the chunk {chunk} has compressed values of type {type_name}; call decompress_chunk and dump again, or {COPY_INSTEAD}"
                )
            };
            let compressed =
                is_compressed.then(|| Type::declared(dump, type_name).ok_or_else(unknown));
            let takes_default = is_compressed
                && find(item, &[" DEFAULT "]).is_some()
                && (marks_nulls || find(item, &[" NOT NULL"]).is_some());
            sources.push(Source {
                at: place(&name)?,
                name,
                compressed: compressed.transpose()?,
                takes_default,
            });
        }
        Ok(Self { rows, count_at: place(&quoting::name(COUNT_COLUMN))?, sources })
    }

    /// Returns the number of a batch's rows, and its columns without those that take their default.
    fn decode<'b>(&'b self, line: &'b [u8]) -> Result<(usize, Columns<'b>), String> {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let fields: Vec<_> =
            line.strip_suffix(b"\r").unwrap_or(line).split(|byte| *byte == b'\t').collect();
        if fields.len() != self.rows.columns.len() {
            return Err("a batch has the wrong number of columns".to_owned());
        }
        let count = str::from_utf8(fields[self.count_at]).ok().and_then(|count| count.parse().ok());
        let count = count.filter(|count| (1..=BATCH_ROWS_MAX).contains(count));
        let count = count.ok_or("a batch has an invalid number of rows")?;
        let mut columns = Vec::new();
        for source in &self.sources {
            let values = match (&source.compressed, fields[source.at]) {
                (_, NULL) if source.takes_default => continue,
                (None, field) | (_, field @ NULL) => Values::Same(field),
                (Some(of), field) => {
                    Values::Each(Decoded::of(field, of, count).map_err(|reason| {
                        format!("the compressed column {} cannot be read: {reason}", source.name)
                    })?)
                }
            };
            columns.push((source, values));
        }
        Ok((count, columns))
    }
}

impl Restore<'_> {
    /// Loads the rows of a compressed chunk. Returns their number.
    pub(super) async fn load_batches(
        &mut self,
        batches: &Batches<'_>,
        into: &Name,
    ) -> Result<u64, String> {
        let (mut part, mut rows_count, mut number) = (Part::default(), 0, batches.rows.first_line);
        for lines in self.dump.parts(batches.rows)? {
            for line in lines?.split_inclusive(|byte| *byte == b'\n') {
                let at_line =
                    |error: String| format!("{into}, at line {number} of the file: {error}");
                let (count, columns) = batches.decode(line).map_err(at_line)?;
                let names: Vec<_> = columns.iter().map(|(source, _)| source.name.clone()).collect();
                if names != part.columns {
                    rows_count += self.send(&mut part, into).await.map_err(at_line)?;
                    for source in batches.sources.iter().filter(|one| !names.contains(&one.name)) {
                        self.warn_of_default(into, &source.name);
                    }
                    part.columns = names;
                }
                for row in 0..count {
                    write_row(&columns, row, &mut part.text);
                    if part.text.len() as u64 >= PART_BYTES {
                        rows_count += self.send(&mut part, into).await.map_err(at_line)?;
                    }
                }
                number += 1;
            }
        }
        let last_count = self.send(&mut part, into).await;
        Ok(rows_count
            + last_count
                .map_err(|error| format!("{into}, before line {number} of the file: {error}"))?)
    }

    async fn send(&self, part: &mut Part, into: &Name) -> Result<u64, String> {
        if part.text.is_empty() {
            return Ok(0);
        }
        let copy = format!("COPY {into} ({}) FROM STDIN", part.columns.join(", "));
        self.client.copy_pieces(&copy, pieces(Bytes::from(std::mem::take(&mut part.text)))).await
    }

    fn warn_of_default(&mut self, table: &Name, column: &str) {
        if self.defaulted.insert(format!("{table}.{column}")) {
            self.warn(
                &format!("compressed rows of {table} that are older than {column} get its present default"),
                "the dump lacks the default with which it was added",
            );
        }
    }
}

fn write_row(columns: &[(&Source, Values<'_>)], row: usize, out: &mut Vec<u8>) {
    for (at, (_, values)) in columns.iter().enumerate() {
        out.extend((at > 0).then_some(b'\t'));
        match values {
            Values::Same(field) => out.extend(*field),
            Values::Each(decoded) => match decoded.get(row) {
                Some(text) => write_field(text, out),
                None => out.extend(NULL),
            },
        }
    }
    out.push(b'\n');
}

fn write_field(text: &str, out: &mut Vec<u8>) {
    for byte in text.bytes() {
        match byte {
            b'\\' => out.extend(b"\\\\"),
            b'\t' => out.extend(b"\\t"),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            _ => out.push(byte),
        }
    }
}
