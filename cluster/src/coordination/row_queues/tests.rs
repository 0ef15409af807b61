//! The rules of row locks, and seeded schedules against a list of who was granted what.

use super::*;
use RowLockMode::{KeyShare, NoKeyUpdate, Share, Update};
use RowOutcome::{Granted, Merged, Waiting, Widened};

const MODES: [RowLockMode; 4] = [KeyShare, Share, NoKeyUpdate, Update];

fn id(sequence: u64) -> Stamp {
    Stamp { session: 1, sequence }
}

fn owner(node: u64) -> LockOwner {
    LockOwner { node: NodeId(node), id: id(node), pid: 0 }
}

fn span(first: u64, last: u64) -> RowSpan {
    RowSpan { space: 1, first: first.into(), last: last.into() }
}

fn request(node: u64, mode: RowLockMode, keys: &[u64]) -> RowRequest {
    let spans = keys.iter().map(|key| span(*key, *key)).collect();
    RowRequest { tenant: TenantId(1), owner: owner(node), mode, spans, keys_count: keys.len() }
}

fn ask(queues: &mut RowQueues, number: u64, request: &RowRequest) -> RowOutcome {
    queues.request(id(number), request);
    queues.outcome(id(number), None).unwrap()
}

#[test]
fn modes_conflict_as_in_postgresql() {
    for (held, conflicts) in MODES.into_iter().zip(["...X", "..XX", ".XXX", "XXXX"]) {
        for (wanted, mark) in MODES.into_iter().zip(conflicts.chars()) {
            let queues = &mut RowQueues::default();
            ask(queues, 1, &request(1, held, &[7]));
            assert_eq!(ask(queues, 2, &request(2, wanted, &[7])) == Waiting, mark == 'X');
        }
    }
}

#[test]
fn a_waiting_range_keeps_its_start_and_is_served_before_later_requests() {
    let queues = &mut RowQueues::default();
    ask(queues, 1, &request(1, Update, &[5]));
    ask(queues, 2, &RowRequest { spans: vec![span(1, 9)], ..request(2, Update, &[]) });
    assert_eq!(ask(queues, 3, &request(3, Update, &[4])), Waiting);
    assert_eq!(ask(queues, 4, &request(4, Update, &[5])), Waiting);
    assert_eq!(ask(queues, 5, &request(1, Update, &[6])), Granted);
    assert_eq!(queues.blockers(owner(4)), [owner(1)]);
    queues.release(&[id(1), id(5)]);
    assert_eq!(queues.outcome(id(2), None), Some(Granted));
    assert_eq!(queues.blockers(owner(4)), [owner(2)]);
}

#[test]
fn beyond_its_budget_a_transaction_holds_one_range_and_waits_only_for_its_own_keys() {
    let queues = &mut RowQueues::default();
    let wide = |keys| RowRequest { keys_count: EXACT_KEYS_MAX + 1, ..request(1, Update, keys) };
    ask(queues, 1, &request(2, Update, &[3]));
    assert_eq!(ask(queues, 2, &wide(&[2, 4])), Widened);
    queues.request(id(3), &wide(&[8]));
    assert_eq!(queues.outcome(id(3), Some(id(2))), Some(Merged));
    assert_eq!((queues.keys.len(), queues.ranges.len(), queues.entries.len()), (1, 1, 2));
    assert_eq!(ask(queues, 4, &request(3, Update, &[8])), Waiting);
    assert_eq!(ask(queues, 5, &request(4, Update, &[1, 9])), Granted);
}

#[test]
fn a_node_loses_the_locks_that_it_has_forgotten_and_all_with_its_lease() {
    let (queues, now) = (&mut RowQueues::default(), Instant::now());
    for number in [1, 2, 4] {
        ask(queues, number, &request(1, Update, &[number]));
    }
    ask(queues, 0, &request(2, Update, &[4]));
    assert_eq!(queues.forgotten(NodeId(1), id(3), &BTreeSet::from([id(2)])), [id(1)]);
    queues.renew(NodeId(1), now);
    assert!(queues.expire(now) && !queues.has(id(2)));
    assert_eq!(queues.outcome(id(0), None), Some(Granted));
}

#[test]
fn random_schedules_grant_no_conflict_and_leave_no_waiter_without_a_blocker() {
    let mut draws = (0_u64..).map(|count| hash_bytes(&count.to_le_bytes()));
    let mut draw = |bound: u64| (draws.next().unwrap() >> 16) % bound;
    let (mut queues, mut asked) = (RowQueues::default(), Vec::<(Stamp, RowRequest)>::new());
    for number in 0..5_000 {
        let (node, start) = (draw(5), draw(20));
        if draw(3) == 0 || !queues.blockers(owner(node)).is_empty() {
            let own = asked.extract_if(.., |(_, request)| request.owner == owner(node));
            queues.release(&own.map(|(id, _)| id).collect::<Vec<_>>());
        } else {
            let mut new = request(node, MODES[draw(4) as usize], &[draw(20)]);
            new.spans.push(span(start, start + draw(3)));
            new.keys_count += EXACT_KEYS_MAX * usize::from(draw(5) == 0);
            queues.request(id(number), &new);
            asked.push((id(number), new));
        }
        let mut held: Vec<(&RowRequest, &RowSpan)> = Vec::new();
        for (id, request) in &asked {
            if queues.outcome(*id, None) == Some(Waiting) {
                assert!(!queues.blockers(request.owner).is_empty(), "step {number}");
                continue;
            }
            for own in &request.spans {
                let conflicts = |(other, span): &(&RowRequest, &RowSpan)| {
                    let overlaps = span.first <= own.last && own.first <= span.last;
                    overlaps
                        && other.owner != request.owner
                        && other.mode.conflicts_with(request.mode)
                };
                assert!(!held.iter().any(conflicts), "step {number}");
                held.push((request, own));
            }
        }
    }
    queues.release(&asked.iter().map(|(id, _)| *id).collect::<Vec<_>>());
    assert!(queues.keys.is_empty() && queues.ranges.is_empty() && queues.waiting.is_empty());
}
