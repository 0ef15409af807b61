//! Plans a SELECT: a level for the query and each subquery, and the reads that feed them.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::Node;
use super::check::{Query, check};
use super::expand::{column_names, expand, ranked_tags, type_of};
use super::filter::Filter;
use super::fold::Fold;
use super::formula::Formula;
use super::read::{Cell, FoldedField, Read, Table, place_of};
use super::windows::Windows;
use crate::condition::TimeRange;
use crate::error::{Error, Result};
use crate::expression::{DataType, Expr, Variable};
use crate::statement::{Field, Fill, Select};
use crate::time::Zone;

/// The size of a plan: for each function and source, the variables and the terms of the condition.
const TERMS_MAX: usize = 2_000_000;
/// The number of measurements and patterns that a statement names.
const SOURCES_MAX: usize = 1_000;
/// The number of subqueries; one that is needed with other times or tags counts again.
const LEVELS_MAX: usize = 1_000;

/// How a SELECT is answered.
pub struct Plan {
    pub(super) reads: Vec<Read>,
    /// The measurement of each read.
    pub(super) names: Vec<String>,
    /// Subqueries come before what reads them; the last is the query itself.
    pub(super) levels: Vec<Level>,
    /// The names of the result's columns.
    pub(super) columns: Vec<String>,
    /// The tags of the result's series.
    pub(super) tags: Vec<String>,
    /// The columns that INTO writes as tags, with their names: those of `top(field, tag, count)`.
    pub(super) written_tags: Vec<(usize, String)>,
    pub(super) ascending: bool,
    pub(super) zone: Option<Zone>,
}

/// A query or a subquery.
pub(super) struct Level {
    pub(super) columns: Vec<Formula<Slot>>,
    /// The types of the variables that are selected outside of functions.
    pub(super) variables: Vec<DataType>,
    /// The functions, with their types. A query without functions has its rows as the only one.
    pub(super) calls: Vec<(Node, DataType)>,
    pub(super) scope: Scope,
    pub(super) limit: usize,
    pub(super) offset: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Slot {
    Call(usize),
    Variable(usize),
}

/// What a part of a query is evaluated for.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scope {
    pub(super) windows: Windows,
    /// The tags by which points are grouped, sorted.
    pub(super) tags: Vec<String>,
    pub(super) fill: Fill,
    /// The number of rows or windows that are needed of each group, if not all.
    pub(super) limit: Option<usize>,
    series_limit: usize,
    series_offset: usize,
}

/// What a function wants of a query's sources.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    /// The function's argument. Without one, rows are wanted.
    pub(super) argument: Option<&'a Variable>,
    pub(super) auxiliary: &'a [Variable],
    pub(super) fold: Option<Fold>,
    /// Whether it matters which row a point is from, and so the order of series.
    pub(super) needs_rows: bool,
}

/// The sources of a function.
#[derive(Default)]
pub(super) struct Input {
    /// By the name of the measurement.
    pub(super) tables: BTreeMap<String, Vec<TableFeed>>,
    pub(super) subqueries: Vec<SubqueryFeed>,
}

pub(super) struct TableFeed {
    pub(super) read: usize,
    /// The place in the read's folds, if it has any.
    pub(super) fold: Option<usize>,
    pub(super) argument: Cell,
    pub(super) auxiliary: Vec<Cell>,
    /// A row gives a point if it has one of these fields.
    pub(super) required: Vec<usize>,
}

pub(super) struct SubqueryFeed {
    pub(super) level: usize,
    pub(super) condition: Option<Formula<Cell>>,
    pub(super) argument: Option<Cell>,
    pub(super) auxiliary: Vec<Cell>,
    /// For each tag of the reader's scope, its place among those of the subquery.
    pub(super) group: Vec<usize>,
}

pub(super) struct Planner<'a> {
    pub(super) plan: Plan,
    tables: &'a [Table],
    now: i64,
    /// Nothing outside of these times is read.
    bounds: TimeRange,
    /// The query of each level.
    queries: Vec<&'a Query<'a>>,
    /// For each table, its reads with what they were made for.
    purposes: Vec<Vec<(Purpose, usize)>>,
    terms: usize,
}

/// Functions with the same purpose share a read.
#[derive(PartialEq)]
struct Purpose {
    query: *const (),
    scope: Scope,
    folds: bool,
    all_tags: bool,
}

