//! The same two rows in many forms, whole, in pieces and damaged.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

mod influx;
mod replaced;

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use arrow::datatypes::Schema;
use arrow::util::display::array_value_to_string;
use intake::Result;
use intake::batches::{TextKind, TextTable};
use intake::bytes::clean_text;
use intake::decoder::{CopyRules, Decoder, Format};
use intake::encoding::Encoding;
use intake::input::Input;
use intake::names::Destination;
use intake::options::Options;
use intake::report::Report;
use intake::rows::Rows;
use intake::types::Inference;
use model::calendar::Calendar;
use model::{Codec, Column, ColumnId, ColumnKind, TableId, ValueType};

const ROWS: &str = "2024-02-01T06:00:00Z 2024-02-13T07:00:00Z|21.5 -3.25|a,\"b\" Zürich 🌧";
const CSV: &str = "\u{feff}time,wind_speed,note\r\n1/2/2024 06:00:00,21.5,\"a,\"\"b\"\"\"\r\n\r\n\
    13/2/2024 07:00:00,-3.25,Zürich 🌧";
const JSON: &str = r#"[{"time": 1706767200, "wind_speed": 21.5, "note": "a,\"b\"", "x": [{"y": "}"}]},
    {"Note": "Z\u00fcrich 🌧", "time": 1707807600,
     "wind_speed": -325e-2}]"#;

fn calendar(_: Option<&str>) -> Calendar {
    Calendar { parse: Arc::new(|text| string_to_timestamp_nanos(text).ok()), unit_ns: 1 }
}

fn columns() -> Vec<Column> {
    let kinds = [
        ("time", ColumnKind::Time),
        ("wind_speed", ColumnKind::Field(ValueType::F64)),
        ("note", ColumnKind::Field(ValueType::Str)),
    ];
    let column = |((name, kind), id): ((&str, _), _)| Column {
        id: ColumnId(id),
        name: name.to_owned(),
        kind,
        not_null: id == 0,
        codec: Codec::Default,
        shape: None,
        declared: None,
        exact_type: None,
        default: None,
    };
    kinds.into_iter().zip(0..).map(column).collect()
}

fn shown(arrays: &[ArrayRef]) -> String {
    let values = |array: &ArrayRef| {
        let values = (0..array.len()).map(|row| array_value_to_string(array, row).unwrap());
        values.collect::<Vec<_>>().join(" ")
    };
    arrays.iter().map(values).collect::<Vec<_>>().join("|")
}

fn whole(bytes: &[u8]) -> Result<Input> {
    let mut input = Input::of_file(Encoding::Utf8);
    input.feed(bytes)?;
    input.end().map(|()| input)
}

fn decode(mut decoder: Decoder, bytes: &[u8], piece_bytes: usize) -> Result<String> {
    let mut rows = Rows::new(TableId(1), decoder.columns(), &[]);
    for piece in bytes.chunks(piece_bytes).map(Some).chain([None]) {
        match piece {
            Some(piece) => decoder.input().feed(piece)?,
            None => decoder.input().end()?,
        }
        while decoder.next_row(&mut rows)? {
            rows.end_row();
        }
    }
    Ok(shown(&rows.finish()))
}

fn copy(format: Format, bytes: &[u8], piece_bytes: usize) -> Result<String> {
    let decoder = Decoder::of_client(
        format,
        Options::default(),
        CopyRules::default(),
        columns(),
        calendar(None),
    );
    decode(decoder, bytes, piece_bytes)
}

fn import(bytes: &[u8]) -> Result<String> {
    let to = Destination {
        table: "t".to_owned(),
        columns: columns(),
        is_listed: false,
        calendar: calendar(None),
        clock: None,
        has_key: true,
        folders: Vec::new(),
        unused_folders: Vec::new(),
    };
    decode(Decoder::of_file(whole(bytes)?, &to, &mut Report::default())?, &[], 1)
}

fn scan(kind: TextKind, sample: Input, rest: &[u8], piece_bytes: usize) -> Result<String> {
    let schema = Schema::new(columns().iter().map(Column::arrow).collect::<Vec<_>>());
    let mut batches = TextTable { kind, options: Options::default(), calendar }.open(
        sample,
        &schema,
        &[0, 1, 2],
    )?;
    for piece in rest.chunks(piece_bytes) {
        batches.input().feed(piece)?;
        assert!(batches.next_batch()?.is_none());
    }
    batches.input().end()?;
    Ok(batches.next_batch()?.map(|batch| shown(batch.columns())).unwrap_or_default())
}

fn encodings(text: &str) -> [Vec<u8>; 5] {
    let marked = format!("\u{feff}{text}");
    [
        text.into(),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.into(),
    ]
}

fn binary() -> Vec<u8> {
    let mut bytes = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0".to_vec();
    for (seconds, speed, note) in
        [(760_082_400_i64, 21.5_f64, "a,\"b\""), (761_122_800, -3.25, "Zürich 🌧")]
    {
        bytes.extend([0, 3]);
        for field in
            [&(seconds * 1_000_000).to_be_bytes()[..], &speed.to_be_bytes(), note.as_bytes()]
        {
            bytes.extend((field.len() as u32).to_be_bytes());
            bytes.extend(field);
        }
    }
    bytes.extend([0xff, 0xff]);
    bytes
}

