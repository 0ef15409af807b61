//! Windows of time, and which window states a table shall have.
//!
//! A window is an interval between two multiples of a step, counted from the Unix epoch. A window state summarizes the
//! rows of a series, or of a group of series, within one window.

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, TableId};
use crate::schema::ValueType;
use crate::time::TimeRange;
use crate::wire::{Decoded, Reader, Write, malformed};

/// What a sketch estimates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SketchKind {
    /// Percentiles of numbers.
    Percentiles,
    /// The number of distinct values.
    Distinct,
}

/// States of groups of series that agree in some tags.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WindowSet {
    /// The length of its windows.
    pub step_ns: i64,
    /// The tags that tell its groups apart.
    pub tags: Vec<ColumnId>,
    /// The fields whose count, sum, min/max, first and last value it has.
    pub fields: Vec<(ColumnId, ValueType)>,
    /// The sketches that it has of some of these fields.
    pub sketches: Vec<(ColumnId, SketchKind)>,
}

/// The states that compaction shall write for a table. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WindowWishes {
    /// Whether storage chooses steps by the density of the rows.
    pub automatic: bool,
    /// Further steps for the states of each series.
    pub steps_ns: Vec<i64>,
    /// Window sets.
    pub sets: Vec<WindowSet>,
}

/// The states that a closed vnode keeps instead of its rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeptStates {
    /// The times of its bucket.
    pub times: TimeRange,
    /// The steps for the states of each series, of all tables.
    pub steps_ns: Vec<i64>,
    /// Window sets, each of one table.
    pub sets: Vec<(TableId, WindowSet)>,
}

/// Returns the window that holds a time. `step_ns` must be above zero.
#[inline]
pub fn window_of(time: i64, step_ns: i64) -> TimeRange {
    let offset = time.rem_euclid(step_ns);
    TimeRange { min: time.saturating_sub(offset), max: time.saturating_add(step_ns - 1 - offset) }
}

impl SketchKind {
    fn code(self) -> u8 {
        match self {
            Self::Percentiles => 0,
            Self::Distinct => 1,
        }
    }
}

impl WindowSet {
    /// Appends its bytes.
    // FORMAT: docs/formats/tsm.md, v5
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.step_ns);
        out.put_varint(self.tags.len() as u64);
        self.tags.iter().for_each(|tag| out.put_u32(tag.0));
        put_fields(&self.fields, out);
        out.put_varint(self.sketches.len() as u64);
        for (field, kind) in &self.sketches {
            out.put_u32(field.0);
            out.put_u8(kind.code());
        }
    }

    /// Reads what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// Other bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let step_ns = take_step(reader)?;
        let tags = (0..reader.count(4)?).map(|_| reader.u32().map(ColumnId));
        let tags = tags.collect::<Decoded<_>>()?;
        let fields = take_fields(reader)?;
        let sketches = (0..reader.count(5)?).map(|_| match (reader.u32()?, reader.u8()?) {
            (field, 0) => Ok((ColumnId(field), SketchKind::Percentiles)),
            (field, 1) => Ok((ColumnId(field), SketchKind::Distinct)),
            (_, other) => malformed(format!("sketch kind {other}")),
        });
        Ok(Self { step_ns, tags, fields, sketches: sketches.collect::<Decoded<_>>()? })
    }
}

impl WindowWishes {
    /// Returns them with ascending steps, without repetitions and without steps that are not above zero.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.steps_ns.retain(|step| *step > 0);
        self.steps_ns.sort_unstable();
        self.steps_ns.dedup();
        for set in std::mem::take(&mut self.sets) {
            if set.step_ns > 0 && !self.sets.contains(&set) {
                self.sets.push(set);
            }
        }
        self
    }
}

impl KeptStates {
    /// Returns what is kept of one table.
    pub fn of(&self, table: TableId) -> WindowWishes {
        if table.is_of_state_rows() {
            return WindowWishes::default();
        }
        let sets = self.sets.iter().filter(|(of, _)| *of == table).map(|(_, set)| set.clone());
        WindowWishes { automatic: false, steps_ns: self.steps_ns.clone(), sets: sets.collect() }
            .normalized()
    }

    /// Returns whether a delete by times and the values of `tags` removes whole states only.
    pub fn allows_delete(&self, table: TableId, tags: &[ColumnId], times: TimeRange) -> bool {
        if times.is_empty() || !times.overlaps(&self.times) {
            return true;
        }
        let is_aligned = |step: i64| {
            (times.min <= self.times.min || window_of(times.min, step).min == times.min)
                && (times.max >= self.times.max || window_of(times.max, step).max == times.max)
        };
        let kept = self.of(table);
        let takes_groups = |set: &WindowSet| tags.iter().all(|tag| set.tags.contains(tag));
        kept.steps_ns.into_iter().all(is_aligned)
            && kept.sets.iter().all(|set| is_aligned(set.step_ns) && takes_groups(set))
    }