impl Plan {
    /// Plans a statement. `tables` has the measurements that its sources name; `now` is `now()`.
    pub fn new(select: &Select, now: i64, tables: &[Table]) -> Result<Self> {
        if select.measurements().len() > SOURCES_MAX {
            return Err(Error::Limit(format!("query names more than {SOURCES_MAX} measurements")));
        }
        let mut query = check(select, now)?;
        expand(&mut query, tables, &mut 0)?;
        query.fields.iter().try_for_each(|field| type_of(&field.expr).map(drop))?;
        let (mut shown, mut written_tags) = (query.columns(), Vec::new());
        if select.target.is_some() {
            written_tags = ranked_columns(&query);
            shown.clone_from(&query.fields);
        }
        let plan = Self {
            reads: Vec::new(),
            names: Vec::new(),
            levels: Vec::new(),
            columns: [vec![query.time_name.clone()], column_names(&shown)].concat(),
            tags: query.tags().cloned().collect(),
            written_tags,
            ascending: select.order.is_none_or(|order| order.ascending),
            zone: select.zone.clone(),
        };
        let mut planner = Planner {
            plan,
            tables,
            now,
            bounds: TimeRange::ALL,
            queries: Vec::new(),
            purposes: tables.iter().map(|_| Vec::new()).collect(),
            terms: 0,
        };
        let scope = planner.scope(&query, None);
        planner.bounds = planner.widened(&scope, query.lookback).windows.times;
        planner.level(&query, scope)?;
        Ok(planner.plan)
    }

    /// Returns whether the statement fits a model, which takes long even for few points.
    #[must_use]
    pub fn forecasts(&self) -> bool {
        self.levels.iter().flat_map(|level| &level.calls).any(|(node, _)| node.forecasts())
    }

    /// Returns whether the results for consecutive parts of the time range make up the whole result.
    #[must_use]
    pub fn is_divisible(&self, select: &Select) -> bool {
        let is_one_series =
            self.tags.is_empty() && self.names.iter().all(|name| *name == self.names[0]);
        let counts = [select.limit, select.offset, select.series_limit, select.series_offset];
        matches!(&self.levels[..], [level] if matches!(level.calls[..], [(Node::Points(_), _)]))
            && counts == [0; 4]
            && select.fill != Fill::Previous
            && (is_one_series || select.target.is_some())
    }

    /// Limits a divisible plan to a part of its time range.
    pub fn restrict(&mut self, times: TimeRange) {
        self.reads.iter_mut().for_each(|read| read.times = read.times.intersect(times));
    }

    /// Returns what must be read.
    #[must_use]
    pub fn reads(&self) -> &[Read] {
        &self.reads
    }
}

fn ranked_columns(query: &Query<'_>) -> Vec<(usize, String)> {
    let columns = query.columns();
    let ranking = columns.iter().position(|column| !ranked_tags(&column.expr).is_empty());
    let places = ranking.map_or(0..0, |at| at + 1..at + 1 + ranked_tags(&columns[at].expr).len());
    places.map(|place| (place, columns[place].name())).collect()
}

impl<'a> Planner<'a> {
    /// Returns the scope with `count` more windows before its first.
    pub(super) fn widened(&self, scope: &Scope, count: usize) -> Scope {
        let mut scope = scope.clone();
        let length = scope.windows.interval.saturating_mul(count.try_into().unwrap_or(i64::MAX));
        let times = &mut scope.windows.times;
        if self.plan.ascending {
            times.min = times.min.saturating_sub(length);
        } else {
            times.max = times.max.saturating_add(length);
        }
        *times = times.intersect(TimeRange::ALL);
        scope
    }

    /// Finds or adds the reads and subqueries that give a function its points.
    pub(super) fn input(
        &mut self,
        query: &'a Query<'a>,
        scope: &Scope,
        wanted: Wanted<'_>,
    ) -> Result<Input> {
        let mut input = Input::default();
        let (tables, mut terms) = (self.tables, 1 + wanted.auxiliary.len());
        query.condition.iter().for_each(|condition| condition.walk(&mut |_| terms += 1));
        for source in &query.measurements {
            for (index, table) in
                tables.iter().enumerate().filter(|(_, table)| table.is_named_by(source))
            {
                if let Some(feed) = self.table_feed(query, scope, index, wanted) {
                    self.grow(terms)?;
                    input.tables.entry(table.name.clone()).or_default().push(feed);
                }
            }
        }
        for subquery in &query.subqueries {
            self.grow(terms)?;
            input.subqueries.extend(self.subquery_feed(query, subquery, scope, wanted)?);
        }
        Ok(input)
    }

