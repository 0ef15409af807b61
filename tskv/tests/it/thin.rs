//! Closed vnodes and thin files: what they answer and refuse, that replicas agree, crashes and damage.

use std::path::Path;
use std::sync::Arc;

use model::windows::{KeptStates, SketchKind, WindowSet, window_of};
use model::{NodeId, TimeRange, TransactionId};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tskv::disk::{Disk, SimEvent, SimState};
use tskv::repair::Action;
use tskv::{
    CompactionRequest, Error, Outcome, Prepare, Resolve, StatePart, VnodeChecksum, encode_checksum,
    encode_close, encode_prepare, encode_resolve,
};

use crate::store::TABLE;
use crate::window_model::{
    Answer, Change, FIELDS, HOST, Model, Query, REGION, Row, Value, assert_same, random_set,
};
use crate::windows::{Replica, regular, seeds};

const SPAN: i64 = 60;

fn kept(steps_ns: &[i64], sets: &[WindowSet]) -> KeptStates {
    let sets = sets.iter().map(|set| (TABLE, set.clone())).collect();
    KeptStates { times: TimeRange { min: -SPAN, max: SPAN - 1 }, steps_ns: steps_ns.into(), sets }
}

fn by_region() -> WindowSet {
    let sketches =
        vec![(FIELDS[0].0, SketchKind::Percentiles), (FIELDS[4].0, SketchKind::Distinct)];
    WindowSet { step_ns: 20, tags: vec![REGION], fields: FIELDS.into(), sketches }
}

/// Asks for all that [`by_region`] has.
fn sketches_by_region() -> Query {
    let mut query = Query { tags: vec![REGION], ..Query::all(Some(20)) };
    let sketches = [(FIELDS[0], SketchKind::Percentiles), (FIELDS[4], SketchKind::Distinct)];
    query.request.parts.extend(sketches.map(|((id, of), kind)| (id, of, StatePart::Sketch(kind))));
    query
}

/// Returns the set with most of the fields of a query, if it has all that is asked of those.
fn best_set<'a>(kept: &'a KeptStates, query: &Query) -> Option<&'a WindowSet> {
    let asked = |set: &WindowSet| -> Vec<_> {
        let parts = query.request.parts.iter().copied();
        parts.filter(|(id, of, _)| set.fields.contains(&(*id, *of))).collect()
    };
    let fits = |set: &&WindowSet| {
        let mut tags = query.tags.iter().chain(query.filter.iter().map(|(tag, _)| tag));
        let has = |(id, _, part): &(_, _, StatePart)| match part {
            StatePart::Sketch(kind) => set.sketches.contains(&(*id, *kind)),
            _ => true,
        };
        query.request.step_ns.is_none_or(|wanted| wanted % set.step_ns == 0)
            && tags.all(|tag| set.tags.contains(tag))
            && !asked(set).is_empty()
            && asked(set).iter().all(has)
    };
    let fields = |set: &&WindowSet| {
        asked(set).iter().map(|(id, ..)| *id).collect::<std::collections::BTreeSet<_>>().len()
    };
    kept.sets.iter().map(|(_, set)| set).filter(fits).max_by_key(fields)
}

