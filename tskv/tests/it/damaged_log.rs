//! A log that is made of what can be read of a damaged one.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::VnodeId;
use tskv::disk::{Disk, SimDisk, read_file};
use tskv::wal::{Completion, ReadableLog, VnodeLog, Wal, WalConfig, WalWriter};

const FOLDER: &str = "wal";
const ENTRIES: u64 = 8;

fn open(disk: &SimDisk, folder: &str) -> tskv::Result<Arc<Wal>> {
    let config =
        WalConfig { segment_bytes: 4_096, writer: WalWriter::Caller, ..WalConfig::default() };
    Ok(Wal::open(Arc::new(disk.clone()), Path::new(folder), &config)?)
}

fn entry(index: u64) -> Bytes {
    format!("entry {index}").into()
}

fn entries(log: &VnodeLog) -> Vec<Bytes> {
    log.read(0, u64::MAX, usize::MAX).unwrap()
}

/// A log of two vnodes, which take turns.
async fn log_of_two(vnodes: [VnodeId; 2]) -> SimDisk {
    let disk = SimDisk::default();
    let wal = open(&disk, FOLDER).unwrap();
    for index in 0..ENTRIES {
        for vnode in vnodes {
            let done: Completion = Box::new(|outcome| outcome.unwrap());
            wal.log(vnode).append(vec![(index, entry(index))], done).await;
        }
    }
    wal.close().await;
    disk
}

#[tokio::test]
async fn it_has_all_entries_in_front_of_the_damage_and_all_of_other_vnodes() {
    let vnodes = [VnodeId(1), VnodeId(2)];
    let disk = log_of_two(vnodes).await;
    let path = Path::new(FOLDER).join("0000000000000001.wal");
    let whole = read_file(&disk, &path).unwrap();
    let used = whole.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let mut damaged = 0;
    for at in 0..used {
        let hurt = disk.state().crash(0);
        assert!(hurt.flip(&path, at, 0x10));
        if open(&hurt, FOLDER).is_ok() {
            continue;
        }
        damaged += 1;
        let log = ReadableLog::read(&hurt, Path::new(FOLDER)).unwrap();
        assert!(log.damages().iter().all(|damage| damage.path == path), "byte {at}");
        let lost = log.lost(|_| None);
        assert!(lost.len() == 1 || log.may_lack_more(|_| None), "byte {at}: {lost:?}");
        let shared: Arc<dyn Disk> = Arc::new(hurt.clone());
        log.write_to(&shared, Path::new("repaired"), |_| None).await.unwrap();
        let repaired = open(&hurt, "repaired").unwrap();
        let left = vnodes.map(|vnode| entries(&repaired.log(vnode)));
        for entries in &left {
            let expected = (0..entries.len() as u64).map(entry);
            assert!(entries.iter().cloned().eq(expected), "byte {at}: {entries:?}");
        }
        let is_whole = |entries: &Vec<Bytes>| entries.len() as u64 == ENTRIES;
        assert!(left.iter().any(is_whole), "byte {at}: {left:?}");
        for one in lost {
            assert_eq!(left[one.vnode.0 as usize - 1].len() as u64, one.from, "byte {at}");
        }
    }
    assert!(damaged > used / 2, "{damaged} of {used} bytes matter");
}
