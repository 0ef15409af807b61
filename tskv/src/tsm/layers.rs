//! The window states in a TSM file's map. A layer has the states of one table and step, in state groups.
//! Invariant: a layer summarizes all rows that the file has of its table, or had before it became thin.
#![deny(clippy::indexing_slicing, clippy::cast_possible_truncation)]

use encodings::PAGE_ROWS_MAX;
use model::windows::{WindowSet, WindowWishes, put_fields, take_fields, take_step};
use model::wire::{Decoded, Reader, Write, malformed};
use model::{ColumnId, TableId, TimeRange, ValueType};
use window_states::FieldLayout;

use super::footer::{Page, put_page, take_page};

const AUTOMATIC: u8 = 0;
const NAMED: u8 = 1;
const SET: u8 = 2;

/// The layers of one table.
#[derive(Clone, Debug)]
pub(crate) struct TableStates {
    pub(crate) table: TableId,
    /// Whether steps were chosen by the density of the rows, even if none qualified.
    pub(crate) automatic: bool,
    pub(crate) layers: Vec<Layer>,
}

/// Why a layer was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LayerKind {
    /// States of each series, with a step that compaction chose.
    Automatic,
    /// States of each series, with a step that the catalog names.
    Named,
    /// States of groups of series. Each group stands under the lowest id among its series.
    Set(WindowSet),
}

/// The states of one step, sorted by series and time.
#[derive(Clone, Debug)]
pub(crate) struct Layer {
    pub(crate) step_ns: i64,
    pub(crate) kind: LayerKind,
    /// In the order of their pages. In the states of each series, all other fields are NULL.
    pub(crate) fields: Vec<FieldLayout>,
    groups: Vec<StateGroup>,
    /// The totals of its groups.
    pub(crate) states: u64,
    pub(crate) rows: u64,
    pub(crate) times: TimeRange,
}

/// States that are read together.
#[derive(Clone, Debug)]
pub(crate) struct StateGroup {
    pub(crate) states: u32,
    /// The rows that they stand for.
    pub(crate) rows: u64,
    /// Lowest and highest series.
    pub(crate) series: (u32, u32),
    /// The times of the earliest and the latest row.
    pub(crate) times: TimeRange,
    /// The keys, then for each field its page and those of its sketches.
    pub(super) pages: Vec<Page>,
}

impl TableStates {
    /// Returns the wishes that it was written for.
    pub(crate) fn wishes(&self) -> WindowWishes {
        let named = self.layers.iter().filter(|layer| layer.kind == LayerKind::Named);
        WindowWishes {
            automatic: self.automatic,
            steps_ns: named.map(|layer| layer.step_ns).collect(),
            sets: self.layers.iter().filter_map(Layer::set).cloned().collect(),
        }
    }
}

impl Layer {
    /// Begins a layer with the states of each series.
    pub(crate) fn of_series(
        step_ns: i64,
        kind: LayerKind,
        fields: &[(ColumnId, ValueType)],
    ) -> Self {
        let (fields, groups) = (FieldLayout::plain(fields), Vec::new());
        Self { step_ns, kind, fields, groups, states: 0, rows: 0, times: TimeRange::EMPTY }
    }

    /// Begins the layer of a window set.
    pub(crate) fn of_set(set: &WindowSet) -> Self {
        let empty = Self::of_series(set.step_ns, LayerKind::Set(set.clone()), &[]);
        Self { fields: FieldLayout::of_set(set), ..empty }
    }

    pub(crate) fn push(&mut self, group: StateGroup) {
        self.states += u64::from(group.states);
        self.rows = self.rows.saturating_add(group.rows);
        self.times = self.times.hull(&group.times);
        self.groups.push(group);
    }

    pub(crate) fn set(&self) -> Option<&WindowSet> {
        match &self.kind {
            LayerKind::Set(set) => Some(set),
            LayerKind::Automatic | LayerKind::Named => None,
        }
    }

    pub(crate) fn groups(&self) -> &[StateGroup] {
        &self.groups
    }

