//! Schedules in the catalog, and the timetable that runs them. Time is a number that the tests pass in.

use std::collections::BTreeMap;

use meta::{
    Catalog, Command, Formats, MetaNode, NewNode, NewUser, NodeRoles, Outcome, Run,
    ScheduleDefinition, ScheduleKind, Timetable,
};
use model::time::SECOND_NS;
use model::{DatabaseId, NodeId, ScheduleId, TenantId, UserId};

fn rule(name: &str, every_seconds: i64) -> ScheduleDefinition {
    ScheduleDefinition {
        name: name.to_owned(),
        tenant: TenantId(1),
        database: Some(DatabaseId(1)),
        owner: UserId(1),
        kind: ScheduleKind::Rule,
        text: "up".to_owned(),
        every_ns: every_seconds * SECOND_NS,
        offset_ns: 0,
        delay_ns: 0,
        missed: Vec::new(),
    }
}

fn backup(name: &str, every_seconds: i64) -> ScheduleDefinition {
    ScheduleDefinition { kind: ScheduleKind::Backup, database: None, ..rule(name, every_seconds) }
}

fn create(definition: ScheduleDefinition) -> Command {
    Command::CreateSchedule { definition, now: 0 }
}

fn node(reads: Formats) -> Command {
    Command::RegisterNode(NewNode {
        identity: "0".repeat(32),
        known_as: None,
        addr: String::new(),
        name: "one".to_owned(),
        zone: String::new(),
        roles: NodeRoles { meta: true, data: true, query: true },
        reads,
    })
}

/// A catalog, and the timetable of its leader.
struct Leader {
    catalog: Catalog,
    timetable: Timetable,
    records: usize,
}

impl Leader {
    fn of(definitions: impl IntoIterator<Item = ScheduleDefinition>) -> Self {
        let catalog = Catalog::default().with(&Command::Bootstrap { verifier: None }).unwrap();
        let mut leader = Self { catalog, timetable: Timetable::default(), records: 0 };
        definitions.into_iter().for_each(|definition| drop(leader.apply(&create(definition))));
        leader
    }

    fn apply(&mut self, command: &Command) -> Vec<ScheduleId> {
        self.catalog = self.catalog.with(command).unwrap();
        self.timetable.follow(&self.catalog)
    }

    /// Runs all that can start at this second. Returns the seconds at which those runs were due.
    fn run_at(&mut self, second: i64, outcome: &Outcome) -> Vec<i64> {
        let (now, mut due) = (second * SECOND_NS, Vec::new());
        while self.timetable.wakes_at().is_some_and(|at| at <= now) {
            for run in self.timetable.start(now) {
                due.push(run.due / SECOND_NS);
                self.timetable.finish(&run, outcome.clone(), now);
            }
            if let Some(command) = self.timetable.record(now) {
                self.records += 1;
                self.apply(&command);
            }
        }
        due
    }

    /// Says who reads whom, as pairs of the reader's id and the writer's.
    fn order(&mut self, pairs: &[(u32, u32)]) {
        let mut inputs: BTreeMap<ScheduleId, Vec<ScheduleId>> = BTreeMap::new();
        for (reader, writer) in pairs {
            inputs.entry(ScheduleId(*reader)).or_default().push(ScheduleId(*writer));
        }
        self.timetable.order(&inputs);
    }

    /// Runs all that can start at this second, and returns what ran side by side: names, and when they were due.
    fn rounds_at(&mut self, second: i64) -> Vec<Vec<(String, i64)>> {
        let (now, mut rounds) = (second * SECOND_NS, Vec::new());
        loop {
            let runs = self.timetable.start(now);
            if runs.is_empty() {
                return rounds;
            }
            runs.iter().for_each(|run| self.timetable.finish(run, Outcome::Done, now));
            let named = |run: &Run| (run.schedule.definition.name.clone(), run.due / SECOND_NS);
            rounds.push(runs.iter().map(named).collect());
        }
    }

    fn progress(&self) -> &meta::Progress {
        &self.catalog.schedules().next().unwrap().progress
    }
}

