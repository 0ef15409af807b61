//! Runs the test scripts of Prometheus in `tests/data/promqltest`.
//!
//! An evaluation is skipped only if one of its selectors reads a native histogram.

use std::collections::BTreeMap;

use promql::{
    Answer, Budget, Labels, NAME, Options, Query, STALE, Steps, Value, parse_duration,
    parse_selector,
};
use regex::Regex;

use crate::memory::{Memory, selects};

const WHOLE: i64 = 1 << 60;

type Points = Vec<(i64, f64)>;

#[derive(Default)]
struct Run {
    options: Options,
    piece_ms: i64,
    memory: Memory,
    /// The times of the native histograms.
    native: Vec<(Labels, i64)>,
    passed: usize,
    skipped: usize,
    failures: Vec<String>,
}

#[test]
fn the_scripts_of_prometheus_pass() {
    let run = Run::all(Options { delays_name_removal: true, ..Options::default() }, WHOLE);
    assert!(run.failures.is_empty(), "{}", run.failures.join("\n"));
    assert_eq!((run.passed, run.skipped), (1_109, 335));
}

#[test]
fn the_scripts_pass_when_series_arrive_in_pieces() {
    for piece_ms in [7_000, 660_000] {
        let run = Run::all(Options { delays_name_removal: true, ..Options::default() }, piece_ms);
        assert!(run.failures.is_empty(), "{}", run.failures.join("\n"));
    }
}

#[test]
fn removing_names_at_once_changes_only_the_tests_of_delayed_removal() {
    let failures = Run::all(Options::default(), WHOLE).failures;
    let count = |file: &str| failures.iter().filter(|it| it.starts_with(file)).count();
    let counts = (failures.len(), count("name_label_dropping"), count("type_and_unit"));
    assert_eq!(counts, (12, 8, 4), "{}", failures.join("\n"));
}

impl Run {
    fn all(options: Options, piece_ms: i64) -> Self {
        let mut run = Self { options, piece_ms, ..Self::default() };
        for entry in std::fs::read_dir("tests/data/promqltest").unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "test") {
                let name = path.file_name().unwrap().to_str().unwrap();
                run.script(name, &std::fs::read_to_string(&path).unwrap());
            }
        }
        run
    }

    fn script(&mut self, name: &str, text: &str) {
        let lines = text.lines().map(str::trim).map(|it| if it.starts_with('#') { "" } else { it });
        let mut lines = std::iter::once("clear").chain(lines).enumerate();
        while let Some((number, line)) = lines.find(|(_, line)| !line.is_empty()) {
            if line == "clear" {
                (self.memory, self.native) = Default::default();
                continue;
            }
            let body: Vec<&str> =
                lines.by_ref().map(|(_, line)| line).take_while(|it| !it.is_empty()).collect();
            match line.split_once(' ').unwrap() {
                (command @ ("load" | "load_with_nhcb"), step) => {
                    self.load(&body, milliseconds(step), command != "load");
                }
                (command, rest) => match self.eval(command, rest, &body) {
                    Ok(true) => self.passed += 1,
                    Ok(false) => self.skipped += 1,
                    Err(why) => self.failures.push(format!("{name}:{number}: {rest}: {why}")),
                },
            }
        }
    }

    fn load(&mut self, body: &[&str], step_ms: i64, adds_native: bool) {
        for line in body {
            let (labels, values) = series(line);
            let base = labels.get(NAME).strip_suffix("_bucket").filter(|_| adds_native);
            let converted = base.map(|base| {
                let others = labels.iter().filter(|(name, _)| *name != "le");
                let pairs = [(NAME, base)].into_iter().chain(others);
                Labels::new(pairs.map(|(name, value)| (name.into(), value.into())).collect())
            });
            for (time_ms, value) in (0..).map(|index| index * step_ms).zip(values) {
                match value {
                    Cell::Number(value) => {
                        self.memory
                            .series
                            .entry(labels.clone())
                            .or_default()
                            .insert(time_ms, value);
                        self.native.extend(converted.clone().map(|labels| (labels, time_ms)));
                    }
                    Cell::Native => self.native.push((labels.clone(), time_ms)),
                    Cell::Gap => {}
                }
            }
        }
    }

    /// Returns whether the evaluation was run.
    fn eval(&self, command: &str, rest: &str, body: &[&str]) -> Result<bool, String> {
        let (steps, text) = match rest.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["instant", "at", time, text] => (Steps::instant(milliseconds(time)), text),
            _ => range(rest.strip_prefix("range ").unwrap()),
        };
        let (expects, results): (Vec<&str>, Vec<&str>) =
            body.iter().partition(|line| line.starts_with("expect"));
        let expects: Vec<&str> = expects.iter().map(|line| line["expect".len()..].trim()).collect();
        let query = Query::new(text, steps, self.options);
        let mut selections = query.iter().flat_map(Query::selections);
        if selections.any(|selection| {
            self.native
                .iter()
                .any(|it| selection.times_ms.contains(&it.1) && selects(selection, &it.0))
        }) {
            return Ok(false);
        }
        let answer = query.and_then(|query| self.answer(&query));
        let failure = expects.iter().find_map(|line| line.strip_prefix("fail"));
        let answer = match (answer, failure.or((command == "eval_fail").then_some(""))) {
            (Ok(answer), None) => answer,
            (Err(error), Some(wanted)) if fits(wanted, &error.to_string()) => return Ok(true),
            (other, _) => return Err(format!("{other:?}")),
        };
        check_notes("warn", &answer.warnings, &expects)?;
        check_notes("info", &answer.infos, &expects)?;
        check_value(&answer.value, steps, &expects, &results)?;
        // The formatted text must mean the same.
        let formatted = promql::format(text).unwrap();
        assert_eq!(promql::format(&formatted).unwrap(), formatted);
        let again = self.answer(&Query::new(&formatted, steps, self.options).unwrap()).unwrap();
        check_value(&again.value, steps, &expects, &results)?;
        if let (true, Value::Series(all)) = (steps.is_instant(), &answer.value) {
            self.check_as_range(text, steps.time_ms(0), &found(all, steps))?;
        }
        Ok(true)
    }

    fn answer(&self, query: &Query) -> promql::Result<Answer> {
        let answer = self.memory.evaluate(query, self.piece_ms, &Budget::new(1 << 24, |_| true))?;
        if let (false, Value::Series(all)) = (self.options.delays_name_removal, &answer.value) {
            let announced = query.label_names(&self.memory.label_names(query));
            let mut names = all.iter().flat_map(|series| series.labels.iter());
            assert!(names.all(|(name, _)| announced.contains(name)), "{query:?}: {announced:?}");
        }
        Ok(answer)
    }

    /// Checks that the middle step of a range query is the instant query.
    fn check_as_range(
        &self,
        text: &str,
        time_ms: i64,
        wanted: &[(Labels, Points)],
    ) -> Result<(), String> {
        if ["start()", "end()", "range()", "step()"].iter().any(|call| text.contains(call)) {
            return Ok(());
        }
        let steps = Steps::range(time_ms - 60_000..=time_ms + 60_000, 60_000).unwrap();
        let answer = self.answer(&Query::new(text, steps, self.options).unwrap());
        let Ok(Answer { value: Value::Series(all), .. }) = answer else {
            return Err(format!("as a range: {answer:?}"));
        };
        let mut middle = found(&all, steps);
        middle.iter_mut().for_each(|(_, points)| points.retain(|point| point.0 == time_ms));
        middle.retain(|(_, points)| !points.is_empty());
        compare(middle, wanted.to_vec(), false).map_err(|why| format!("as a range: {why}"))
    }
}

