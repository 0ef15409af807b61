//! The keeper's queues together with the claims of nodes, without a network.

use model::TableLockMode::{AccessExclusive, RowExclusive, Share};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::coordination::node_claims::NodeClaims;

const NODES_COUNT: usize = 3;
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);
const CLAIMS_KEPT: Duration = Duration::from_secs(7);
const MODES: [TableLockMode; 8] = [
    TableLockMode::AccessShare,
    TableLockMode::RowShare,
    RowExclusive,
    TableLockMode::ShareUpdateExclusive,
    Share,
    TableLockMode::ShareRowExclusive,
    TableLockMode::Exclusive,
    AccessExclusive,
];

struct World {
    keeper: TableQueues,
    nodes: Vec<NodeClaims>,
    now: Instant,
}

/// A claim and its node.
#[derive(Clone, Copy, Debug)]
struct Handle {
    node: usize,
    id: u64,
}

/// Returns the request of a session. Sessions take turns among the nodes.
fn asking(session: usize, table: u32, mode: TableLockMode) -> TableRequest {
    let node = NodeId((session % NODES_COUNT) as u64);
    TableRequest {
        table: LockedTable { tenant: TenantId(1), object_id: TableId(table) },
        mode,
        owner: LockOwner { node, id: Stamp::default(), pid: session as i32 },
        deadlock_timeout: DEADLOCK_TIMEOUT,
        is_firm: true,
        is_append: false,
        is_storing: false,
        is_nowait: false,
    }
}

fn append(session: usize, table: u32) -> TableRequest {
    TableRequest { is_storing: true, is_append: true, ..asking(session, table, RowExclusive) }
}

impl World {
    fn new() -> Self {
        let nodes = (0..NODES_COUNT).map(|_| NodeClaims::default()).collect();
        let mut world = Self { keeper: TableQueues::default(), nodes, now: Instant::now() };
        world.settle();
        world
    }

    fn add(&mut self, request: TableRequest) -> Handle {
        let node = request.owner.node.0 as usize;
        let may_grant = self.nodes[node].has_lease(self.now);
        Handle { node, id: self.nodes[node].add(request, may_grant).id }
    }

    fn request(&mut self, request: TableRequest) -> Handle {
        let handle = self.add(request);
        self.settle();
        handle
    }

    fn release(&mut self, handle: Handle) {
        self.nodes[handle.node].remove(handle.id);
        self.settle();
    }

    fn status(&self, handle: Handle) -> Status {
        self.nodes[handle.node].status(handle.id)
    }

    fn is_overdue(&self, handle: Handle) -> bool {
        self.nodes[handle.node].is_request_overdue(handle.id)
    }

    /// Returns the sessions that would be ended if they were idle.
    fn overdue_holders(&self) -> Vec<usize> {
        let is_overdue = |session: &usize| {
            let owner = asking(*session, 1, Share).owner;
            self.nodes[session % NODES_COUNT].is_holder_overdue(owner)
        };
        (0..6).filter(is_overdue).collect()
    }

    fn send(&mut self, node: usize) -> Report {
        let report = self.nodes[node].report(NodeId(node as u64));
        assert!(self.keeper.apply(&report, self.now, Some(self.now + CLAIMS_KEPT)));
        self.keeper.advance(self.now, &|_| Vec::new());
        report
    }

    fn exchange(&mut self, node: usize) {
        let report = self.send(node);
        let view = self.keeper.view(&report).unwrap();
        self.nodes[node].adopt(&report, view, self.now + WRITER_LEASE);
    }

    fn settle(&mut self) {
        (0..4 * NODES_COUNT).for_each(|turn| self.exchange(turn % NODES_COUNT));
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = end.min(self.now + WRITER_LEASE / 4);
            self.settle();
        }
    }
}

#[test]
fn modes_conflict_as_in_postgresql() {
    let expected = [
        "-------x", "------xx", "----xxxx", "---xxxxx", "--xx-xxx", "--xxxxxx", "-xxxxxxx",
        "xxxxxxxx",
    ];
    let row = |held| MODES.map(|mode| if mode.conflicts_with(held) { "x" } else { "-" }).concat();
    assert_eq!(MODES.map(row), expected);
}

