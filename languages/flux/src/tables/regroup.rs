//! Splits and merges tables whose group keys have changed. Merged rows stay in the order of
//! arrival.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use crate::arguments::{Arguments, Builtin, Change, builtin};
use crate::column::{Cells, Column, Kind};
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::meter::Reservation;
use crate::plan::{Plan, Step, Stream};
use crate::table::{Key, Table, Tables};
use crate::value::{Text, Value};

const SINGLE_ROWS_MAX: usize = 64;
/// The columns that do not tell series apart.
const NOT_OF_SERIES: [&str; 4] = ["_start", "_stop", "_time", "_value"];

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("group", "<-tables columns mode", |call| group(call, &["by", "except"])),
    builtin("union", "tables", union),
];

pub(crate) const EXPERIMENTAL: &[Builtin] =
    &[builtin("group", "<-tables columns mode", |call| group(call, &["extend"]))];

/// Rows, gathered by group key.
pub(crate) struct Groups {
    ctx: Rc<Context>,
    parts: BTreeMap<Key, Vec<Table>>,
    memory: Reservation,
}

impl Groups {
    pub(crate) fn new(ctx: &Rc<Context>) -> Self {
        Self { ctx: Rc::clone(ctx), parts: BTreeMap::new(), memory: ctx.meter.reservation() }
    }

    /// Takes a table whose key columns need not be constant.
    pub(crate) fn add(&mut self, table: Table) -> Result<()> {
        let is_varying = |column: &Column| column.is_key && column.as_constant().is_none();
        let varying: Vec<_> =
            table.columns.iter().filter(|column| is_varying(column)).map(Some).collect();
        if varying.is_empty() {
            return self.append(table);
        }
        let memory = self.ctx.meter.reservation();
        for rows in rows_by(&varying, table.rows, &memory)?.into_values() {
            let columns = table
                .columns
                .iter()
                .map(|column| column.take(if column.is_key { &rows[..1] } else { &rows }));
            self.add(Table { columns: columns.collect(), rows: rows.len() })?;
        }
        Ok(())
    }

    /// Aggregates of windows arrive row by row. They are merged early, because a table takes far
    /// more memory than a row.
    fn append(&mut self, table: Table) -> Result<()> {
        let key = table.key();
        let key_bytes = size_of_val(&key[..]);
        let parts = self.parts.entry(key).or_default();
        self.memory.grow(table.bytes() + if parts.is_empty() { key_bytes } else { 0 })?;
        parts.push(table);
        if parts
            .last_chunk::<SINGLE_ROWS_MAX>()
            .is_some_and(|last| last.iter().all(|part| part.rows <= 1))
        {
            let singles = parts.split_off(parts.len() - SINGLE_ROWS_MAX);
            let bytes = singles.iter().map(Table::bytes).sum();
            let merged = concatenate(&self.ctx, singles)?;
            self.memory.shrink_to(self.memory.bytes().saturating_sub(bytes));
            self.memory.grow(merged.bytes())?;
            parts.push(merged);
        }
        Ok(())
    }
}

/// Gives the merged tables in the order of their keys.
impl Iterator for Groups {
    type Item = Result<Table>;

    fn next(&mut self) -> Option<Self::Item> {
        let (_, parts) = self.parts.pop_first()?;
        let bytes: usize = parts.iter().map(Table::bytes).sum();
        let table = concatenate(&self.ctx, parts);
        self.memory.shrink_to(if self.parts.is_empty() {
            0
        } else {
            self.memory.bytes().saturating_sub(bytes)
        });
        Some(table)
    }
}

pub(crate) fn regroup(
    ctx: &Rc<Context>,
    mut tables: impl Iterator<Item = Result<Table>>,
) -> Result<Tables> {
    let mut groups = Groups::new(ctx);
    tables.try_for_each(|table| groups.add(table?))?;
    Ok(Box::new(groups))
}

/// Returns the rows for each combination of values of some columns. A missing column is null.
#[expect(clippy::mutable_key_type, reason = "cells hold no regular expressions")]
pub(crate) fn rows_by(
    columns: &[Option<&Column>],
    rows: usize,
    memory: &Reservation,
) -> Result<BTreeMap<Vec<Value>, Vec<usize>>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for row in 0..rows {
        let group = groups.entry(cells(columns, row)).or_default();
        memory.grow(if group.is_empty() {
            (columns.len() + 4) * size_of::<Value>()
        } else {
            size_of::<usize>()
        })?;
        group.push(row);
    }
    Ok(groups)
}

pub(crate) fn cells(columns: &[Option<&Column>], row: usize) -> Vec<Value> {
    columns.iter().map(|column| column.map_or(Value::Null, |column| column.get(row))).collect()
}

