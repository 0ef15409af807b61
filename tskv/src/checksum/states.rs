//! The checksum of a closed vnode: that of the states it keeps, which is the same before and after it becomes thin.
//!
//! Sums of floats and sketches are left out, because they depend on the order in which a replica has merged them. Of a
//! window set only counts are taken: they add up alike whether a group comes as one state or as one for each series.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Float64Type, Int64Type};
use model::series_key::hash_bytes;
use model::windows::{WindowWishes, window_of};
use model::wire::Write;
use model::{ColumnId, TableId, TimeRange, ValueType};
use window_states::{StatePart, StateRequest, States};

use super::{VnodeChecksum, put_value};
use crate::error::Result;
use crate::index::SeriesFilter;
use crate::reader::states::{StateQuery, StateReader};
use crate::version::SuperVersion;
use crate::vnode::Vnode;
use crate::windows::group_key;

/// The parts of the states of each series that are hashed.
const PARTS: [StatePart; 6] = [
    StatePart::Count,
    StatePart::Sum,
    StatePart::Min,
    StatePart::Max,
    StatePart::First,
    StatePart::Last,
];

impl Vnode {
    /// Adds the kept states of a table with these living fields.
    pub(super) fn add_kept_states(
        &self,
        sum: &mut VnodeChecksum,
        (table, pinned): (TableId, &SuperVersion),
        kept: &WindowWishes,
        fields: &[(ColumnId, ValueType)],
    ) -> Result<()> {
        let series = Arc::new(self.series.matching(table, &SeriesFilter::default())?);
        let of_series = kept.steps_ns.iter().map(|step| (*step, None));
        let layers = of_series.chain(kept.sets.iter().map(|set| (set.step_ns, Some(set))));
        for (number, (step, set)) in layers.enumerate() {
            let parts = fields.iter().flat_map(|(id, of)| PARTS.map(|part| (*id, *of, part)));
            let parts = parts.filter(|(id, of, part)| match set {
                Some(set) => *part == StatePart::Count && set.fields.contains(&(*id, *of)),
                None => (*of, *part) != (ValueType::F64, StatePart::Sum),
            });
            let parts = parts.filter(|(_, of, part)| part.data_type(*of).is_some());
            let request = StateRequest::new(Some(step), parts.collect());
            let tags = set.map(|set| set.tags.clone());
            let query = StateQuery { step_ns: Some(step), layout: request.layout(), tags };
            let all = (table, TimeRange::ALL);
            let mut reader = StateReader::new(pinned, all, Arc::clone(&series), query.clone());
            while let Some(states) = reader.next_states()? {
                let names = self.names_of(&states, (table, &series), &query)?;
                if number == 0 {
                    sum.rows += states.rows().iter().sum::<u64>();
                }
                sum.hash = sum.hash.wrapping_add(hash_states(states, &names, &request));
            }
        }
        Ok(())
    }

    /// Returns a hash of the series or group and the window of each state.
    fn names_of(
        &self,
        states: &States,
        (table, series): (TableId, &[u32]),
        query: &StateQuery,
    ) -> Result<Vec<u64>> {
        let mut places = states.series().to_vec();
        places.dedup();
        let ids: Vec<u32> = places.iter().map(|place| series[*place as usize]).collect();
        let keys = self.series.keys(&ids)?.into_iter().map(|key| match &query.tags {
            Some(tags) => hash_bytes(&group_key(&key, tags)),
            None => hash_bytes(&key),
        });
        let stretches = states.series().chunk_by(|a, b| a == b).zip(keys);
        let keys = stretches.flat_map(|(same, key)| std::iter::repeat_n(key, same.len()));
        let names = keys.zip(states.first_times()).map(|(key, time)| {
            let window = query.step_ns.map_or(TimeRange::ALL, |step| window_of(*time, step));
            let name =
                [table.0.into(), key, window.min.cast_unsigned(), window.max.cast_unsigned()];
            hash_bytes(name.map(u64::to_le_bytes).as_flattened())
        });
        Ok(names.collect())
    }
}

fn hash_states(states: States, names: &[u64], request: &StateRequest) -> u64 {
    let rows = names.iter().zip(states.rows()).map(|(name, rows)| name.wrapping_mul(*rows));
    let mut hash = rows.fold(0, u64::wrapping_add);
    let arrays = states.into_arrays(&request.parts);
    let parts = &arrays[arrays.len() - request.parts.len()..];
    let mut bytes = Vec::new();
    for ((id, _, part), values) in request.parts.iter().zip(parts) {
        let values = canonical(values);
        for (state, name) in names.iter().enumerate() {
            bytes.clear();
            bytes.put_u64(*name);
            bytes.put_u32(id.0);
            bytes.put_u8(PARTS.iter().position(|other| other == part).unwrap_or(0) as u8);
            let weight = match part {
                StatePart::Count => values.as_primitive::<Int64Type>().value(state).cast_unsigned(),
                _ => u64::from(put_value(&values, state, &mut bytes)),
            };
            hash = hash.wrapping_add(hash_bytes(&bytes).wrapping_mul(weight));
        }
    }
    hash
}

/// Makes both zeros one value, and all NaNs: either may be the lowest or highest.
fn canonical(values: &ArrayRef) -> ArrayRef {
    let Some(floats) = values.as_primitive_opt::<Float64Type>() else { return Arc::clone(values) };
    let same = |value: f64| if value.is_nan() { f64::NAN } else { value + 0.0 };
    Arc::new(floats.unary::<_, Float64Type>(same))
}