/// Returns what a closed vnode answers: whole windows of the finest kept step that fits. If none has all fields, those
/// of the best set, with NULL for the other fields; or nothing.
fn expected(model: &Model, kept: &KeptStates, query: &Query) -> Answer {
    let parts = || query.request.parts.iter();
    let is_sketch = |part: &StatePart| matches!(part, StatePart::Sketch(_));
    let sets = kept.sets.iter().map(|(_, set)| set).filter(|set| {
        let has = |(id, of, part): &(_, _, StatePart)| match part {
            StatePart::Sketch(kind) => set.sketches.contains(&(*id, *kind)),
            _ => set.fields.contains(&(*id, *of)),
        };
        let mut tags = query.tags.iter().chain(query.filter.iter().map(|(tag, _)| tag));
        parts().all(has) && tags.all(|tag| set.tags.contains(tag))
    });
    let steps = kept.steps_ns.iter().filter(|_| !parts().any(|(.., part)| is_sketch(part)));
    let steps = steps.copied().chain(sets.map(|set| set.step_ns));
    let fits = |step: &i64| query.request.step_ns.is_none_or(|wanted| wanted % step == 0);
    let mut model = model.clone();
    let step = steps.filter(fits).min().or_else(|| {
        let set = best_set(kept, query)?;
        for row in model.rows.values_mut().flatten() {
            for (value, field) in row.values.iter_mut().zip(FIELDS) {
                value.take_if(|_| !set.fields.contains(&field));
            }
        }
        Some(set.step_ns)
    });
    let Some(step) = step else { return Answer::new() };
    model.rows.retain(|(_, time), _| query.times.contains(window_of(*time, step).min));
    model.answer(&Query { times: TimeRange::ALL, ..query.clone() })
}

impl Replica {
    fn close(&mut self, kept: &KeptStates) -> Outcome {
        let id = self.next_id();
        self.store.propose(encode_close(id, 0, kept)).unwrap()
    }

    fn checksum(&mut self) -> VnodeChecksum {
        let id = self.next_id();
        self.store.propose(encode_checksum(id, 0)).unwrap();
        self.store.vnode().checksum().unwrap().unwrap()
    }

    fn answer(&self, query: &Query) -> Result<Answer, Error> {
        Ok(query.ask(self.store.vnode(), &[], 1)?.0)
    }

    /// Makes one that has only states of 5 and 20 ns and those of [`by_region`].
    fn thin() -> Self {
        let mut replica = Self::new(false);
        replica.write(regular(4, (-20..20).step_by(3)));
        replica.close(&kept(&[5, 20], &[by_region()]));
        replica.compact();
        assert!(replica.store.vnode().is_thin());
        replica
    }

    fn only_file(&self) -> std::path::PathBuf {
        let [name] = &self.disk.list(Path::new("vnode/tsm")).unwrap()[..] else {
            panic!("one file")
        };
        Path::new("vnode/tsm").join(name)
    }
}

/// Fills two replicas, which keep house at different times and with different wishes.
fn filled(random: &mut StdRng, keyless: bool) -> [Replica; 2] {
    let mut replicas = [Replica::new(keyless), Replica::new(keyless)];
    replicas[0].wish(&[5, 7], &[by_region()]);
    let load = Change::load(random, TimeRange { min: -SPAN, max: SPAN - 1 });
    let mut changes = vec![Change::Write((0..FIELDS.len()).collect(), load)];
    changes.extend((0..8).map(|_| Change::random(random, SPAN)));
    changes.push(Change::Delete(None, TimeRange { min: i64::MIN, max: -SPAN - 1 }));
    changes.push(Change::Delete(None, TimeRange { min: SPAN, max: i64::MAX }));
    for replica in &mut replicas {
        for change in &changes {
            replica.change(change);
            replica.keep_house(random);
        }
    }
    replicas
}

