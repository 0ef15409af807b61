//! The files of InfluxDB. The fixture was written by InfluxDB 1.6.7, and `values.jsonl.gz` is what its queries
//! answered: see tests/clients/influx_folder.py.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array, StringArray};
use arrow::datatypes::{DataType, Float64Type};
use arrow::util::display::array_value_to_string;
use intake::Result;
use intake::encoding::Encoding;
use intake::influx::{
    Buckets, File, Joiner, LeftOut, LineWriter, Remarks, TableRows, TextEvent, TextReader,
    read_meta, read_shard, shards,
};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const FIXTURE: &str = "tests/data/influxdb";
const SHARD: &str = "telegraf/autogen/1/";

type Files = BTreeMap<String, Vec<u8>>;
/// Values by measurement, tags, field and time.
type Values = BTreeMap<(String, Vec<(String, String)>, String, i64), String>;

#[derive(Debug, Default)]
struct Loaded {
    groups: Vec<Vec<TableRows>>,
    remarks: Remarks,
    events: Vec<TextEvent>,
}

impl Loaded {
    fn batches(&self) -> impl Iterator<Item = &TableRows> {
        self.groups.iter().flatten()
    }

    /// Returns what a table holds once the batches are stored.
    fn values(&self) -> Values {
        let mut values = Values::new();
        for batch in self.batches() {
            for (row, (time, series)) in batch.times.iter().zip(&batch.row_series).enumerate() {
                for (name, column) in &batch.fields {
                    let tags = batch.series[*series as usize].clone();
                    values.insert(
                        (batch.table.clone(), tags, name.clone(), *time),
                        shown(column, row),
                    );
                }
            }
        }
        values
    }
}

fn shown(column: &ArrayRef, row: usize) -> String {
    let text = array_value_to_string(column, row).unwrap();
    match column.data_type() {
        DataType::Float64 => {
            format!("float {:016x}", column.as_primitive::<Float64Type>().value(row).to_bits())
        }
        DataType::Int64 => format!("integer {text}"),
        DataType::UInt64 => format!("unsigned {text}"),
        DataType::Boolean => format!("boolean {text}"),
        _ => format!("string {text}"),
    }
}

fn fixture(place: &str) -> Files {
    let (mut files, mut folders) = (Files::new(), vec![Path::new(FIXTURE).to_owned()]);
    while let Some(folder) = folders.pop() {
        for path in folder.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.to_str().unwrap().contains(place) {
                files.insert(path.to_str().unwrap().to_owned(), std::fs::read(&path).unwrap());
            }
        }
    }
    files
}

fn expected(database: &str, policy: &str) -> Values {
    type Line = (String, String, String, Vec<(String, String)>, String, i64, String);
    let (packed, mut text) = (fixture("values.jsonl").into_values().next().unwrap(), String::new());
    flate2::read::GzDecoder::new(packed.as_slice()).read_to_string(&mut text).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Line>(line).unwrap());
    let lines = lines.filter(|line| line.0 == database && line.1 == policy);
    lines
        .map(|(_, _, table, tags, field, time, value)| ((table, tags, field, time), value))
        .collect()
}

fn listed(files: &Files) -> Vec<File> {
    let file = |(path, bytes): (&String, &Vec<u8>)| File {
        path: path.clone(),
        size_bytes: bytes.len() as u64,
    };
    files.iter().map(file).collect()
}

fn bytes_of(files: &Files, file: &File, range: Range<u64>) -> Result<Vec<u8>> {
    Ok(files[&file.path][range.start as usize..range.end as usize].to_vec())
}