#[test]
fn runs_are_due_at_multiples_of_the_interval_plus_the_offset_and_start_after_the_delay() {
    let shifted =
        ScheduleDefinition { offset_ns: -7 * SECOND_NS, delay_ns: 2 * SECOND_NS, ..rule("r", 10) };
    let mut leader = Leader::of([shifted]);
    let runs = (0..30).map(|second| (second, leader.run_at(second, &Outcome::Done)));
    let runs: Vec<_> = runs.filter(|(_, due)| !due.is_empty()).collect();
    assert_eq!(runs, [(5, vec![3]), (15, vec![13]), (25, vec![23])]);
}

fn names_of(rounds: &[Vec<(String, i64)>]) -> Vec<String> {
    rounds.iter().map(|round| round.iter().map(|(name, _)| name.as_str()).collect()).collect()
}

#[test]
fn a_reader_starts_after_its_inputs_whatever_the_order_of_their_creation() {
    let mut leader = Leader::of(["c", "b", "a", "x"].map(|name| rule(name, 10)));
    leader.order(&[(1, 2), (2, 3)]);
    assert_eq!(names_of(&leader.rounds_at(10)), ["ax", "b", "c"]);
}

#[test]
fn schedules_that_read_each_other_or_themselves_run_in_the_order_of_their_creation() {
    let mut leader = Leader::of(["a", "b"].map(|name| rule(name, 10)));
    leader.order(&[(1, 1), (1, 2), (2, 1)]);
    assert_eq!(names_of(&leader.rounds_at(10)), ["a", "b"]);
}

#[test]
fn a_reader_sleeps_while_its_input_is_interrupted_and_loses_no_run_to_its_delay() {
    let late = ScheduleDefinition { delay_ns: 1_000 * SECOND_NS, ..rule("a", 10) };
    let mut leader = Leader::of([late, rule("b", 10)]);
    leader.order(&[(2, 1)]);
    assert!(leader.rounds_at(1_009).is_empty());
    assert_eq!(leader.timetable.wakes_at(), Some(1_010 * SECOND_NS));
    assert_eq!(leader.run_at(1_010, &Outcome::Interrupted("no leader".to_owned())), [10]);
    assert_eq!(leader.rounds_at(1_011).concat(), [("a".to_owned(), 10), ("b".to_owned(), 10)]);
}

#[test]
fn after_a_change_of_leader_an_input_catches_up_on_all_times_of_its_reader_first() {
    let mut leader = Leader::of([rule("hours", 3_600), rule("minutes", 60)]);
    leader.order(&[(1, 2)]);
    (0..=4_000).step_by(20).for_each(|second| drop(leader.run_at(second, &Outcome::Done)));
    leader.timetable = Timetable::default();
    leader.timetable.follow(&leader.catalog);
    leader.order(&[(1, 2)]);
    let (mut minutes_done, mut hours) = (3_960, Vec::new());
    for round in leader.rounds_at(4 * 3_600) {
        for (_, due) in round.iter().filter(|(name, _)| name == "hours") {
            assert!(*due <= minutes_done, "{due} before {minutes_done}");
            hours.push(due / 3_600);
        }
        for (_, due) in round.iter().filter(|(name, _)| name == "minutes") {
            assert!(*due <= minutes_done + 60, "{due} after {minutes_done}");
            minutes_done = *due;
        }
    }
    assert_eq!(hours, [2, 3, 4]);
}

#[test]
fn without_schedules_there_is_nothing_to_wake_for() {
    assert_eq!(Leader::of([]).timetable.wakes_at(), None);
}

#[test]
fn after_a_pause_the_latest_sixty_runs_and_one_backup_are_caught_up() {
    let mut leader = Leader::of([rule("r", 10)]);
    let due = leader.run_at(1_005, &Outcome::Done);
    assert_eq!(due, (41..=100).map(|step| step * 10).collect::<Vec<_>>());
    leader.run_at(1_010, &Outcome::Done);
    assert_eq!(leader.progress().skipped, 40);
    assert_eq!(Leader::of([backup("b", 10)]).run_at(1_005, &Outcome::Done), [1_000]);
}

#[test]
fn schedules_of_seconds_write_to_the_catalog_once_a_minute() {
    let mut leader = Leader::of((0..20).map(|at| rule(&format!("r{at}"), 1)));
    let runs: usize = (0..=600).map(|second| leader.run_at(second, &Outcome::Done).len()).sum();
    assert_eq!(runs, 20 * 600);
    assert!((10..=12).contains(&leader.records), "{}", leader.records);
}

