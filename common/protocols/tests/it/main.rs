//! The two parsers of line protocol read the same lines: that of requests, here, and that of files, in `intake`.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

use arrow::array::ArrayRef;
use arrow::util::display::array_value_to_string;
use intake::encoding::Encoding;
use intake::influx::{Joiner, TableRows, TextReader};
use protocols::lines::{Backslashes, Precision, parse};

const NOW_NS: i64 = 99;

/// Describes each value of a row, since the parsers order tags, fields and rows differently.
fn values(
    table: &str,
    mut tags: Vec<(&str, &str)>,
    time: i64,
    fields: &[(String, ArrayRef)],
    row: usize,
) -> Vec<String> {
    tags.sort_unstable();
    let describe = |(name, values): &(String, ArrayRef)| {
        let value = array_value_to_string(values, row).unwrap();
        format!("{table} {tags:?} {time} {name}: {} {value}", values.data_type())
    };
    fields.iter().map(describe).collect()
}

/// Returns the values that a request with this body stores; `None` if a line is refused.
fn of_request(text: &str, backslashes: Backslashes) -> Option<Vec<String>> {
    let parsed = parse(text.as_bytes(), Precision::Ns, NOW_NS, 1, backslashes);
    let mut all = Vec::new();
    for (batch, _) in &parsed.batches {
        for (row, (series, time)) in batch.row_series.iter().zip(&batch.times).enumerate() {
            let tags = batch.series[*series as usize].iter().collect();
            all.extend(values(&batch.table, tags, *time, &batch.fields, row));
        }
    }
    all.sort();
    (parsed.bad_count == 0).then_some(all)
}

/// Returns the values that a file with this text stores; `None` if it is refused.
fn of_file(text: &str) -> Option<Vec<String>> {
    let mut batches = Vec::new();
    let mut receive = |more: Vec<TableRows>| {
        batches.extend(more);
        Ok(())
    };
    let mut joiner = Joiner::new(&mut receive);
    let mut reader = TextReader::new(Encoding::Utf8, 1);
    reader.input.feed(text.as_bytes()).unwrap();
    reader.input.end().unwrap();
    assert_eq!(reader.read(&mut joiner).ok()?, None);
    joiner.flush().unwrap();
    drop(joiner);
    let mut all = Vec::new();
    for batch in &batches {
        for (row, (series, time)) in batch.row_series.iter().zip(&batch.times).enumerate() {
            let tags = batch.series[*series as usize].iter();
            let tags = tags.map(|(name, value)| (name.as_str(), value.as_str())).collect();
            all.extend(values(&batch.table, tags, *time, &batch.fields, row));
        }
    }
    all.sort();
    Some(all)
}

#[test]
fn both_parsers_read_the_same_values() {
    let heads = ["m", "é,b=2,a=1", r"my\ table,t\=x=a\,b\ c", r"a\,b,t=h\i", "m=x,t=\"q\""];
    let names = ["f", r"g\ h", r"i\,j\=k", "time"];
    let numbers =
        ["1.5", "-0", "1e5", "-9223372036854775808i", "18446744073709551615u", "t", "FALSE"];
    let texts = [r#""""#, r#""x y,z=1""#, r#""a\"b\\""#, r#""\n""#, "\"two\nlines\""];
    for head in heads {
        for name in names {
            for value in numbers.iter().chain(&texts) {
                let text = format!(
                    "# note\n{head} {name}={value} -17\r\n\n {head}  z=1,{name}={value}  5"
                );
                let file = of_file(&text);
                assert_eq!(file.as_ref().map(Vec::len), Some(3), "{text}");
                for backslashes in [Backslashes::Escaped, Backslashes::Kept] {
                    assert_eq!(of_request(&text, backslashes), file, "{text}");
                }
            }
        }
    }
}

#[test]
fn both_parsers_refuse_the_same_mistakes() {
    for line in [
        "m",
        "m 1",
        ",t=a f=1 1",
        "m,t f=1 1",
        "m,=a f=1 1",
        "m,t=a,t=b f=1 1",
        "m =1 1",
        "m f= 1",
        "m f=1, 1",
        "m f=x 1",
        "m f=NaN 1",
        "m f=1e999 1",
        "m f=1.5i 1",
        "m f=-1u 1",
        "m f=9223372036854775808i 1",
        "m f=\"open 1",
        "m f=\"a\"b 1",
        "m f=1 1.5",
        "m f=1 1 2",
        "m f=1 9223372036854775808",
    ] {
        assert_eq!((of_request(line, Backslashes::Escaped), of_file(line)), (None, None), "{line}");
    }
}

#[test]
fn only_a_request_may_leave_out_the_time() {
    assert_eq!(of_file("m f=1"), None);
    assert_eq!(of_request("m f=1", Backslashes::Escaped).unwrap(), of_file("m f=1 99").unwrap());
}

#[test]
fn only_a_file_may_have_an_empty_tag() {
    assert_eq!(of_request("m,t= f=1 1", Backslashes::Escaped), None);
    assert_eq!(of_file("m,t= f=1 1").unwrap(), of_file("m f=1 1").unwrap());
}

#[test]
fn two_backslashes_are_two_in_a_file_and_in_a_request_that_keeps_them() {
    let (two, one) = (r"m,t=a\\b f=1 1", r"m,t=a\b f=1 1");
    assert_ne!(of_file(two), of_file(one));
    assert_eq!(of_request(two, Backslashes::Kept), of_file(two));
    assert_eq!(of_request(two, Backslashes::Escaped), of_file(one));
}