fn milliseconds(text: &str) -> i64 {
    let text = text.trim();
    parse_duration(text).unwrap_or_else(|| (text.parse::<f64>().unwrap() * 1e3) as i64)
}

/// Reads `from A to B step C`, and returns the rest.
fn range(text: &str) -> (Steps, &str) {
    let words: Vec<&str> = text.splitn(7, ' ').collect();
    let [start, end, step] = [1, 3, 5].map(|at| milliseconds(words[at]));
    (Steps::range(start..=end, step).unwrap(), words.get(6).unwrap_or(&""))
}

/// Returns whether a message fits an expectation that is empty, `msg: …` or `regex: …`.
fn fits(wanted: &str, message: &str) -> bool {
    match wanted.trim().split_once(':') {
        Some(("msg", text)) => text.trim() == message,
        Some(("regex", pattern)) => Regex::new(pattern.trim()).unwrap().is_match(message),
        _ => wanted.trim().is_empty(),
    }
}

fn check_notes(kind: &str, notes: &[String], expects: &[&str]) -> Result<(), String> {
    let wanted: Vec<&str> = expects.iter().filter_map(|line| line.strip_prefix(kind)).collect();
    let is_free = wanted.is_empty() && !expects.contains(&format!("no_{kind}").as_str());
    let are_found = wanted.iter().all(|wanted| notes.iter().any(|note| fits(wanted, note)));
    let are_wanted = notes.iter().all(|note| wanted.iter().any(|wanted| fits(wanted, note)));
    if is_free || (are_found && are_wanted) { Ok(()) } else { Err(format!("{kind}: {notes:?}")) }
}

fn found(all: &[promql::Series], steps: Steps) -> Vec<(Labels, Points)> {
    let points = |series: &promql::Series| {
        series.points().map(|(step, value)| (steps.time_ms(step), value)).collect()
    };
    all.iter().map(|series| (series.labels.clone(), points(series))).collect()
}

