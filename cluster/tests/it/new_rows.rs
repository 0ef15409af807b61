//! Commits that need free keys, on one node.

use cluster::{Error, Transaction};
use futures::future::join_all;

use crate::node::{TestNode, points};
use crate::transactions::{start, writing};

fn inserting(node: &TestNode, times: std::ops::Range<i64>, value: i64) -> Transaction {
    Transaction { new_rows: vec![points(&[]).table], ..writing(node, times, value) }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_the_commits_that_race_for_a_key_one_is_stored() {
    let (_folder, node) = start().await;
    let cluster = node.cluster();
    // Twenty rows take two phases, and one row takes a single entry.
    for (round, count) in [20, 1, 1, 20, 1].into_iter().enumerate() {
        let times = round as i64 * 100..round as i64 * 100 + count;
        let commits = (0..6).map(|value| cluster.commit(inserting(&node, times.clone(), value)));
        let mut winners = Vec::new();
        for (value, outcome) in (0..).zip(join_all(commits).await) {
            match outcome {
                Ok(()) => winners.push(value),
                Err(Error::ConditionFailed) => {}
                Err(error) => panic!("{error}"),
            }
        }
        // Each may have lost in another shard. Then the keys are still free.
        if winners.is_empty() && count > 1 {
            cluster.commit(inserting(&node, times.clone(), 6)).await.unwrap();
            winners.push(6);
        }
        let [winner] = winners[..] else { panic!("round {round}: {winners:?}") };
        let rows = node.rows().await.unwrap().into_keys().filter(|(time, _)| times.contains(time));
        let wanted: Vec<_> = times.clone().map(|time| (time, winner)).collect();
        assert_eq!(rows.collect::<Vec<_>>(), wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_taken_key_in_one_shard_leaves_no_row_in_the_others_also_after_a_restart() {
    let (folder, node) = start().await;
    node.write(&[(7, 7, 0)]).await;
    node.stop().await;
    let node = TestNode::start(folder.path()).await.unwrap();
    let refused = node.cluster().commit(inserting(&node, 0..20, 1)).await;
    assert!(matches!(refused, Err(Error::ConditionFailed)), "{refused:?}");
    node.cluster().commit(inserting(&node, 8..10, 2)).await.unwrap();
    let rows: Vec<_> = node.rows().await.unwrap().into_keys().collect();
    assert_eq!(rows, [(7, 0), (8, 2), (9, 2)]);
}
