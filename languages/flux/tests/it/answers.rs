//! Annotated CSV in both directions, and what `to` writes.

use flux::{Dialect, External, Script};
use influxql::Value;

use crate::harness::{errors, run, script, tables};

fn annotated(script: Script) -> String {
    let dialect = Dialect { datatype: true, group: true, default: true, ..Dialect::default() };
    run(Script { dialect, ..script }).expect("the script is right").pieces.concat()
}

#[test]
fn annotated_csv_is_written_as_it_was_read() {
    let text = r#"#datatype,string,long,string,dateTime:RFC3339,double
#group,false,false,true,false,false
#default,_result,,,,
,result,table,name,at,size
,,0,"a,""b""",1969-12-31T23:59:59.00025Z,0.00000001
,,0,"a,""b""",2026-01-02T03:04:05Z,10000000000000000000000
,,1,"two
lines",,-Inf

#datatype,string,long,boolean,unsignedLong
#group,false,false,true,false
#default,_result,2,true,
,result,table,empty,count

"#
    .replace('\n', "\r\n");
    let options = vec![("text".to_owned(), External::String(text.clone()))];
    assert_eq!(annotated(Script { options, ..script("csv.from(csv: text)") }), text);
}

#[test]
fn a_computed_column_of_nulls_has_a_type() {
    let answer = annotated(script("b |> tail(n: 1) |> map(fn: (r) => ({v: float(v: r._value)}))"));
    assert!(answer.starts_with("#datatype,string,long,double\r\n"), "{answer}");
}

#[test]
fn plain_csv_is_read_on_request_and_faults_name_their_line() {
    tables(r#"csv.from(csv: "x,y\r\n1,\n\n3,4", mode: "raw") → x,y: 1,- 3,4"#);
    errors(
        r#"csv.from(csv: "x,y\n1,2") → plain CSV needs mode
        csv.from(csv: "x,y\n\n1", mode: "raw") → line 3 of the CSV: 1 cells
        csv.from(csv: "x\n\"1", mode: "raw") → line 2 of the CSV: a quoted cell"#,
    );
}

#[test]
fn a_long_answer_comes_in_pieces_of_whole_lines() {
    let pieces = run(script("a |> aggregateWindow(every: 10ms, fn: sum)")).unwrap().pieces;
    assert!(pieces.len() > 2 && pieces.iter().all(|piece| piece.ends_with("\r\n")));
    assert_eq!(pieces.concat().matches(",_result,").count(), 8000);
}

#[test]
fn a_function_of_rows_writes_what_it_runs_and_fails_on_what_it_does_not() {
    let write = r#"array.from(rows: [{r with _measurement: "m", _field: "f"}]) |> to(bucket: "b")"#;
    let text = format!("a |> map(fn: (r) => {write} |> findRecord(fn: (key) => true, idx: 0))");
    assert_eq!(run(script(&text)).unwrap().written.len(), 4);
    errors(&format!("a |> filter(fn: (r) => exists {write}) → to: it has not run"));
}

#[test]
fn a_shared_stream_is_read_once_but_each_aggregate_goes_to_storage() {
    let stored = r#"d = from(bucket: "farm") |> range(start: 0) |> filter(fn: (r) => r.x == "y")"#;
    for (step, reads) in [("sort()", 1), ("group() |> aggregateWindow(every: 1y, fn: max)", 2)] {
        let text = format!("{stored} union(tables: [d |> {step}, d |> {step}])");
        assert_eq!(run(script(&text)).unwrap().reads, reads, "{step}");
    }
}

#[test]
fn rows_with_a_value_are_written_once_however_often_they_are_used() {
    let text = r#"x = b |> experimental.set(o: {_measurement: "m", _field: "f"}) |> to(bucket: "farm")
        y = x |> findRecord(fn: (key) => false, idx: 0)
        union(tables: [x, x])"#;
    let [point] = &run(script(text)).unwrap().written[..] else { panic!("not one point") };
    assert_eq!((point.measurement.as_str(), point.time), ("m", 10_000_000_000));
    assert_eq!(point.tags, [("host".into(), "b".into())]);
    assert_eq!(point.fields, [("f".into(), Value::Integer(2))]);
}
