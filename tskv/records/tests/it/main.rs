//! Records in memory and in files: their order, their release, damage, and the marks of new rows.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

use std::path::Path;

use bytes::Bytes;
use disk::error::Error;
use disk::{Disk, SimDisk, write_new_file};
use model::wire::Reader;
use records::{
    LogSwitch, NewRows, Record, RecordFile, RecordLog, decode_block, decode_marks, encode_block,
    read_all,
};

const FIXTURE: &[u8] = include_bytes!("../fixtures/two.changes");

fn disk() -> SimDisk {
    let disk = SimDisk::default();
    disk.make_folders(Path::new("vnode/tsm")).unwrap();
    disk
}

fn read(bytes: &[u8]) -> Result<Vec<Record>, Error> {
    let (disk, path, mut records) = (disk(), Path::new("vnode/tsm/file"), Vec::new());
    write_new_file(&disk, path, bytes).unwrap();
    read_all(&disk, path, |record| records.push(record)).map(|()| records)
}

#[test]
fn a_file_of_version_1_is_read_and_any_flipped_bit_or_lost_end_is_refused() {
    let first =
        Record { number: 1, index: 7, commit: 0, command: "one".into(), notes: vec![1].into() };
    let second =
        Record { number: 2, index: 8, commit: 9, command: "two".into(), notes: Bytes::new() };
    assert_eq!(read(FIXTURE).unwrap(), [first, second]);
    for bit in 0..FIXTURE.len() * 8 {
        let mut flipped = FIXTURE.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(matches!(read(&flipped), Err(Error::Corrupt { .. })), "bit {bit}");
        assert!(matches!(read(&FIXTURE[..bit / 8]), Err(Error::Corrupt { .. })), "bit {bit}");
    }
}

#[test]
fn records_are_found_in_blocks_files_and_memory_until_they_are_released() {
    let (disk, folder, mut log) = (disk(), Path::new("vnode"), RecordLog::default());
    log.set_switch(LogSwitch { epoch: 2, is_on: true, is_read_only: false });
    log.set_switch(LogSwitch { epoch: 1, is_on: false, is_read_only: false });
    assert!(log.switch().is_on);
    let mut summary = None;
    for number in 1..=25 {
        log.push(number, number, vec![0; 200_000].into(), Bytes::new());
        if [10, 20].contains(&number) {
            let (mut flushed, records) = log.unflushed().unwrap();
            flushed.files.push(RecordFile::write(&disk, folder, number, &records).unwrap());
            log.follow(Some(summary.insert(flushed)), 0);
        }
    }
    let next = |log: &RecordLog, after| {
        let records = log.after(after).unwrap().read_after(&disk, folder, after).unwrap();
        records.first().map(|record| record.number)
    };
    for after in 0..25 {
        assert_eq!(next(&log, after), Some(after + 1));
        assert_eq!(log.bounds(after).1.first_later(&disk, folder, after).unwrap(), Some(after + 1));
    }
    assert!(log.after(25).is_none());
    assert_eq!(summary.as_mut().unwrap().release(19), [10]);
    log.follow(summary.as_ref(), 19);
    assert_eq!((next(&log, 9), next(&log, 10)), (None, Some(11)));
    summary.as_mut().unwrap().release(25);
    log.follow(summary.as_ref(), 25);
    assert_eq!(
        (next(&log, 24), log.memory_bytes(), log.gauge().extent().releasable_at),
        (None, 0, None)
    );
}

#[test]
fn numbers_between_texts_survive_a_block_at_any_offset_and_shrink() {
    let times = (0..10_000_u64).flat_map(|n| ((1 << 60) + n * 1_000_000).to_le_bytes());
    for offset in 0..8 {
        let text = "some text".bytes().cycle().take(20_000 + offset);
        let command = text.clone().chain(times.clone()).chain(text).collect();
        let records = [Record { number: 1, index: 1, commit: 0, command, notes: Bytes::new() }];
        let block = encode_block(&records).unwrap();
        assert_eq!(decode_block(&block).unwrap(), records);
        assert!(block.len() < 20_000, "{} bytes", block.len());
    }
}

#[test]
fn a_row_is_new_only_in_a_later_microsecond_than_all_of_its_series() {
    let (mut rows, mut marks) =
        (NewRows::new(1_000, [((990, 999), 5_000)].into_iter()), Vec::new());
    rows.mark(&[999, 999, 999, 999, 0, 1_000], &[5_999, 6_000, 6_001, 4_000, -1, 0], &mut marks);
    assert_eq!(
        decode_marks(&mut Reader::new(&marks), 6).unwrap(),
        [false, true, false, false, true, true]
    );
}
