//! Points in memory that are written as line protocol, and answers as InfluxDB's JSON.

use std::collections::{BTreeMap, BTreeSet};

use influxql::{
    Answer, Batch, Collector, Meter, Parameters, Plan, Read, Result, Select, Series, Statement,
    Table, Value, format_time, parse,
};

/// The present of all tests: 2026-01-01.
pub(crate) const NOW: i64 = 1_767_225_600_000_000_000;

type Tags = BTreeMap<String, String>;
type Fields = BTreeMap<String, Value>;
type Points = BTreeMap<(Tags, i64), Fields>;

/// The points of each database and measurement.
#[derive(Default)]
pub(crate) struct Store(BTreeMap<(String, String), Points>);

struct Rows<'a> {
    read: &'a Read,
    times: Vec<i64>,
    rows: Vec<(&'a Tags, &'a Fields)>,
}

impl Batch for Rows<'_> {
    fn run_ends(&self) -> Vec<usize> {
        let is_end =
            |end: &usize| self.rows.get(*end).is_none_or(|next| next.0 != self.rows[end - 1].0);
        (1..=self.rows.len()).filter(is_end).collect()
    }

    fn tag(&self, tag: usize, row: usize) -> &str {
        self.rows[row].0.get(&self.read.tags[tag]).map_or("", String::as_str)
    }

    fn times(&self) -> &[i64] {
        &self.times
    }

    fn value(&self, column: usize, row: usize) -> Value {
        self.rows[row].1.get(&self.read.fields[column]).cloned().unwrap_or_default()
    }
}

impl Store {
    /// Writes lines whose times are in `unit` nanoseconds. A line with a field of the wrong type is dropped.
    pub(crate) fn write(&mut self, database: &str, lines: &str, unit: i64) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let parts = split(line, ' ');
            let pairs = |text: &str| -> Vec<(String, String)> {
                let pairs = split(text, ',').into_iter().map(|pair| split(pair, '='));
                pairs
                    .map(|pair| (pair[0].replace('\\', ""), pair[pair.len() - 1].replace('\\', "")))
                    .collect()
            };
            let mut tags = pairs(parts[0]);
            let (name, _) = tags.remove(0);
            let fields: Fields =
                pairs(parts[1]).into_iter().map(|(key, text)| (key, value(&text))).collect();
            let time = parts.get(2).map_or(NOW, |time| time.parse::<i64>().unwrap() * unit);
            let points = self.0.entry((database.to_owned(), name)).or_default();
            let conflicts = |(key, value): (&String, &Value)| {
                let known = points.values().find_map(|fields| fields.get(key));
                known.is_some_and(|known| known.data_type() != value.data_type())
            };
            if !fields.iter().any(conflicts) {
                points.entry((tags.into_iter().collect(), time)).or_default().extend(fields);
            }
        }
    }

    /// Returns the series of a SELECT, with their pieces joined.
    pub(crate) fn select(
        &self,
        database: &str,
        select: &Select,
        mut meter: Meter,
    ) -> Result<Vec<Series>> {
        let mut select = select.clone();
        for source in select.measurements_mut() {
            source.policy.clear();
            if source.database.is_empty() {
                database.clone_into(&mut source.database);
            }
        }
        let tables: Vec<_> = self.0.iter().map(table).collect();
        let plan = Plan::new(&select, NOW, &tables)?;
        let mut collectors = Vec::new();
        for read in plan.reads() {
            let mut collector = Collector::new(read);
            let points: Vec<_> = self.0.values().nth(read.table).unwrap().iter().collect();
            // Small batches, the last first, as a plan must not depend on their order.
            for points in points.chunks(7).rev() {
                let times = points.iter().map(|((_, time), _)| *time).collect();
                let rows = points.iter().map(|((tags, _), fields)| (tags, *fields)).collect();
                collector.push_rows(&Rows { read, times, rows }, &mut meter)?;
            }
            collectors.push(collector);
        }
        let (mut answer, mut all) = (Answer::new(plan, collectors, meter), Vec::<Series>::new());
        while let Some(series) = answer.next_series()? {
            match all.last_mut().filter(|last| last.name == series.name && last.tags == series.tags)
            {
                Some(last) => last.rows.extend(series.rows),
                None => all.push(series),
            }
        }
        Ok(all)
    }

    /// Returns the body of InfluxDB's response to SELECT statements. With `epoch`, times are integers of that unit.
    pub(crate) fn respond(&self, database: &str, text: &str, epoch: Option<i64>) -> String {
        let statements = match parse(text, &Parameters::default()) {
            Ok(statements) => statements,
            Err(error) => {
                return format!(
                    "{{\"error\":{}}}",
                    quoted(&format!("error parsing query: {error}"))
                );
            }
        };
        let result = |(id, statement): (usize, &Statement)| {
            let Statement::Select(select) = statement else { panic!("{statement} is no SELECT") };
            let rest = match self.select(database, select, Meter::new(|_| Ok(()))) {
                Ok(series) if series.is_empty() => String::new(),
                Ok(series) => {
                    format!(",\"series\":[{}]", list(series.iter().map(|one| json(one, epoch))))
                }
                Err(error) => format!(",\"error\":{}", quoted(&error.to_string())),
            };
            format!("{{\"statement_id\":{id}{rest}}}")
        };
        format!("{{\"results\":[{}]}}", list(statements.iter().enumerate().map(result)))
    }
}

