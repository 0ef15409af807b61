//! Evaluates a plan over what was read, one series of the result at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::calls::{Node, Step};
use super::collect::Collector;
use super::fold::Fold;
use super::meter::Meter;
use super::plan::{Input, Level, Plan, Slot, SubqueryFeed, TableFeed};
use super::points::{Groups, Point, Tags, cast, sort_by_time};
use super::read::Cell;
use super::transform::integral;
use super::windows::Windows;
use crate::error::Result;
use crate::expression::DataType;
use crate::operators::calculate;
use crate::statement::Fill;
use crate::value::{Series, Value};

/// A longer series is returned in pieces of this many rows.
const PIECE_ROWS: usize = 10_000;

/// The result of a SELECT.
pub struct Answer {
    data: Data,
    meter: Meter,
    /// The memory of what was read.
    read_bytes: usize,
    /// The series that are not started yet, the next one last.
    keys: Vec<SeriesKey>,
    current: Option<(SeriesKey, Pending)>,
}

/// A measurement and the values of the outermost GROUP BY.
type SeriesKey = (String, Tags);

struct Data {
    plan: Plan,
    collectors: Vec<Collector>,
    /// For each read, the places of its series by the tags of the result.
    indexes: Vec<BTreeMap<Tags, Vec<usize>>>,
}

/// The rows of a series that are still to be returned. Each starts with its time.
enum Pending {
    Rows(std::vec::IntoIter<Vec<Value>>),
    /// Rows of tables are converted piece by piece, for they take less memory where they are.
    Stored(std::vec::IntoIter<StoredRow>, Projection),
}

#[derive(Clone, Copy)]
struct StoredRow {
    time: i64,
    /// The place among the feeds of the measurement.
    feed: u32,
    series: u32,
    row: usize,
}

/// The rows of a subquery in the order in which the outer query sees them.
type SubqueryRows = Vec<(Arc<Tags>, Vec<Value>)>;

/// The evaluation of one series of the result.
struct Evaluation<'a> {
    data: &'a Data,
    key: &'a SeriesKey,
    meter: &'a mut Meter,
    /// The rows of the levels that were evaluated.
    subqueries: Vec<SubqueryRows>,
}

/// The current values of a query's functions and variables, of which its columns are computed.
struct Projection {
    calls: Vec<Value>,
    variables: Vec<Value>,
}

impl Answer {
    /// Starts the evaluation. `collectors` has the data of each of the plan's reads.
    #[must_use]
    pub fn new(plan: Plan, collectors: Vec<Collector>, meter: Meter) -> Self {
        assert_eq!(plan.reads.len(), collectors.len(), "each read has its data");
        let indexes: Vec<_> = collectors.iter().map(Collector::index).collect();
        let keys = plan.names.iter().zip(&indexes);
        let keys: BTreeSet<_> =
            keys.flat_map(|(name, index)| index.keys().map(move |tags| (name, tags))).collect();
        let mut keys: Vec<_> =
            keys.into_iter().map(|(name, tags)| (name.clone(), tags.clone())).collect();
        if plan.ascending {
            keys.reverse();
        }
        let data = Data { plan, collectors, indexes };
        Self { data, read_bytes: meter.bytes(), meter, keys, current: None }
    }

    /// Returns the next piece of the result, which has rows. Pieces of one series follow each other.
    pub fn next_series(&mut self) -> Result<Option<Series>> {
        loop {
            self.meter.check()?;
            if let Some((key, pending)) = &mut self.current
                && let Some(series) = self.data.piece(key, pending)
            {
                return Ok(Some(series));
            }
            self.current = None;
            self.meter.release_to(self.read_bytes);
            let Some(key) = self.keys.pop() else { return Ok(None) };
            let evaluation = Evaluation {
                data: &self.data,
                key: &key,
                meter: &mut self.meter,
                subqueries: Vec::new(),
            };
            let pending = evaluation.run()?;
            self.current = Some((key, pending));
        }
    }
}

impl Data {
    fn top(&self) -> &Level {
        &self.plan.levels[self.plan.levels.len() - 1]
    }

    /// Returns the feeds of the query if it only selects rows of tables.
    fn plain_feeds(&self, name: &str) -> Option<&[TableFeed]> {
        match self.top().calls.as_slice() {
            [(Node::Points(input), _)] if input.subqueries.is_empty() => {
                input.tables.get(name).map(Vec::as_slice)
            }
            _ => None,
        }
    }