#[test]
fn a_new_leader_misses_no_run_and_repeats_less_than_a_minute() {
    let mut leader = Leader::of([rule("r", 5)]);
    (0..=200).for_each(|second| drop(leader.run_at(second, &Outcome::Done)));
    leader.timetable = Timetable::default();
    leader.timetable.follow(&leader.catalog);
    let due = leader.run_at(210, &Outcome::Done);
    assert!((145..=205).contains(&due[0]), "{due:?}");
    assert_eq!(due, (due[0]..=210).step_by(5).collect::<Vec<_>>());
}

#[test]
fn what_a_former_leader_reports_late_is_corrected() {
    let mut leader = Leader::of([rule("r", 100)]);
    leader.run_at(100, &Outcome::Done);
    let late = Command::RecordProgress(vec![(ScheduleId(1), leader.progress().clone())]);
    leader.run_at(200, &Outcome::Done);
    leader.apply(&late);
    assert_eq!(leader.run_at(210, &Outcome::Done), [0_i64; 0]);
    assert_eq!(leader.progress().succeeded, Some(200 * SECOND_NS));
}

#[test]
fn a_schedule_goes_on_after_a_clock_that_was_far_ahead_is_corrected() {
    let mut leader = Leader::of([rule("r", 10)]);
    leader.run_at(1_000_000, &Outcome::Done);
    assert!(leader.timetable.start(15 * SECOND_NS).is_empty());
    assert_eq!(leader.run_at(30, &Outcome::Done), [20, 30]);
    leader.run_at(40, &Outcome::Done);
    assert!(leader.progress().passed <= 40 * SECOND_NS);
}

#[test]
fn a_failed_run_is_reported_and_does_not_hold_up_the_next() {
    let mut leader = Leader::of([rule("r", 10)]);
    assert_eq!(leader.run_at(10, &Outcome::Failed("é".repeat(9_000))), [10]);
    assert_eq!(leader.progress().error, Some("é".repeat(512)));
    assert_eq!(leader.run_at(20, &Outcome::Done), [20]);
    assert_eq!(
        (&leader.progress().error, leader.progress().succeeded),
        (&None, Some(20 * SECOND_NS))
    );
}

#[test]
fn an_interrupted_run_is_tried_again_after_growing_pauses() {
    let mut leader = Leader::of([rule("r", 100)]);
    let away = Outcome::Interrupted("no leader".to_owned());
    let tries = (100..=120).filter(|second| leader.run_at(*second, &away) == [100]);
    assert_eq!(tries.collect::<Vec<_>>(), [100, 101, 103, 107, 115]);
    assert_eq!(leader.run_at(300, &Outcome::Done), [100, 200, 300]);
}

#[test]
fn at_most_four_runs_and_one_backup_run_at_once() {
    let rules = (0..9).map(|at| rule(&format!("r{at}"), 10));
    let mut leader = Leader::of([backup("a", 10), backup("b", 10)].into_iter().chain(rules));
    let names = |runs: &[Run]| -> Vec<String> {
        runs.iter().map(|run| run.schedule.definition.name.clone()).collect()
    };
    let runs = leader.timetable.start(10 * SECOND_NS);
    assert_eq!(names(&runs), ["a", "r0", "r1", "r2"]);
    assert_eq!(leader.timetable.wakes_at(), None);
    leader.timetable.finish(&runs[1], Outcome::Done, 25 * SECOND_NS);
    assert_eq!(names(&leader.timetable.start(25 * SECOND_NS)), ["r3"]);
    let schedule = runs[0].schedule.id;
    assert_eq!(leader.apply(&Command::DropSchedule { schedule }), [schedule]);
    assert_eq!(names(&leader.timetable.start(25 * SECOND_NS)), ["b"]);
}