/// Makes a step that may change group keys in any way, and so waits for all tables.
pub(crate) fn rekeying(
    call: &Arguments<'_>,
    step: Step,
    change: Change<Option<Table>>,
) -> Result<Plan> {
    call.transform(step, call.input()?, move |ctx, tables| {
        regroup(
            ctx,
            tables.filter_map(|table| table.and_then(|table| change(ctx, table)).transpose()),
        )
    })
}

/// Makes a step that assigns to some columns. A table that has none of them in its key cannot merge
/// with another, so it is passed on at once; the others follow at the end.
pub(crate) fn assigning(
    call: &Arguments<'_>,
    names: Rc<[Text]>,
    change: Change<Option<Table>>,
) -> Result<Plan> {
    let input = call.input()?;
    let has_series_keys = input.has_series_keys && !names.iter().any(|name| is_of_series(name));
    let plan = call.transform(Step::Other, input, move |ctx, tables| {
        let (mut groups, mut tables) = (Groups::new(ctx), tables.fuse());
        let (names, change) = (Rc::clone(&names), Rc::clone(&change));
        let mut next = move || {
            for table in &mut tables {
                match change(&groups.ctx, table?)? {
                    Some(table) if names.iter().any(|name| table.is_key(name)) => {
                        groups.add(table)?
                    }
                    Some(table) => return Ok(Some(table)),
                    None => {}
                }
            }
            groups.next().transpose()
        };
        Ok(Box::new(std::iter::from_fn(move || next().transpose())))
    })?;
    Ok(Plan { has_series_keys, ..plan })
}

pub(crate) fn is_of_series(column: &str) -> bool {
    !NOT_OF_SERIES.contains(&column)
}

/// Appends tables. Where one lacks a column, its cells are null.
pub(crate) fn concatenate(ctx: &Context, mut parts: Vec<Table>) -> Result<Table> {
    if parts.len() == 1 {
        return Ok(parts.remove(0));
    }
    let (rows, memory) = (parts.iter().map(|part| part.rows).sum(), ctx.meter.reservation());
    let (mut indexes, mut sources) = (HashMap::new(), Vec::new());
    for (number, part) in parts.iter().enumerate() {
        ctx.meter.work(part.columns.len())?;
        for column in &part.columns {
            let index = *indexes.entry(&column.name).or_insert(sources.len());
            if index == sources.len() {
                memory.grow((parts.len() + rows) * size_of::<usize>())?;
                sources.push((column, vec![None; parts.len()]));
            }
            sources[index].1[number] = Some(column);
        }
    }
    let columns = sources.into_iter().map(|(first, pieces)| {
        let kind = pieces
            .iter()
            .flatten()
            .try_fold(Kind::Null, |kind, piece| kind.unify(piece.kind, &first.name))?;
        if let Some(value) = first.as_constant()
            && pieces.iter().all(|piece| piece.and_then(Column::as_constant) == Some(value))
        {
            return Ok(Column { kind, ..first.with_cells(Cells::Constant(value.clone())) });
        }
        memory.grow(rows * (size_of::<Value>() - size_of::<usize>()))?;
        let values = pieces.iter().zip(&parts).flat_map(|(piece, part)| {
            (0..part.rows).map(move |row| piece.map_or(Value::Null, |piece| piece.get(row)))
        });
        Ok(Column {
            is_key: first.is_key,
            ..Column::from_values(Text::clone(&first.name), kind, values)
        })
    });
    Ok(Table { columns: columns.collect::<Result<_>>()?, rows })
}

fn group(call: &Arguments<'_>, modes: &[&'static str]) -> Result<Value> {
    let (mode, names) = (call.choice("mode", modes)?, call.or("columns", Vec::<Text>::new())?);
    let has_series_keys = mode == "by" && names.iter().all(|name| is_of_series(name));
    let step = if mode == "by" { Step::Group(names.clone()) } else { Step::Other };
    let change = move |ctx: &Rc<Context>, mut table: Table| {
        for column in &mut table.columns {
            ctx.meter.work(names.len())?;
            let is_key = names.contains(&column.name) != (mode == "except")
                || (mode == "extend" && column.is_key);
            if is_key && !column.is_key && table.rows == 0 {
                return Ok(None);
            }
            column.is_key = is_key;
        }
        Ok(Some(table))
    };
    Ok(Plan { has_series_keys, ..rekeying(call, step, Rc::new(change))? }.into())
}

fn union(call: &Arguments<'_>) -> Result<Value> {
    let inputs: Vec<Stream> = call.get("tables")?;
    if inputs.is_empty() {
        return invalid("tables must not be empty");
    }
    Ok(call
        .plan(
            Step::Other,
            inputs,
            Box::new(|ctx, inputs| regroup(ctx, inputs.into_iter().flatten())),
        )?
        .into())
}