#[test]
fn a_writer_needs_no_keeper_and_is_waited_for() {
    let mut world = World::new();
    let writer = world.add(asking(0, 1, RowExclusive));
    assert_eq!(world.status(writer), Status::Granted);
    assert!(!world.nodes[0].needs_keeper());
    let ddl = world.request(asking(1, 1, AccessExclusive));
    let later = world.request(asking(2, 1, RowExclusive));
    assert_eq!([ddl, later].map(|it| world.status(it)), [Status::Blocked; 2]);
    let commit = world.request(TableRequest { is_storing: true, ..asking(0, 1, RowExclusive) });
    assert_eq!(world.status(commit), Status::Granted);
    let upgrade = world.request(asking(0, 1, Share));
    assert_eq!([upgrade, later].map(|it| world.status(it)), [Status::Granted, Status::Blocked]);
    world.release(upgrade);
    world.release(commit);
    world.release(writer);
    assert_eq!([ddl, later].map(|it| world.status(it)), [Status::Granted, Status::Blocked]);
    world.release(ddl);
    assert_eq!(world.status(later), Status::Granted);
}

#[test]
fn a_lock_waits_out_the_lease_of_a_silent_node_whose_writer_then_breaches_it() {
    let mut world = World::new();
    world.add(append(2, 1));
    let ddl = world.add(asking(0, 1, AccessExclusive));
    for (time, expected) in [(WRITER_LEASE, Status::Asked), (WRITER_LEASE, Status::Granted)] {
        world.now += time;
        [0, 1, 1, 0].into_iter().for_each(|node| world.exchange(node));
        assert_eq!(world.status(ddl), expected);
    }
    world.settle();
    assert_eq!(world.status(ddl), Status::Breached);
}

#[test]
fn a_new_keeper_has_no_lock_of_the_last_one_but_finds_its_writers() {
    let mut world = World::new();
    let ddl = world.request(asking(0, 1, AccessExclusive));
    world.request(asking(1, 2, RowExclusive));
    world.keeper = TableQueues::after_election((0..3).map(NodeId), world.now);
    let next = world.add(asking(2, 2, Share));
    [2, 2].into_iter().for_each(|node| world.exchange(node));
    assert_eq!(world.status(next), Status::Asked);
    world.settle();
    assert_eq!([ddl, next].map(|it| world.status(it)), [Status::Lost, Status::Blocked]);
}

#[test]
fn a_request_is_overdue_once_appends_have_queued_behind_it_for_the_limit() {
    let mut world = World::new();
    world.request(asking(0, 1, RowExclusive));
    let ddl = world.request(asking(1, 1, AccessExclusive));
    world.request(asking(2, 1, RowExclusive));
    world.pass(APPEND_DELAY_MAX * 2);
    let ingest = world.request(append(3, 1));
    let later = world.request(asking(4, 1, Share));
    world.pass(APPEND_DELAY_MAX - WRITER_LEASE);
    assert!(!world.is_overdue(ddl));
    world.pass(WRITER_LEASE);
    assert_eq!([ddl, later].map(|it| world.is_overdue(it)), [true, false]);
    assert!(world.overdue_holders().is_empty());
    world.release(ddl);
    assert_eq!(world.status(ingest), Status::Granted);
}

#[test]
fn a_holder_is_overdue_only_while_an_append_waits_and_counts_from_the_first() {
    let mut world = World::new();
    world.request(asking(0, 1, AccessExclusive));
    let impatient = world.request(append(1, 1));
    world.pass(APPEND_DELAY_MAX / 2);
    assert!(world.overdue_holders().is_empty());
    world.release(impatient);
    world.pass(APPEND_DELAY_MAX);
    assert!(world.overdue_holders().is_empty());
    world.request(append(2, 1));
    assert_eq!(world.overdue_holders(), [0]);
}

#[test]
fn the_sessions_that_an_overdue_holder_waits_for_are_overdue_too() {
    let mut world = World::new();
    world.request(asking(0, 2, RowExclusive));
    world.request(asking(1, 1, AccessExclusive));
    let second_table = world.request(asking(1, 2, AccessExclusive));
    world.request(append(2, 1));
    world.pass(APPEND_DELAY_MAX);
    assert_eq!((world.overdue_holders(), world.is_overdue(second_table)), (vec![0, 1], false));
}

