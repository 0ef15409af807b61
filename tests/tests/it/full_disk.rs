//! A full disk: rows are refused, reads, deletes and compactions go on, and writes are taken again once there is space.
//!
//! The disk is a small tmpfs, which only root may mount. The tests are therefore ignored by default;
//! `scripts/test.sh` runs them where it can mount one.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use tests::Server;
use tokio_postgres::Client;

use crate::clients::check;

struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(megabytes: u32) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let size = format!("size={megabytes}m");
        let mut mount = Command::new("mount");
        let mount = mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(folder.path());
        check(&mount.output().unwrap());
        Self(folder)
    }

    /// Leaves about so many MiB free, without the memory that filling it would take.
    fn shrink_to_free(&self, megabytes: u64) {
        let used = Command::new("du").arg("-sk").arg(self.0.path()).output().unwrap().stdout;
        let used: u64 =
            String::from_utf8(used).unwrap().split('\t').next().unwrap().parse().unwrap();
        let options = format!("remount,size={}k", used + megabytes * 1_024);
        check(&Command::new("mount").args(["-o", &options]).arg(self.0.path()).output().unwrap());
    }

    /// Takes all space that is left.
    fn fill(&self) -> std::path::PathBuf {
        let path = self.0.path().join("others");
        let mut file = std::fs::File::options().create(true).append(true).open(&path).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(self.0.path()).status());
    }
}

async fn state_of(client: &Client, statement: &str) -> Option<String> {
    let failed = client.batch_execute(statement).await.err()?;
    Some(failed.code().map_or_else(|| failed.to_string(), |code| code.code().to_owned()))
}

/// Fills the disk until a statement is refused: a compaction that ends meanwhile makes room once more.
async fn refused_when_full(disk: &SmallDisk, client: &Client, statement: &str) -> String {
    loop {
        disk.fill();
        if let Some(state) = state_of(client, statement).await {
            return state;
        }
    }
}

async fn count(client: &Client) -> i64 {
    client.query_one("SELECT count(*) FROM m", &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a tmpfs, which needs root"]
async fn a_full_disk_refuses_rows_alone() {
    let disk = SmallDisk::mount(384);
    let data: &Path = &disk.0.path().join("data");
    let server = Server::start(data);
    let client = crate::writers::connect(server.port).await.unwrap();
    client.batch_execute("CREATE TABLE m (v DOUBLE, s STRING, TAGS(h))").await.unwrap();
    let mut written = 0;
    let refused = loop {
        let rows = format!(
            "INSERT INTO m (time, h, v, s) SELECT to_timestamp({written} + n), 'h' || n % 5, random(), \
             md5(random()::text) || md5(random()::text) FROM generate_series(1, 100000) AS g(n)"
        );
        match state_of(&client, &rows).await {
            None => written += 100_000,
            Some(state) => break state,
        }
    };
    assert!(["53100", "40003"].contains(&refused.as_str()), "{refused}");
    let there = count(&client).await;
    assert!(there >= written && written > 0, "{there} of {written}");
    // Deletes make room.
    assert_eq!(state_of(&client, "DELETE FROM m WHERE h <> 'h1'").await, None);
    assert_eq!(state_of(&client, "COMPACT DATABASE public").await, None);
    let left = count(&client).await;
    assert!(left > 0 && left < there / 2, "{left} of {there}");
    let insert = "INSERT INTO m (time, h, v) VALUES (1, 'x', 1)";
    while state_of(&client, insert).await.is_some() {}
    // Others take all that is left.
    let others = disk.fill();
    assert_eq!(refused_when_full(&disk, &client, insert).await, "53100");
    let create = "CREATE TABLE IF NOT EXISTS n (v DOUBLE) USING series";
    assert_eq!(refused_when_full(&disk, &client, create).await, "53100");
    assert_eq!(count(&client).await, left + 1);
    assert_eq!(state_of(&client, "DELETE FROM m WHERE h = 'x'").await, None);
    std::fs::remove_file(others).unwrap();
    while state_of(&client, insert).await.is_some() {}
    assert_eq!(count(&client).await, left + 1);
    assert!(server.stop());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a tmpfs, which needs root"]
async fn a_disk_of_128_mib_takes_rows() {
    let disk = SmallDisk::mount(128);
    let server = Server::start(&disk.0.path().join("data"));
    let client = crate::writers::connect(server.port).await.unwrap();
    client.batch_execute("CREATE TABLE m (v DOUBLE, s STRING, TAGS(h))").await.unwrap();
    let rows = "INSERT INTO m (time, h, v) SELECT to_timestamp(n), 'h' || n % 5, random() \
                FROM generate_series(1, 100000) AS g(n)";
    client.batch_execute(rows).await.unwrap();
    assert_eq!(count(&client).await, 100_000);
    assert!(server.stop());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a tmpfs, which needs root"]
async fn a_server_starts_on_a_disk_that_another_program_has_filled() {
    // Large enough for a reserve of 64 MiB. It takes only the memory of its files.
    let disk = SmallDisk::mount(6_400);
    let data: &Path = &disk.0.path().join("data");
    let server = Server::start(data);
    let client = crate::writers::connect(server.port).await.unwrap();
    let fill = "CREATE TABLE m (v DOUBLE) USING series; INSERT INTO m (time, v) VALUES (1, 1)";
    client.batch_execute(fill).await.unwrap();
    while !data.join("reserve").try_exists().unwrap() {
        assert_eq!(count(&client).await, 1);
    }
    assert!(server.stop());
    disk.shrink_to_free(2);
    let server = Server::start(data);
    let client = crate::writers::connect(server.port).await.unwrap();
    assert_eq!(count(&client).await, 1);
    assert_eq!(state_of(&client, "DROP TABLE m").await, None);
    assert!(server.stop());
}

#[test]
#[ignore = "mounts a tmpfs, which needs root"]
fn a_disk_that_one_bucket_has_filled_is_relieved() {
    crate::guarantees::run_script("space.py", &["FullDisk"]);
}

#[test]
#[ignore = "mounts a tmpfs, which needs root"]
fn a_cluster_writes_on_while_the_disk_of_its_leader_is_full() {
    crate::clients::unittest("health/sick_nodes.py", &["FullDisk"]);
}