    /// Returns what is kept once `wanted` is asked for: only what can be made of these states. If a wanted step cannot,
    /// the present steps stay, so that asking for more never leaves less.
    #[must_use]
    pub fn narrowed(&self, wanted: &Self) -> Self {
        let can_be_made = |step: &i64| self.steps_ns.iter().any(|kept| step % kept == 0);
        let mut steps_ns: Vec<i64> = wanted.steps_ns.iter().copied().filter(can_be_made).collect();
        if steps_ns.len() < wanted.steps_ns.len() {
            steps_ns.extend(&self.steps_ns);
        }
        steps_ns.sort_unstable();
        steps_ns.dedup();
        let sets = self.sets.iter().filter(|set| wanted.sets.contains(set));
        Self { times: self.times, steps_ns, sets: sets.cloned().collect() }
    }

    /// Appends its bytes, without steps that are not above zero.
    // FORMAT: docs/formats/command.md, v1
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.times.min);
        out.put_i64(self.times.max);
        let steps = self.steps_ns.iter().filter(|step| **step > 0);
        out.put_varint(steps.clone().count() as u64);
        steps.for_each(|step| out.put_i64(*step));
        let sets = self.sets.iter().filter(|(_, set)| set.step_ns > 0);
        out.put_varint(sets.clone().count() as u64);
        for (table, set) in sets {
            out.put_u32(table.0);
            set.encode(out);
        }
    }

    /// Reads what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// Other bytes.
    pub fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let times = TimeRange { min: reader.i64()?, max: reader.i64()? };
        let steps_ns = (0..reader.count(8)?).map(|_| take_step(reader)).collect::<Decoded<_>>()?;
        let sets = (0..reader.count(15)?)
            .map(|_| Ok((TableId(reader.u32()?), WindowSet::decode(reader)?)));
        Ok(Self { times, steps_ns, sets: sets.collect::<Decoded<_>>()? })
    }
}

/// Reads a step.
///
/// # Errors
/// A number that is not above zero.
pub fn take_step(reader: &mut Reader<'_>) -> Decoded<i64> {
    match reader.i64()? {
        step @ 1.. => Ok(step),
        other => malformed(format!("window step {other}")),
    }
}

/// Appends a list of fields.
pub fn put_fields(fields: &[(ColumnId, ValueType)], out: &mut Vec<u8>) {
    out.put_varint(fields.len() as u64);
    for (id, value_type) in fields {
        out.put_u32(id.0);
        out.put_u8(value_type.code());
    }
}

/// Reads what [`put_fields`] wrote.
///
/// # Errors
/// Other bytes.
pub fn take_fields(reader: &mut Reader<'_>) -> Decoded<Vec<(ColumnId, ValueType)>> {
    let fields = (0..reader.count(5)?).map(|_| {
        let (id, code) = (ColumnId(reader.u32()?), reader.u8()?);
        match ValueType::from_code(code) {
            Some(value_type) => Ok((id, value_type)),
            None => malformed(format!("value type {code}")),
        }
    });
    fields.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(min: i64, max: i64) -> TimeRange {
        TimeRange { min, max }
    }

    fn kept(steps_ns: &[i64]) -> KeptStates {
        KeptStates { times: range(5, 994), steps_ns: steps_ns.to_vec(), sets: Vec::new() }
    }

    #[test]
    fn windows_are_aligned_before_the_epoch_and_cut_at_the_ends_of_time() {
        assert_eq!(window_of(-1, 10), range(-10, -1));
        assert_eq!(window_of(10, 10), range(10, 19));
        assert_eq!(window_of(i64::MIN, 10), range(i64::MIN, i64::MIN + 7));
        assert_eq!(window_of(i64::MAX, 10), range(i64::MAX - 7, i64::MAX));
    }

    #[test]
    fn a_delete_must_cover_whole_windows_and_whole_groups() {
        let set =
            WindowSet { step_ns: 100, tags: vec![ColumnId(1)], fields: vec![], sketches: vec![] };
        let kept = KeptStates { sets: vec![(TableId(2), set)], ..kept(&[10]) };
        let allows =
            |table, tag, times| kept.allows_delete(TableId(table), &[ColumnId(tag)], times);
        assert!(allows(1, 9, range(10, 29)) && allows(1, 9, range(3, 997)));
        assert!(!allows(1, 9, range(11, 29)) && !allows(1, 9, range(10, 30)));
        assert!(allows(2, 1, range(100, 199)) && !allows(2, 1, range(10, 29)));
        assert!(!allows(2, 9, range(100, 199)) && allows(2, 9, range(995, 996)));
    }

    #[test]
    fn a_step_that_cannot_be_made_keeps_the_present_ones() {
        assert_eq!(kept(&[5, 60]).narrowed(&kept(&[120])), kept(&[120]));
        assert_eq!(kept(&[5, 60]).narrowed(&kept(&[1, 120])), kept(&[5, 60, 120]));
        assert_eq!(kept(&[5]).narrowed(&kept(&[])), kept(&[]));
    }
}
