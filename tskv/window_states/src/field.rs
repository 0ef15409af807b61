//! The states of one field, a column for each part, and how values and other states are added to them.
//!
//! Values are held as the bits of their type. Where the count is 0, the other parts mean nothing.
//! Floats are added in row order, as queries over rows add them.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{Float64Type, Int64Type, UInt64Type};
use model::windows::SketchKind;
use model::{ColumnId, ValueType};

use crate::numerics::{Numeric, NumericPart};
use crate::request::{FieldLayout, StatePart};
use crate::sketches::Sketch;

/// Rows or states that lie together and belong to one state.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) target: usize,
    pub(crate) items: Range<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct FieldStates {
    pub(crate) id: ColumnId,
    pub(crate) value_type: ValueType,
    pub(crate) counts: Vec<u64>,
    pub(crate) float_sums: Option<Vec<f64>>,
    pub(crate) integer_sums: Option<Vec<i128>>,
    pub(crate) min: Option<Vec<u64>>,
    pub(crate) max: Option<Vec<u64>>,
    /// Time and value.
    pub(crate) first: Option<Vec<(i64, u64)>>,
    pub(crate) last: Option<Vec<(i64, u64)>>,
    pub(crate) sketches: Vec<(SketchKind, Vec<Sketch>)>,
    pub(crate) numerics: Vec<(NumericPart, Vec<Option<Numeric>>)>,
    /// Whether `first` and `last` get their rows from [`Self::add_ends`].
    pub(crate) breaks_ties: bool,
}

/// A type of values that have an order.
trait Value: Copy {
    fn of_bits(bits: u64) -> Self;
    fn bits(self) -> u64;
    fn is_below(self, other: Self) -> bool;
    /// Adds one or more values to a sum, and returns the lowest and the highest.
    fn fold(values: &[Self], states: &mut FieldStates, target: usize) -> (Self, Self);
}

impl Value for f64 {
    #[inline]
    fn of_bits(bits: u64) -> Self {
        Self::from_bits(bits)
    }

    #[inline]
    fn bits(self) -> u64 {
        self.to_bits()
    }

    /// NaN is above all numbers, as in PostgreSQL.
    #[inline]
    fn is_below(self, other: Self) -> bool {
        self < other || other.is_nan() && !self.is_nan()
    }

    /// One loop: the comparisons run while each addition waits for the one before it.
    fn fold(values: &[Self], states: &mut FieldStates, target: usize) -> (Self, Self) {
        let mut unwanted = 0.0;
        let stored = states.float_sums.as_mut().map_or(&mut unwanted, |sums| &mut sums[target]);
        let (mut sum, mut min, mut max) = (*stored, values[0], values[0]);
        for value in values.iter().copied() {
            sum += value;
            min = if value < min { value } else { min };
            max = if value > max { value } else { max };
        }
        *stored = sum;
        // Any NaN makes the sum one.
        if sum.is_nan() { extremes(values) } else { (min, max) }
    }
}

impl Value for i64 {
    #[inline]
    fn of_bits(bits: u64) -> Self {
        bits.cast_signed()
    }

    #[inline]
    fn bits(self) -> u64 {
        self.cast_unsigned()
    }

    #[inline]
    fn is_below(self, other: Self) -> bool {
        self < other
    }

    fn fold(values: &[Self], states: &mut FieldStates, target: usize) -> (Self, Self) {
        states.add_to_integer_sum(target, values.iter().map(|value| i128::from(*value)));
        extremes(values)
    }
}

impl Value for u64 {
    #[inline]
    fn of_bits(bits: u64) -> Self {
        bits
    }

    #[inline]
    fn bits(self) -> u64 {
        self
    }

    #[inline]
    fn is_below(self, other: Self) -> bool {
        self < other
    }

    fn fold(values: &[Self], states: &mut FieldStates, target: usize) -> (Self, Self) {
        states.add_to_integer_sum(target, values.iter().map(|value| i128::from(*value)));
        extremes(values)
    }
}