    /// Returns the groups that may hold a series, with their numbers.
    pub(crate) fn groups_with(&self, id: u32) -> impl Iterator<Item = (usize, &StateGroup)> {
        let start = self.groups.partition_point(|group| group.series.1 < id);
        let from_start = self.groups.iter().enumerate().skip(start);
        from_start.take_while(move |(_, group)| group.series.0 <= id)
    }

    pub(crate) fn columns(&self) -> impl Iterator<Item = (ColumnId, ValueType)> {
        self.fields.iter().map(|field| (field.id, field.value_type))
    }

    /// Returns the bytes of its pages.
    pub(crate) fn bytes(&self) -> u64 {
        self.groups.iter().map(StateGroup::bytes).sum()
    }

    fn pages_per_group(&self) -> usize {
        1 + self.fields.iter().map(|field| 1 + field.sketches().count()).sum::<usize>()
    }
}

impl StateGroup {
    pub(crate) fn bytes(&self) -> u64 {
        self.pages.iter().map(|page| u64::from(page.len)).sum()
    }
}

/// Appends the second list of the map.
// FORMAT: docs/formats/tsm.md, v5
pub(super) fn encode(tables: &[TableStates], out: &mut Vec<u8>) {
    out.put_varint(tables.len() as u64);
    for TableStates { table, automatic, layers } in tables {
        out.put_u32(table.0);
        out.put_u8(u8::from(*automatic));
        out.put_varint(layers.len() as u64);
        layers.iter().for_each(|layer| put_layer(layer, out));
    }
}

fn put_layer(layer: &Layer, out: &mut Vec<u8>) {
    if let Some(set) = layer.set() {
        out.put_u8(SET);
        set.encode(out);
    } else {
        out.put_u8(if layer.kind == LayerKind::Named { NAMED } else { AUTOMATIC });
        out.put_i64(layer.step_ns);
        put_fields(&layer.columns().collect::<Vec<_>>(), out);
    }
    out.put_varint(layer.groups.len() as u64);
    for group in &layer.groups {
        out.put_u32(group.states);
        out.put_u64(group.rows);
        out.put_u32(group.series.0);
        out.put_u32(group.series.1);
        out.put_i64(group.times.min);
        out.put_i64(group.times.max);
        group.pages.iter().for_each(|page| put_page(*page, out));
    }
}

pub(super) fn decode(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<Vec<TableStates>> {
    let tables = (0..reader.count(6)?).map(|_| {
        let table = TableId(reader.u32()?);
        let automatic = match reader.u8()? {
            flags @ (0 | 1) => flags == 1,
            other => return malformed(format!("flags of window states {other}")),
        };
        let layers = (0..reader.count(11)?).map(|_| take_layer(reader, pages_end));
        Ok(TableStates { table, automatic, layers: layers.collect::<Decoded<_>>()? })
    });
    let tables: Vec<TableStates> = tables.collect::<Decoded<_>>()?;
    if !tables.is_sorted_by(|a, b| a.table < b.table) {
        return malformed("window states out of order");
    }
    Ok(tables)
}

fn take_layer(reader: &mut Reader<'_>, pages_end: u64) -> Decoded<Layer> {
    let mut layer = match reader.u8()? {
        SET => Layer::of_set(&WindowSet::decode(reader)?),
        code @ (AUTOMATIC | NAMED) => {
            let kind = if code == NAMED { LayerKind::Named } else { LayerKind::Automatic };
            Layer::of_series(take_step(reader)?, kind, &take_fields(reader)?)
        }
        other => return malformed(format!("layer kind {other}")),
    };
    let pages = layer.pages_per_group();
    for _ in 0..reader.count(36 + 16 * pages)? {
        let (states, rows) = (reader.u32()?, reader.u64()?);
        if states == 0 || usize::try_from(states).unwrap_or(usize::MAX) > PAGE_ROWS_MAX {
            return malformed(format!("group of {states} states"));
        }
        let series = (reader.u32()?, reader.u32()?);
        let times = TimeRange { min: reader.i64()?, max: reader.i64()? };
        let pages = (0..pages).map(|_| take_page(reader, pages_end)).collect::<Decoded<_>>()?;
        layer.push(StateGroup { states, rows, series, times, pages });
    }
    Ok(layer)
}
