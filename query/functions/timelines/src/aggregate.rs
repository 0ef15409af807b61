//! The aggregate that sums up the readings of each series in a group. `options` has its arguments.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder};
use datafusion::arrow::buffer::{NullBuffer, ScalarBuffer};
use datafusion::arrow::compute::partition;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use expressions::registry::{self, AggregateProperties, PartialState, declare};

use crate::calendar::ticks;
use crate::events::event_type;
use crate::options::{self, INPUT, Input, RULE, SERIES, TIME, VALUE, misuse};
use crate::run::Rule;
use crate::summary;
use crate::track::Track;

/// The name of the aggregate.
pub const READINGS: &str = "__readings";
/// The name of a call that stands for a result until the analyzer has seen the whole query.
pub const MARKER: &str = "__across_windows";
/// The name of such a call whose result is a list of events.
pub const EVENTS_MARKER: &str = "__events_across_windows";

/// Returns all three for the registry of a session.
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let function =
        |name| Function { name, signature: Signature::variadic_any(Volatility::Immutable) };
    let properties = AggregateProperties {
        state: PartialState::Readings,
        ignores_settings: true,
        ..AggregateProperties::UNKNOWN
    };
    vec![
        Arc::new(declare(function(READINGS).into(), properties)),
        Arc::new(function(MARKER).into()),
        Arc::new(function(EVENTS_MARKER).into()),
    ]
}

/// Returns whether an aggregate makes summaries of readings, and so has the arguments of `options`.
pub fn is_summary(function: &AggregateUDF) -> bool {
    registry::aggregate(function).state == PartialState::Readings
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    name: &'static str,
    signature: Signature,
}

impl Function {
    fn summaries(&self, args: &AccumulatorArgs<'_>) -> Result<Summaries> {
        let constant = |at: usize| {
            let argument = args.exprs.get(at).filter(|_| self.name == READINGS)?;
            Some(argument.downcast_ref::<Literal>()?.value())
        };
        Ok(Summaries::new(options::read(constant(RULE))?, options::read(constant(INPUT))?))
    }
}

impl AggregateUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        Ok(match self.name {
            READINGS => DataType::LargeBinary,
            EVENTS_MARKER => {
                DataType::new_list(event_type(forms.get(TIME).ok_or_else(misuse)?), true)
            }
            _ => DataType::Float64,
        })
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Field::new(format!("{}[summary]", args.name), DataType::LargeBinary, true).into()])
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(OneGroup(self.summaries(&args)?)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.summaries(&args)?))
    }
}

#[derive(Debug, Default)]
struct Group {
    /// The series without a name, which is the only one if the group's keys name it.
    unnamed: Track,
    named: HashMap<Box<[u8]>, Box<Track>>,
    heap_bytes: usize,
}

#[derive(Debug)]
struct Summaries {
    rule: Rule,
    input: Input,
    groups: Vec<Group>,
    /// The group and the series of the last row, if a series may return to a group.
    last_row: Option<(usize, Vec<u8>)>,
    heap_bytes: usize,
}

impl Group {
    /// Changes the track of a series, and returns by how many bytes the group has grown.
    fn change(&mut self, series: &[u8], change: impl FnOnce(&mut Track)) -> usize {
        let mut grown_bytes = 0;
        let track: &mut Track = match self.named.get_mut(series) {
            Some(known) => known,
            None if series.is_empty() => &mut self.unnamed,
            None => {
                grown_bytes =
                    series.len() + size_of::<Track>() + 2 * size_of::<(Box<[u8]>, usize)>();
                self.named.entry(series.into()).or_default()
            }
        };
        let before_bytes = track.heap_bytes();
        change(track);
        grown_bytes += track.heap_bytes() - before_bytes;
        self.heap_bytes += grown_bytes;
        grown_bytes
    }
}

impl Summaries {
    fn new(rule: Rule, input: Input) -> Self {
        Self { rule, input, groups: Vec::new(), last_row: None, heap_bytes: 0 }
    }

    /// Notes the group of some rows. Returns whether their series may have been in another one since
    /// its last row in this.
    fn enter(&mut self, group: usize, series: &[u8]) -> bool {
        if !self.input.may_return {
            return false;
        }
        let (last_group, last_series) = self.last_row.get_or_insert((usize::MAX, Vec::new()));
        let is_same = *last_group == group && last_series.as_slice() == series;
        *last_group = group;
        series.clone_into(last_series);
        !is_same
    }

