//! Rows of a table, gathered by column. Tags make the row's series at once, so they have no column.

use arrow::array::ArrayRef;
use model::input_error::Result;
use model::{Column, ColumnKind, DeclaredType, TableId};

use crate::cells::{Cell, CellBuilder, CellReader, text};
use crate::clock::{Repeat, separate};
use crate::numbers::integer;
use crate::series::RowSeries;

/// Gathers rows.
pub struct Rows {
    builders: Vec<ColumnBuilder>,
    /// The series of each row.
    pub series: RowSeries,
    /// Whether the input has all tags, so that none gets a default.
    has_all_tags: bool,
    count: usize,
    bytes: usize,
    /// The rows whose local times clocks showed twice.
    repeats: Vec<(usize, Repeat)>,
    has_moved_rows: bool,
}

enum ColumnBuilder {
    /// A tag, by its place in the series.
    Tag(usize),
    /// The same, read as a field of whole numbers is.
    IntegerTag(usize),
    Values(CellBuilder),
}

impl Rows {
    /// Begins rows with values for `columns`. The caller pushes tags that are `omitted` to [`Rows::series`].
    pub fn new(table: TableId, columns: &[Column], omitted: &[Column]) -> Self {
        let series = RowSeries::new(table, columns.iter().chain(omitted));
        let builders = columns.iter().map(|column| match column.kind {
            ColumnKind::Tag if column.declared == Some(DeclaredType::Integer) => {
                ColumnBuilder::IntegerTag(series.place(column))
            }
            ColumnKind::Tag => ColumnBuilder::Tag(series.place(column)),
            _ => ColumnBuilder::Values(CellBuilder::of_column(column)),
        });
        let has_all_tags = omitted.iter().all(|column| column.kind != ColumnKind::Tag);
        Self {
            builders: builders.collect(),
            series,
            has_all_tags,
            count: 0,
            bytes: 0,
            repeats: Vec::new(),
            has_moved_rows: false,
        }
    }

    /// Makes room for about as many strings as the rows before these had.
    pub fn reserve_like(&mut self, before: &Self) {
        for pair in self.builders.iter_mut().zip(&before.builders) {
            if let (ColumnBuilder::Values(own), ColumnBuilder::Values(other)) = pair {
                own.reserve_like(other);
            }
        }
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns about how many bytes the rows take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the value of a column of the current row.
    ///
    /// # Errors
    /// A value that is not of the column's type.
    pub fn push(&mut self, at: usize, cell: Cell<'_>, reader: &mut CellReader) -> Result<()> {
        self.bytes += match cell {
            Cell::Text(text) => text.len() + 4,
            _ => 8,
        };
        match (&mut self.builders[at], cell) {
            (ColumnBuilder::Tag(_) | ColumnBuilder::IntegerTag(_), Cell::Null) => Ok(()),
            (ColumnBuilder::IntegerTag(place), _) => {
                self.series.push(*place, &reader.whole(cell, "bigint", integer)?.to_string())
            }
            (ColumnBuilder::Tag(place), _) => self.series.push(*place, &text(cell)?),
            (ColumnBuilder::Values(builder), _) => builder.push(cell, reader),
        }
    }

    /// Adds the value of a column if it is of the commonest kinds: a short double, or ASCII. Returns whether it did.
    #[inline]
    pub(crate) fn push_short(&mut self, at: usize, text: &[u8], reader: &CellReader) -> bool {
        let ColumnBuilder::Values(builder) = &mut self.builders[at] else { return false };
        let is_pushed = builder.push_short(text, reader);
        self.bytes += if is_pushed { text.len() + 4 } else { 0 };
        is_pushed
    }

    /// Notes whether the time that was read for the current row lies in a repeated hour.
    #[inline]
    pub(crate) fn note_repeat(&mut self, reader: &CellReader) {
        if let Some(repeat) = reader.times.repeat {
            self.repeats.push((self.count, repeat));
        }
    }

    /// Returns whether the last row lies in a repeated hour. Only later rows can tell in which.
    pub fn ends_in_repeated_hour(&self) -> bool {
        self.repeats.last().is_some_and(|(row, _)| row + 1 == self.count)
    }

    /// Returns the notice that rows were told apart by their order, if any were.
    pub fn clock_notice(&self) -> Option<String> {
        let notice =
            "clocks go back within these times: the order of the rows tells the two hours apart";
        self.has_moved_rows.then(|| notice.to_owned())
    }

    /// Ends the current row.
    pub fn end_row(&mut self) {
        self.series.end_row();
        self.count += 1;
    }

    /// Returns the values of all columns but the tags, and begins anew. The series are finished separately.
    pub fn finish(&mut self) -> Vec<ArrayRef> {
        let repeats = std::mem::take(&mut self.repeats);
        let times = self.builders.iter_mut().find_map(|builder| match builder {
            ColumnBuilder::Values(builder) => builder.times(),
            ColumnBuilder::Tag(_) | ColumnBuilder::IntegerTag(_) => None,
        });
        if let Some(times) = times.filter(|_| !repeats.is_empty()) {
            self.has_moved_rows |= separate(times, self.series.numbers(), &repeats);
        }
        (self.count, self.bytes) = (0, 0);
        self.values().map(CellBuilder::finish).collect()
    }

    /// Takes the bytes that all tags of the current row were sent as. Returns whether the series is known by
    /// them, so that the tags need not be pushed.
    pub(crate) fn take_sent_tags(&mut self, sent: &[u8]) -> bool {
        let is_known = self.has_all_tags && self.series.take_sent(sent);
        self.bytes += if is_known { sent.len() } else { 0 };
        is_known
    }

    /// Drops the cells of a row that was not ended.
    pub(crate) fn drop_partial_row(&mut self) {
        let count = self.count;
        self.series.drop_partial_row();
        self.values().for_each(|builder| builder.truncate(count));
    }

    fn values(&mut self) -> impl Iterator<Item = &mut CellBuilder> {
        self.builders.iter_mut().filter_map(|builder| match builder {
            ColumnBuilder::Values(builder) => Some(builder),
            ColumnBuilder::Tag(_) | ColumnBuilder::IntegerTag(_) => None,
        })
    }
}
