//! Runs scripts on a source that has one empty bucket, and records what is written to it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use flux::{Bucket, Measurement, Meter, Point, Result, STACK_BYTES, Script, Source, parse_time};

const MEMORY_BYTES: usize = 16 << 20;
/// A script is stopped when it has asked this often whether to go on.
const CHECKS_MAX: usize = 1000;

/// Two hosts with values at some seconds after 1970. It shares the first line with the script.
const PRELUDE: &str = r#"import "array" import "csv" import "date" import "dict" import "math"
    import "regexp" import "strings" import "timezone" import "experimental" import "internal/debug"
    row = (h, t, v) => ({host: h, _time: time(v: t * 1000000000), _value: v})
    data = array.from(rows: [
        row(h: "a", t: 0, v: 1), row(h: "a", t: 10, v: 5), row(h: "a", t: 20, v: 3),
        row(h: "a", t: 70, v: 7), row(h: "b", t: 10, v: 2), row(h: "b", t: 40, v: debug.null()),
    ]) |> group(columns: ["host"]) |> range(start: 0, stop: 80)
    a = data |> filter(fn: (r) => r.host == "a")
    b = data |> filter(fn: (r) => r.host == "b") "#;

#[derive(Default)]
struct Recorder {
    written: RefCell<Vec<Point>>,
    reads: Cell<usize>,
}

impl Source for Recorder {
    fn buckets(&self) -> Result<Vec<Bucket>> {
        let [name, id, organization_id, retention_policy] =
            ["farm", "01", "02", "autogen"].map(String::from);
        Ok(vec![Bucket { name, id, organization_id, retention_policy, retention_ns: 0 }])
    }

    fn is_other_tenant(&self, _: &str) -> bool {
        false
    }

    fn measurements(&self, _: &str, _: Option<&[String]>) -> Result<Vec<Rc<dyn Measurement>>> {
        self.reads.update(|reads| reads + 1);
        Ok(Vec::new())
    }

    fn write(&self, _: &str, points: Vec<Point>) -> Result<()> {
        self.written.borrow_mut().extend(points);
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) pieces: Vec<String>,
    pub(crate) written: Vec<Point>,
    pub(crate) reads: usize,
}

pub(crate) fn script(text: &str) -> Script {
    let now = parse_time("2026-03-29T12:00:00Z").expect("a time");
    Script { text: PRELUDE.replace('\n', " ") + text, now, ..Script::default() }
}

pub(crate) fn run(script: Script) -> Result<Outcome> {
    let body = move || {
        let mut checks = 0..CHECKS_MAX;
        let meter = Meter::new(influxql::Meter::new(move |bytes| match bytes {
            MEMORY_BYTES.. => Err(influxql::Error::Memory("out of memory".into())),
            _ => checks.next().map(drop).ok_or(influxql::Error::Interrupted),
        }));
        let (source, mut pieces) = (Rc::new(Recorder::default()), Vec::new());
        script.run(Rc::<Recorder>::clone(&source), meter, &mut |piece| {
            pieces.push(String::from_utf8(piece).expect("answers are UTF-8"));
            Ok(())
        })?;
        Ok(Outcome { pieces, written: source.written.take(), reads: source.reads.get() })
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(body);
    thread.expect("a thread starts").join().expect("no script panics")
}

pub(crate) fn answer(text: &str) -> String {
    run(script(text)).map_or_else(|error| error.to_string(), |outcome| outcome.pieces.concat())
}

/// Returns the two sides of each `→`. A case ends with the line of its arrow.
fn cases(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let (given, after) = rest.split_once('→')?;
        let expected;
        (expected, rest) = after.split_once('\n').unwrap_or((after, ""));
        Some((given.trim(), expected.trim()))
    })
}

fn check(text: &str, compute: impl Fn(&str, &str) -> String) {
    let results = cases(text).map(|(given, expected)| (given, expected, compute(given, expected)));
    let wrong: Vec<_> = results.filter(|(_, expected, found)| found != expected).collect();
    assert!(wrong.is_empty(), "given, expected and found: {wrong:#?}");
}

/// Checks cases of the form `expression → what display() shows`.
pub(crate) fn values(text: &str) {
    check(text, |expr, _| {
        let shown = answer(&format!("die(msg: display(v: {expr}))"));
        shown.rsplit("die: ").next().unwrap_or_default().replace(".000000000Z", "Z")
    });
}

/// Checks cases of the form `script → a part of its error`.
pub(crate) fn errors(text: &str) {
    check(text, |given, expected| match run(script(given)) {
        Err(error) if error.to_string().contains(expected) => expected.to_owned(),
        other => format!("{other:?}"),
    });
}

/// Checks cases of the form `script → x,y: 1,2 3,4 | 5,6`: some columns, and their rows in each
/// table.
/// Null is `-`, and times of the first hour of 1970 are minutes and seconds.
pub(crate) fn tables(text: &str) {
    check(text, |given, expected| {
        let (answer, names) = (answer(given), expected.split(':').next().unwrap_or_default());
        let (mut shown, mut header, mut table) = (format!("{names}:"), Vec::new(), None);
        for line in answer.lines().filter(|line| !line.is_empty()) {
            let cells: Vec<_> = line.split(',').collect();
            match cells[..] {
                ["", "result", ..] => header = cells,
                ["", result, number, ..] => {
                    let is_new = table
                        .replace((result, number))
                        .is_some_and(|last| last != (result, number));
                    let cell = |name| {
                        header
                            .iter()
                            .position(|own| *own == name)
                            .map_or("absent", |index| cells[index])
                    };
                    let row: Vec<_> = names
                        .split(',')
                        .map(cell)
                        .map(|cell| if cell.is_empty() { "-" } else { cell })
                        .collect();
                    shown.extend([if is_new { " | " } else { " " }, &row.join(",")]);
                }
                _ => return line.to_owned(),
            }
        }
        shown.replace("1970-01-01T00:", "").replace('Z', "")
    });
}
