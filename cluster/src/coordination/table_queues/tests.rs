//! The keeper's queues together with the claims of nodes, without a network.

use model::TableLockMode::{AccessExclusive, RowExclusive, Share};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::coordination::node_claims::NodeClaims;

const NODES_COUNT: usize = 3;
const PATIENCE: Duration = Duration::from_secs(2);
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

/// Returns the request of a session that waits without limit. Sessions take turns among the nodes.
fn strict(session: usize, table: u32, mode: TableLockMode) -> TableRequest {
    let node = NodeId((session % NODES_COUNT) as u64);
    TableRequest {
        table: LockedTable { tenant: TenantId(1), object_id: TableId(table) },
        mode,
        owner: LockOwner { node, id: Stamp::default(), pid: session as i32 },
        patience: None,
        deadlock_timeout: DEADLOCK_TIMEOUT,
        is_firm: true,
        is_storing: false,
        is_nowait: false,
    }
}

fn lenient(session: usize, table: u32, mode: TableLockMode) -> TableRequest {
    TableRequest { patience: Some(PATIENCE), is_firm: false, ..strict(session, table, mode) }
}

fn storing(session: usize, table: u32) -> TableRequest {
    TableRequest { is_storing: true, ..lenient(session, table, RowExclusive) }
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
    let writer = world.add(strict(0, 1, RowExclusive));
    assert_eq!(world.status(writer), Status::Granted);
    assert!(!world.nodes[0].needs_keeper());
    let ddl = world.request(strict(1, 1, AccessExclusive));
    let later = world.request(strict(2, 1, RowExclusive));
    assert_eq!([ddl, later].map(|it| world.status(it)), [Status::Blocked; 2]);
    let commit = world.request(TableRequest { is_storing: true, ..strict(0, 1, RowExclusive) });
    assert_eq!(world.status(commit), Status::Granted);
    let upgrade = world.request(strict(0, 1, Share));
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
    world.add(storing(2, 1));
    let ddl = world.add(strict(0, 1, AccessExclusive));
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
    let ddl = world.request(strict(0, 1, AccessExclusive));
    world.request(strict(1, 2, RowExclusive));
    world.keeper = TableQueues::after_election((0..3).map(NodeId), world.now);
    let next = world.add(strict(2, 2, Share));
    [2, 2].into_iter().for_each(|node| world.exchange(node));
    assert_eq!(world.status(next), Status::Asked);
    world.settle();
    assert_eq!([ddl, next].map(|it| world.status(it)), [Status::Lost, Status::Blocked]);
}

#[test]
fn a_forgotten_migration_delays_writers_once_and_is_breached() {
    let mut world = World::new();
    let ddl = world.request(lenient(0, 1, AccessExclusive));
    world.pass(PATIENCE * 3);
    let first = world.request(storing(1, 1));
    assert_eq!([ddl, first].map(|it| world.status(it)), [Status::Granted, Status::Waiting]);
    world.pass(PATIENCE);
    let second = world.request(storing(2, 1));
    assert_eq!([first, second].map(|it| world.status(it)), [Status::Granted; 2]);
    assert_eq!(world.status(ddl), Status::Breached);
}

#[test]
fn a_migration_passes_a_forgotten_writer_whose_commit_then_waits_for_it() {
    let mut world = World::new();
    world.request(lenient(0, 1, RowExclusive));
    let ddl = world.request(lenient(1, 1, AccessExclusive));
    let ingest = world.request(storing(2, 1));
    world.pass(PATIENCE);
    assert_eq!([ddl, ingest].map(|it| world.status(it)), [Status::Granted, Status::Waiting]);
    world.nodes[ddl.node].make_firm([ddl.id].into_iter());
    let commit = world.request(storing(0, 1));
    world.pass(PATIENCE * 2);
    assert_eq!([commit, ingest].map(|it| world.status(it)), [Status::Blocked; 2]);
    assert_eq!(world.status(ddl), Status::Granted);
}

#[test]
fn a_request_that_is_stuck_in_the_queue_does_not_stop_lenient_writers() {
    let mut world = World::new();
    let forgotten = world.request(lenient(0, 1, RowExclusive));
    let ddl = world.request(strict(1, 1, AccessExclusive));
    world.pass(PATIENCE);
    let early = world.request(storing(2, 1));
    assert_eq!([ddl, early].map(|it| world.status(it)), [Status::Blocked, Status::Granted]);
    world.release(forgotten);
    let late = world.request(storing(3, 1));
    world.release(early);
    assert_eq!([ddl, late].map(|it| world.status(it)), [Status::Granted, Status::Blocked]);
}

