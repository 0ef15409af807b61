//! Window states as flush and compaction write them: which layers a table gets, and whether a file has them.
//!
//! The states of each series are folded while its rows pass. Window sets and thin files are written from a reading of
//! states, which reuses the layers of the old files where they are valid.

mod layer_writer;
mod steps;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::windows::{WindowSet, WindowWishes};
use model::wire::Write;
use model::{ColumnId, TableId, TimeRange, ValueType, series_key};
use runs::Run;
use window_states::States;

use self::layer_writer::LayerWriter;
pub(crate) use self::layer_writer::RowFolder;
use crate::error::Result;
use crate::reader::states::{StateQuery, StateReader};
use crate::tsm::{Layer, LayerKind, TableStates, TsmFile, TsmWriter};
use crate::version::SuperVersion;
use crate::vnode::Vnode;

/// Keys of series that are read at a time.
const KEYS_AT_ONCE: usize = 8_192;
/// Rows of a flush that are folded at a time.
const FOLDED_ROWS: usize = 65_536;

/// One table of a compaction.
pub(crate) struct TableInput<'a> {
    pub(crate) pinned: &'a SuperVersion,
    pub(crate) table: TableId,
    pub(crate) fields: Vec<(ColumnId, ValueType)>,
    /// All its series, ascending.
    pub(crate) series: Arc<Vec<u32>>,
    pub(crate) wishes: WindowWishes,
    pub(crate) stop: &'a AtomicBool,
}

impl TableInput<'_> {
    /// If so, what was written is incomplete and must be discarded.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    fn reader(&self, series: Arc<Vec<u32>>, times: TimeRange, query: &StateQuery) -> StateReader {
        StateReader::new(self.pinned, (self.table, times), series, query.clone())
    }
}

impl Vnode {
    /// Returns whether a file has other states than the catalog wishes for.
    pub(crate) fn has_other_states(&self, file: &TsmFile) -> bool {
        file.rows_by_table().any(|(table, rows)| {
            let Some(mut wishes) = self.schemas.windows(table) else { return false };
            let mut written = file.states_of(table).map(TableStates::wishes).unwrap_or_default();
            if rows < steps::WINDOW_ROWS_MIN {
                (wishes.automatic, written.automatic) = (false, false);
            }
            !are_same(&wishes, &written)
        })
    }

    /// Writes the states of each series without their rows, for the named steps.
    pub(crate) fn write_thin_layers(
        &self,
        input: &TableInput<'_>,
        writer: &mut TsmWriter,
    ) -> Result<Vec<Layer>> {
        let mut layers = Vec::new();
        for step in &input.wishes.steps_ns {
            let layer = Layer::of_series(*step, LayerKind::Named, &input.fields);
            let query =
                StateQuery { step_ns: Some(*step), layout: layer.fields.clone(), tags: None };
            let mut reader = input.reader(Arc::clone(&input.series), TimeRange::ALL, &query);
            let mut layer = LayerWriter::new(layer);
            while !input.is_stopped()
                && let Some(states) = reader.next_states()?
            {
                layer.pending.add_all(&states, |place| input.series[place as usize]);
                layer.write_full_groups(writer)?;
            }
            layers.push(layer.finish(writer)?);
        }
        Ok(layers)
    }

    /// Writes the layer of a window set.
    pub(crate) fn write_set(
        &self,
        input: &TableInput<'_>,
        set: &WindowSet,
        writer: &mut TsmWriter,
    ) -> Result<Layer> {
        let layer = Layer::of_set(set);
        let (layout, tags) = (layer.fields.clone(), Some(set.tags.clone()));
        let query = StateQuery { step_ns: Some(set.step_ns), layout, tags };
        let mut layer = LayerWriter::new(layer);
        let all = input.reader(Arc::clone(&input.series), TimeRange::ALL, &query);
        let windows = query.windows(all.times_in_files()).max(1);
        let groups = self.groups_of_series(&input.series, &set.tags)?;
        // The states of some groups within some times are gathered in memory, about one unit of them.
        for groups in groups.chunks((query.unit_states() / windows).max(1)) {
            let series = Arc::new(groups.concat());
            let lowest = groups.iter().flat_map(|ids| std::iter::repeat_n(ids[0], ids.len()));
            let lowest: Vec<u32> = lowest.collect();
            for times in all.slices_of(&series) {
                let mut reader = input.reader(Arc::clone(&series), times, &query);
                let mut merged = States::new(query.step_ns, &query.layout);
                let mut sorted_len = 0;
                while !input.is_stopped()
                    && let Some(states) = reader.next_states()?
                {
                    merged.add_all(&states, |place| lowest[place as usize]);
                    if merged.len() > 2 * sorted_len {
                        merged.sort();
                        sorted_len = merged.len();
                    }
                }
                merged.sort();
                layer.pending.add_all(&merged, |id| id);
                layer.write_full_groups(writer)?;
            }
            if input.is_stopped() {
                break;
            }
        }
        layer.finish(writer)
    }

    /// Groups ascending series by the values of some tags. Groups ascend by their first series,
    /// which is no retired one if possible: other replicas may have removed those.
    fn groups_of_series(&self, series: &[u32], tags: &[ColumnId]) -> Result<Vec<Vec<u32>>> {
        let mut numbers: HashMap<Vec<u8>, usize> = HashMap::new();
        let mut groups: Vec<Vec<u32>> = Vec::new();
        for ids in series.chunks(KEYS_AT_ONCE) {
            for (id, key) in ids.iter().zip(self.series.keys(ids)?) {
                let number = *numbers.entry(group_key(&key, tags)).or_insert(groups.len());
                groups.resize(groups.len().max(number + 1), Vec::new());
                groups[number].push(*id);
            }
        }
        let retired = self.series.retired();
        groups.iter_mut().for_each(|ids| ids.sort_by_key(|id| retired.contains(*id)));
        groups.sort_unstable_by_key(|ids| ids[0]);
        Ok(groups)
    }
}

/// Writes the states of each series for all rows that a flush has of a table. Window sets are left
/// to compaction, because writers may be waiting.
pub(crate) fn write_flushed_states(
    table: TableId,
    run: &Run,
    wishes: &WindowWishes,
    writer: &mut TsmWriter,
) -> Result<()> {
    let mut folder = RowFolder::for_run(run, wishes);
    for start in (0..run.rows()).step_by(FOLDED_ROWS) {
        folder.add(&run.slice(start, run.rows().min(start + FOLDED_ROWS)), writer)?;
    }
    let layers = folder.finish(writer)?;
    if layers.iter().any(|layer| layer.states > 0) {
        writer.add_layers(TableStates { table, automatic: wishes.automatic, layers });
    }
    Ok(())
}

/// Returns bytes that are equal for series that agree in some tags.
pub(crate) fn group_key(key: &[u8], tags: &[ColumnId]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (tag, value) in series_key::tags(key).filter(|(tag, _)| tags.contains(tag)) {
        bytes.put_u32(tag.0);
        bytes.put_bytes(value.as_bytes());
    }
    bytes
}

/// Compares normalized wishes; the order of sets does not matter.
pub(crate) fn are_same(a: &WindowWishes, b: &WindowWishes) -> bool {
    (a.automatic, &a.steps_ns, a.sets.len()) == (b.automatic, &b.steps_ns, b.sets.len())
        && a.sets.iter().all(|set| b.sets.contains(set))
}
