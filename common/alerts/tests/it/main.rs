//! The states and messages of an alert that runs each minute and is pending for two. Time is a number of minutes.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

use alerts::Phase::{Firing, Pending, Resolved};
use alerts::{
    Alert, Error, Instance, Labels, Lookups, Origin, Phase, ReceiverKind, RecordingRule, Results,
    State, Tick,
};
use model::time::MINUTE_NS;
use serde_json::{Value, json};

const ALERT: &str = include_str!("../fixtures/alert_v1.json");
const FIRING: &str = include_str!("../fixtures/state_v1.json");
/// Fires at once, and for two minutes after the first run that lacks its result.
const ALERT_2: &str = include_str!("../fixtures/alert_v2.json");
const KEPT_FIRING: &str = include_str!("../fixtures/state_v2.json");
const RULE_2: &str = include_str!("../fixtures/rule_v2.json");

fn alert() -> Alert {
    Alert::decode(ALERT).unwrap()
}

fn tick(minute: i64) -> Tick<'static> {
    Tick { name: "hot", time_ns: minute * MINUTE_NS, every_ns: MINUTE_NS }
}

fn run(state: &State, minute: i64, entities: &[&str]) -> Result<State, Error> {
    run_of(&alert(), state, minute, entities)
}

fn run_of(alert: &Alert, state: &State, minute: i64, entities: &[&str]) -> Result<State, Error> {
    let lookups = Lookups::new(|_| Err("these templates have no patterns".to_owned()));
    let result = |id: &&str| (Labels::from([("entity.id".to_owned(), (*id).to_owned())]), 31.5);
    let mut results = Results::new(0);
    results.extend(entities.len(), |index| Ok::<_, Error>(result(&entities[index])))?;
    results.trim();
    state.after(alert, tick(minute), results, &lookups)
}

fn hot_at(minutes: &[i64]) -> State {
    minutes.iter().fold(State::default(), |state, minute| run(&state, *minute, &["roof"]).unwrap())
}

fn phases(state: &State) -> Vec<Phase> {
    state.instances.iter().map(Instance::phase).collect()
}

fn message(kind: ReceiverKind, receiver: &str, state: &State) -> Option<Value> {
    let origin = Origin { tenant: "t", database: "d", tick: tick(3), now_ns: 3 * MINUTE_NS };
    kind.message(receiver, state, origin)
}

#[test]
fn definitions_and_states_of_version_1_are_read_and_written_alike() {
    let mut state = hot_at(&[1, 2, 3]);
    state.note_delivery(&alert(), "ops");
    assert_eq!((alert().encode(), state.encode()), (ALERT.trim().into(), FIRING.trim().into()));
    assert_eq!(State::decode(FIRING), Ok(state));
}