fn load(read: impl FnOnce(&mut Joiner<'_>) -> Result<Vec<TextEvent>>) -> Result<Loaded> {
    let mut groups = Vec::new();
    let mut hand_over = |group| {
        groups.push(group);
        Ok(())
    };
    let mut joiner = Joiner::new(&mut hand_over);
    let events = read(&mut joiner)?;
    joiner.flush()?;
    let remarks = joiner.remarks;
    Ok(Loaded { groups, remarks, events })
}

fn load_files(files: &Files) -> Result<Loaded> {
    load(|joiner| {
        for shard in shards(listed(files))? {
            read_shard(&|file, range| bytes_of(files, file, range), &shard, joiner)?;
        }
        Ok(Vec::new())
    })
}

fn load_text(text: &[u8], piece_bytes: usize) -> Result<Loaded> {
    load(|joiner| {
        let (mut reader, mut events) = (TextReader::new(Encoding::Utf8, 1), Vec::new());
        for piece in text.chunks(piece_bytes).map(Some).chain([None]) {
            match piece {
                Some(piece) => reader.input.feed(piece)?,
                None => reader.input.end()?,
            }
            while let Some(event) = reader.read(joiner)? {
                events.push(event);
            }
        }
        Ok(events)
    })
}

fn as_lines(loaded: &Loaded) -> Result<String> {
    let mut text = String::new();
    for batch in loaded.batches() {
        let (names, fields): (Vec<&str>, Vec<ArrayRef>) =
            batch.fields.iter().map(|(name, values)| (name.as_str(), Arc::clone(values))).unzip();
        for (row, series) in batch.row_series.iter().enumerate() {
            let tag = |value: &String| Arc::new(StringArray::from(vec![value.clone()])) as ArrayRef;
            let tags = batch.series[*series as usize].iter();
            let (keys, tags): (Vec<&str>, Vec<_>) =
                tags.map(|one| (one.0.as_str(), tag(&one.1))).unzip();
            let fields: Vec<_> = fields.iter().map(|values| values.slice(row, 1)).collect();
            let columns = (&batch.times[row..=row], &tags[..], &fields[..]);
            LineWriter::new(&batch.table, &keys, &names)?.write(
                columns,
                &mut text,
                &mut LeftOut::default(),
            )?;
        }
    }
    Ok(text)
}

/// Returns a block of integers whose times and values both rise in equal steps.
fn block(type_code: u8, (start, step, count): (i64, u8, u8), value: u64) -> Vec<u8> {
    let zigzag = (value << 1) ^ (value.cast_signed() >> 63).cast_unsigned();
    let times = [&[0x20][..], &start.to_be_bytes(), &[step, count]].concat();
    let values = [&[0x20][..], &zigzag.to_be_bytes(), &[2, count - 1]].concat();
    let body = [&[type_code, times.len() as u8][..], &times, &values].concat();
    [&crc32fast::hash(&body).to_be_bytes()[..], &body].concat()
}

/// The first and last time of a block, and its bytes.
type Block = (i64, i64, Vec<u8>);

fn tsm(entries: &BTreeMap<String, Vec<Block>>) -> Vec<u8> {
    let (mut bytes, mut index) = (vec![0x16, 0xd1, 0x16, 0xd1, 1], Vec::new());
    for (key, blocks) in entries {
        index.extend((key.len() as u16).to_be_bytes().iter().chain(key.as_bytes()));
        index.push(blocks[0].2[4]);
        index.extend((blocks.len() as u16).to_be_bytes());
        for (min, max, block) in blocks {
            index.extend([*min, *max, bytes.len() as i64].iter().flat_map(|one| one.to_be_bytes()));
            index.extend((block.len() as u32).to_be_bytes());
            bytes.extend(block);
        }
    }
    let start = bytes.len() as u64;
    [bytes, index, start.to_be_bytes().to_vec()].concat()
}

fn damage(rng: &mut StdRng, bytes: &mut Vec<u8>) {
    let at = rng.random_range(0..bytes.len());
    match rng.random_range(0..8) {
        0 => bytes.truncate(at),
        1 => drop(bytes.remove(at)),
        2 => bytes[at] = 0xff,
        3 => bytes[at] = b"\\\",= \n#"[rng.random_range(0..7)],
        _ => bytes[at] ^= 1 << rng.random_range(0..8),
    }
}

#[test]
fn a_folder_gives_the_values_that_influxdb_answers() {
    for (database, policy) in [
        ("telegraf", "autogen"),
        ("telegraf", "week"),
        ("telegraf", "long term"),
        ("other", "month"),
    ] {
        let (files, expected) =
            (fixture(&format!("/{database}/{policy}/")), expected(database, policy));
        assert!(!expected.is_empty());
        assert!(load_files(&files).unwrap().values() == expected, "{database}/{policy}");
    }
}

#[test]
fn the_fields_of_a_row_come_together_and_no_batch_has_a_null() {
    let mut files = fixture(SHARD);
    files.retain(|path, _| path.ends_with("1-000000001.tsm"));
    let loaded = load_files(&files).unwrap();
    let cpu = loaded.batches().filter(|batch| batch.table == "cpu");
    assert_eq!(cpu.map(|batch| batch.times.len()).sum::<usize>(), 2 * 1_200);
    assert!(loaded.batches().flat_map(|one| &one.fields).all(|one| one.1.null_count() == 0));
}

#[test]
fn meta_db_gives_policies_with_their_durations_and_shards() {
    let files = fixture("meta.db");
    let databases =
        read_meta(&|file, range| bytes_of(&files, file, range), &listed(&files)[0]).unwrap();
    let policies = databases[0].policies.iter();
    let policies: Vec<_> = policies
        .map(|one| (one.name.as_str(), one.duration_ns / 3_600_000_000_000, one.shards.len()))
        .collect();
    assert_eq!(
        policies,
        [("autogen", 0, 5), ("week", 168, 2), ("long term", 0, 2), ("empty", 2, 0)]
    );
    assert_eq!(
        (databases[1].name.as_str(), databases[1].default_policy.as_str()),
        ("other", "month")
    );
    assert!(
        databases[1].continuous_queries[0].starts_with("CREATE CONTINUOUS QUERY daily ON other")
    );
}

#[test]
fn overlapping_blocks_of_many_files_merge_as_a_map_does() {
    for seed in 0..30 {
        let (mut rng, mut files, mut expected) =
            (StdRng::seed_from_u64(seed), Files::new(), Values::new());
        for file in 1..rng.random_range(2..6) {
            let (mut entries, mut tombstones) = (BTreeMap::new(), vec![0, 0, 0x15, 2]);
            for field in 0..rng.random_range(1..9) {
                let (key, mut blocks) = (format!("m#!~#f{field}"), Vec::new());
                let (mut start, from) = (rng.random_range(0..3_000), rng.random_range(0..9_000));
                let deleted = from..=from + rng.random_range(0..900_i64);
                tombstones.extend((key.len() as u32).to_be_bytes().iter().chain(key.as_bytes()));
                tombstones.extend(
                    [deleted.start(), deleted.end()].iter().flat_map(|one| one.to_be_bytes()),
                );
                for _ in 0..rng.random_range(1..70) {
                    let (step, count) = (rng.random_range(1..4_u8), rng.random_range(60..128_u8));
                    let first = u64::MAX - u64::from(rng.random::<u32>()) - 128;
                    let times = (0..count)
                        .map(|at| (start + i64::from(at) * i64::from(step), first + u64::from(at)));
                    for (time, value) in times.filter(|(time, _)| !deleted.contains(time)) {
                        expected.insert(
                            ("m".to_owned(), vec![], format!("f{field}"), time),
                            format!("unsigned {value}"),
                        );
                    }
                    let end = start + i64::from(count - 1) * i64::from(step);
                    blocks.push((start, end, block(4, (start, step, count), first)));
                    start = end + rng.random_range(-5..20);
                }
                entries.insert(key, blocks);
            }
            files.insert(format!("d/p/1/{}-1.tsm", file * 4), tsm(&entries));
            files.insert(format!("d/p/1/{}-1.tombstone", file * 4), tombstones);
        }
        assert!(load_files(&files).unwrap().values() == expected, "seed {seed}");
    }
}

#[test]
fn a_long_series_is_read_and_handed_over_in_small_pieces() {
    let blocks = || {
        (0..30_000).map(|at| (at * 100, at * 100 + 99, block(1, (at * 100, 1, 100), 0))).collect()
    };
    let entries =
        BTreeMap::from([("m#!~#a".to_owned(), blocks()), ("m#!~#b".to_owned(), blocks())]);
    let files = Files::from([("d/p/1/1-1.tsm".to_owned(), tsm(&entries))]);
    let (longest_read, mut rows) = (Cell::new(0), Vec::new());
    let source = |file: &File, range: Range<u64>| {
        longest_read.set(longest_read.get().max(range.end - range.start));
        bytes_of(&files, file, range)
    };
    let mut hand_over = |group: Vec<TableRows>| {
        rows.push(group.iter().map(|batch| batch.times.len()).sum::<usize>());
        Ok(())
    };
    read_shard(&source, &shards(listed(&files)).unwrap()[0], &mut Joiner::new(&mut hand_over))
        .unwrap();
    assert_eq!(rows.iter().sum::<usize>(), 3_000_000);
    assert!(rows.iter().all(|rows| *rows < 200_000) && longest_read.get() <= 1 << 20);
}

#[test]
fn a_log_that_ends_within_an_entry_is_read_up_to_it_and_reported() {
    let whole = load_files(&fixture(SHARD)).unwrap().values();
    for tail in [&[1, 0, 0][..], &[1, 0, 0, 0, 9, 7], &[0; 100]] {
        let mut files = fixture(SHARD);
        let (path, bytes) = files.iter_mut().rfind(|(path, _)| path.ends_with(".wal")).unwrap();
        let place = (path.clone(), bytes.len() as u64);
        bytes.extend(tail);
        let loaded = load_files(&files).unwrap();
        assert!(loaded.values() == whole);
        assert_eq!(loaded.remarks.torn_tails, [place]);
    }
}

#[test]
fn damaged_files_never_panic_and_errors_name_file_and_offset() {
    let (whole, mut rng) = (fixture(SHARD), StdRng::seed_from_u64(7));
    for path in whole.keys() {
        let mut errors = 0;
        for _ in 0..150 {
            let mut files = whole.clone();
            damage(&mut rng, files.get_mut(path).unwrap());
            let Err(error) = load_files(&files) else { continue };
            assert!(error.message.starts_with(&format!("file \"{path}\", offset ")), "{error}");
            errors += 1;
        }
        assert!(errors > 30, "{path}: {errors}");
    }
    let whole = fixture("meta.db");
    for _ in 0..2_000 {
        let mut files = whole.clone();
        files.values_mut().for_each(|bytes| damage(&mut rng, bytes));
        if let Err(error) =
            read_meta(&|file, range| bytes_of(&files, file, range), &listed(&files)[0])
        {
            assert!(error.message.contains("meta.db\", offset "), "{error}");
        }
    }
}

#[test]
fn damaged_blocks_with_a_right_checksum_never_panic() {
    let file = fixture(SHARD).into_iter().find(|one| one.0.ends_with("1-000000001.tsm")).unwrap().1;
    let number = |at: usize, len: usize| {
        file[at..at + len].iter().fold(0, |sum, byte| sum << 8 | *byte as usize)
    };
    let (mut at, mut rng, mut errors) = (number(file.len() - 8, 8), StdRng::seed_from_u64(3), 0);
    while at < file.len() - 8 {
        at += 2 + number(at, 2) + 3;
        let (start, len) = (number(at + 16, 8), number(at + 24, 4));
        at += number(at - 2, 2) * 28;
        for _ in 0..200 {
            let mut body = file[start + 5..start + len].to_vec();
            damage(&mut rng, &mut body);
            body.insert(0, file[start + 4]);
            let block = [&crc32fast::hash(&body).to_be_bytes()[..], &body].concat();
            let entries =
                BTreeMap::from([("m#!~#f".to_owned(), vec![(i64::MIN, i64::MAX, block)])]);
            let files = Files::from([("d/p/1/1-1.tsm".to_owned(), tsm(&entries))]);
            errors += usize::from(load_files(&files).is_err());
        }
    }
    assert!(errors > 1_000, "{errors}");
}

#[test]
fn rows_written_as_lines_are_read_back_the_same_from_pieces_of_any_size() {
    let loaded = load_files(&fixture("/telegraf/autogen/")).unwrap();
    let text = as_lines(&loaded).unwrap();
    for piece_bytes in [1, 7, 4_096, usize::MAX] {
        let read = load_text(text.as_bytes(), piece_bytes).unwrap();
        assert!(read.values() == expected("telegraf", "autogen"), "{piece_bytes}");
    }
}

const EXPORT: &str = "# INFLUXDB EXPORT: 1677-09-21T00:12:43Z - 2262-04-11T23:47:16Z
# DDL
CREATE DATABASE d WITH NAME autogen
# DML
# CONTEXT-DATABASE:d
# CONTEXT-RETENTION-POLICY:autogen
# writing tsm data
m,a=1,b=2 f=1e+06 1
m,a=1,b=2 f=2 2
m,a=1,b=2 s=\"x
# DDL
\\\"\" 1
m,a=1,b=2 s=\"\" 2
m,a=1,b=2 u=18446744073709551615u 1
m,a=1,b=2 u=0u 2
# writing wal data
m,b=2,a=1 f=3 2
";

#[test]
fn an_export_gives_its_headers_and_rows_joined_by_time() {
    let windows =
        format!("\u{feff}{}", EXPORT.replace('\n', "\r\n").replace("x\r\n# DDL\r\n", "x\n# DDL\n"));
    for (text, piece_bytes) in [(EXPORT, 1), (EXPORT, 1_000), (&windows, 3)] {
        let loaded = load_text(text.as_bytes(), piece_bytes).unwrap();
        let headers = [
            TextEvent::Definition("CREATE DATABASE d WITH NAME autogen".to_owned()),
            TextEvent::Database("d".to_owned()),
            TextEvent::Policy("autogen".to_owned()),
        ];
        assert_eq!(loaded.events, headers);
        assert_eq!(loaded.batches().map(|batch| &batch.times[..]).collect::<Vec<_>>(), [[1, 2]]);
        let values: Vec<String> = loaded.values().into_values().collect();
        let floats = ["float 412e848000000000", "float 4008000000000000"];
        let others =
            ["string x\n# DDL\n\"", "string ", "unsigned 18446744073709551615", "unsigned 0"];
        assert_eq!(values, [&floats[..], &others].concat());
    }
}

#[test]
fn invalid_lines_are_refused_with_their_number() {
    for (line, reason) in [
        ("m", "no fields"),
        ("m f=1", "no timestamp"),
        ("m f=1 1.5", "whole number"),
        ("m f=NaN 1", "neither a number"),
        ("m f=9223372036854775808i 1", "neither a number"),
        ("m f=1,5 1", "no name or no value"),
        ("m,a f=1 1", "a tag has no"),
        ("m,a=1,a=2 f=1 1", "same tag twice"),
        (",a=1 f=1 1", "no measurement"),
        ("m s=\"a\"b 1", "followed by"),
        ("m s=\"open 1", "closing quote"),
        ("# one\r# two", "carriage return"),
        ("m f=1 1\rm f=2 2", "carriage return"),
    ] {
        let error = load_text(format!("m s=\"a\nb\" 1\n\n{line}\n").as_bytes(), 5).unwrap_err();
        assert!(
            error.message.contains(reason) && error.message.ends_with("line 4"),
            "{line}: {error}"
        );
    }
    let cut = load_text(EXPORT.trim_end().as_bytes(), 5).unwrap_err();
    assert_eq!(cut.message, "the export ends in the middle of a line, line 17");
    let whole = load_text(format!("{EXPORT}m f=1 1700000000000000000").as_bytes(), 5).unwrap();
    assert_eq!(whole.values().len(), 7);
}

#[test]
fn damaged_text_never_panics_and_means_the_same_in_any_pieces() {
    let mut rng = StdRng::seed_from_u64(5);
    for _ in 0..3_000 {
        let mut text = EXPORT.as_bytes().to_vec();
        damage(&mut rng, &mut text);
        let read =
            |piece_bytes| load_text(&text, piece_bytes).map(|one| (one.values(), one.events));
        assert_eq!(read(rng.random_range(1..9)), read(1_000), "{}", String::from_utf8_lossy(&text));
    }
}

#[test]
fn text_that_is_not_utf8_is_replaced_and_counted() {
    let loaded = load_text(b"m,k=\xfc s=\"\xe9\" 1", 99).unwrap();
    assert_eq!(loaded.remarks.invalid_texts, 2);
    assert_eq!(as_lines(&loaded).unwrap(), "m,k=\u{fffd} s=\"\u{fffd}\" 1\n");
}

#[test]
fn what_line_protocol_cannot_express_is_refused_or_counted() {
    for (table, tag, field) in
        [("#m", "k", "f"), ("m\\", "k", "f"), ("m", "k\n", "f"), ("m", "k", "f\\,")]
    {
        assert_eq!(LineWriter::new(table, &[tag], &[field]).unwrap_err().sqlstate, "22P05");
    }
    let writer = LineWriter::new("m", &["k"], &["a", "b"]).unwrap();
    let tags = |last| [Arc::new(StringArray::from(vec![None, Some(""), Some(last)])) as ArrayRef];
    let floats =
        |values: [Option<f64>; 3]| Arc::new(Float64Array::from(values.to_vec())) as ArrayRef;
    let fields = [floats([Some(f64::NAN), None, Some(1e300)]), floats([Some(1.0), None, None])];
    let (mut text, mut left_out) = (String::new(), LeftOut::default());
    writer.write((&[1, 2, 3], &tags("v"), &fields), &mut text, &mut left_out).unwrap();
    assert_eq!(
        (text.as_str(), left_out),
        ("m b=1.0 1\nm,k=v a=1e300 3\n", LeftOut { values: 1, rows: 1 })
    );
    assert!(writer.write((&[1, 2, 3], &tags("C:\\"), &fields), &mut text, &mut left_out).is_err());
}

#[test]
fn a_damaged_bolt_file_gives_an_error_or_buckets_but_no_panic() {
    let whole = std::fs::read("tests/data/influxdb2/influxd.bolt").unwrap();
    let names = |bytes: &[u8]| {
        let databases = Buckets::read("influxd.bolt", bytes).ok()?.databases;
        Some(databases.into_iter().map(|database| database.name).collect::<Vec<_>>().join(", "))
    };
    assert_eq!(names(&whole).unwrap(), "Home Assistant, garden");
    let mut outcomes = Vec::new();
    for offset in (0..whole.len()).filter(|offset| offset % 1024 < 80) {
        let mut damaged = whole.clone();
        damaged[offset] ^= 3;
        outcomes.extend([names(&damaged), names(&whole[..offset])]);
    }
    assert!(outcomes.contains(&None));
    // With a torn meta page, the transaction before it counts.
    assert!(outcomes.contains(&Some("old name, garden".to_owned())));
}
