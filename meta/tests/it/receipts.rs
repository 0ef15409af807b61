//! A request is applied once, however often the log has it. The commands are given as the log stores them.

use bytes::Bytes;
use meta::{MetaMachine, MetaStore};
use replication::Machine;
use serde_json::{Value, json};

const CREATE: &str = r#"{"CreateTenant": {"name": "a", "comment": ""}}"#;
const DROP: &str = r#"{"DropTenant": {"tenant": 1}}"#;

fn open(folder: &tempfile::TempDir) -> MetaMachine {
    MetaMachine::open(MetaStore::open(folder.path()).unwrap()).unwrap()
}

async fn outcome(machine: &MetaMachine, request: u64, is_repeated: bool, command: &str) -> Value {
    let ticket = json!({"request": request, "since": 0, "is_repeated": is_repeated});
    let command = format!("\x02[{ticket}, {command}]").into();
    let answers = machine.apply(1, Bytes::from_static(b"state"), vec![command]).await.unwrap();
    serde_json::from_slice::<Value>(&answers[0]).unwrap()["outcome"].take()
}

#[tokio::test]
async fn a_request_keeps_its_outcome_after_a_restart_and_in_an_image() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let machine = open(&folders[0]);
    let done = outcome(&machine, 1, false, CREATE).await;
    let refused = outcome(&machine, 2, true, CREATE).await;
    assert!(done["Ok"] == "Done" && refused["Err"]["Refused"].is_object(), "{done} {refused}");
    assert_eq!(outcome(&machine, 3, false, DROP).await, done);
    let other = open(&folders[1]);
    other.install(machine.snapshot().await.unwrap()).await.unwrap();
    drop(machine);
    for machine in [open(&folders[0]), other] {
        assert_eq!(outcome(&machine, 1, true, CREATE).await, done);
        assert_eq!(outcome(&machine, 2, false, CREATE).await, refused);
        assert_eq!(machine.watch().borrow().tenants().count(), 0);
    }
}

#[tokio::test]
async fn a_repetition_whose_receipt_is_gone_has_an_unknown_outcome() {
    let folder = tempfile::tempdir().unwrap();
    let machine = open(&folder);
    outcome(&machine, 0, false, CREATE).await;
    for request in 1..=1_024 {
        outcome(&machine, request, false, DROP).await;
    }
    drop(machine);
    let machine = open(&folder);
    assert!(outcome(&machine, 0, true, CREATE).await["Err"]["Unknown"].is_string());
    assert_eq!(outcome(&machine, 2_000, false, CREATE).await["Ok"], "Done");
}