    fn grow(&mut self, terms: usize) -> Result<()> {
        self.terms += terms;
        if self.terms > TERMS_MAX {
            return Err(Error::Limit(format!(
                "query has more than {TERMS_MAX} terms once it is applied to all its measurements"
            )));
        }
        Ok(())
    }

    fn scope(&self, query: &Query<'_>, outer: Option<&Scope>) -> Scope {
        let select = query.select;
        let mut times =
            query.times.intersect(outer.map_or(TimeRange::ALL, |outer| outer.windows.times));
        if query.interval > 0 && times.max == TimeRange::ALL.max {
            times.max = self.now;
        }
        let (interval, offset) = match outer {
            Some(outer) if query.interval == 0 => (outer.windows.interval, outer.windows.offset),
            _ => (query.interval, query.offset),
        };
        let tags = query.tags().chain(outer.iter().flat_map(|outer| &outer.tags));
        let drops_nulls = select.fill == Fill::Null && (outer.is_some() || select.target.is_some());
        let (series_limit, series_offset) =
            outer.map_or((0, 0), |outer| (outer.series_limit, outer.series_offset));
        Scope {
            windows: Windows { times, interval, offset, zone: select.zone.clone() },
            tags: tags.cloned().collect::<BTreeSet<_>>().into_iter().collect(),
            fill: if drops_nulls { Fill::None } else { select.fill.clone() },
            limit: (select.limit > 0).then(|| select.limit.saturating_add(select.offset)),
            series_limit: series_limit.saturating_add(select.series_limit),
            series_offset: series_offset.saturating_add(select.series_offset),
        }
    }

    /// Finds or adds the level of a query, and returns its place.
    fn level(&mut self, query: &'a Query<'a>, scope: Scope) -> Result<usize> {
        let mut known = self.queries.iter().zip(&self.plan.levels);
        if let Some(place) =
            known.position(|(one, level)| std::ptr::eq(*one, query) && level.scope == scope)
        {
            return Ok(place);
        }
        if self.queries.len() >= LEVELS_MAX {
            return Err(Error::Limit(format!("query has more than {LEVELS_MAX} subqueries")));
        }
        let (mut calls, mut variables) = (Vec::new(), Vec::new());
        let mut slot = |expr: &Expr| match expr {
            Expr::Variable(variable) => Slot::Variable(place_of(&mut variables, variable.clone())),
            call => Slot::Call(place_of(&mut calls, call.clone())),
        };
        let columns =
            query.columns().iter().map(|one| Formula::new(&one.expr, &mut slot)).collect();
        let calls = self.calls(query, &scope, &calls, &variables)?;
        let variables = variables.iter().map(|variable| variable.data_type).collect();
        let Select { limit, offset, .. } = *query.select;
        self.plan.levels.push(Level { columns, variables, calls, scope, limit, offset });
        self.queries.push(query);
        Ok(self.queries.len() - 1)
    }

    fn table_feed(
        &mut self,
        query: &Query<'_>,
        scope: &Scope,
        index: usize,
        wanted: Wanted<'_>,
    ) -> Option<TableFeed> {
        let table = &self.tables[index];
        let required = wanted.argument.map_or(wanted.auxiliary, std::slice::from_ref);
        if required.iter().all(|variable| table.read_type(variable).is_none()) {
            return None;
        }
        let place = self.read(query, scope, index, wanted);
        let read = &mut self.plan.reads[place];
        let argument = wanted.argument.map_or(Cell::Null, |variable| read.cell(table, variable));
        let auxiliary: Vec<_> = wanted.auxiliary.iter().map(|one| read.cell(table, one)).collect();
        let mut fields = Vec::new();
        for variable in required {
            if let Cell::Field(field, _) = read.cell(table, variable) {
                place_of(&mut read.required, field);
                fields.push(field);
            }
        }
        let mut fold = None;
        if let (Some(wanted_fold), Cell::Field(field, cast)) = (wanted.fold, argument) {
            let is_cast = table.field_type(&read.fields[field]) != Some(cast);
            let is_extreme = matches!(wanted_fold, Fold::Min | Fold::Max);
            let needs_rows = is_cast || !auxiliary.is_empty() || wanted.needs_rows && is_extreme;
            let folded = FoldedField {
                fold: wanted_fold,
                field,
                cast,
                auxiliary: auxiliary.clone(),
                needs_rows,
            };
            fold = Some(place_of(&mut read.folds, folded));
        }
        Some(TableFeed { read: place, fold, argument, auxiliary, required: fields })
    }