    fn emit(&mut self, which: EmitTo, complete: fn(&mut Track, &Self)) -> Result<ArrayRef> {
        let (mut summaries, mut bytes) = (LargeBinaryBuilder::new(), Vec::new());
        // The groups that stay get other numbers.
        self.last_row = None;
        for mut group in which.take_needed(&mut self.groups) {
            values::token::check()?;
            self.heap_bytes -= group.heap_bytes;
            let named = group.named.iter_mut().map(|(series, track)| (&**series, &mut **track));
            for (series, track) in named.chain([(&[][..], &mut group.unnamed)]) {
                complete(track, self);
                summary::write(series, track, &mut bytes);
            }
            summaries.append_value(&bytes);
            bytes.clear();
        }
        Ok(Arc::new(summaries.finish()))
    }
}

/// Returns the values of a batch, with NaN in the rows that have no reading.
fn numbers(arguments: &[ArrayRef]) -> Result<ScalarBuffer<f64>> {
    let values = arguments[VALUE].as_primitive_opt::<Float64Type>().ok_or_else(misuse)?;
    let known = NullBuffer::union(arguments[TIME].nulls(), values.nulls());
    Ok(match known.filter(|known| known.null_count() > 0) {
        Some(known) => {
            let both = values.values().iter().zip(&known);
            both.map(|(value, is_known)| if is_known { *value } else { f64::NAN }).collect()
        }
        None => values.values().clone(),
    })
}

/// Calls a function for each stretch of rows of one series, with the name of that series.
// FORMAT: docs/formats/readings.md, v1
fn for_each_series(
    columns: &[ArrayRef],
    rows_count: usize,
    call: &mut dyn FnMut(&[u8], Range<usize>),
) -> Result<()> {
    if columns.is_empty() {
        call(&[], 0..rows_count);
        return Ok(());
    }
    let comparable = columns.iter().map(|column| match column.as_any_dictionary_opt() {
        Some(numbered) => numbered.keys().slice(0, rows_count),
        None => Arc::clone(column),
    });
    let (options, mut texts) = (FormatOptions::new(), Vec::new());
    for column in columns {
        texts.push((ArrayFormatter::try_new(column, &options)?, column.logical_nulls()));
    }
    let (mut name, mut text) = (Vec::new(), String::new());
    for rows in partition(&comparable.collect::<Vec<_>>())?.ranges() {
        name.clear();
        for ((formatter, known), place) in texts.iter().zip(0_u32..) {
            if known.as_ref().is_none_or(|known| known.is_valid(rows.start)) {
                text.clear();
                formatter.value(rows.start).write(&mut text)?;
                name.extend_from_slice(
                    [place, text.len() as u32].map(u32::to_le_bytes).as_flattened(),
                );
                name.extend_from_slice(text.as_bytes());
            }
        }
        call(&name, rows);
    }
    Ok(())
}

impl GroupsAccumulator for Summaries {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        group_of_row: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        if filter.is_some() {
            return Err(misuse().into());
        }
        self.groups.resize_with(groups_count, Group::default);
        let (times, values) = (ticks(&arguments[TIME])?, numbers(arguments)?);
        for_each_series(&arguments[SERIES..], group_of_row.len(), &mut |series, rows| {
            let mut start = rows.start;
            for same in group_of_row[rows].chunk_by(usize::eq) {
                let (end, has_moved) = (start + same.len(), self.enter(same[0], series));
                self.heap_bytes += self.groups[same[0]].change(series, |track| {
                    if has_moved {
                        track.close();
                    }
                    track.add(
                        &times.values()[start..end],
                        &values[start..end],
                        &self.rule,
                        &self.input,
                    );
                });
                start = end;
            }
        })
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        group_of_row: &[usize],
        groups_count: usize,
    ) -> Result<()> {
        self.groups.resize_with(groups_count, Group::default);
        for (state, group) in states[0].as_binary::<i64>().iter().zip(group_of_row) {
            for entry in summary::entries(state.unwrap_or_default()) {
                let entry = entry?;
                self.heap_bytes += self.groups[*group].change(entry.series, |track| {
                    track.readings.extend(entry.readings());
                    track.runs.extend(entry.runs());
                    track.has_ties |= entry.has_ties;
                });
            }
        }
        Ok(())
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.emit(which, |track, _| track.close())?])
    }

    fn evaluate(&mut self, which: EmitTo) -> Result<ArrayRef> {
        self.emit(which, |track, own| track.finish(&own.rule, &own.input))
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let (mut single, rows) =
            (Self::new(self.rule, Input::default()), Vec::from_iter(0..arguments[TIME].len()));
        single.update_batch(arguments, &rows, filter, rows.len())?;
        single.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Group>() + self.heap_bytes
    }
}

/// The accumulator of an aggregation without keys.
#[derive(Debug)]
struct OneGroup(Summaries);

impl Accumulator for OneGroup {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(arguments, &vec![0; arguments[TIME].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.groups.resize_with(1, Group::default);
        Ok(vec![ScalarValue::try_from_array(&self.0.state(EmitTo::All)?[0], 0)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.0.groups.resize_with(1, Group::default);
        ScalarValue::try_from_array(&self.0.evaluate(EmitTo::All)?, 0)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
