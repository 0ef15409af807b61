//! The order of schedules that read each other's results, and what that order means for runs that are late.

use std::collections::{BTreeMap, BTreeSet};

use model::ScheduleId;

use crate::catalog::ScheduleDefinition;

/// The most missed runs that a schedule does because others read its results.
const CATCH_UP_FOR_READERS_MAX: i64 = 10_000;

/// For each schedule, those whose results it reads.
type Inputs = BTreeMap<ScheduleId, Vec<ScheduleId>>;

/// The place of a schedule among the others.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// The schedules that must have done all runs up to a time before this one runs for it. They form no cycle.
    pub(super) inputs: Vec<ScheduleId>,
    /// The longest delay among it and the schedules that it waits for.
    pub(super) delay_ns: i64,
    /// How many of the latest due runs are still done after a pause.
    pub(super) catch_up_max: i64,
}

impl Place {
    /// Returns the place of a schedule that has nothing to do with others.
    pub(super) fn alone(definition: &ScheduleDefinition) -> Self {
        let (delay_ns, catch_up_max) = (definition.delay_ns, definition.kind.catch_up_max());
        Self { inputs: Vec::new(), delay_ns, catch_up_max }
    }
}

/// Returns the place of each schedule. Within a cycle, the newest schedule runs last.
pub(super) fn places(
    definitions: &BTreeMap<ScheduleId, &ScheduleDefinition>,
    inputs: &Inputs,
) -> BTreeMap<ScheduleId, Place> {
    let sorted = inputs_first(definitions, inputs);
    let mut places: BTreeMap<ScheduleId, Place> = BTreeMap::new();
    for id in &sorted {
        let mut place = Place::alone(definitions[id]);
        // An input that has no place yet would close a cycle.
        for input in inputs.get(id).into_iter().flatten() {
            if let Some(earlier) = places.get(input) {
                place.delay_ns = place.delay_ns.max(earlier.delay_ns);
                place.inputs.push(*input);
            }
        }
        places.insert(*id, place);
    }
    // An input catches up on all the times that its readers do: they would store totals with gaps otherwise.
    for id in sorted.iter().rev() {
        let Place { inputs, delay_ns, catch_up_max } = places[id].clone();
        let reach_ns =
            definitions[id].every_ns.saturating_mul(catch_up_max + 1).saturating_add(delay_ns);
        for input in inputs {
            let runs =
                (reach_ns / definitions[&input].every_ns.max(1)).min(CATCH_UP_FOR_READERS_MAX);
            places
                .entry(input)
                .and_modify(|place| place.catch_up_max = place.catch_up_max.max(runs));
        }
    }
    places
}

/// Sorts schedules topologically, by a depth-first search that begins at the newest.
fn inputs_first(
    definitions: &BTreeMap<ScheduleId, &ScheduleDefinition>,
    inputs: &Inputs,
) -> Vec<ScheduleId> {
    let (mut sorted, mut seen) = (Vec::new(), BTreeSet::new());
    let mut path = vec![(None, definitions.keys().copied().collect::<Vec<_>>())];
    while let Some((id, unvisited)) = path.last_mut() {
        match unvisited.pop() {
            Some(next) if definitions.contains_key(&next) && seen.insert(next) => {
                path.push((Some(next), inputs.get(&next).cloned().unwrap_or_default()));
            }
            Some(_) => {}
            None => {
                sorted.extend(*id);
                path.pop();
            }
        }
    }
    sorted
}
