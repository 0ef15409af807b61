//! Makes tables of series. Their columns are `_start`, `_stop`, `_time`, `_value`, `_field`, `_measurement`,
//! and the tags that the series has.

use std::rc::Rc;

use influxql::DataType;

use super::condition::{FIELD, MEASUREMENT, START, STOP, TIME, VALUE};
use super::points::{Points, kind_of};
use super::series::Series;
use crate::column::{Cells, Column, Kind};
use crate::table::{Table, Tables};
use crate::value::{Text, Value};
use crate::windows::Bounds;

pub(super) const OWN_COLUMNS: [&str; 6] = [START, STOP, TIME, VALUE, FIELD, MEASUREMENT];
pub(super) const TIME_PLACE: usize = 2;
pub(super) const VALUE_PLACE: usize = 3;
pub(super) const FIELD_PLACE: usize = 4;

/// What the tables of one measurement share.
pub(super) struct Layout {
    own: [Column; 6],
    tags: Vec<Text>,
    pub fields: Vec<(Text, DataType)>,
}

impl Layout {
    pub(super) fn new(schema: &influxql::Table, bounds: Bounds) -> Self {
        let own = [
            Column::key(START, Value::Time(bounds.start)),
            Column::key(STOP, Value::Time(bounds.stop)),
            Column::new(TIME, Kind::Time, Cells::Constant(Value::Null)),
            Column::constant(VALUE, Value::Null),
            Column::key(FIELD, "".into()),
            Column::key(MEASUREMENT, schema.name.as_str().into()),
        ];
        let fields = schema.fields.iter().map(|(name, stored)| (name.as_str().into(), *stored));
        Self {
            own,
            tags: schema.tags.iter().map(|tag| column_of(tag)).collect(),
            fields: fields.collect(),
        }
    }

    /// Returns the columns of a series, still without a field.
    pub(super) fn columns<T>(&self, series: &Series<T>) -> Vec<Column> {
        let tags = series.present_tags();
        let tags = tags
            .map(|(tag, value)| Column::key(Text::clone(&self.tags[tag]), Value::from(&**value)));
        self.own.iter().cloned().chain(tags).collect()
    }

    /// Returns what was read of each field, with a table of one row whose time and value are null.
    pub(super) fn blanks<T>(
        self: &Rc<Self>,
        series: Vec<Series<T>>,
    ) -> impl Iterator<Item = (Table, DataType, T)> + use<T> {
        let this = Rc::clone(self);
        series.into_iter().flat_map(move |series| {
            let (this, shared) = (Rc::clone(&this), this.columns(&series));
            let Series { fields, memory, .. } = series;
            let mut left = fields.len();
            fields.into_iter().map(move |(field, read)| {
                // From here on, the steps that hold a table count it.
                memory.shrink_to(memory.bytes() / left * (left - 1));
                left -= 1;
                let ((name, data_type), mut columns) = (&this.fields[field], shared.clone());
                columns[FIELD_PLACE].cells = Cells::Constant(Value::String(Text::clone(name)));
                columns[VALUE_PLACE].kind = kind_of(*data_type);
                (Table { columns, rows: 1 }, *data_type, read)
            })
        })
    }

    pub(super) fn tables(self: &Rc<Self>, series: Vec<Series<Points>>) -> Tables {
        Box::new(self.blanks(series).map(|(blank, _, points)| Ok(filled(blank, points))))
    }
}

/// Gives a blank table its rows.
pub(super) fn filled(mut blank: Table, points: Points) -> Table {
    blank.columns[VALUE_PLACE].kind = points.kind;
    let (times, cells) = points.sorted();
    (blank.rows, blank.columns[VALUE_PLACE].cells) = (times.len(), cells);
    blank.columns[TIME_PLACE].cells = Cells::Integers(Rc::new(times));
    blank
}

/// Returns the name of a tag's column. SQL and Prometheus can make tags that are named like Flux's own columns.
pub(super) fn column_of(tag: &str) -> Text {
    if OWN_COLUMNS.contains(&tag) { format!("{tag}::tag").into() } else { tag.into() }
}
