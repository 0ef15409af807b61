//! A job queue on SKIP LOCKED, with workers on several nodes.

use futures::future::join_all;
use tokio_postgres::Client;

use crate::nodes::{Nodes, lines};

const JOBS: usize = 60;
const NEXT: &str =
    "SELECT id FROM job WHERE NOT is_done ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED";

/// Takes jobs until none is free, and returns their ids. Any error fails the test, a conflict at COMMIT too.
async fn work(client: Client, in_one_statement: bool) -> Vec<usize> {
    let mut done = Vec::new();
    loop {
        let ids = if in_one_statement {
            let update = format!("UPDATE job SET is_done = true WHERE id IN ({NEXT}) RETURNING id");
            lines(&client, &update).await.concat()
        } else {
            lines(&client, "BEGIN").await;
            let ids = lines(&client, NEXT).await.concat();
            for id in &ids {
                lines(&client, &format!("UPDATE job SET is_done = true WHERE id = {id}")).await;
            }
            lines(&client, "COMMIT").await;
            ids
        };
        if ids.is_empty() {
            return done;
        }
        done.extend(ids.iter().map(|id| id.parse::<usize>().unwrap()));
    }
}

#[tokio::test]
async fn workers_on_two_nodes_take_each_job_once_and_pass_one_that_is_held() {
    // One node keeps the catalog, so that a busy machine causes no election.
    let mut nodes = Nodes::start(1);
    nodes.add_settings("roles = [\"data\", \"query\"]\n");
    nodes.add();
    let holder = nodes.client(1).await;
    lines(&holder, "CREATE TABLE job (id integer PRIMARY KEY, is_done boolean DEFAULT false)")
        .await;
    lines(&holder, &format!("INSERT INTO job (id) SELECT * FROM generate_series(0, {JOBS})")).await;
    lines(&holder, "BEGIN; SELECT id FROM job WHERE id = 0 FOR UPDATE").await;
    let mut workers = Vec::new();
    for number in 0..4 {
        workers.push(work(nodes.client(number % 2).await, number < 2));
    }
    let mut done = join_all(workers).await.concat();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(1..=JOBS));
    assert_eq!(lines(&holder, NEXT).await, [["0"]]);
}