#[test]
fn closed_replicas_answer_alike_whenever_each_becomes_thin() {
    let (mut answered, mut outcomes) = (0, Vec::new());
    for seed in 0..seeds(8) {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut replicas = filled(random, seed % 3 == 2);
        let steps = *[&[5][..], &[5, 20], &[4, 10], &[5, 10, 20], &[]].choose(random).unwrap();
        let sets = (0..random.random_range(0..3)).map(|_| random_set(random, &[5, 10, 20]));
        let mut wanted = kept(steps, &sets.chain([by_region()]).skip(1).collect::<Vec<_>>());
        for round in 0..12 {
            if round % 4 == 0 {
                replicas
                    .iter_mut()
                    .for_each(|one| assert_eq!(one.close(&wanted), Outcome::Applied));
                wanted.steps_ns =
                    [vec![20], vec![10, 20], vec![1, 20]].choose(random).unwrap().clone();
                wanted.sets.retain(|_| random.random_bool(0.7));
            }
            let step = *[5, 20, 20].choose(random).unwrap();
            let delete = Change::random_delete(random, SPAN, step);
            let [first, second] = replicas.each_mut().map(|one| one.change(&delete));
            assert_eq!(first, second);
            outcomes.push(first);
            // The second becomes thin late.
            replicas[0].keep_house(random);
            if round > 5 {
                replicas[1].keep_house(random);
            }
            assert_eq!(
                replicas[0].checksum(),
                replicas[1].checksum(),
                "seed {seed}, round {round}"
            );
            for replica in &replicas {
                let kept = replica.store.vnode().kept_states().unwrap();
                for parts in 1..5 {
                    let query = Query::random(random, SPAN, &[1, 5, 10, 20, 40, 60]);
                    let (found, _) = query.ask(replica.store.vnode(), &[], parts).unwrap();
                    let what = format!("seed {seed}, round {round}: {query:?} {kept:?}");
                    assert_same(&found, &expected(&replica.model, &kept, &query), &what);
                    answered += usize::from(!found.is_empty());
                }
            }
        }
        replicas[0].compact();
        assert!(replicas[0].store.vnode().is_thin());
        assert!(!replicas[0].store.vnode().compaction_is_due(CompactionRequest::Whole));
    }
    assert!(answered > 100, "{answered}");
    assert!(outcomes.contains(&Outcome::Applied) && outcomes.contains(&Outcome::Closed));
}

#[test]
fn the_checksum_of_thin_files_notices_another_value() {
    let checksums = [None, Some(0), Some(1)].map(|changed| {
        let mut replica = Replica::new(false);
        let mut rows = regular(2, 0..20);
        if let Some(field) = changed {
            rows.iter_mut().find(|row| row.values[field].is_some()).unwrap().values[field] = None;
        }
        replica.write(rows);
        replica.close(&kept(&[10], &[]));
        replica.compact();
        replica.checksum()
    });
    assert!(checksums.iter().all(|checksum| checksum.rows == 40));
    assert!(checksums[0] != checksums[1] && checksums[0] != checksums[2]);
}

#[test]
fn a_closed_vnode_takes_only_deletes_of_whole_states() {
    let mut replica = Replica::thin();
    let (whole, part) = (TimeRange { min: 0, max: 19 }, TimeRange { min: 0, max: 9 });
    let refused = [
        Change::Write(vec![0], regular(1, 0..1)),
        Change::DeleteRows(regular(1, 1..2)),
        Change::Delete(None, part),
        Change::Delete(Some((HOST, None)), whole),
    ];
    for change in &refused {
        assert_eq!(replica.change(change), Outcome::Closed, "{change:?}");
        let held = [change.command(replica.next_id(), false)];
        let scan = Query::all(None).scan(replica.store.vnode(), &held);
        assert!(matches!(scan, Err(Error::Downsampled(_))), "{change:?}");
    }
    let before = replica.answer(&sketches_by_region()).unwrap().len();
    assert_eq!(
        replica.change(&Change::Delete(Some((REGION, Some("west"))), whole)),
        Outcome::Applied
    );
    for _ in 0..2 {
        assert_eq!(
            replica.rows_read(&sketches_by_region()) + replica.rows_read(&Query::all(Some(5))),
            0
        );
        assert_eq!(replica.answer(&sketches_by_region()).unwrap().len(), before - 1);
        replica.compact();
    }
    assert_eq!(replica.store.vnode().size().tombstones, 0);
}