    fn piece(&self, (name, tags): &SeriesKey, pending: &mut Pending) -> Option<Series> {
        let plan = &self.plan;
        // With INTO, `top(field, tag, count)` gives each row tags of its own.
        let count = if plan.written_tags.is_empty() { PIECE_ROWS } else { 1 };
        let mut rows: Vec<_> = match pending {
            Pending::Rows(rows) => rows.take(count).collect(),
            Pending::Stored(rows, projection) => {
                let (level, feeds) = (self.top(), self.plain_feeds(name)?);
                let row = |row: StoredRow| {
                    projection.set(level, 0, Some(self.point(feeds, row)));
                    projection.row(level, row.time)
                };
                rows.take(count).map(row).collect()
            }
        };
        let first = rows.first_mut()?;
        let values = tags.iter().map(|value| value.as_ref().to_owned());
        let mut tags: BTreeMap<_, _> = plan.tags.iter().cloned().zip(values).collect();
        for (column, key) in plan.written_tags.iter().rev() {
            if let Value::String(value) = first.remove(column + 1) {
                tags.insert(key.clone(), value.as_ref().to_owned());
            }
        }
        let (columns, zone) = (plan.columns.clone(), plan.zone.clone());
        Some(Series { name: name.clone(), tags: tags.into_iter().collect(), columns, rows, zone })
    }

    fn point(&self, feeds: &[TableFeed], row: StoredRow) -> Point {
        let feed = &feeds[row.feed as usize];
        let series = &self.collectors[feed.read].series[row.series as usize];
        let value =
            |cell: &Cell| cell.value(&series.tags, &|field| series.columns[field].get(row.row));
        Point {
            time: row.time,
            value: value(&feed.argument),
            auxiliary: feed.auxiliary.iter().map(value).collect(),
        }
    }
}