#[test]
fn schedules_pause_and_go_with_their_database_and_tenant() {
    let mut leader = Leader::of([]);
    leader.apply(&Command::CreateTenant {
        name: "t".to_owned(),
        comment: String::new(),
        drop_after_ns: None,
        limits: meta::ObjectLimits::default(),
        rates: meta::Rates::new(),
    });
    let (tenant, database) = (TenantId(2), DatabaseId(3));
    let options = leader.catalog.database_by_id(DatabaseId(2)).unwrap().options;
    leader.apply(&Command::CreateDatabase { tenant, name: "d".to_owned(), options });
    leader.apply(&create(ScheduleDefinition { tenant, database: Some(database), ..rule("r", 10) }));
    leader.apply(&create(ScheduleDefinition { tenant, ..backup("b", 1_000) }));
    leader.apply(&Command::HideDatabase { database, drop_at: i64::MAX });
    assert_eq!(leader.run_at(10, &Outcome::Done), [0_i64; 0]);
    leader.apply(&Command::RecoverDatabase { database });
    assert_eq!(leader.run_at(10, &Outcome::Done), [10]);
    leader.apply(&Command::DropDatabase { database });
    assert_eq!(leader.catalog.schedules().count(), 1);
    leader.apply(&Command::DropTenant { tenant });
    assert_eq!(leader.catalog.schedules().count(), 0);
}

#[test]
fn bad_schedules_older_nodes_and_dropping_an_owner_are_refused() {
    let mut leader = Leader::of([rule("r", 10)]);
    leader.apply(&Command::CreateUser(NewUser {
        no_login: false,
        name: "ann".to_owned(),
        verifier: None,
        admin: false,
        comment: String::new(),
        must_change_password: false,
        replication: false,
        rsa_public_key: None,
        login: meta::LoginMethod::Password,
    }));
    leader.apply(&create(ScheduleDefinition { owner: UserId(2), ..rule("hers", 10) }));
    leader.apply(&node(Formats::OWN));
    for bad in [
        create(rule("r", 10)),
        create(rule(" ", 10)),
        create(rule("s", 0)),
        create(ScheduleDefinition { delay_ns: -1, ..rule("s", 10) }),
        create(ScheduleDefinition { database: Some(DatabaseId(9)), ..rule("s", 10) }),
        create(ScheduleDefinition { text: "x".repeat(70_000), ..rule("s", 10) }),
        Command::DropUser { user: UserId(2) },
        node(Formats::default()),
    ] {
        assert!(leader.catalog.with(&bad).is_err(), "{bad:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_of_the_catalog_holds_its_schedules() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (folder.path().join("first"), folder.path().join("second"));
    let member = MetaNode::open_alone(&first, NodeId(1)).await.unwrap();
    for command in
        [Command::Bootstrap { verifier: None }, node(Formats::OWN), create(rule("r", 10))]
    {
        member.client().submit(&command).await.unwrap();
    }
    member.close().await;
    let mut dump = Vec::new();
    meta::dump(&first, &mut dump).unwrap();
    let stored = r#"{"Schedule":{"id":1,"definition":{"name":"r","tenant":1,"database":1,"owner":1,"kind":"Rule","text":"up","every_ns":10000000000,"offset_ns":0,"delay_ns":0},"progress":{"passed":0,"succeeded":null,"error":null,"skipped":0}}}"#;
    assert!(String::from_utf8_lossy(&dump).lines().any(|line| line == stored));
    meta::restore(&second, NodeId(1), &mut dump.as_slice()).unwrap();
    let restored = meta::read_catalog(&second).unwrap();
    assert_eq!(restored.schedules().next().unwrap().definition, rule("r", 10));
}

#[test]
fn alerts_wait_neither_for_other_runs_nor_for_retries_and_do_not_catch_up() {
    let alert = ScheduleDefinition { kind: ScheduleKind::Alert, ..rule("alert", 10) };
    let mut leader = Leader::of(["a", "b", "c", "d"].map(|name| rule(name, 1)));
    assert_eq!(leader.timetable.start(SECOND_NS).len(), 4);
    leader.apply(&create(alert));
    assert_eq!(leader.run_at(95, &Outcome::Done), [90]);
    let down = Outcome::Interrupted("the receiver is down".to_owned());
    let runs = (100..=120).filter(|second| !leader.run_at(*second, &down).is_empty());
    assert_eq!(Vec::from_iter(runs), [100, 101, 103, 107, 110, 120]);
}

#[test]
fn the_alerts_of_one_tenant_leave_room_for_others() {
    let alert =
        |at: i32| ScheduleDefinition { kind: ScheduleKind::Alert, ..rule(&at.to_string(), 1) };
    assert_eq!(Leader::of((0..100).map(alert)).timetable.start(SECOND_NS).len(), 16);
}
