//! A server whose data directory has one flipped bit does not start, or answers rightly or with an error.
//!
//! `CNOSDB_SERVER_FLIPS` sets how many, `CNOSDB_FLIPS_SEED` which (docs/contribute/testing.md). `cluster/tests/it/flips.rs` does
//! the same in one process, with many more.

use std::path::Path;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tests::{Server, flips};
use tokio_postgres::{Client, SimpleQueryMessage};

/// A damaged server has so long to start, or to end, and to answer.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The status of a Rust program that panicked.
const PANICKED: i32 = 101;

const DEFINITIONS: [&str; 12] = [
    "CREATE DATABASE plant WITH TTL '40000d' SHARD 2",
    "CREATE TABLE plant.machine (v DOUBLE, n BIGINT, s STRING, TAGS(site, unit))",
    "CREATE TABLE plant.logs (time TIMESTAMPTZ, line TEXT, n BIGINT) USING series",
    "INSERT INTO plant.machine (time, site, unit, v, n, s) SELECT n * 1e6, 's' || n % 3, 'u' || n % 40, n / 4.0, n, \
     'text ' || n % 99 FROM generate_series(1, 30000) AS g(n)",
    "INSERT INTO plant.logs SELECT to_timestamp(n / 3), 'line ' || n, n FROM generate_series(1, 3000) AS g(n)",
    "COMPACT DATABASE plant",
    "DELETE FROM plant.machine WHERE unit = 'u7'",
    "UPDATE plant.machine SET v = -1 WHERE n % 500 = 0",
    "CREATE VIEW plant.sites AS SELECT site, count(*) AS c, sum(n) AS n FROM plant.machine GROUP BY site",
    "CREATE USER ann WITH password = 'correct-horse-1'",
    "COMPACT DATABASE plant",
    "INSERT INTO plant.machine (time, site, unit, n) SELECT n * 1000000, 's9', 'new', n FROM generate_series(1, 500) AS g(n)",
];

const QUESTIONS: [&str; 7] = [
    "SELECT unit, count(*), sum(v), sum(n), min(s), max(time) FROM plant.machine GROUP BY unit ORDER BY unit",
    "SELECT * FROM plant.machine WHERE n % 97 = 0 ORDER BY n, unit",
    "SELECT count(*), sum(n), min(line) FROM plant.logs",
    "SELECT * FROM plant.sites ORDER BY site",
    "SELECT DISTINCT ON (unit) unit, n FROM plant.machine ORDER BY unit, time DESC",
    "SHOW DATABASES",
    "SHOW DDL",
];

/// Returns the rows of an answer, or the code of the error.
async fn answer(client: &Client, question: &str) -> Result<Vec<Vec<Option<String>>>, String> {
    let answer = client.simple_query(question).await;
    let answer = answer.map_err(|error| error.code().map_or("", |code| code.code()).to_owned())?;
    let rows = answer.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => {
            Some((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect())
        }
        _ => None,
    });
    Ok(rows.collect())
}

async fn ask(server: &Server) -> Vec<Result<Vec<Vec<Option<String>>>, String>> {
    let Ok(client) = crate::writers::connect(server.port).await else {
        return QUESTIONS.iter().map(|_| Err("nobody is let in".to_owned())).collect();
    };
    let mut answers = Vec::new();
    for question in QUESTIONS {
        answers.push(answer(&client, question).await);
    }
    answers
}

/// Starts a server on a damaged folder, and returns what it answers; `None` where it says that it cannot.
async fn answers_of(
    folder: &Path,
    what: &str,
) -> Option<Vec<Result<Vec<Vec<Option<String>>>, String>>> {
    let folder = folder.to_path_buf();
    let started = tokio::task::spawn_blocking(move || Server::start_or_end(&folder)).await.unwrap();
    match started {
        Ok(server) => Some(ask(&server).await),
        Err(status) => {
            let code = status.code().unwrap_or(PANICKED);
            assert_ne!(code, PANICKED, "{what}: {status}");
            None
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_a_flipped_bit_answers_rightly_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = crate::writers::connect(server.port).await.unwrap();
    for definition in DEFINITIONS {
        client.batch_execute(definition).await.unwrap();
    }
    let told = ask(&server).await;
    assert!(
        told.iter().all(|answer| answer.as_ref().is_ok_and(|rows| !rows.is_empty())),
        "{told:?}"
    );
    assert!(server.stop());
    let number = |name: &str, usual: u64| {
        std::env::var(name).ok().and_then(|number| number.parse().ok()).unwrap_or(usual)
    };
    let seed = number("CNOSDB_FLIPS_SEED", 1);
    let mut random = StdRng::seed_from_u64(seed);
    let (mut refused, mut failed) = (0, 0);
    for flip in 0..number("CNOSDB_SERVER_FLIPS", 20) {
        let hurt = tempfile::tempdir().unwrap();
        flips::copy(folder.path(), hurt.path());
        let what = flips::flip(hurt.path(), |below| random.random_range(0..below));
        let what = format!("flip {flip} of seed {seed}: {what}");
        let answers = tokio::time::timeout(TIMEOUT, answers_of(hurt.path(), &what)).await;
        let Some(answers) = answers.unwrap_or_else(|_| panic!("{what}: a hang")) else {
            refused += 1;
            continue;
        };
        for ((answer, told), question) in answers.iter().zip(&told).zip(QUESTIONS) {
            match answer {
                Ok(_) => assert!(answer == told, "{what}: {question}: {answer:?}"),
                // A panic, or what nobody thought of.
                Err(code) => assert_ne!(code, "XX000", "{what}: {question}"),
            }
        }
        failed += u32::from(answers.iter().any(Result::is_err));
    }
    println!("{refused} did not start, {failed} answered with errors");
}