impl Evaluation<'_> {
    fn run(mut self) -> Result<Pending> {
        let (data, top) = (self.data, self.data.top());
        if let Some(feeds) = data.plain_feeds(&self.key.0) {
            let rows = self.stored_rows(feeds)?.into_values().next().unwrap_or_default();
            return Ok(Pending::Stored(top.page(rows).into_iter(), Projection::new(top)));
        }
        for level in &data.plan.levels[..data.plan.levels.len() - 1] {
            let rows = self.subquery_rows(level)?;
            self.subqueries.push(rows);
        }
        Ok(Pending::Rows(self.rows(top)?.into_values().next().unwrap_or_default().into_iter()))
    }

    fn subquery_rows(&mut self, level: &Level) -> Result<SubqueryRows> {
        let ascending = self.data.plan.ascending;
        let is_by_time = level.calls.iter().all(|(node, _)| node.is_by_time());
        let mut groups: Vec<_> = self.rows(level)?.into_iter().collect();
        if is_by_time && !ascending {
            groups.reverse();
        }
        let is_one_group = groups.len() < 2;
        let mut all = Vec::new();
        for (tags, rows) in groups {
            let tags = Arc::new(tags);
            all.extend(rows.into_iter().map(|row| (Arc::clone(&tags), row)));
        }
        if !is_one_group {
            sort_by_time(&mut all, ascending, |(_, row)| match time_of(row) {
                time if is_by_time => time,
                time => level.scope.windows.around(time).min,
            });
        }
        Ok(all)
    }

    fn rows(&mut self, level: &Level) -> Result<BTreeMap<Tags, Vec<Vec<Value>>>> {
        let mut calls = Vec::new();
        for (node, _) in &level.calls {
            calls.push(self.points(node)?);
        }
        let groups: BTreeSet<Tags> = calls.iter().flat_map(Groups::keys).cloned().collect();
        let mut rows = BTreeMap::new();
        for tags in groups {
            let points =
                calls.iter_mut().map(|groups| level.page(groups.remove(&tags).unwrap_or_default()));
            let joined = self.join(level, points.collect())?;
            rows.insert(tags, joined);
        }
        Ok(rows)
    }

    /// Makes a row of the points that the functions have for one time.
    fn join(&mut self, level: &Level, calls: Vec<Vec<Point>>) -> Result<Vec<Vec<Value>>> {
        let mut calls: Vec<_> =
            calls.into_iter().map(|points| points.into_iter().peekable()).collect();
        let (mut projection, mut rows) = (Projection::new(level), Vec::new());
        loop {
            let times = calls.iter_mut().filter_map(|points| points.peek().map(|point| point.time));
            let Some(time) = (if self.data.plan.ascending { times.min() } else { times.max() })
            else {
                return Ok(rows);
            };
            for (call, points) in calls.iter_mut().enumerate() {
                projection.set(level, call, points.next_if(|point| point.time == time));
            }
            self.meter.add(Point::bytes(level.columns.len() + 1))?;
            rows.push(projection.row(level, time));
        }
    }

    fn points(&mut self, node: &Node) -> Result<Groups> {
        let ascending = self.data.plan.ascending;
        self.meter.check()?;
        match node {
            Node::Points(input) => self.input(input, None),
            Node::Folded(fold, input, windows) => {
                let mut groups = self.input(input, Some(*fold))?;
                for points in groups.values_mut() {
                    sort_by_time(points, ascending, |point| point.time);
                    let each = windows.split(points, |point| point.time);
                    *points = each.filter_map(|partials| fold.merge_all(partials)).collect();
                }
                Ok(groups)
            }
            Node::Combined(left, operator, right) => {
                let (mut groups, others) = (self.points(left)?, self.points(right)?);
                for (left, right) in groups.values_mut().flatten().zip(others.values().flatten()) {
                    let is_mean = *operator == crate::Operator::Divide;
                    let value = std::mem::take(&mut left.value);
                    let value = if is_mean { cast(value, DataType::Float) } else { value };
                    left.value = calculate(&value, *operator, &right.value);
                }
                Ok(groups)
            }
            Node::Regrouped(inner, kept) => {
                let mut groups = Groups::new();
                for (tags, points) in self.points(inner)? {
                    groups.entry(pick(&tags, kept)).or_default().extend(points);
                }
                Ok(groups)
            }
            Node::Step(inner, step, windows) => {
                let mut groups = self.points(inner)?;
                for points in groups.values_mut() {
                    *points = self.step(step, windows, std::mem::take(points))?;
                }
                Ok(groups)
            }
        }
    }

    fn step(
        &mut self,
        step: &Step,
        windows: &Windows,
        mut points: Vec<Point>,
    ) -> Result<Vec<Point>> {
        let ascending = self.data.plan.ascending;
        self.meter.check()?;
        points.retain(|point| !point.value.is_null());
        match step {
            Step::Reduce(reducer) => {
                sort_by_time(&mut points, ascending, |point| point.time);
                let mut reduced = Vec::new();
                for window in windows.split(&mut points, |point| point.time) {
                    reducer.reduce(window, &mut reduced);
                }
                Ok(reduced)
            }
            Step::Align(filler) => filler.align(points, windows, ascending, self.meter),
            Step::Transform(transform) => Ok(transform.apply(points, windows.interval, ascending)),
            Step::Integral { unit } => Ok(integral(&points, *unit, windows, ascending)),
            Step::Forecast(forecast) => forecast.apply(&points, windows.interval, self.meter),
        }
    }

    /// Returns the points of a function's sources, as partial results if it is a fold.
    fn input(&mut self, input: &Input, fold: Option<Fold>) -> Result<Groups> {
        let (data, mut groups) = (self.data, Groups::new());
        let feeds = input.tables.get(&self.key.0).map(Vec::as_slice).unwrap_or_default();
        if fold.is_some() {
            feeds.iter().try_for_each(|feed| self.add_partials(feed, &mut groups))?;
        } else {
            for (tags, rows) in self.stored_rows(feeds)? {
                self.meter.add(rows.len() * Point::bytes(feeds[0].auxiliary.len()))?;
                groups.insert(tags, rows.into_iter().map(|row| data.point(feeds, row)).collect());
            }
        }
        for feed in &input.subqueries {
            self.add_subquery_points(feed, fold, &mut groups)?;
        }
        if input.subqueries.len() + feeds.len().min(1) > 1 {
            groups
                .values_mut()
                .for_each(|points| sort_by_time(points, data.plan.ascending, |point| point.time));
        }
        Ok(groups)
    }

    fn add_partials(&mut self, feed: &TableFeed, groups: &mut Groups) -> Result<()> {
        let collector = &self.data.collectors[feed.read];
        for place in self.data.indexes[feed.read].get(&self.key.1).into_iter().flatten() {
            let series = &collector.series[*place];
            if let Some(partials) = feed.fold.map(|fold| &series.partials[fold]) {
                self.meter.add(partials.len() * Point::bytes(feed.auxiliary.len()))?;
                groups
                    .entry(series.pick(&collector.read.group))
                    .or_default()
                    .extend_from_slice(partials);
            }
        }
        Ok(())
    }

    /// Returns the rows of each group in order of time.
    fn stored_rows(&mut self, feeds: &[TableFeed]) -> Result<BTreeMap<Tags, Vec<StoredRow>>> {
        let (data, mut groups) = (self.data, BTreeMap::<Tags, Vec<StoredRow>>::new());
        for (number, feed) in (0..).zip(feeds) {
            let collector = &data.collectors[feed.read];
            for &place in data.indexes[feed.read].get(&self.key.1).into_iter().flatten() {
                let series = &collector.series[place];
                // Sorting takes half as much again.
                self.meter.add(series.times.len() * size_of::<StoredRow>() * 3 / 2)?;
                let rows = series.times.iter().enumerate();
                let rows = rows.filter(|(row, _)| {
                    feed.required.iter().any(|field| series.columns[*field].has(*row))
                });
                let rows = rows.map(|(row, &time)| StoredRow {
                    time,
                    feed: number,
                    series: place as u32,
                    row,
                });
                groups.entry(series.pick(&collector.read.group)).or_default().extend(rows);
            }
        }
        for rows in groups.values_mut() {
            rows.sort_by_key(|row| row.time);
            if !data.plan.ascending {
                rows.reverse();
            }
        }
        Ok(groups)
    }

    fn add_subquery_points(
        &mut self,
        feed: &SubqueryFeed,
        fold: Option<Fold>,
        groups: &mut Groups,
    ) -> Result<()> {
        for (tags, row) in &self.subqueries[feed.level] {
            let value = |cell: &Cell| cell.value(tags, &|column| row[column + 1].clone());
            if feed.condition.as_ref().is_some_and(|condition| !condition.holds(&value)) {
                continue;
            }
            let argument = match feed.argument.map(|cell| (cell, value(&cell))) {
                None => Value::Null,
                Some((Cell::Field(_, wanted), found)) if !has_type(&found, wanted) => continue,
                Some((_, found)) => fold.map_or(found.clone(), |fold| fold.start(found)),
            };
            self.meter.add(Point::bytes(feed.auxiliary.len()))?;
            let auxiliary = feed.auxiliary.iter().map(value).collect();
            let point = Point { time: time_of(row), value: argument, auxiliary };
            groups.entry(pick(tags, &feed.group)).or_default().push(point);
        }
        Ok(())
    }
}

