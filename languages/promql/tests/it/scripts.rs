//! Runs the test scripts of Prometheus in `tests/data/promqltest`, and ours in `tests/data/scripts`.
//!
//! `CNOSDB_PROMQL_SCRIPTS` names a directory with more of Prometheus' scripts: its `promql/promqltest/testdata`.

use std::collections::BTreeMap;
use std::sync::Arc;

use histogram::{Histogram, ResetHint};
use promql::{Answer, Budget, Labels, Options, Query, Sample, Steps, Value, parse_duration};
use regex::Regex;

use crate::memory::{Memory, selects};
use crate::notation::{series, with_custom_bounds};

const WHOLE: i64 = 1 << 60;

type Points = Vec<(i64, Sample)>;

#[derive(Default)]
struct Run {
    options: Options,
    piece_ms: i64,
    memory: Memory,
    passed: usize,
    failures: Vec<String>,
}

#[test]
fn the_scripts_of_prometheus_pass() {
    let run = Run::all(Options { delays_name_removal: true, ..Options::default() }, WHOLE);
    assert!(run.failures.is_empty(), "{}", run.failures.join("\n"));
    assert_eq!(run.passed, 1_444);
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

#[test]
fn the_scripts_of_native_histograms_pass_whole_and_in_pieces() {
    let more = std::env::var("CNOSDB_PROMQL_SCRIPTS").ok();
    let warning = Regex::new("expect warn .*conflicting counter resets.*").unwrap();
    for directory in ["tests/data/scripts"].into_iter().chain(more.as_deref()) {
        let text = std::fs::read_to_string(format!("{directory}/native_histograms.test")).unwrap();
        // CnosDB never gives this warning: see docs/load/native-histograms.md.
        let waived = warning.find_iter(&text).count();
        let text = warning.replace_all(&text, "expect no_warn");
        for piece_ms in [WHOLE, 7_000, 150_000] {
            let options = Options { delays_name_removal: true, ..Options::default() };
            let mut run = Run { options, piece_ms, ..Run::default() };
            run.script(directory, &text);
            println!("{directory}: {} passed, {waived} of them without their warning", run.passed);
            assert!(run.passed > 0 && run.failures.is_empty(), "{}", run.failures.join("\n"));
        }
    }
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
                self.memory = Memory::default();
                continue;
            }
            let body: Vec<&str> =
                lines.by_ref().map(|(_, line)| line).take_while(|it| !it.is_empty()).collect();
            match line.split_once(' ').unwrap() {
                (command @ ("load" | "load_with_nhcb"), step) => {
                    self.load(&body, milliseconds(step), command != "load");
                }
                (command, rest) => match self.eval(command, rest, &body) {
                    Ok(()) => self.passed += 1,
                    Err(why) => self.failures.push(format!("{name}:{number}: {rest}: {why}")),
                },
            }
        }
    }

    fn load(&mut self, body: &[&str], step_ms: i64, adds_native: bool) {
        let mut all: Vec<_> = body.iter().map(|line| series(line)).collect();
        if adds_native {
            all.extend(with_custom_bounds(&all));
        }
        for (labels, cells) in all {
            let mut before = None;
            for (time_ms, sample) in (0..).map(|index| index * step_ms).zip(cells) {
                let Some(sample) = sample else { continue };
                self.memory
                    .series
                    .entry(labels.clone())
                    .or_default()
                    .insert(time_ms, sample.value());
                before = sample.histogram().map(|it| as_stored(it, before.as_deref()));
                if let Some(histogram) = before.clone() {
                    self.memory
                        .histograms
                        .entry(labels.clone())
                        .or_default()
                        .insert(time_ms, histogram);
                }
            }
        }
    }

    fn eval(&self, command: &str, rest: &str, body: &[&str]) -> Result<(), String> {
        let (steps, text) = match rest.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["instant", "at", time, text] => (Steps::instant(milliseconds(time)), text),
            _ => range(rest.strip_prefix("range ").unwrap()),
        };
        let (expects, results): (Vec<&str>, Vec<&str>) =
            body.iter().partition(|line| line.starts_with("expect"));
        let expects: Vec<&str> = expects.iter().map(|line| line["expect".len()..].trim()).collect();
        let query = Query::new(text, steps, self.options);
        let answer = query.and_then(|query| self.answer(&query));
        let failure = expects.iter().find_map(|line| line.strip_prefix("fail"));
        let answer = match (answer, failure.or((command == "eval_fail").then_some(""))) {
            (Ok(answer), None) => answer,
            (Err(error), Some(wanted)) if fits(wanted, &error.to_string()) => return Ok(()),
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
        Ok(())
    }

    fn answer(&self, query: &Query) -> promql::Result<Answer> {
        let answer = self.memory.evaluate(query, self.piece_ms, &Budget::new(1 << 24, |_| true))?;
        if let (false, Value::Series(all)) = (self.options.delays_name_removal, &answer.value) {
            let announced = query.label_names(&self.memory.label_names(query));
            let mut names = all.iter().flat_map(|series| series.labels.iter());
            assert!(names.all(|(name, _)| announced.contains(name)), "{query:?}: {announced:?}");
            let is_native = |it| self.memory.histograms.keys().any(|labels| selects(it, labels));
            let selected: Vec<bool> = query.selections().iter().map(is_native).collect();
            let has_histograms = all.iter().any(|series| series.histograms().next().is_some());
            assert!(!has_histograms || query.has_histograms(&selected), "{query:?}");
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

/// Returns a histogram with the hint that Prometheus' storage would add. The scripts test how hints are passed on.
fn as_stored(histogram: &Histogram, before: Option<&Histogram>) -> Arc<Histogram> {
    let continues = |it: &Histogram| it.hint != ResetHint::Gauge && !histogram.is_reset_since(it);
    let hint = match histogram.hint {
        ResetHint::Unknown if before.is_some_and(continues) => ResetHint::NotReset,
        sent => sent,
    };
    Arc::new(Histogram { hint, ..histogram.clone() })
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
        series
            .points()
            .map(|(step, _)| (steps.time_ms(step), series.sample(step).unwrap()))
            .collect()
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
        Value::Scalar(value) => {
            vec![(Labels::default(), vec![(steps.time_ms(0), Sample::Float(*value))])]
        }
        Value::Series(all) => found(all, steps),
        Value::Samples(all) => {
            let points = |series: &promql::RawSeries| {
                let floats = series.samples.iter().map(|(time, it)| (*time, Sample::Float(*it)));
                let native =
                    series.histograms.iter().cloned().map(|(time, it)| (time, Sample::Native(it)));
                let mut points: Points = floats.chain(native).collect();
                points.sort_by_key(|(time_ms, _)| *time_ms);
                points
            };
            all.iter().map(|series| (series.labels.clone(), points(series))).collect()
        }
    };
    let steps = option("range vector ").map_or(steps, |text| range(text).0);
    let wanted = results.iter().map(|line| {
        let (labels, cells) = match line.parse() {
            Ok(number) => (Labels::default(), vec![Some(Sample::Float(number))]),
            Err(_) => series(line),
        };
        let point = |(step, cell): (usize, Option<Sample>)| Some((steps.time_ms(step), cell?));
        (labels, cells.into_iter().enumerate().filter_map(point).collect())
    });
    check_hints(&actual, results)?;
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
    let is_equal = actual.len() == wanted.len()
        && actual.iter().zip(&wanted).all(|(one, other)| {
            one.0 == other.0
                && one.1.len() == other.1.len()
                && one.1.iter().zip(&other.1).all(|(a, b)| a.0 == b.0 && is_close(&a.1, &b.1))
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

/// Compares with the tolerance of Prometheus' own runner.
fn is_close(one: &Sample, other: &Sample) -> bool {
    let is_near = |(a, b): (f64, f64)| {
        a == b
            || (a.is_nan() && b.is_nan())
            || (a - b).abs() < 1e-6 * (a.abs() + b.abs()).min(f64::MAX)
    };
    let indexes = |it: &Histogram| {
        [&it.positive, &it.negative].map(|side| Vec::from_iter(side.iter().map(|it| it.0)))
    };
    match (one, other) {
        (Sample::Float(one), Sample::Float(other)) => is_near((*one, *other)),
        (Sample::Native(one), Sample::Native(other)) => {
            let totals = [(one.count, other.count), (one.sum, other.sum)];
            one.has_layout_of(other)
                && indexes(one) == indexes(other)
                && one.bucket_counts().zip(other.bucket_counts()).chain(totals).all(is_near)
        }
        _ => false,
    }
}

/// Checks the hints of the series whose lines state one.
fn check_hints(actual: &[(Labels, Points)], results: &[&str]) -> Result<(), String> {
    for line in results.iter().filter(|line| line.contains("counter_reset_hint")) {
        let (labels, cells) = series(line);
        let hint = |sample: &Sample| sample.histogram().map(|it| it.hint);
        let points = actual.iter().filter(|it| it.0 == labels).flat_map(|it| &it.1);
        if !points.map(|point| hint(&point.1)).eq(cells.iter().flatten().map(hint)) {
            return Err(format!("got {actual:?}, wanted the hints of {line}"));
        }
    }
    Ok(())
}
