//! The fate of old buckets as TTL, DOWNSAMPLE and materialized views change. Time is a number of days.

use meta::{Catalog, Command, DatabaseChange, Downsample, Formats, NewNode, NodeRoles};
use model::time::{DAY_NS, Span, exact_span, parse_span};
use model::{BucketId, DatabaseId, NodeId};

const DATABASE: DatabaseId = DatabaseId(1);
const BUCKET: BucketId = BucketId(1);

/// A database whose only bucket is day 0.
struct OneDay(Catalog);

impl OneDay {
    fn new(ttl: &str, steps: &str) -> Self {
        let mut day = Self(Catalog::default());
        day.apply(&Command::Bootstrap { verifier: None });
        day.apply(&Command::RegisterNode(NewNode {
            identity: "0".repeat(32),
            known_as: None,
            addr: String::new(),
            name: "one".to_owned(),
            zone: String::new(),
            roles: NodeRoles { meta: true, data: true, query: true },
            reads: Formats::OWN,
        }));
        day.alter(DatabaseChange::VnodeDuration(DAY_NS));
        day.apply(&Command::CreateBucket {
            database: DATABASE,
            time: 0,
            nodes: vec![NodeId(1)],
            now: 0,
        });
        day.set(ttl, steps);
        day
    }

    fn apply(&mut self, command: &Command) {
        self.0 = self.0.with(command).unwrap();
    }

    fn alter(&mut self, change: DatabaseChange) {
        self.apply(&Command::AlterDatabase { database: DATABASE, change });
    }

    fn set(&mut self, ttl: &str, steps: &str) {
        self.alter(DatabaseChange::Downsample(Downsample::parse(steps).unwrap()));
        self.alter(DatabaseChange::Ttl(parse_span(ttl).unwrap()));
    }

    /// Returns what is left of the bucket on a day.
    fn on(&mut self, day: i64) -> String {
        self.apply(&Command::ExpireBucket { bucket: BUCKET, now: day * DAY_NS });
        let Some(bucket) = self.0.bucket(BUCKET) else { return "nothing".to_owned() };
        let Some(kept) = &bucket.thin else { return "rows".to_owned() };
        kept.steps_ns.iter().map(|step| exact_span(Span::Ns(*step))).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn each_step_goes_when_the_whole_bucket_is_older_than_it_is_kept() {
    let mut day = OneDay::new("10d", "5m:20d, 1h:30d");
    let left = [10, 11, 20, 21, 30, 31].map(|on| day.on(on));
    assert_eq!(left, ["rows", "5m 1h", "5m 1h", "1h", "1h", "nothing"]);
}

#[test]
fn the_deadlines_of_expiry_are_the_first_times_at_which_something_is_due() {
    let (mut day, mut now, mut visits) = (OneDay::new("10d", "5m:20d, 1h:30d"), 0, Vec::new());
    while let Some(next) = day.0.next_expiry(day.0.database_by_id(DATABASE).unwrap(), now) {
        let bucket = day.0.bucket(BUCKET).unwrap();
        assert!(day.0.expiry(bucket, next - 1).is_none() && day.0.expiry(bucket, next).is_some());
        visits.push(format!("{}: {}", next / DAY_NS, day.on(next / DAY_NS)));
        now = next;
    }
    assert_eq!(visits, ["11: 5m 1h", "21: 1h", "31: nothing"]);
}

#[test]
fn asking_for_finer_or_other_steps_keeps_what_is_left() {
    for steps in ["5m:100d", "90m:100d", "1m:50d, 2h:100d"] {
        let mut day = OneDay::new("10d", "1h:30d");
        assert_eq!(day.on(11), "1h");
        day.set("10d", steps);
        assert!(day.on(40).starts_with("1h"), "{steps}");
    }
}

#[test]
fn a_raised_ttl_keeps_downsampled_buckets_whatever_the_steps() {
    let mut day = OneDay::new("10d", "1h:30d");
    assert_eq!(day.on(11), "1h");
    day.set("100d", "off");
    assert_eq!([day.on(100), day.on(101)], ["1h", "nothing"]);
}

#[test]
fn a_node_that_does_not_know_of_downsample_yet_drops_nothing() {
    let mut day = OneDay::new("10d", "1h:30d");
    day.apply(&Command::DropBucket { bucket: BUCKET });
    assert_eq!(day.on(11), "1h");
}

#[test]
fn a_bucket_is_recoverable_while_the_grace_lasts_and_the_old_ttl_covers_it() {
    let is_recoverable = |ttls: &[&str], now: i64| {
        let mut day = OneDay::new("1d", "off");
        for ttl in ttls {
            let database = day.0.database_by_id(DATABASE).unwrap();
            day.alter(DatabaseChange::TtlGrace(
                database.grace_for(parse_span(ttl).unwrap(), 10 * DAY_NS),
            ));
        }
        day.0.database_by_id(DATABASE).unwrap().is_recoverable(day.0.bucket(BUCKET).unwrap(), now)
    };
    assert!(
        is_recoverable(&["INF"], 11 * DAY_NS - 1) && is_recoverable(&["20d", "5d"], 10 * DAY_NS)
    );
    assert!(!is_recoverable(&["INF"], 11 * DAY_NS) && !is_recoverable(&["5d"], 10 * DAY_NS));
}

#[test]
fn only_long_buckets_exceed_the_limit_of_a_minute_and_only_once_all_nodes_agree() {
    for (days, version, made) in [(365, 5, 250), (365, 0, 199), (30, 5, 199)] {
        let mut day = OneDay::new("INF", "off");
        day.apply(&Command::EnableFormats(version));
        day.alter(DatabaseChange::VnodeDuration(days * DAY_NS));
        let create = |number: i64| {
            let (time, nodes) = (-number * days * DAY_NS, vec![NodeId(1)]);
            let command = Command::CreateBucket { database: DATABASE, time, nodes, now: 0 };
            day.0.with(&command).map(|catalog| day.0 = catalog).ok()
        };
        assert_eq!((1..=250).map_while(create).count(), made, "{days} days, version {version}");
    }
}

#[test]
fn a_node_that_does_not_read_the_enabled_formats_cannot_join() {
    let mut day = OneDay::new("INF", "off");
    let join = Command::RegisterNode(NewNode {
        identity: "1".repeat(32),
        known_as: None,
        addr: String::new(),
        name: "two".to_owned(),
        zone: String::new(),
        roles: NodeRoles { meta: true, data: true, query: true },
        reads: Formats { catalog: 4 },
    });
    assert!(day.0.with(&join).is_ok());
    day.apply(&Command::EnableFormats(5));
    assert!(day.0.with(&join).is_err());
}

#[test]
fn steps_are_written_as_they_are_read() {
    let steps = Downsample::parse(" 1h:INF,5m : 1y").unwrap();
    assert_eq!(steps.to_string(), "5m:365d, 1h:INF");
    assert_eq!(Downsample::parse(&steps.to_string()), Ok(steps));
}