#[test]
fn definitions_and_states_of_version_2_are_read_and_written_alike() {
    let (newer, rule) = (Alert::decode(ALERT_2).unwrap(), RecordingRule::decode(RULE_2));
    let state = run_of(&newer, &State::default(), 1, &["roof"]).unwrap();
    let state = run_of(&newer, &state, 2, &[]).unwrap();
    assert_eq!(
        [newer.encode(), state.encode(), rule.encode()],
        [ALERT_2, KEPT_FIRING, RULE_2].map(str::trim)
    );
    assert_eq!(RecordingRule::decode(r#"{"expression"}"#).encode(), r#"{"expression"}"#);
}

#[test]
fn an_instance_is_kept_firing_from_the_first_run_that_lacks_it() {
    let (alert, kept) = (Alert::decode(ALERT_2).unwrap(), State::decode(KEPT_FIRING).unwrap());
    assert_eq!(phases(&run_of(&alert, &kept, 3, &[]).unwrap()), [Firing]);
    assert_eq!(phases(&run_of(&alert, &kept, 4, &[]).unwrap()), [Resolved]);
    let back = run_of(&alert, &kept, 3, &["roof"]).unwrap();
    assert_eq!(phases(&run_of(&alert, &back, 4, &[]).unwrap()), [Firing]);
}

#[test]
fn an_instance_fires_only_after_an_unbroken_wait() {
    assert_eq!(phases(&hot_at(&[1, 2, 2])), [Pending]);
    assert_eq!(phases(&run(&hot_at(&[1, 2]), 3, &[]).unwrap()), []);
    assert_eq!(phases(&hot_at(&[1, 7])), [Firing]);
    assert_eq!(phases(&hot_at(&[1, 8])), [Pending]);
    assert_eq!(hot_at(&[1, 3, 500]).instances, hot_at(&[1, 3]).instances);
}

#[test]
fn a_resolved_instance_waits_a_day_for_each_receiver() {
    let mut state = run(&State::decode(FIRING).unwrap(), 4, &[]).unwrap();
    state.note_delivery(&alert(), "chat");
    assert_eq!(phases(&run(&state, 1_444, &[]).unwrap()), [Resolved]);
    assert_eq!(phases(&run(&state, 1_445, &[]).unwrap()), []);
    assert_eq!(message(ReceiverKind::Webhook, "chat", &state), None);
    assert_eq!(message(ReceiverKind::Webhook, "ops", &state).unwrap()["status"], "resolved");
    state.note_delivery(&alert(), "ops");
    assert_eq!(phases(&state), []);
}

#[test]
fn a_resolved_instance_is_still_sent_while_its_successor_is_pending() {
    let resolved = run(&State::decode(FIRING).unwrap(), 4, &[]).unwrap();
    let again = run(&resolved, 5, &["roof"]).unwrap();
    assert_eq!(phases(&again), [Pending, Resolved]);
    assert_eq!(phases(&run(&again, 6, &[]).unwrap()), [Resolved]);
    assert_eq!(phases(&run(&again, 7, &["roof"]).unwrap()), [Firing]);
}

#[test]
fn a_webhook_is_told_resolved_only_when_no_instance_fires() {
    let both = |state: State, minute| run(&state, minute, &["oven", "roof"]).unwrap();
    let mut state = [1, 2, 3].into_iter().fold(State::default(), both);
    state.note_delivery(&alert(), "ops");
    let told = |state: &State| {
        let told = message(ReceiverKind::Webhook, "ops", state).unwrap();
        let each = told["alerts"].as_array().unwrap().iter().map(|one| one["status"].clone());
        json!([told["status"], each.collect::<Value>()])
    };
    let mut state = run(&state, 4, &["oven"]).unwrap();
    assert_eq!(told(&state), json!(["firing", ["firing", "resolved"]]));
    state.note_delivery(&alert(), "ops");
    assert_eq!(message(ReceiverKind::Webhook, "ops", &state), None);
    assert_eq!(told(&run(&state, 5, &[]).unwrap()), json!(["resolved", ["resolved"]]));
}

#[test]
fn alertmanager_is_told_again_and_with_names_that_it_takes() {
    let mut state = State::decode(FIRING).unwrap();
    state.instances[0].labels.extend(["entity_id", "9°"].map(|it| (it.to_owned(), "x".to_owned())));
    let wanted = json!([{
        "labels": {"alertname": "hot", "entity_id": "x", "entity_id_": "roof", "_9_": "x", "severity": "page"},
        "annotations": {"summary": "roof: 31.5"},
        "startsAt": "1970-01-01T00:03:00Z",
        "endsAt": "1970-01-01T00:07:00Z",
    }]);
    assert_eq!(message(ReceiverKind::Alertmanager, "ops", &state), Some(wanted));
}

#[test]
fn equal_results_are_refused_and_those_beyond_the_limits_are_counted() {
    let (none, names) = (State::default(), Vec::from_iter((0..=1_000).map(|it| it.to_string())));
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(run(&none, 1, &names[1..]).unwrap().instances.len(), 1_000);
    let full = run(&none, 1, &names).unwrap();
    assert_eq!((full.instances.len(), full.left_out), (1_000, Some(1)));
    assert!(full.encode().ends_with(r#"],"left_out":1}"#));
    assert_eq!(run(&none, 1, &[&"x".repeat(1 << 20), "y"]).unwrap().left_out, Some(1));
    assert_eq!(run(&none, 1, &[&"x".repeat(1 << 20)]), Err(Error::Limit));
    assert!(matches!(run(&none, 1, &["a", "b", "a"]), Err(Error::Duplicate(_))));
}