impl FieldStates {
    pub(crate) fn new(layout: &FieldLayout) -> Self {
        let has = |part| layout.parts.contains(&part);
        let is_float = layout.value_type == ValueType::F64;
        Self {
            id: layout.id,
            value_type: layout.value_type,
            counts: Vec::new(),
            float_sums: (has(StatePart::Sum) && is_float).then(Vec::new),
            integer_sums: (has(StatePart::Sum) && !is_float).then(Vec::new),
            min: has(StatePart::Min).then(Vec::new),
            max: has(StatePart::Max).then(Vec::new),
            first: (has(StatePart::First) || has(StatePart::FirstTime)).then(Vec::new),
            last: (has(StatePart::Last) || has(StatePart::LastTime)).then(Vec::new),
            sketches: layout.sketches().map(|kind| (kind, Vec::new())).collect(),
            numerics: layout.numerics().map(|part| (part, Vec::new())).collect(),
            breaks_ties: layout.breaks_ties,
        }
    }

    /// Returns the bytes of one state, without its sketches and numerics.
    pub(crate) fn state_bytes(&self) -> usize {
        fn of<T>(column: Option<&Vec<T>>) -> usize {
            column.map_or(0, |_| size_of::<T>())
        }
        let sums = of(self.float_sums.as_ref()) + of(self.integer_sums.as_ref());
        let ends = of(self.first.as_ref()) + of(self.last.as_ref());
        size_of::<u64>() + sums + of(self.min.as_ref()) + of(self.max.as_ref()) + ends
    }

    /// Returns the bytes of the numerics of all states.
    pub(crate) fn numeric_bytes(&self) -> usize {
        let all = self.numerics.iter().flat_map(|(_, all)| all);
        all.map(|one| size_of_val(one) + one.as_ref().map_or(0, Numeric::long_bytes)).sum()
    }

    /// Appends states without values, up to this many.
    pub(crate) fn grow(&mut self, len: usize) {
        fn grow<T: Clone + Default>(column: &mut Option<Vec<T>>, len: usize) {
            column.iter_mut().for_each(|column| column.resize(len, T::default()));
        }
        self.counts.resize(len, 0);
        grow(&mut self.float_sums, len);
        grow(&mut self.integer_sums, len);
        grow(&mut self.min, len);
        grow(&mut self.max, len);
        grow(&mut self.first, len);
        grow(&mut self.last, len);
        for (kind, sketches) in &mut self.sketches {
            sketches.resize_with(len, || Sketch::new(*kind));
        }
        self.numerics.iter_mut().for_each(|(_, all)| all.resize(len, None));
    }

    /// Removes the first states and returns them.
    pub(crate) fn take_front(&mut self, len: usize) -> Self {
        fn take<T>(column: &mut Option<Vec<T>>, len: usize) -> Option<Vec<T>> {
            column.as_mut().map(|column| column.drain(..len).collect())
        }
        let (sketches, numerics) = (self.sketches.iter_mut(), self.numerics.iter_mut());
        Self {
            id: self.id,
            value_type: self.value_type,
            counts: self.counts.drain(..len).collect(),
            float_sums: take(&mut self.float_sums, len),
            integer_sums: take(&mut self.integer_sums, len),
            min: take(&mut self.min, len),
            max: take(&mut self.max, len),
            first: take(&mut self.first, len),
            last: take(&mut self.last, len),
            sketches: sketches.map(|(kind, all)| (*kind, all.drain(..len).collect())).collect(),
            numerics: numerics.map(|(part, all)| (*part, all.drain(..len).collect())).collect(),
            breaks_ties: self.breaks_ties,
        }
    }

    /// Adds values of the field's type. Within a span, times ascend.
    pub(crate) fn add_rows(&mut self, values: &ArrayRef, times: &[i64], spans: &[Span]) {
        for (_, sketches) in &mut self.sketches {
            for Span { target, items } in spans {
                sketches[*target].add_array(&values.slice(items.start, items.len()));
            }
        }
        let nulls = values.nulls().filter(|nulls| nulls.null_count() > 0);
        let rows = (nulls, times, spans);
        match self.value_type {
            ValueType::F64 => self.add_values(values.as_primitive::<Float64Type>().values(), rows),
            ValueType::I64 => self.add_values(values.as_primitive::<Int64Type>().values(), rows),
            ValueType::U64 => self.add_values(values.as_primitive::<UInt64Type>().values(), rows),
            ValueType::Bool => {
                let bits: Vec<u64> = values.as_boolean().values().iter().map(u64::from).collect();
                self.add_values(&bits, rows);
            }
            ValueType::Str => {
                for Span { target, items } in spans {
                    let nulls = nulls.map(|nulls| nulls.slice(items.start, items.len()));
                    let nulls = nulls.map_or(0, |nulls| nulls.null_count());
                    self.counts[*target] += (items.len() - nulls) as u64;
                }
                self.add_numerics(values.as_string(), spans);
            }
        }
    }