#[test]
fn a_cycle_has_one_victim_unless_its_sessions_may_pass_each_other() {
    let kinds: [fn(usize, u32, TableLockMode) -> TableRequest; 2] = [strict, lenient];
    let outcomes = kinds.map(|kind| {
        let mut world = World::new();
        world.request(kind(0, 1, RowExclusive));
        world.request(kind(1, 2, AccessExclusive));
        let waits = [kind(0, 2, RowExclusive), kind(1, 1, Share)].map(|it| world.request(it));
        world.pass(PATIENCE);
        waits.map(|it| world.status(it))
    });
    assert_eq!(outcomes, [[Status::Blocked, Status::Deadlock], [Status::Granted; 2]]);
}

#[test]
fn the_session_with_the_shorter_deadlock_timeout_is_the_victim() {
    let mut world = World::new();
    world.request(strict(0, 1, AccessExclusive));
    world.request(strict(1, 2, AccessExclusive));
    let patient = TableRequest { deadlock_timeout: CLAIMS_KEPT, ..strict(1, 1, Share) };
    let waits = [patient, strict(0, 2, Share)].map(|it| world.request(it));
    world.pass(DEADLOCK_TIMEOUT);
    assert_eq!(waits.map(|it| world.status(it)), [Status::Blocked, Status::Deadlock]);
}

#[test]
fn in_a_cycle_through_the_order_of_queues_the_earlier_request_goes_first() {
    let mut world = World::new();
    for table in [1, 2] {
        world.request(strict(table as usize, table, Share));
        world.request(strict(table as usize + 2, table, AccessExclusive));
    }
    let earlier = world.request(strict(1, 2, Share));
    world.pass(DEADLOCK_TIMEOUT);
    let later = world.request(strict(2, 1, Share));
    assert_eq!([earlier, later].map(|it| world.status(it)), [Status::Granted, Status::Blocked]);
}

#[test]
fn a_cycle_through_a_row_is_a_deadlock() {
    let mut world = World::new();
    let (holder, waiter) = (strict(0, 1, RowExclusive), strict(1, 1, Share));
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
        if own.table != others.table || !own.conflicts_with(others) {
            continue;
        }
        assert!(own.may_pass(others) || others.may_pass(own), "seed {seed}: {one:?} {other:?}");
        if others.is_storing {
            let mut known = world.keeper.queues[&own.table].claims();
            let known = known.find(|claim| claim.id == one.id && claim.request.owner == own.owner);
            assert_eq!(known.unwrap().status, Status::Breached, "seed {seed}: {one:?} {other:?}");
        }
    }
}

#[test]
fn random_schedules_with_lost_answers_exclude_and_end() {
    for seed in 0..60 {
        let (mut world, mut random) = (World::new(), StdRng::seed_from_u64(seed));
        let mut sessions: Vec<Vec<Handle>> = vec![Vec::new(); 6];
        let mut is_strict = [false; 6].map(|_| seed % 2 == 0 || random.random_bool(0.5));
        for _ in 0..400 {
            let (session, node) = (random.random_range(0..6), random.random_range(0..NODES_COUNT));
            let is_running = sessions[session].iter().all(|it| world.status(*it).is_held());
            match random.random_range(0..10) {
                0..=2 if is_running => {
                    let (table, mode) =
                        (random.random_range(1..3), MODES[random.random_range(0..8)]);
                    let kind = if is_strict[session] { strict } else { lenient };
                    let is_storing = mode == RowExclusive && random.random_bool(0.7);
                    let request = TableRequest { is_storing, ..kind(session, table, mode) };
                    sessions[session].push(world.add(request));
                }
                3 => {
                    for handle in sessions[session].drain(..) {
                        world.nodes[handle.node].remove(handle.id);
                    }
                    is_strict[session] = seed % 2 == 0 || random.random_bool(0.5);
                }
                4 => {
                    let report = world.send(node);
                    world.keeper.view(&report);
                }
                5 if random.random_bool(0.3) => world.pass(PATIENCE / 2),
                _ => world.exchange(node),
            }
            check_exclusion(&world, seed);
        }
        // Each round ends the sessions that run or are victims. No other may be left waiting.
        for _ in 0..sessions.len() {
            world.pass(PATIENCE);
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
