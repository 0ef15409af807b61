//! A damaged catalog stops the start; cut where the damage is, it opens with what was defined before, and the rows of
//! later tables are put aside, not deleted.

use std::path::Path;
use std::process::Command;

use tests::{Server, binary, flips};

use crate::nodes::lines;
use crate::writers::connect;

/// Damages the place in the catalog's log where a text stands.
fn damage(data: &Path, text: &str) {
    for file in flips::files(&data.join("meta")) {
        let mut bytes = std::fs::read(&file).unwrap();
        let found = bytes.windows(text.len()).position(|part| part == text.as_bytes());
        if let Some(at) = found.filter(|_| file.extension().is_some_and(|name| name == "log")) {
            bytes[at] ^= 1;
            std::fs::write(&file, bytes).unwrap();
            return;
        }
    }
    panic!("{text} is in no log of the catalog");
}

fn repair(data: &Path, option: &str) -> String {
    let mut program = Command::new(binary("cnosdb"));
    let done = program.args(["repair", option]).arg(data).output().unwrap();
    let said = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(done.status.success(), "{}", said(&done.stderr));
    said(&done.stdout)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_catalog_is_cut_and_rows_of_lost_tables_are_put_aside() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = connect(server.port).await.unwrap();
    for database in ["older", "newer"] {
        for sql in [
            format!("CREATE DATABASE {database}"),
            format!("CREATE TABLE {database}.m (v BIGINT) USING series"),
            format!(
                "INSERT INTO {database}.m (time, v) SELECT n, n FROM generate_series(1, 1000) AS g(n)"
            ),
            format!("COMPACT DATABASE {database}"),
            format!("INSERT INTO {database}.m (time, v) VALUES (1001, 1001)"),
        ] {
            lines(&client, &sql).await;
        }
    }
    server.kill();
    damage(folder.path(), "\"newer\"");
    let refused = Server::start_or_end(folder.path()).err().and_then(|status| status.code());
    assert_eq!(refused, Some(1), "a damaged catalog is not opened");
    repair(folder.path(), "--cut-catalog");
    let server = Server::start(folder.path());
    let client = connect(server.port).await.unwrap();
    let databases = lines(&client, "SHOW DATABASES").await.concat();
    assert!(databases.contains(&"older".to_owned()), "{databases:?}");
    assert!(!databases.contains(&"newer".to_owned()), "{databases:?}");
    assert_eq!(lines(&client, "SELECT count(*), sum(v) FROM older.m").await, [["1001", "501501"]]);
    // What is new gets no number that the lost ones had.
    for sql in ["CREATE DATABASE newest", "CREATE TABLE newest.m (v BIGINT) USING series"] {
        lines(&client, sql).await;
    }
    lines(&client, "INSERT INTO newest.m (time, v) VALUES (1, 1)").await;
    assert_eq!(lines(&client, "SELECT count(*) FROM newest.m").await, [["1"]]);
    assert!(server.stop());
    let aside = flips::files(&folder.path().join("quarantine"));
    let has =
        |ending: &str| aside.iter().any(|file| file.extension().is_some_and(|end| end == ending));
    assert!(has("tsm") && has("wal"), "{aside:?}");
    let said = repair(folder.path(), "--dry-run");
    assert!(said.contains("quarantine"), "{said}");
}