    /// Offers rows as the first or last ones of their states, after [`Self::add_rows`] has counted
    /// them. `ends` has pairs of a state and a row.
    pub(crate) fn add_ends(&mut self, values: &ArrayRef, times: &[i64], ends: &[(usize, usize)]) {
        for &(target, row) in ends.iter().filter(|(_, row)| values.is_valid(*row)) {
            let bits = match self.value_type {
                ValueType::F64 => values.as_primitive::<Float64Type>().value(row).bits(),
                ValueType::I64 => values.as_primitive::<Int64Type>().value(row).bits(),
                ValueType::U64 => values.as_primitive::<UInt64Type>().value(row),
                ValueType::Bool => values.as_boolean().value(row).into(),
                ValueType::Str => return,
            };
            if let Some(first) = self.first.as_mut().filter(|first| times[row] <= first[target].0) {
                first[target] = (times[row], bits);
            }
            if let Some(last) = self.last.as_mut().filter(|last| times[row] >= last[target].0) {
                last[target] = (times[row], bits);
            }
        }
    }

    fn add_numerics(&mut self, texts: &StringArray, spans: &[Span]) {
        for (part, all) in &mut self.numerics {
            for Span { target, items } in spans {
                for row in items.clone().filter(|row| texts.is_valid(*row)) {
                    part.add(&mut all[*target], Numeric::parse(texts.value(row)));
                }
            }
        }
    }

    fn add_values<V: Value>(
        &mut self,
        values: &[V],
        (nulls, times, spans): (Option<&NullBuffer>, &[i64], &[Span]),
    ) {
        let mut present = Vec::new();
        for Span { target, items } in spans {
            let Some(nulls) = nulls else {
                let ends = (times[items.start], times[items.end - 1]);
                self.add_present(*target, &values[items.clone()], ends);
                continue;
            };
            let valid = nulls.inner().slice(items.start, items.len());
            let mut rows = valid.set_indices().map(|row| items.start + row).peekable();
            let Some(first) = rows.peek().copied() else { continue };
            let mut last = first;
            present.clear();
            present.extend(rows.inspect(|row| last = *row).map(|row| values[row]));
            self.add_present(*target, &present, (times[first], times[last]));
        }
    }

    /// Adds one or more values, of which the first and the last have these times.
    fn add_present<V: Value>(&mut self, target: usize, values: &[V], times: (i64, i64)) {
        let is_new = self.counts[target] == 0;
        self.counts[target] += values.len() as u64;
        let (lowest, highest) = V::fold(values, self, target);
        if let Some(min) = &mut self.min
            && (is_new || lowest.is_below(V::of_bits(min[target])))
        {
            min[target] = lowest.bits();
        }
        if let Some(max) = &mut self.max
            && (is_new || V::of_bits(max[target]).is_below(highest))
        {
            max[target] = highest.bits();
        }
        if self.breaks_ties {
            // Any row wins against these times.
            if is_new {
                self.first.iter_mut().for_each(|first| first[target] = (i64::MAX, 0));
                self.last.iter_mut().for_each(|last| last[target] = (i64::MIN, 0));
            }
            return;
        }
        if let Some(first) = &mut self.first
            && (is_new || times.0 < first[target].0)
        {
            first[target] = (times.0, values[0].bits());
        }
        if let Some(last) = &mut self.last
            && (is_new || times.1 >= last[target].0)
        {
            last[target] = (times.1, values[values.len() - 1].bits());
        }
    }

    fn add_to_integer_sum(&mut self, target: usize, values: impl Iterator<Item = i128>) {
        if let Some(sums) = &mut self.integer_sums {
            sums[target] = values.fold(sums[target], i128::wrapping_add);
        }
    }