    /// Finds or adds a read, and returns its place.
    fn read(
        &mut self,
        query: &Query<'_>,
        scope: &Scope,
        index: usize,
        wanted: Wanted<'_>,
    ) -> usize {
        let purpose = Purpose {
            query: std::ptr::from_ref(query).cast(),
            scope: Scope { fill: Fill::None, ..scope.clone() },
            folds: wanted.fold.is_some(),
            all_tags: wanted.needs_rows && wanted.fold.is_none(),
        };
        if let Some((_, place)) = self.purposes[index].iter().find(|(known, _)| *known == purpose) {
            return *place;
        }
        let table = &self.tables[index];
        let mut read = Read {
            table: index,
            windows: scope.windows.clone(),
            ascending: self.plan.ascending,
            limit: scope.limit,
            series_limit: scope.series_limit,
            series_offset: scope.series_offset,
            ..Read::within(scope.windows.times.intersect(self.bounds))
        };
        read.group = scope.tags.iter().map(|tag| read.tag(table, tag)).collect();
        read.series = self.plan.tags.iter().map(|tag| read.tag(table, tag)).collect();
        read.grouped_tags = read.tags.len();
        for tag in table.tags.iter().filter(|_| purpose.all_tags) {
            read.tag(table, tag);
        }
        if let Some(condition) = &query.condition {
            read.filter = Filter::new(condition, table, &mut read);
        }
        self.purposes[index].push((purpose, self.plan.reads.len()));
        self.plan.names.push(table.name.clone());
        self.plan.reads.push(read);
        self.plan.reads.len() - 1
    }

    fn subquery_feed(
        &mut self,
        query: &Query<'_>,
        subquery: &'a Query<'a>,
        scope: &Scope,
        wanted: Wanted<'_>,
    ) -> Result<Option<SubqueryFeed>> {
        let inner = self.scope(subquery, Some(scope));
        let columns = subquery.columns();
        let names: Vec<_> = columns.iter().map(Field::name).collect();
        let key = |name: &String| inner.tags.binary_search(name).ok();
        let column = |names: &[String], variable: &Variable| {
            let place = names.iter().position(|name| *name == variable.name)?;
            Some(Cell::Field(place, variable.data_type))
        };
        let cell = |variable: &Variable| {
            let tag = || subquery.tags().find(|tag| **tag == variable.name).and_then(key);
            column(&names, variable).or_else(|| tag().map(Cell::Key))
        };
        let argument = wanted.argument.map(cell);
        if matches!(argument, Some(None | Some(Cell::Field(_, DataType::Unknown)))) {
            return Ok(None);
        }
        let condition = query.condition.as_ref().map(|condition| {
            let names = column_names(&columns);
            let found =
                |one: &Variable| column(&names, one).or_else(|| key(&one.name).map(Cell::Key));
            // What the subquery does not have is a tag that is missing.
            let mut condition = condition.clone();
            condition.walk_mut(&mut |expr| {
                if matches!(expr, Expr::Variable(variable) if found(variable).is_none()) {
                    *expr = Expr::String(String::new());
                }
            });
            Formula::new(&condition, &mut |expr| match expr {
                Expr::Variable(variable) => found(variable).unwrap_or(Cell::Null),
                _ => Cell::Null,
            })
        });
        let auxiliary =
            wanted.auxiliary.iter().map(|one| cell(one).unwrap_or(Cell::Null)).collect();
        let group = scope.tags.iter().filter_map(key).collect();
        let level = self.level(subquery, inner)?;
        Ok(Some(SubqueryFeed { level, condition, argument: argument.flatten(), auxiliary, group }))
    }
}
