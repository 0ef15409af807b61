//! `min_n` and `max_n`, and `min_n_by` and `max_n_by`, which keep a further value with each.

use series_functions::{key_number, number_key};
use values::error::Result;

use crate::aggregate::{State, aggregate, check_same, rollup};
use crate::cells::{Cell, Row, one_nan};
use crate::encoding::encode_fields;
use crate::function::Type::{Any, Array, Integer, Number, Record, Set, Summary, Time};
use crate::function::{Function, Parameter, Type, accessor, scalar};

const CAPACITY_MAX: usize = 1_000_000;
const CAPACITY: Parameter = ("capacity", Integer);
const DATA: Parameter = ("data", Any);
const OPTIONS: &str = "the capacity of min_n or max_n";

#[derive(Debug)]
struct Extremes {
    is_max: bool,
    capacity: usize,
    /// An integer that sorts as the value does, and the text of the data. The best come first.
    entries: Vec<(i64, Option<String>)>,
}
encode_fields!(Extremes: is_max, capacity, entries);

pub(crate) fn functions() -> Vec<Function> {
    let integers = ["minints", "maxints", "minbyints", "maxbyints"];
    let numbers = ["minfloats", "maxfloats", "minbyfloats", "maxbyfloats"];
    let times = ["mintimes", "maxtimes", "minbytimes", "maxbytimes"];
    let mut all = of_type(integers, &Integer, &Record(&[("value", Integer), DATA]));
    all.extend(of_type(numbers, &Number, &Record(&[("value", Number), DATA])));
    all.extend(of_type(times, &Time, &Record(&[("value", Time), DATA])));
    all
}

fn of_type(kinds: [&'static str; 4], ty: &'static Type, record: &'static Type) -> Vec<Function> {
    let summaries @ [min, max, min_by, max_by] = kinds.map(|kind| ("agg", Summary(kind)));
    let mut all = Vec::from(summaries.map(|summary| rollup::<Extremes>("rollup", summary)));
    let value =
        move |key: i64| if *ty == Number { key_number(key).into() } else { Cell::from(key) };
    let values = move |it: &Extremes| Cell::of(it.entries.iter().map(|(key, _)| value(*key)));
    for (name, summary) in [("min_n", min), ("max_n", max)] {
        all.push(aggregate(name, &[("value", *ty), CAPACITY], summary.1, add));
        all.push(accessor("into_array", summary, Array(ty), values));
        all.push(accessor("into_values", summary, Set(ty), values));
    }
    let rows = move |row: Row<'_>| {
        let entries = row.summary::<Extremes>(0)?.entries.into_iter();
        Ok(Cell::of(entries.map(|(key, data)| Cell::of([value(key), data.as_deref().into()]))))
    };
    for (name, summary) in [("min_n_by", min_by), ("max_n_by", max_by)] {
        all.push(aggregate(name, &[("value", *ty), DATA, CAPACITY], summary.1, add).taking_null(1));
        all.push(scalar("into_values", &[summary, ("dummy = NULL", Any)], Set(record), rows));
    }
    all
}

fn add(state: &mut Option<Extremes>, row: Row<'_>) -> Result<()> {
    let (types, is_max) = (&row.function.types, row.function.name.starts_with("max"));
    let capacity = row.size(types.len() - 1, 1..=CAPACITY_MAX)?;
    let key = match types[0] {
        Integer => row.integer(0),
        Time => row.time(0),
        _ => number_key(one_nan(row.number(0))),
    };
    let data = (types[1] == Any && row.has(1)).then(|| row.text(1).to_owned());
    let extremes = state.get_or_insert(Extremes { is_max, capacity, entries: Vec::new() });
    extremes.extend([(key, data)]);
    check_same(OPTIONS, extremes.capacity, capacity)
}

impl Extremes {
    fn extend(&mut self, entries: impl IntoIterator<Item = (i64, Option<String>)>) {
        self.entries.extend(entries);
        if self.entries.len() / 2 > self.capacity {
            self.settle();
        }
    }
}

impl State for Extremes {
    fn merge(&mut self, other: Self) -> Result<()> {
        self.extend(other.entries);
        check_same(OPTIONS, self.capacity, other.capacity)
    }

    fn settle(&mut self) {
        self.entries.sort_by(|one, other| {
            let by_value = if self.is_max { other.0.cmp(&one.0) } else { one.0.cmp(&other.0) };
            by_value.then_with(|| one.1.cmp(&other.1))
        });
        self.entries.truncate(self.capacity);
    }
}
