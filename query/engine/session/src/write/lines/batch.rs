//! Turns a [`RowBatch`], which names its columns, into the points of a table.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, TimestampNanosecondArray};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, UInt64Type};
use datafusion::arrow::record_batch::RecordBatch;
use intake::declared::spelling;
use model::points::{PointsColumn, SeriesDictionary};
use model::schema::TIME_ZONE;
use model::series_key::TAG_VALUE_BYTES_MAX;
use model::{Column, ColumnKind, Points, RowBatch, SeriesKey, TableSchema, ValueType};
use values::error::{Error, Result};

use crate::write::defaults::Defaults;
use crate::write::points::convert;
use crate::write::points::{Target, null_value};
use writer::in_column;

const TAG_SUFFIX: &str = "::tag";
const FIELD_SUFFIX: &str = "::field";
/// Most series keys are shorter.
const KEY_BYTES_USUAL: usize = 256;

/// Returns the column of a tag or field. Senders have separate names for tags, fields and the time: a name that
/// another of these has gets a suffix.
pub(super) fn column_name(
    name: &str,
    kind: ColumnKind,
    kind_of: impl Fn(&str) -> Option<ColumnKind>,
) -> Cow<'_, str> {
    let found = if name == "time" { Some(ColumnKind::Time) } else { kind_of(name) };
    let suffix = match (kind, found) {
        (ColumnKind::Tag, Some(ColumnKind::Tag))
        | (ColumnKind::Field(_), Some(ColumnKind::Field(_))) => return Cow::Borrowed(name),
        (ColumnKind::Tag, _) => TAG_SUFFIX,
        _ => FIELD_SUFFIX,
    };
    let longer = format!("{name}{suffix}");
    // The longer name stays in use after the other column is dropped.
    if found.is_some() || kind_of(&longer).is_some() {
        Cow::Owned(longer)
    } else {
        Cow::Borrowed(name)
    }
}

/// Returns the name that senders have for a tag or field, without the suffix that it got to be unique.
pub fn sent_name<'a>(table: &TableSchema, column: &'a Column) -> &'a str {
    let is_tag = |column: &Column| column.kind == ColumnKind::Tag;
    let is_free = |name: &&str| {
        let other = table.column(name).filter(|other| other.kind != ColumnKind::Time);
        other.is_none_or(|other| is_tag(other) != is_tag(column))
    };
    let suffix = if is_tag(column) { TAG_SUFFIX } else { FIELD_SUFFIX };
    column.name.strip_suffix(suffix).filter(is_free).unwrap_or(&column.name)
}

pub(super) fn value_type(data_type: &DataType) -> Result<ValueType> {
    [ValueType::I64, ValueType::U64, ValueType::F64, ValueType::Bool, ValueType::Str]
        .into_iter()
        .find(|value_type| value_type.arrow() == *data_type)
        .ok_or_else(|| Error::internal("a field of another type than fields have"))
}

/// Returns whether a column takes the values that were sent. A field of doubles also takes
/// integers: many senders write 0.0 as `0i`.
pub(super) fn takes(column: ColumnKind, sent: ColumnKind) -> bool {
    column == sent
        || (column == ColumnKind::Field(ValueType::F64)
            && matches!(sent, ColumnKind::Field(ValueType::I64 | ValueType::U64)))
}

/// Converts integers for a field of doubles, and refuses those that a double would round.
fn as_doubles(values: &ArrayRef, table: &TableSchema, column: &Column) -> Result<ArrayRef> {
    let exact = |value: i128| {
        let double = value as f64;
        if double as i128 == value {
            return Ok(double);
        }
        let message = format!(
            "column \"{}\" of \"{}\" is DOUBLE, which would round {value}",
            column.name, table.name
        );
        Err(Error::new("42804", message).hint("send it without i or u if rounding is acceptable"))
    };
    Ok(Arc::new(match values.as_primitive_opt::<Int64Type>() {
        Some(values) => values.try_unary::<_, Float64Type, _>(|value| exact(value.into()))?,
        None => values.as_primitive::<UInt64Type>().try_unary(|value| exact(value.into()))?,
    }))
}

/// Returns rows with a column for their time, for each tag and for each field.
pub(super) fn by_name(batch: &RowBatch, time: &str) -> Result<RecordBatch> {
    let times = TimestampNanosecondArray::from(batch.times.clone()).with_timezone(TIME_ZONE);
    let mut columns: Vec<(&str, ArrayRef)> = vec![(time, Arc::new(times))];
    let series = || batch.row_series.iter().map(|number| &batch.series[*number as usize]);
    let names: BTreeSet<&str> =
        series().flat_map(|tags| tags.iter()).map(|(name, _)| name).collect();
    for name in names {
        let values =
            series().map(|tags| tags.iter().find(|(own, _)| *own == name).map(|(_, value)| value));
        columns.push((name, Arc::new(values.collect::<StringArray>())));
    }
    columns.extend(batch.fields.iter().map(|(name, values)| (name.as_ref(), Arc::clone(values))));
    Ok(RecordBatch::try_from_iter(columns)?)
}