fn check_value(
    value: &Value,
    steps: Steps,
    expects: &[&str],
    results: &[&str],
) -> Result<(), String> {
    let option = |name: &str| expects.iter().find_map(|line| line.strip_prefix(name));
    let actual = match value {
        Value::Text(text) => {
            let is_equal = option("string ").is_some_and(|it| it[1..it.len() - 1] == *text);
            return if is_equal { Ok(()) } else { Err(text.clone()) };
        }
        Value::Scalar(value) => vec![(Labels::default(), vec![(steps.time_ms(0), *value)])],
        Value::Series(all) => found(all, steps),
        Value::Samples(all) => {
            all.iter().map(|it| (it.labels.clone(), it.samples.clone())).collect()
        }
    };
    let steps = option("range vector ").map_or(steps, |text| range(text).0);
    let wanted = results.iter().map(|line| {
        let (labels, cells) = match line.parse() {
            Ok(number) => (Labels::default(), vec![Cell::Number(number)]),
            Err(_) => series(line),
        };
        let point = |(step, cell)| match cell {
            Cell::Number(value) => Some((steps.time_ms(step), value)),
            Cell::Native => panic!("a native histogram is expected of floats: {line}"),
            Cell::Gap => None,
        };
        (labels, cells.into_iter().enumerate().filter_map(point).collect())
    });
    compare(actual, wanted.collect(), option("ordered").is_some())
}

fn compare(
    mut actual: Vec<(Labels, Points)>,
    mut wanted: Vec<(Labels, Points)>,
    is_ordered: bool,
) -> Result<(), String> {
    if !is_ordered {
        actual.sort_by(|one, other| one.0.cmp(&other.0));
        wanted = BTreeMap::from_iter(wanted).into_iter().collect();
    }
    // The tolerance of Prometheus' own runner.
    let is_close = |(one, other): (&(i64, f64), &(i64, f64))| {
        let (a, b) = (one.1, other.1);
        let is_near = (a - b).abs() < 1e-6 * (a.abs() + b.abs()).min(f64::MAX);
        one.0 == other.0 && (a == b || (a.is_nan() && b.is_nan()) || is_near)
    };
    let is_equal = actual.len() == wanted.len()
        && actual.iter().zip(&wanted).all(|(one, other)| {
            one.0 == other.0
                && one.1.len() == other.1.len()
                && one.1.iter().zip(&other.1).all(is_close)
        });
    let shown = |all: &[(Labels, Points)]| {
        all.iter().map(|(labels, points)| format!("{labels} {points:?} ")).collect::<String>()
    };
    if is_equal {
        Ok(())
    } else {
        Err(format!("got {}, wanted {}", shown(&actual), shown(&wanted)))
    }
}

#[derive(Clone, Copy)]
enum Cell {
    Number(f64),
    Native,
    Gap,
}

/// Reads a line such as `name{a="b"} 1+2x3 _ stale {{count:1}}`.
fn series(line: &str) -> (Labels, Vec<Cell>) {
    thread_local! {
        static HEAD: Regex = Regex::new(r#"^[\w:]*(\s*\{\s*([^{}"]("(\\.|[^"])*"|[^{}"])*|"("(\\.|[^"])*"|[^{}])*)?\})?"#).unwrap();
        static NATIVE: Regex = Regex::new(r"\{\{.*?\}\}([+-]\{\{.*?\}\})?").unwrap();
    }
    let head = HEAD.with(|head| head.find(line).unwrap().as_str());
    let mut pairs = Vec::new();
    if head.contains(|letter: char| letter.is_alphanumeric()) {
        for matcher in parse_selector(head).unwrap_or_else(|error| panic!("{line}: {error}")) {
            pairs.push((matcher.name.as_str().into(), matcher.equal_to().unwrap().into()));
        }
    }
    let values = NATIVE.with(|native| native.replace_all(&line[head.len()..], "native"));
    (Labels::new(pairs), values.split_whitespace().flat_map(cells).collect())
}

fn cells(word: &str) -> Vec<Cell> {
    let (first, times) = word.split_once('x').map_or((word, None), |it| (it.0, it.1.parse().ok()));
    let count = times.map_or(1, |times: usize| times + 1);
    match first {
        "_" => return vec![Cell::Gap; times.unwrap_or(1)],
        "stale" => return vec![Cell::Number(STALE)],
        "native" => return vec![Cell::Native; count],
        _ => {}
    }
    let number = |text: &str| text.parse::<f64>().ok();
    let mut signs = first.match_indices(['+', '-']).map(|(at, _)| first.split_at(at));
    let stepped = signs.find_map(|(start, step)| number(start).zip(number(step)));
    let (start, step) = stepped.unwrap_or_else(|| (number(first).expect(word), 0.0));
    std::iter::successors(Some(start), |value| Some(value + step))
        .take(count)
        .map(Cell::Number)
        .collect()
}
