//! Damaged backups, and the backup that the first version of the format wrote.

use std::path::Path;

use backup::{Error, Progress};
use model::time::DAY_NS;

use crate::node::{TestNode, files_below, newest, sample, store_at};

const CPU: (&str, &str) = ("d", "cpu");

async fn backed_up(folder: &Path) -> TestNode {
    let node = TestNode::new().await;
    node.create("d", 2, &["cpu"]).await;
    node.write(CPU, &sample([0, DAY_NS].into_iter(), 0)).await;
    node.back_up(&store_at(folder).await, None).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn each_damaged_object_is_found_and_nothing_is_restored() {
    let folder = tempfile::tempdir().unwrap();
    let (node, store) = (backed_up(folder.path()).await, store_at(folder.path()).await);
    let (before, progress) = (node.state(), Progress::default());
    let objects = ["backups", "chunks"].map(|name| files_below(&folder.path().join(name))).concat();
    assert!(objects.len() >= 8);
    for path in objects {
        let bytes = std::fs::read(&path).unwrap();
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        let (shorter, longer) = (bytes[1..].to_vec(), [&bytes[..], b"\n"].concat());
        for damaged in [Some(flipped), Some(shorter), Some(longer), None] {
            let is_gone = damaged.is_none() && path.extension().is_some();
            match damaged {
                Some(damaged) => std::fs::write(&path, damaged).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            let errors = match newest(&store).await {
                Err(error) => vec![error],
                Ok(backup) => vec![
                    backup.verify(&progress).await.unwrap_err(),
                    node.restore(&backup, "d", "copy").await.unwrap_err(),
                    node.stage_table(&backup, CPU, ("d", "copy")).await.unwrap_err(),
                ],
            };
            let name = path.file_name().unwrap().to_str().unwrap();
            for error in errors {
                let is_named =
                    matches!(&error, Error::Damaged { reason, .. } if reason.contains(name));
                assert!(is_named || (is_gone && matches!(error, Error::NotFound(_))), "{error}");
            }
            assert_eq!(node.state().0, before.0);
        }
        std::fs::write(&path, bytes).unwrap();
    }
    node.restore(&newest(&store).await.unwrap(), "d", "copy").await.unwrap();
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_backup_replaces_lost_chunks_and_a_damaged_list_keeps_all() {
    let folder = tempfile::tempdir().unwrap();
    let (node, store) = (backed_up(folder.path()).await, store_at(folder.path()).await);
    let (chunks, progress) = (files_below(&folder.path().join("chunks")), Progress::default());
    for (at, chunk) in chunks.iter().enumerate() {
        if at % 2 == 0 { std::fs::remove_file(chunk) } else { std::fs::write(chunk, "cut") }
            .unwrap();
    }
    let second = node.back_up(&store, None).await;
    newest(&store).await.unwrap().verify(&progress).await.unwrap();
    std::fs::write(&files_below(&folder.path().join("backups"))[0], "{}").unwrap();
    let removed = backup::remove(&store, &second.name, &progress).await.unwrap();
    assert!(removed.freed_bytes == 0 && removed.kept_for.is_some());
    let first = backup::list_names(&store).await.unwrap().remove(0);
    backup::remove(&store, &first, &progress).await.unwrap();
    assert!(files_below(&folder.path().join("chunks")).is_empty());
    node.stop().await;
}

/// Package version 0.2.0 wrote it, as [`backed_up`] does.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_1_is_restored() {
    let backup = newest(&store_at(Path::new("tests/fixtures/format_1")).await).await.unwrap();
    let node = TestNode::new().await;
    node.restore_all(&backup).await.unwrap();
    node.restore(&backup, "d", "copy").await.unwrap();
    for table in [CPU, ("copy", "cpu")] {
        assert_eq!(node.rows(table).await, sample([0, DAY_NS].into_iter(), 0));
    }
    node.stop().await;
}