#[test]
fn closing_waits_for_prepared_transactions() {
    let mut replica = Replica::new(false);
    let transaction = TransactionId { node: NodeId(1), session: 1, number: 1 };
    let write = Change::Write(vec![0], regular(1, 0..9));
    let part = Prepare { transaction, is_last: true, is_exclusive: false };
    let id = replica.next_id();
    replica.store.propose(encode_prepare(id, 0, part, &[write.command(id, false)])).unwrap();
    assert_eq!(replica.close(&kept(&[5], &[])), Outcome::Busy);
    let resolve = Resolve { transaction, is_committed: true, catalog_version: 1, commit: 0 };
    let id = replica.next_id();
    replica.store.propose(encode_resolve(id, 0, resolve)).unwrap();
    replica.model.apply(&write);
    assert_eq!(replica.close(&kept(&[5], &[])), Outcome::Applied);
    replica.compact();
    assert_eq!(replica.rows_read(&Query::all(Some(5))), 0);
}

#[test]
fn rows_then_finer_steps_then_dropped_tables_leave_the_disk() {
    let mut replica = Replica::new(false);
    replica.write(regular(4, -SPAN..SPAN));
    replica.compact();
    let mut bytes = replica.store.vnode().size().file_bytes;
    for steps in [&[20, 60][..], &[60]] {
        replica.close(&kept(steps, &[]));
        assert!(!replica.store.vnode().is_thin());
        replica.store.flush().unwrap();
        replica.store.compact(CompactionRequest::Due).unwrap();
        let before = std::mem::replace(&mut bytes, replica.store.vnode().size().file_bytes);
        assert!(bytes < before && replica.store.vnode().is_thin(), "{bytes} of {before}");
    }
    let mut rows = Query::all(None).scan(replica.store.vnode(), &[]).unwrap();
    assert!(rows.next_batch().unwrap().is_none());
    assert_eq!(replica.store.vnode().last_time(), Some(SPAN - 1));
    replica.drop_table();
    replica.store.compact(CompactionRequest::Due).unwrap();
    assert_eq!(replica.store.vnode().size().files, 0);
}

#[test]
fn the_image_of_a_thin_vnode_is_closed_and_answers_alike() {
    let mut from = Replica::thin();
    from.change(&Change::Delete(None, TimeRange { min: 0, max: 19 }));
    from.store.flush().unwrap();
    let mut to = Replica::new(false);
    to.store.take_image(&from.store).unwrap();
    to.model = from.model.clone();
    for _ in 0..2 {
        assert_eq!(to.store.vnode().kept_states(), from.store.vnode().kept_states());
        assert_eq!(to.rows_read(&Query::all(Some(5))) + to.rows_read(&sketches_by_region()), 0);
        to.restart();
    }
}

#[test]
fn no_crash_while_a_vnode_becomes_thin_loses_or_doubles_a_state() {
    let mut replica = Replica::new(false);
    replica.wish(&[10], &[]);
    replica.write(regular(2, (-20..20).step_by(3)));
    replica.compact();
    replica.write(regular(3, 1..3));
    let query = Query::all(Some(20));
    // The answer after each command, and how many of them were sent and acknowledged.
    let mut answers = vec![replica.model.answer(&query)];
    replica.disk.mark(0);
    for round in 0..3 {
        replica.disk.mark(round * 2 + 1);
        match round {
            0 => replica.close(&kept(&[5, 20], &[by_region()])),
            1 => replica.change(&Change::Delete(None, TimeRange { min: -20, max: -1 })),
            _ => replica.close(&kept(&[20], &[])),
        };
        replica.disk.mark(round * 2 + 2);
        answers.push(replica.model.answer(&query));
        replica.compact();
    }
    let (mut state, mut mark, mut tried) = (SimState::default(), None, 0);
    for (at, event) in replica.disk.journal().iter().enumerate() {
        state.apply(event);
        if let SimEvent::Mark(now) = event {
            mark = Some(*now as usize);
        }
        let Some(mark) = mark else { continue };
        for survivor in 0..3 {
            let again = Replica::open(state.crash((at as u64) << 8 | survivor)).unwrap();
            let found = again.answer(&query).unwrap();
            assert!(answers[mark / 2..=mark.div_ceil(2)].contains(&found), "event {at}");
            again.compact();
            assert_eq!(again.answer(&query).unwrap(), found, "event {at}, finished");
            assert!(mark < 2 || again.store.vnode().is_thin(), "event {at}");
            tried += 1;
        }
    }
    assert!(tried > 100, "{tried}");
}

