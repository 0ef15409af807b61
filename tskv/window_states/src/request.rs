//! Which parts of window states are wanted, and the columns that they come in.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, FieldRef, Schema, SchemaRef};
use model::schema::time_type;
use model::windows::{SketchKind, WindowSet};
use model::{ColumnId, ValueType};
use serde::{Deserialize, Serialize};

use crate::numerics::NumericPart;

/// About how many bytes of memory a state takes without fields, for a field, and for a sketch.
const KEY_BYTES: usize = 28;
const FIELD_BYTES: usize = 72;
const SKETCH_BYTES: usize = 8 << 10;

/// What a state says about the values of a field that are not NULL. Without such values, all but `Count` are NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StatePart {
    /// Their number.
    Count,
    /// Their sum; that of integers has 128 bits.
    Sum,
    /// The lowest. NaN is above all numbers.
    Min,
    /// The highest.
    Max,
    /// The earliest.
    First,
    /// Its time.
    FirstTime,
    /// The latest.
    Last,
    /// Its time.
    LastTime,
    /// The bytes of a [`crate::Percentiles`] or a [`crate::Distinct`].
    Sketch(SketchKind),
    /// A part of the numerics that texts spell. It is neither stored nor sent to another node.
    Numeric(NumericPart),
}

/// Asks a scan for states instead of rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StateRequest {
    /// No state crosses a multiple of it. `None`: one state for all times.
    pub step_ns: Option<i64>,
    /// The columns that follow the tags, `first_time`, `last_time` and `rows`.
    pub parts: Vec<(ColumnId, ValueType, StatePart)>,
    /// Whether only the first of a series' rows with one time counts for the first and last values,
    /// even if it is NULL. Then these parts are valid only if their time is that of the state's
    /// first or last row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub breaks_ties: bool,
}

/// The parts that states have of one field. They always have its count.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FieldLayout {
    /// The field.
    pub id: ColumnId,
    /// Its type.
    pub value_type: ValueType,
    /// Only parts that the type has.
    pub(crate) parts: Vec<StatePart>,
    /// See [`StateRequest::breaks_ties`].
    pub breaks_ties: bool,
}

impl StatePart {
    /// The parts that are stored of every field, if its type has them.
    pub const PLAIN: [Self; 8] = [
        Self::Count,
        Self::Sum,
        Self::Min,
        Self::Max,
        Self::First,
        Self::FirstTime,
        Self::Last,
        Self::LastTime,
    ];

    /// Returns the type of this part of a field; `None` if fields of that type have no such part.
    pub fn data_type(self, of: ValueType) -> Option<DataType> {
        match (self, of) {
            (Self::Count, _) => Some(DataType::Int64),
            (Self::Sketch(SketchKind::Distinct), _) => Some(DataType::Binary),
            (Self::Numeric(_), _) => (of == ValueType::Str).then_some(DataType::Utf8),
            (_, ValueType::Str) | (Self::Sum | Self::Sketch(_), ValueType::Bool) => None,
            (Self::Sketch(_), _) => Some(DataType::Binary),
            (Self::Sum, ValueType::F64) => Some(DataType::Float64),
            (Self::Sum, _) => Some(DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0)),
            (Self::Min | Self::Max | Self::First | Self::Last, _) => Some(of.arrow()),
            (Self::FirstTime | Self::LastTime, _) => Some(time_type()),
        }
    }
}

impl StateRequest {
    /// Asks for the parts as files store them.
    pub fn new(step_ns: Option<i64>, parts: Vec<(ColumnId, ValueType, StatePart)>) -> Self {
        Self { step_ns, parts, breaks_ties: false }
    }

    /// Returns the schema of the batches of a scan with these tag columns. A part that its field does not have is of
    /// type `Null`.
    pub fn schema(&self, tags: impl Iterator<Item = FieldRef>) -> SchemaRef {
        let keys = [
            Field::new("first_time", time_type(), false),
            Field::new("last_time", time_type(), false),
            Field::new("rows", DataType::Int64, false),
        ];
        let parts = self.parts.iter().enumerate().map(|(number, (_, of, part))| {
            let data_type = part.data_type(*of).unwrap_or(DataType::Null);
            Field::new(format!("part_{number}"), data_type, true)
        });
        let fields: Vec<FieldRef> =
            tags.chain(keys.into_iter().chain(parts).map(Arc::new)).collect();
        Arc::new(Schema::new(fields))
    }

    /// Returns what has to be folded for it.
    pub fn layout(&self) -> Vec<FieldLayout> {
        let mut layout: Vec<FieldLayout> = Vec::new();
        for (id, value_type, _) in &self.parts {
            if layout.iter().all(|field| field.id != *id) {
                let parts = self.parts.iter().filter(|(other, ..)| other == id);
                let mut field = FieldLayout::new(*id, *value_type, parts.map(|(.., part)| *part));
                field.breaks_ties = self.breaks_ties && field.depends_on_order();
                layout.push(field);
            }
        }
        layout
    }
}

impl FieldLayout {
    fn new(id: ColumnId, value_type: ValueType, wanted: impl Iterator<Item = StatePart>) -> Self {
        let mut parts = Vec::new();
        for part in wanted {
            if part.data_type(value_type).is_some() && !parts.contains(&part) {
                parts.push(part);
            }
        }
        Self { id, value_type, parts, breaks_ties: false }
    }

    /// Returns all parts but sketches of some fields.
    pub fn plain(fields: &[(ColumnId, ValueType)]) -> Vec<Self> {
        fields.iter().map(|(id, of)| Self::new(*id, *of, StatePart::PLAIN.into_iter())).collect()
    }

    /// Returns all that a window set has.
    pub fn of_set(set: &WindowSet) -> Vec<Self> {
        let field = |(id, value_type): &(ColumnId, ValueType)| {
            let sketches = set.sketches.iter().filter(|(of, _)| of == id);
            let sketches = sketches.map(|(_, kind)| StatePart::Sketch(*kind));
            Self::new(*id, *value_type, StatePart::PLAIN.into_iter().chain(sketches))
        };
        set.fields.iter().map(field).collect()
    }

    /// Returns whether it has the first or last value, which depend on the order of rows with one time.
    pub fn depends_on_order(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, StatePart::First | StatePart::Last))
    }

    /// Returns its parts of numerics.
    pub fn numerics(&self) -> impl Iterator<Item = NumericPart> {
        self.parts.iter().filter_map(|part| match part {
            StatePart::Numeric(part) => Some(*part),
            _ => None,
        })
    }

    /// Returns its sketches.
    pub fn sketches(&self) -> impl Iterator<Item = SketchKind> {
        self.parts.iter().filter_map(|part| match part {
            StatePart::Sketch(kind) => Some(*kind),
            _ => None,
        })
    }
}

/// Returns about how many states fit in this many bytes of memory.
pub fn states_within(bytes: usize, layout: &[FieldLayout]) -> usize {
    let of_fields =
        layout.iter().map(|field| FIELD_BYTES + SKETCH_BYTES * field.sketches().count());
    bytes / (KEY_BYTES + of_fields.sum::<usize>())
}
