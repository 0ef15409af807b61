//! Cuts sorted states into state groups and writes them. Memory: about one group for each layer.

use std::ops::Range;

use model::windows::WindowWishes;
use model::{ColumnId, ValueType};
use runs::Run;
use window_states::{States, states_within};

use super::{TableInput, steps};
use crate::error::Result;
use crate::tsm::{Layer, LayerKind, TsmWriter};

/// The bytes of a state group in memory, and the bounds of the number of its states.
const GROUP_BYTES: usize = 4 << 20;
const GROUP_STATES: Range<usize> = 64..4_096;

/// Writes one layer.
pub(super) struct LayerWriter {
    layer: Layer,
    /// States that are not written yet, sorted. The last one may still grow.
    pub(super) pending: States,
    group_states_max: usize,
}

/// Folds the rows of a table into the layers of each series as they pass.
pub(crate) struct RowFolder {
    /// By ascending step. A layer is made of the states of the earlier one that it names, or else of rows.
    layers: Vec<(LayerWriter, Option<usize>)>,
}

impl LayerWriter {
    pub(super) fn new(layer: Layer) -> Self {
        let fitting = states_within(GROUP_BYTES, &layer.fields);
        Self {
            pending: States::new(Some(layer.step_ns), &layer.fields),
            group_states_max: fitting.clamp(GROUP_STATES.start, GROUP_STATES.end),
            layer,
        }
    }

    /// Writes the groups that are full, and returns their states.
    pub(super) fn write_full_groups(&mut self, writer: &mut TsmWriter) -> Result<Vec<States>> {
        let (mut written, most) = (Vec::new(), self.group_states_max);
        while self.pending.len() > most {
            // At the end of a series once it is half full, so that long series share no pages.
            let series = self.pending.series();
            let boundary = (most / 2..=most).rev().find(|at| series[*at - 1] != series[*at]);
            written.push(self.write_group(boundary.unwrap_or(most), writer)?);
        }
        Ok(written)
    }

    fn write_rest(&mut self, writer: &mut TsmWriter) -> Result<Vec<States>> {
        let mut written = self.write_full_groups(writer)?;
        if !self.pending.is_empty() {
            written.push(self.write_group(self.pending.len(), writer)?);
        }
        Ok(written)
    }

    fn write_group(&mut self, len: usize, writer: &mut TsmWriter) -> Result<States> {
        let mut states = self.pending.take_front(len);
        self.layer.push(writer.write_states(&mut states)?);
        Ok(states)
    }

    pub(super) fn finish(mut self, writer: &mut TsmWriter) -> Result<Layer> {
        self.write_rest(writer)?;
        Ok(self.layer)
    }
}

impl RowFolder {
    /// Chooses the steps. Blocks on the disk.
    pub(crate) fn new(input: &TableInput<'_>) -> Result<Self> {
        let steps = if input.wishes.automatic { steps::automatic(input)? } else { Vec::new() };
        Ok(Self::with_steps(steps, &input.wishes.steps_ns, &input.fields))
    }

    /// Chooses the steps for a run that has all rows of its table in the file.
    pub(super) fn for_run(run: &Run, wishes: &WindowWishes) -> Self {
        let steps = if wishes.automatic { steps::automatic_for_run(run) } else { Vec::new() };
        let fields =
            Vec::from_iter(run.columns.iter().map(|column| (column.id, column.value_type)));
        Self::with_steps(steps, &wishes.steps_ns, &fields)
    }

    fn with_steps(mut steps: Vec<i64>, named: &[i64], fields: &[(ColumnId, ValueType)]) -> Self {
        steps.extend(named);
        steps.sort_unstable();
        steps.dedup();
        let layers = steps.iter().enumerate().map(|(number, step)| {
            let kind = if named.contains(step) { LayerKind::Named } else { LayerKind::Automatic };
            let source = steps[..number].iter().rposition(|finer| step % finer == 0);
            (LayerWriter::new(Layer::of_series(*step, kind, fields)), source)
        });
        Self { layers: layers.collect() }
    }

    /// Adds rows, which follow those before in order of series and time.
    pub(crate) fn add(&mut self, run: &Run, writer: &mut TsmWriter) -> Result<()> {
        for (layer, _) in self.layers.iter_mut().filter(|(_, source)| source.is_none()) {
            let values = |id| run.column(id).map(|column| &column.values);
            layer.pending.add_rows((&run.series, &run.times), |id| id, values);
        }
        self.pass_on(|layer| layer.write_full_groups(writer))
    }

    pub(crate) fn finish(mut self, writer: &mut TsmWriter) -> Result<Vec<Layer>> {
        self.pass_on(|layer| layer.write_rest(writer))?;
        Ok(self.layers.into_iter().map(|(layer, _)| layer.layer).collect())
    }

    /// Writes groups of each layer, and adds their states to the coarser layers that are made of them.
    fn pass_on(
        &mut self,
        mut write: impl FnMut(&mut LayerWriter) -> Result<Vec<States>>,
    ) -> Result<()> {
        let mut written: Vec<Vec<States>> = Vec::with_capacity(self.layers.len());
        for (layer, source) in &mut self.layers {
            for states in source.iter().flat_map(|source| &written[*source]) {
                layer.pending.add_all(states, |id| id);
            }
            written.push(write(layer)?);
        }
        Ok(())
    }
}
