//! A clock that is 800 days ahead removes and hides nothing until somebody says that it is right.
//!
//! The clock of a node is set by a library that it loads: ahead while the file `FLAG` is there.

use std::time::{Duration, Instant};

use tokio_postgres::Client;

use crate::nodes::{Nodes, assert_replicas_agree, lines};

const CLOCK: &str = "#define _GNU_SOURCE\n#include <stdlib.h>\n#include <sys/syscall.h>\n#include <time.h>\n\
    #include <unistd.h>\n\
    int clock_gettime(clockid_t clock, struct timespec *time) {\n\
    int failed = syscall(SYS_clock_gettime, clock, time);\n\
    if (!failed && clock == CLOCK_REALTIME && !access(getenv(\"FLAG\"), F_OK)) time->tv_sec += 800 * 86400L;\n\
    return failed; }\n";
/// Old things are looked for once a minute.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Makes a table of a year's rows, one a day.
async fn fill(client: &Client, replicas: u32) {
    let create =
        format!("CREATE DATABASE year WITH TTL '365d' VNODE_DURATION '50d' REPLICA {replicas}");
    for sql in [
        create.as_str(),
        "CREATE TABLE year.m (v BIGINT) USING series",
        "INSERT INTO year.m (time, v) SELECT now() - make_interval(days => n), n FROM generate_series(0, 363) AS g(n)",
    ] {
        lines(client, sql).await;
    }
}

async fn rows(client: &Client) -> String {
    lines(client, "SELECT count(*) FROM year.m").await[0][0].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_among_three_removes_nothing() {
    let nodes = Nodes::start_preloaded(3, CLOCK);
    let client = nodes.client(0).await;
    fill(&client, 3).await;
    // What leads the catalog removes what is old; it may be any of them.
    let wrong = 0;
    std::fs::write(nodes.flag(wrong), "").unwrap();
    lines(&client, "CREATE DATABASE soon").await;
    lines(&client, "DROP DATABASE soon AFTER '1s'").await;
    let waiting = "SELECT count(*) FROM information_schema.resource_status WHERE name = 'soon'";
    let deadline = Instant::now() + TIMEOUT;
    let mut polls = tokio::time::interval(Duration::from_secs(2));
    // What was really to go goes once old things were looked for.
    while lines(&client, waiting).await[0][0] != "0" {
        for node in 0..3 {
            assert_eq!(rows(&nodes.client(node).await).await, "364", "node {node}");
        }
        assert!(Instant::now() < deadline, "nothing is ever looked for");
        polls.tick().await;
    }
    assert_eq!(rows(&client).await, "364");
    assert_replicas_agree(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_wrong_clock_is_told_and_believed_once_it_is_confirmed() {
    let nodes = Nodes::start_preloaded(1, CLOCK);
    let client = nodes.client(0).await;
    fill(&client, 1).await;
    std::fs::write(nodes.flag(0), "").unwrap();
    let shown = "SHOW NODES";
    let deadline = Instant::now() + TIMEOUT;
    while !lines(&client, shown).await[0].iter().any(|column| column == "in doubt") {
        assert_eq!(rows(&client).await, "364");
        assert!(Instant::now() < deadline, "{:?}", lines(&client, shown).await);
        tests::before_next_poll().await;
    }
    assert_eq!(rows(&client).await, "364");
    lines(&client, "ALTER SYSTEM CONFIRM CLOCK").await;
    assert_eq!(rows(&client).await, "0");
}