#[test]
fn every_flipped_byte_of_a_thin_file_and_its_summary_is_detected() {
    let replica = Replica::thin();
    let queries = [Query::all(Some(5)), Query::all(Some(20)), sketches_by_region()];
    let answers = queries.each_ref().map(|query| replica.answer(query).unwrap());
    for path in [replica.only_file(), "vnode/summary".into()] {
        for at in 0..disk::read_file(&replica.disk, &path).unwrap().len() {
            let hurt = replica.disk.state().crash(0);
            assert!(hurt.flip(&path, at, 1 << (at % 8)));
            let hurt = match Replica::open(hurt) {
                Err(Error::Corrupt { .. } | Error::Io { .. }) => continue,
                opened => opened.unwrap(),
            };
            // A damaged last edit of the summary counts as torn.
            assert!(hurt.store.vnode().verify().is_err() || path.ends_with("summary"), "byte {at}");
            // One query for each byte: together they read every page.
            match hurt.answer(&queries[at % 3]) {
                Err(Error::Corrupt { .. }) => assert!(hurt.store.vnode().is_damaged()),
                found => assert_eq!(found.unwrap(), answers[at % 3], "byte {at} of {path:?}"),
            }
        }
    }
}

#[test]
fn a_vnode_stays_closed_when_repair_takes_its_damaged_thin_file_away() {
    let replica = Replica::thin();
    assert!(replica.disk.flip(&replica.only_file(), 20, 1));
    let disk: Arc<dyn Disk> = Arc::new(replica.disk.clone());
    let repairs = tskv::repair::repair(&disk, Path::new("vnode"), false).unwrap();
    assert_eq!(repairs.iter().map(|one| one.action).collect::<Vec<_>>(), [Action::Quarantined]);
    let repaired = Replica::open(replica.disk.clone()).unwrap();
    assert_eq!(repaired.store.vnode().kept_states(), replica.store.vnode().kept_states());
}

#[test]
fn inspect_lists_the_groups_of_states() {
    let replica = Replica::thin();
    let table = tskv::inspect::tsm(&replica.disk, &replica.only_file()).unwrap();
    let listed: Vec<_> =
        table.rows.iter().map(|row| [&*row[1], &row[7], &row[9]].join("; ")).collect();
    let expected = [
        "56; states of 5 ns; 32 states",
        "56; states of 20 ns; 8 states",
        "56; states of 20 ns by tags (1); 6 states",
    ];
    assert_eq!(listed, expected);
}

/// What package version 0.2.0 wrote for the rows of `Replica::thin`, each field set by `row_of_fixture`.
#[test]
fn the_stored_thin_vnode_and_close_command_are_read() {
    let close = include_bytes!("../fixtures/close.bin");
    let file = include_bytes!("../fixtures/thin.tsm");
    let mut replica = Replica::new(false);
    let mut rows = regular(4, (-20..20).step_by(3));
    rows.iter_mut().for_each(row_of_fixture);
    replica.write(rows);
    replica.store.propose(bytes::Bytes::from_static(close)).unwrap();
    assert_eq!(*replica.store.vnode().kept_states().unwrap(), kept(&[5, 20], &[by_region()]));
    replica.compact();
    disk::replace_file(&replica.disk, &replica.only_file(), file).unwrap();
    replica.restart();
    for query in [Query::all(Some(5)), Query::all(Some(20)), sketches_by_region()] {
        assert_eq!(replica.rows_read(&query), 0);
    }
}

fn row_of_fixture(row: &mut Row) {
    let number = i128::from(row.time + 20) * (row.series as i128 + 1);
    let values = [number - 50, number * i128::from(i32::MIN), number << 55, number % 2, number % 7];
    row.values = values.map(|value| (number % 5 > 0).then_some(Value::Number(value)));
}