/// Converts the values that were sent for a field.
fn field(target: &Target, name: &str, values: &ArrayRef) -> Result<PointsColumn> {
    let table = &target.table;
    let value_type = value_type(values.data_type())?;
    let kind_of = |name: &str| table.column(name).map(|column| column.kind);
    let column = table.column(&column_name(name, ColumnKind::Field(value_type), kind_of));
    let column = column.ok_or_else(|| Error::internal("a column was just made"))?;
    if let Some(exact) = &column.exact_type {
        let values = convert(values, column, target).map_err(|error| in_column(error, column))?;
        return Ok(PointsColumn { id: column.id, value_type: exact.stored(), values });
    }
    if column.kind != ColumnKind::Field(value_type) {
        let values = as_doubles(values, table, column)?;
        return Ok(PointsColumn { id: column.id, value_type: ValueType::F64, values });
    }
    Ok(PointsColumn { id: column.id, value_type, values: Arc::clone(values) })
}

/// Visits the key of each series of a batch, in order. Tags that the table lacks are left out.
pub(super) fn each_key(
    target: &Target,
    batch: &RowBatch,
    defaults: &Defaults,
    visit: &mut dyn FnMut(&[u8]),
) -> Result<()> {
    let table = &target.table;
    let mut key = Vec::with_capacity(KEY_BYTES_USUAL);
    let mut tags: Vec<_> = table.tags().map(|tag| (tag, sent_name(table, tag))).collect();
    tags.sort_by_key(|(tag, _)| tag.id);
    let mut values = Vec::with_capacity(tags.len());
    let mut sent_tags = Vec::with_capacity(tags.len());
    for series in &batch.series {
        values.clear();
        sent_tags.clear();
        sent_tags.extend(series.iter());
        for (tag, sent) in &tags {
            let has_suffix = sent.len() != tag.name.len();
            let value = sent_tags
                .iter()
                .find(|(name, _)| name == sent || (has_suffix && *name == tag.name));
            let value = match value {
                Some((_, value)) => Some(spelling(tag.declared, value)?),
                None => match defaults.text(tag)? {
                    Some(text) => Some(Cow::Owned(spelling(tag.declared, &text)?.into_owned())),
                    None => None,
                },
            };
            if value.is_none() && tag.not_null {
                return Err(null_value(&tag.name, &table.name));
            }
            if value.as_ref().is_some_and(|value| value.len() > TAG_VALUE_BYTES_MAX) {
                let message = format!("a value of tag \"{}\" is longer than 16 KiB", tag.name);
                return Err(Error::new("22001", message));
            }
            values.push((tag.id, value));
        }
        key.clear();
        let texts = values.iter().map(|(id, value)| (*id, value.as_deref()));
        SeriesKey::encode_into(&mut key, table.id, texts);
        visit(&key);
    }
    Ok(())
}

/// Turns rows into points of a table that has all their columns. Also returns the fields that got their defaults.
pub(super) fn points(
    target: &Target,
    batch: &RowBatch,
    defaults: &Defaults,
) -> Result<(Points, Vec<Column>)> {
    let table = &target.table;
    let mut dictionary = SeriesDictionary::with_capacity(batch.series.len());
    let mut numbers = Vec::with_capacity(batch.series.len());
    each_key(target, batch, defaults, &mut |key| numbers.push(dictionary.number(key)))?;
    let fields = batch.fields.iter().map(|(name, values)| field(target, name, values));
    let mut fields = fields.collect::<Result<Vec<_>>>()?;
    // Of two values for one column the later counts.
    fields.reverse();
    fields.sort_by_key(|field| field.id);
    fields.dedup_by_key(|field| field.id);
    let mut omitted = Vec::new();
    for (column, value_type) in
        table.fields().filter(|(one, _)| one.not_null || one.default.is_some())
    {
        if fields.iter().any(|field| field.id == column.id) {
            continue;
        }
        match defaults.values(column, batch.times.len())? {
            Some(values) => {
                fields.push(PointsColumn { id: column.id, value_type, values });
                omitted.push(column.clone());
            }
            None if column.not_null => return Err(null_value(&column.name, &table.name)),
            None => {}
        }
    }
    let points = Points {
        table: table.id,
        keyless: table.keyless,
        series: dictionary.into_keys(),
        row_series: batch.row_series.iter().map(|number| numbers[*number as usize]).collect(),
        times: batch.times.clone(),
        fields,
    };
    Ok((points, omitted))
}
