//! The commands of a standby's journal and of a copied cluster, as version 6 stores them.

use meta::{CUTS_SKIPPED, Command, MetaNode, ReaderState};
use model::NodeId;
use serde_json::{Value, json};

fn standby(cut: u64) -> Value {
    json!({"store": "s", "history": 1, "object": cut, "cut": cut, "time_ns": 0, "error": null})
}

fn mirror(positions: [u64; 3], cuts: &[u64]) -> Value {
    let reader = |(position, id): (u64, u64)| {
        json!({"id": id, "name": {"tenant": null, "kind": "Slot", "name": id.to_string()},
            "databases": null, "note": "", "position": position, "ahead": 0, "state": "Active"})
    };
    let readers: Vec<_> = positions.into_iter().zip(1..).map(reader).collect();
    let cut = |number: &u64| json!({"number": number, "time_ns": 0, "rows": [], "sets": {}});
    json!({"primary": {"cluster": 7, "history": 8, "forks": [], "readers": readers},
        "before": {}, "cuts": cuts.iter().map(cut).collect::<Vec<_>>()})
}

async fn submit(node: &MetaNode, stored: Value) {
    let command: Command = serde_json::from_value(stored).unwrap();
    node.client().submit(&command).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_reader_at_a_cut_of_the_standby_outlasts_a_promotion_and_none_outlasts_a_copy() {
    let folder = tempfile::tempdir().unwrap();
    let node = MetaNode::open_alone(folder.path(), NodeId(1)).await.unwrap();
    for stored in [
        json!({"EnableFormats": 6}),
        json!({"Role": {"Load": {"from": "Primary", "to": standby(10), "rows": [],
            "mirror": mirror([9, 9, 10], &[])}}}),
        json!({"Role": {"Advance": {"from": {"Standby": standby(10)}, "to": standby(13),
            "rows": [], "mirror": mirror([9, 11, 12], &[11, 13])}}}),
        json!({"Role": "ForcePromote"}),
    ] {
        submit(&node, stored).await;
    }
    let readers = node.client().readers().await.unwrap().readers;
    let active = readers.iter().map(|one| one.reader.state == ReaderState::Active);
    assert_eq!(active.collect::<Vec<_>>(), [false, true, false]);
    let cuts = node.client().cuts_after(&readers[1].reader, 11).await.unwrap();
    assert_eq!(cuts.iter().map(|cut| cut.number).collect::<Vec<_>>(), [13, 13 + CUTS_SKIPPED]);

    submit(&node, json!({"Ownership": {"Start": [1, {"path": "/d", "fingerprint": 1}, 0]}})).await;
    submit(&node, json!({"Ownership": "PauseNewest"})).await;
    submit(&node, json!({"Ownership": {"Copied": 5}})).await;
    assert_eq!(node.client().catalog().identity(), 5);
    assert!(node.client().readers().await.unwrap().readers.is_empty());
    node.close().await;
}
