//! A damaged write-ahead log stops the start. `cnosdb repair` tells what is affected, and lets the server start with the
//! rest.

use std::path::Path;
use std::process::{Command, Output};

use tests::{Server, binary, flips};

use crate::nodes::lines;
use crate::writers::connect;

/// Flips a bit of a text in the log.
fn damage(data: &Path, text: &str) {
    for path in flips::files(&data.join("wal")) {
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(text.len()).position(|part| part == text.as_bytes()) {
            bytes[at] ^= 1;
            return std::fs::write(&path, bytes).unwrap();
        }
    }
    panic!("{text} is not in the log");
}

fn cnosdb(arguments: &[&str], data: &Path) -> (bool, String) {
    let mut program = Command::new(binary("cnosdb"));
    let Output { status, stdout, stderr } = program.args(arguments).arg(data).output().unwrap();
    (status.success(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_a_damaged_log_starts_with_the_rest() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    // Small segments, which are read several times here.
    let settings = data.join("settings.toml");
    std::fs::write(&settings, "[storage]\nwal_segment_bytes = 1048576\n").unwrap();
    let envs = [("CNOSDB_CONFIG", settings.to_str().unwrap())];
    let server = Server::start_with(data, &envs);
    let client = connect(server.port).await.unwrap();
    let insert = |database: &str, value: i64, host: &str| {
        format!("INSERT INTO {database}.m (time, h, v) VALUES ({value}, '{host}', {value})")
    };
    for database in ["whole", "hurt"] {
        lines(&client, &format!("CREATE DATABASE {database}")).await;
        lines(&client, &format!("CREATE TABLE {database}.m (v BIGINT, TAGS(h))")).await;
        lines(&client, &insert(database, 1, "first")).await;
    }
    for (database, value, host) in
        [("hurt", 2, "needle"), ("whole", 2, "then"), ("hurt", 3, "then"), ("whole", 3, "last")]
    {
        lines(&client, &insert(database, value, host)).await;
    }
    server.kill();

    let (_, report) = cnosdb(&["inspect", "report", "--format", "csv"], data);
    let in_log = |line: &str| line.split(',').nth(8).is_some_and(|rows| rows == "3");
    assert_eq!(report.lines().filter(|line| in_log(line)).count(), 2, "{report}");

    damage(data, "needle");
    let start = ["run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--data-dir"];
    let (started, said) = cnosdb(&start, data);
    assert!(
        !started && said.contains(".wal") && said.contains("cnosdb repair --dry-run"),
        "{said}"
    );
    let (whole, said) = cnosdb(&["inspect", "verify"], data);
    assert!(!whole && said.contains(".wal"), "{said}");
    let (whole, said) = cnosdb(&["repair", "--dry-run"], data);
    assert!(!whole && said.contains("database \"hurt\"") && said.contains("--cut-log"), "{said}");
    assert!(!said.contains("database \"whole\""), "{said}");
    let (done, said) = cnosdb(&["repair", "--cut-log"], data);
    assert!(done && data.join("quarantine/damaged_wal").is_dir(), "{said}");

    for rows in 3..5 {
        let server = Server::start_with(data, &envs);
        let client = connect(server.port).await.unwrap();
        let count = "SELECT count(*), max(v) FROM whole.m";
        assert_eq!(lines(&client, count).await, [[rows.to_string(), rows.to_string()]]);
        let hurt = lines(&client, "SELECT h FROM hurt.m ORDER BY time LIMIT 1").await;
        assert_eq!(hurt, [["first"]]);
        lines(&client, &insert("whole", rows + 1, "new")).await;
        lines(&client, &insert("hurt", rows + 1, "new")).await;
        server.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_reads_the_catalog() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = connect(server.port).await.unwrap();
    lines(&client, "CREATE TABLE a (v BIGINT) USING series").await;
    server.kill();
    let (whole, said) = cnosdb(&["inspect", "verify"], folder.path());
    assert!(whole, "{said}");
    let files = flips::files(&folder.path().join("meta"));
    let log = files.iter().rfind(|file| {
        let is_log = file.extension().is_some_and(|extension| extension == "log");
        is_log && file.metadata().unwrap().len() > 1_000
    });
    let log = log.expect("the catalog has a log");
    let mut bytes = std::fs::read(log).unwrap();
    bytes[500] ^= 1;
    std::fs::write(log, bytes).unwrap();
    let (whole, said) = cnosdb(&["inspect", "verify"], folder.path());
    assert!(!whole && said.contains("meta/"), "{said}");
}