fn has_type(value: &Value, wanted: DataType) -> bool {
    value.data_type() == if wanted == DataType::Tag { DataType::String } else { wanted }
}

fn pick(tags: &Tags, places: &[usize]) -> Tags {
    places.iter().map(|place| Arc::clone(&tags[*place])).collect()
}

fn time_of(row: &[Value]) -> i64 {
    if let Some(Value::Time(time)) = row.first() { *time } else { 0 }
}

impl Level {
    /// Applies LIMIT and OFFSET.
    fn page<T>(&self, mut items: Vec<T>) -> Vec<T> {
        items.drain(..self.offset.min(items.len()));
        if self.limit > 0 {
            items.truncate(self.limit);
        }
        items
    }
}

impl Projection {
    fn new(level: &Level) -> Self {
        Self {
            calls: vec![Value::Null; level.calls.len()],
            variables: vec![Value::Null; level.variables.len()],
        }
    }

    /// Takes the point of a function for the next row. `fill()` also applies to what is missing here.
    fn set(&mut self, level: &Level, call: usize, point: Option<Point>) {
        let put = |slot: &mut Value, value: Value, data_type: DataType| match (
            value,
            &level.scope.fill,
        ) {
            (Value::Null, Fill::Previous) => {}
            (Value::Null, Fill::Number(number)) => *slot = cast(number.clone(), data_type),
            (value, _) => *slot = value,
        };
        let (value, auxiliary) =
            point.map(|point| (point.value, point.auxiliary)).unwrap_or_default();
        match level.calls[call].1 {
            DataType::Unknown => {}
            data_type => put(&mut self.calls[call], value, data_type),
        }
        let auxiliary = auxiliary.into_iter().chain(std::iter::repeat(Value::Null));
        for ((slot, data_type), value) in
            self.variables.iter_mut().zip(&level.variables).zip(auxiliary)
        {
            put(slot, value, *data_type);
        }
    }

    fn row(&self, level: &Level, time: i64) -> Vec<Value> {
        let slot = |slot: &Slot| match *slot {
            Slot::Call(call) => self.calls[call].clone(),
            Slot::Variable(variable) => self.variables[variable].clone(),
        };
        std::iter::once(Value::Time(time))
            .chain(level.columns.iter().map(|column| column.value(&slot)))
            .collect()
    }
}
