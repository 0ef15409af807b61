//! The replicas of databases, as the log and the catalog store them.

use meta::{Catalog, Command};
use model::DatabaseId;
use serde_json::{Value, json};

fn apply(catalog: &Catalog, commands: &Value) -> Catalog {
    catalog.with(&serde_json::from_value::<Command>(json!({"All": commands})).unwrap()).unwrap()
}

fn node(number: u32) -> Value {
    json!({"RegisterNode": {"identity": format!("{number:032}"), "known_as": null,
        "addr": format!("n{number}:1"), "name": format!("n{number}"), "zone": "",
        "roles": {"meta": true, "data": true, "query": true}, "reads": {"catalog": 8}}})
}

fn alter(change: &Value) -> Value {
    json!({"AlterDatabase": {"database": 1, "change": change}})
}

/// Returns the replicas of `public`, those that it could have, and its stored options.
fn public(catalog: &Catalog) -> (u32, Option<u32>, Value) {
    let database = catalog.database_by_id(DatabaseId(1)).unwrap();
    let stored = serde_json::to_value(database.options).unwrap();
    (catalog.replicas_of(database), catalog.possible_replicas(database), stored)
}

#[test]
fn a_database_without_replica_has_one_replica_or_three() {
    let start = json!([{"EnableFormats": 8}, {"Bootstrap": {"verifier": null}}]);
    let mut catalog = apply(&Catalog::default(), &start);
    let drain = |node: u32| json!({"AlterNode": {"node": node, "change": {"State": "Draining"}}});
    let steps =
        [(node(1), 1), (node(2), 1), (node(3), 3), (node(4), 3), (drain(1), 3), (drain(2), 1)];
    for (command, expected) in steps {
        catalog = apply(&catalog, &json!([command]));
        let (replicas, possible, stored) = public(&catalog);
        assert_eq!((replicas, possible), (expected, None), "{command}");
        assert_eq!((&stored["replicas"], &stored["replica_mode"]), (&json!(1), &json!("Auto")));
    }
}

#[test]
fn an_older_database_keeps_its_number_until_somebody_chooses_one() {
    let bucket = json!({"CreateBucket": {"database": 1, "time": 0, "nodes": [1, 2, 3], "now": 0}});
    let start = json!([{"Bootstrap": {"verifier": null}}, node(1), node(2), node(3), bucket,
        {"EnableFormats": 8}]);
    let upgraded = apply(&Catalog::default(), &start);
    let (replicas, possible, stored) = public(&upgraded);
    assert_eq!((replicas, possible, stored.get("replica_mode")), (1, Some(3), None));

    let (replicas, possible, stored) =
        public(&apply(&upgraded, &json!([alter(&json!({"Replicas": 1}))])));
    assert_eq!((replicas, possible, &stored["replica_mode"]), (1, None, &json!("Fixed")));

    let auto = apply(&upgraded, &json!([alter(&json!("AutoReplicas"))]));
    for (count, is_resizing) in [(1, Some(&json!(true))), (3, None)] {
        let (replicas, _, stored) =
            public(&apply(&auto, &json!([alter(&json!({"Resized": count}))])));
        assert_eq!((replicas, stored.get("is_resizing")), (3, is_resizing));
    }
}