fn table(((database, name), points): (&(String, String), &Points)) -> Table {
    let tags: BTreeSet<_> = points.keys().flat_map(|(tags, _)| tags.keys()).collect();
    let fields: BTreeMap<_, _> =
        points.values().flatten().map(|(key, value)| (key, value.data_type())).collect();
    Table {
        database: database.clone(),
        policy: String::new(),
        name: name.clone(),
        tags: tags.into_iter().cloned().collect(),
        fields: fields.into_iter().map(|(key, data_type)| (key.clone(), data_type)).collect(),
    }
}

/// Splits at a character that is neither escaped nor quoted.
fn split(text: &str, at: char) -> Vec<&str> {
    let (mut is_escaped, mut is_quoted) = (false, false);
    let separates = |char: char| {
        let is_plain = !std::mem::replace(&mut is_escaped, char == '\\');
        is_quoted ^= is_plain && char == '"';
        is_plain && !is_quoted && char == at
    };
    text.split(separates).filter(|part| !part.is_empty()).collect()
}

fn value(text: &str) -> Value {
    match text.split_at(text.len() - 1) {
        (string, "\"") => string[1..].into(),
        (integer, "i") => Value::Integer(integer.parse().unwrap()),
        (unsigned, "u") => Value::Unsigned(unsigned.parse().unwrap()),
        _ => text.parse().map_or(Value::Boolean(text.starts_with(['t', 'T'])), Value::Float),
    }
}

fn quoted(text: &str) -> String {
    let json = serde_json::to_string(text).unwrap();
    json.replace('<', r"\u003c").replace('>', r"\u003e").replace('&', r"\u0026")
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(",")
}

fn json(series: &Series, epoch: Option<i64>) -> String {
    let cell = |value: &Value| match (value, epoch) {
        (Value::Time(time), Some(unit)) => (time / unit).to_string(),
        (Value::Time(time), None) => quoted(&format_time(*time, series.zone.as_ref())),
        (Value::Float(value), _) if value.is_finite() => value.to_string(),
        (Value::Integer(value), _) => value.to_string(),
        (Value::Unsigned(value), _) => value.to_string(),
        (Value::Boolean(value), _) => value.to_string(),
        (Value::String(text), _) => quoted(text),
        (Value::Null | Value::Float(_), _) => "null".to_owned(),
    };
    let tags =
        list(series.tags.iter().map(|(key, value)| format!("{}:{}", quoted(key), quoted(value))));
    format!(
        "{{\"name\":{},{}\"columns\":[{}],\"values\":[{}]}}",
        quoted(&series.name),
        if tags.is_empty() { tags } else { format!("\"tags\":{{{tags}}},") },
        list(series.columns.iter().map(|column| quoted(column))),
        list(series.rows.iter().map(|row| format!("[{}]", list(row.iter().map(cell)))))
    )
}