#[test]
fn every_mix_of_forms_gives_the_same_rows() {
    let headers = [
        "time~wind_speed~note",
        "Time~ Wind-Speed~ NOTE",
        "Date~wind speed (m/s)~note",
        "Weather~~\n\n# by hand\ntime~WindSpeed~note",
        "sep=~\n\"time\"~\"wind_speed\"~\"note\"",
    ];
    let times = [
        ["2024-02-01 06:00:00", "2024-02-13 09:00:00+02:00"],
        ["01.02.2024 06:00:00", "13.02.2024 07:00:00"],
        ["2/1/24 06:00:00", "2/13/24 07:00:00"],
        ["1706767200.0", "1707807600"],
        ["1706767200000000", "1707807600000000"],
    ];
    for (header, [first, second]) in headers.into_iter().flat_map(|one| times.map(|two| (one, two)))
    {
        for (delimiter, point) in [(",", '.'), (";", ','), ("\t", ','), ("|", '.')] {
            let text = format!(
                "{header}\n{first}~21{point}5~\"a,\"\"b\"\"\"\n\n{second}~-3{point}25~Zürich 🌧\n"
            );
            for line_end in ["\n", "\r\n", "\r", "\r\r\n"] {
                let text = text.replace('~', delimiter).replace('\n', line_end);
                for bytes in encodings(&text) {
                    assert_eq!(import(&bytes).as_deref(), Ok(ROWS), "{text:?}");
                }
                let scanned = scan(TextKind::Csv, whole(text.as_bytes()).unwrap(), &[], 1);
                assert_eq!(scanned.as_deref(), Ok(ROWS), "{text:?}");
            }
        }
    }
}

#[test]
fn pieces_of_any_size_give_the_same_rows() {
    let text =
        "head\\\ner\n1706767200\t21.5\t\\141\\x2c\"b\"\n1707807600\t-3.25\tZürich 🌧\n\\.\nignored";
    let streams = [
        (Format::Csv, CSV.into()),
        (Format::Csv, CSV.replace('\n', "").into()),
        (Format::Text, text.into()),
        (Format::Binary, binary()),
    ];
    for size in 1..40 {
        for (format, bytes) in &streams {
            assert_eq!(copy(*format, bytes, size).as_deref(), Ok(ROWS), "{format:?} by {size}");
        }
        for bytes in encodings(JSON) {
            let scanned = scan(TextKind::Json, Input::of_file(Encoding::Utf8), &bytes, size);
            assert_eq!(scanned.as_deref(), Ok(ROWS), "JSON by {size}");
        }
    }
}

#[test]
fn damaged_input_gives_rows_or_an_error_of_the_input() {
    for (kind, good) in
        [(TextKind::Csv, CSV.into()), (TextKind::Json, JSON.into()), (TextKind::Csv, binary())]
    {
        for at in 0..good.len() {
            let replaced =
                b"\"\\\n\r,.]}9 \xff".map(|byte| [&good[..at], &[byte], &good[at + 1..]].concat());
            for bytes in replaced.into_iter().skip(at % 3).step_by(3).chain([good[..at].to_vec()]) {
                let mut inference = Inference::new(kind, Options::default(), calendar(None), 1);
                let mut errors = vec![
                    whole(&bytes).and_then(|input| inference.add(input)).err(),
                    whole(&bytes).and_then(|input| scan(kind, input, &[], 1)).err(),
                    import(&bytes).err(),
                ];
                inference.finish("+00:00");
                for format in [Format::Text, Format::Csv, Format::Binary] {
                    let read = copy(format, &bytes, 1_000);
                    assert_eq!(copy(format, &bytes, 3), read, "{}", bytes.escape_ascii());
                    errors.push(read.err());
                }
                for error in errors.into_iter().flatten() {
                    assert!(["22", "23", "42"].contains(&&error.sqlstate[..2]), "{error:?}");
                }
            }
        }
    }
}

#[test]
fn an_escaped_return_at_the_end_of_a_line_is_data() {
    let read = copy(Format::Text, b"head\r\n2024-02-01\t1\ta\\\r\r\n", 1).unwrap();
    assert_eq!(read, "2024-02-01T00:00:00Z|1.0|a\r");
}

#[test]
fn a_quote_that_is_never_closed_ends_at_the_limit_of_a_row() {
    let bytes = [&b"header\n\""[..], &vec![b'x'; 17 << 20]].concat();
    assert_eq!(copy(Format::Csv, &bytes, 8_192).unwrap_err().sqlstate, "54000");
}

#[test]
fn a_body_is_cleaned_and_a_clean_one_borrowed() {
    for line_end in ["\n", "\r"] {
        for bytes in encodings(&"m v=1\nü v=2\n".replace('\n', line_end)) {
            assert_eq!(clean_text(&bytes).unwrap(), "m v=1\nü v=2\n".as_bytes());
        }
    }
    for body in [&b"m v=1\r\nm s=\"a\r\nb\""[..], b"m s=\"a\rb\"", b"m s=\"a\r\nb\"\n"] {
        assert!(std::ptr::eq(&*clean_text(body).unwrap(), body));
    }
    assert_eq!(clean_text(b"\xff\xfem").unwrap_err().sqlstate, "22021");
}