    /// Copies states of the same field that have at least these parts: those of each span to its target and the
    /// following ones.
    pub(crate) fn copy_states(&mut self, other: &Self, spans: &[Span]) {
        fn copy<T: Clone>(column: Option<&mut Vec<T>>, more: Option<&Vec<T>>, spans: &[Span]) {
            let Some(column) = column else { return };
            let more = more.expect("the source has the parts of the target");
            for Span { target, items } in spans {
                column[*target..][..items.len()].clone_from_slice(&more[items.clone()]);
            }
        }
        copy(Some(&mut self.counts), Some(&other.counts), spans);
        copy(self.float_sums.as_mut(), other.float_sums.as_ref(), spans);
        copy(self.integer_sums.as_mut(), other.integer_sums.as_ref(), spans);
        copy(self.min.as_mut(), other.min.as_ref(), spans);
        copy(self.max.as_mut(), other.max.as_ref(), spans);
        copy(self.first.as_mut(), other.first.as_ref(), spans);
        copy(self.last.as_mut(), other.last.as_ref(), spans);
        for (kind, sketches) in &mut self.sketches {
            copy(Some(sketches), other.sketches_of(*kind), spans);
        }
        for (part, all) in &mut self.numerics {
            copy(Some(all), other.numerics_of(*part), spans);
        }
    }

    pub(crate) fn numerics_of(&self, part: NumericPart) -> Option<&Vec<Option<Numeric>>> {
        self.numerics.iter().find(|(other, _)| *other == part).map(|(_, all)| all)
    }

    fn sketches_of(&self, kind: SketchKind) -> Option<&Vec<Sketch>> {
        self.sketches.iter().find(|(other, _)| *other == kind).map(|(_, sketches)| sketches)
    }

    /// Adds states of the same field that have at least these parts.
    pub(crate) fn add_states(&mut self, other: &Self, spans: &[Span]) {
        // Each state with values: its target, its place, and whether it is the first to bring values there.
        let mut moves = Vec::with_capacity(spans.iter().map(|span| span.items.len()).sum());
        for Span { target, items } in spans {
            for item in items.clone().filter(|item| other.counts[*item] > 0) {
                moves.push((*target, item, self.counts[*target] == 0));
                self.counts[*target] = self.counts[*target].wrapping_add(other.counts[item]);
            }
        }
        merge(&mut self.float_sums, &other.float_sums, &moves, |sum, more| sum + more);
        merge(&mut self.integer_sums, &other.integer_sums, &moves, i128::wrapping_add);
        match self.value_type {
            ValueType::F64 => self.merge_extremes::<f64>(other, &moves),
            ValueType::I64 => self.merge_extremes::<i64>(other, &moves),
            ValueType::U64 | ValueType::Bool | ValueType::Str => {
                self.merge_extremes::<u64>(other, &moves);
            }
        }
        merge(&mut self.first, &other.first, &moves, |a, b| if b.0 < a.0 { b } else { a });
        merge(&mut self.last, &other.last, &moves, |a, b| if b.0 >= a.0 { b } else { a });
        for (kind, sketches) in &mut self.sketches {
            let more = other.sketches_of(*kind).expect("the source has the parts of the target");
            moves.iter().for_each(|(target, item, _)| sketches[*target].merge(&more[*item]));
        }
        for (part, all) in &mut self.numerics {
            let more = other.numerics_of(*part).expect("the source has the parts of the target");
            for (target, item, _) in &moves {
                more[*item].iter().for_each(|value| part.add(&mut all[*target], value.clone()));
            }
        }
    }

    fn merge_extremes<V: Value>(&mut self, other: &Self, moves: &[(usize, usize, bool)]) {
        let is_below = |a: u64, b: u64| V::of_bits(a).is_below(V::of_bits(b));
        merge(&mut self.min, &other.min, moves, |a, b| if is_below(b, a) { b } else { a });
        merge(&mut self.max, &other.max, moves, |a, b| if is_below(a, b) { b } else { a });
    }
}

fn merge<T: Copy>(
    column: &mut Option<Vec<T>>,
    more: &Option<Vec<T>>,
    moves: &[(usize, usize, bool)],
    combine: impl Fn(T, T) -> T,
) {
    let Some(column) = column else { return };
    let more = more.as_ref().expect("the source has the parts of the target");
    for (target, item, is_new) in moves {
        let value = more[*item];
        column[*target] = if *is_new { value } else { combine(column[*target], value) };
    }
}

/// Returns the lowest and the highest of one or more values.
fn extremes<V: Value>(values: &[V]) -> (V, V) {
    values.iter().copied().fold((values[0], values[0]), |(min, max), value| {
        (
            if value.is_below(min) { value } else { min },
            if max.is_below(value) { value } else { max },
        )
    })
}