#[test]
fn a_cycle_has_one_victim() {
    let mut world = World::new();
    world.request(asking(0, 1, RowExclusive));
    world.request(asking(1, 2, AccessExclusive));
    let waits = [asking(0, 2, RowExclusive), asking(1, 1, Share)].map(|it| world.request(it));
    world.pass(DEADLOCK_TIMEOUT * 2);
    assert_eq!(waits.map(|it| world.status(it)), [Status::Blocked, Status::Deadlock]);
}

#[test]
fn the_session_with_the_shorter_deadlock_timeout_is_the_victim() {
    let mut world = World::new();
    world.request(asking(0, 1, AccessExclusive));
    world.request(asking(1, 2, AccessExclusive));
    let patient = TableRequest { deadlock_timeout: CLAIMS_KEPT, ..asking(1, 1, Share) };
    let waits = [patient, asking(0, 2, Share)].map(|it| world.request(it));
    world.pass(DEADLOCK_TIMEOUT);
    assert_eq!(waits.map(|it| world.status(it)), [Status::Blocked, Status::Deadlock]);
}

#[test]
fn in_a_cycle_through_the_order_of_queues_the_earlier_request_goes_first() {
    let mut world = World::new();
    for table in [1, 2] {
        world.request(asking(table as usize, table, Share));
        world.request(asking(table as usize + 2, table, AccessExclusive));
    }
    let earlier = world.request(asking(1, 2, Share));
    world.pass(DEADLOCK_TIMEOUT);
    let later = world.request(asking(2, 1, Share));
    assert_eq!([earlier, later].map(|it| world.status(it)), [Status::Granted, Status::Blocked]);
}

#[test]
fn a_cycle_through_a_row_is_a_deadlock() {
    let mut world = World::new();
    let (holder, waiter) = (asking(0, 1, RowExclusive), asking(1, 1, Share));
    world.request(holder);
    let ddl = world.request(waiter);
    let row_waits =
        |owner: LockOwner| Vec::from_iter((owner == holder.owner).then_some(waiter.owner));
    world.keeper.advance(world.now + DEADLOCK_TIMEOUT, &row_waits);
    world.exchange(ddl.node);
    assert_eq!(world.status(ddl), Status::Deadlock);
}

/// Checks the locks that the sessions believe they hold.
fn check_exclusion(world: &World, seed: u64) {
    let claims = || world.nodes.iter().flat_map(NodeClaims::all).filter(|it| it.status.is_held());
    for (one, other) in claims().flat_map(|one| claims().map(move |other| (one, other))) {
        let (own, others) = (&one.request, &other.request);
        let conflicts = own.table == others.table && own.conflicts_with(others);
        assert!(!conflicts, "seed {seed}: {one:?} {other:?}");
    }
}

#[test]
fn random_schedules_with_lost_answers_exclude_and_end() {
    for seed in 0..60 {
        let (mut world, mut random) = (World::new(), StdRng::seed_from_u64(seed));
        let mut sessions: Vec<Vec<Handle>> = vec![Vec::new(); 6];
        for _ in 0..400 {
            let (session, node) = (random.random_range(0..6), random.random_range(0..NODES_COUNT));
            let is_running = sessions[session].iter().all(|it| world.status(*it).is_held());
            match random.random_range(0..10) {
                0..=2 if is_running => {
                    let (table, mode) =
                        (random.random_range(1..3), MODES[random.random_range(0..8)]);
                    let is_storing = mode == RowExclusive && random.random_bool(0.7);
                    let request = TableRequest { is_storing, ..asking(session, table, mode) };
                    sessions[session].push(world.add(request));
                }
                3 => {
                    for handle in sessions[session].drain(..) {
                        world.nodes[handle.node].remove(handle.id);
                    }
                }
                4 => {
                    let report = world.send(node);
                    world.keeper.view(&report);
                }
                5 if random.random_bool(0.3) => world.pass(DEADLOCK_TIMEOUT),
                _ => world.exchange(node),
            }
            check_exclusion(&world, seed);
        }
        // Each round ends the sessions that run or are victims. No other may be left waiting.
        for _ in 0..sessions.len() {
            world.pass(DEADLOCK_TIMEOUT * 2);
            for handles in &mut sessions {
                let last = handles.last().map(|it| world.status(*it));
                if last.is_some_and(|status| status.is_held() || status == Status::Deadlock) {
                    handles.drain(..).for_each(|handle| world.release(handle));
                }
            }
        }
        assert!(world.keeper.queues.is_empty(), "seed {seed}: {:?}", world.keeper.queues);
    }
}
