//! Which column of a block is which measure.
//!
//! A block names its columns by *slots*, which are numbers. The layout gives the slot of each measure
//! by a name such as `sum($2)`, in which the input's columns are numbered as they first occur. That
//! name has no id, no user's name and no type, so it survives renames, dumps and restores.
//! Invariant: a measure that the layout does not name is an error. Only a change that has the old and
//! the new query at hand gives it a slot.
// FORMAT: docs/formats/sealed.md, v1

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, ident};
use expressions::functions::enums::RANK;
use expressions::functions::keys::FIRST_OF_EQUAL;
use expressions::registry::{self, PartialState};
use expressions::walk::{Walk, WalkPlan};
use model::time::{DAY_NS, SECOND_NS};
use model::{TimeRange, sqlstate};
use serde::{Deserialize, Serialize};
use timelines::aggregate::is_summary;
use timelines::options::{self, INPUT, Input, SERIES};
use values::error::{Error, Result};
use values::numeric::arrays::{cast, is_free};
use values::time_zone::Zone;

use super::Sealed;
use super::measures::Measures;
use super::table::{Edit, Kind, NewEntry};
use crate::aggregation::{column_at, with_columns};
use crate::definition::follows_zone;
use crate::rows::ViewRows;

const VERSION: u32 = 1;
/// The times whose windows are compared. They begin with 2020, and meet all seasons and hours.
const SAMPLES_START_NS: i64 = 18_262 * DAY_NS;
const SAMPLES_STEP_NS: i64 = 7 * DAY_NS + 37 * 60 * SECOND_NS;
const SAMPLES_COUNT: i64 = 64;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Layout {
    version: u32,
    /// The number of group keys, which have the first slots.
    keys: usize,
    measures: BTreeMap<String, u32>,
    next_slot: u32,
    zone: String,
    /// The sum of the windows of the samples.
    windows: Option<i64>,
    /// The columns that name the series of readings, by the names that they had at first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    series: Vec<String>,
}

/// Why the plan of a view is another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A column that it reads has a new type, or a view below it a new query.
    Types,
    /// It has a new query.
    Query,
}

impl Sealed {
    /// Returns the edit by which the states of an earlier plan of the view serve the present one.
    ///
    /// # Errors
    /// 0A000 if they cannot.
    pub async fn take_over(&self, rows: Arc<ViewRows>, change: Change) -> Result<Edit> {
        let measures = Measures::of(&rows.aggregation.node, self.state())?;
        let old = Self { rows, measures, table: Arc::clone(&self.table) };
        if old.rows.aggregation.node.group_expr.len() != self.rows.aggregation.node.group_expr.len()
            || old.sampled_windows() != self.sampled_windows()
            || (change == Change::Query && old.groups_text()? != self.groups_text()?)
        {
            return Err(self.cannot_follow("FROM, WHERE and GROUP BY must stay the same"));
        }
        old.carry_over(self, change).await
    }

    fn cannot_follow(&self, reason: &str) -> Error {
        let message = format!(
            "the sealed windows of materialized view \"{}\" cannot follow: {reason}",
            self.rows.view.name
        );
        Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .hint("add a column, or create another view")
    }

    async fn carry_over(&self, new: &Self, change: Change) -> Result<Edit> {
        let mut edit = self.table.edit();
        let Some(old) = self.layout().await? else { return Ok(edit) };
        if let Some((own, other)) = self.series_names().zip(new.series_names())
            && (own != other || self.moving_columns() != new.moving_columns())
        {
            let error = self.cannot_follow("other columns would name the series of their readings");
            return Err(error.hint("name the present ones in the view's query, with series => (…)"));
        }
        let mut layout = Layout { next_slot: old.next_slot, ..new.first_layout()? };
        let (old_names, old_texts) = (self.names()?, self.texts(change)?);
        let (names, texts) = (new.names()?, new.texts(change)?);
        for (at, name) in names.iter().enumerate() {
            let by_text =
                old_texts.iter().position(|text| *text == texts[at]).map(|at| &old_names[at]);
            let found = match change {
                Change::Types if names == old_names => Some(name),
                Change::Types => by_text.or(Some(name)),
                Change::Query => by_text,
            };
            let slot = found.and_then(|name| old.measures.get(name)).copied();
            if slot.is_none() && change == Change::Types && !new.may_be_unknown(at) {
                return Err(self.cannot_follow(&format!("they lack {}", texts[at])));
            }
            layout.measures.insert(name.clone(), slot.unwrap_or(layout.next_slot));
            layout.next_slot = layout.next_slot.saturating_add(u32::from(slot.is_none()));
        }
        if layout == old && self.forms()? == new.forms()? {
            return Ok(edit);
        }
        let (slots, forms) = (new.slots(&layout)?, new.forms()?);
        let mut lost = self
            .slots(&old)?
            .split_off(old.keys)
            .into_iter()
            .zip(&old_texts)
            .take(self.measures.rules.len())
            .collect::<Vec<_>>();
        lost.retain(|(slot, _)| change == Change::Query && !slots.contains(slot));
        for entry in self.blocks(TimeRange::ALL) {
            let block = self.table.block(&entry).await?;
            if let Some((_, text)) =
                lost.iter().find(|(slot, _)| block.column_by_name(slot).is_some())
            {
                return Err(self.cannot_follow(&format!("the new query lacks {text}")));
            }
            for (at, (slot, form)) in slots.iter().zip(&forms).enumerate() {
                let is_derived =
                    at.checked_sub(layout.keys).is_some_and(|at| new.measures.is_derived(at));
                if !is_derived
                    && block.column_by_name(slot).is_some_and(|values| !fits(values, form))
                {
                    return Err(self.cannot_follow(&format!(
                        "their values would change as {}",
                        values::types::pg_name(form)
                    )));
                }
            }
        }
        edit.removed.extend(
            self.table
                .select(&|entry| entry.kind == Kind::Layout)
                .into_iter()
                .map(|entry| entry.ids),
        );
        edit.add(layout.entry()?)?;
        Ok(edit)
    }

    /// Returns the columns that name the series within its summaries of readings, if it has any.
    fn series_names(&self) -> Option<Vec<&str>> {
        let summary = self.measures.calls.iter().find(|call| is_summary(&call.func))?;
        let names = summary.params.args.iter().skip(SERIES).filter_map(|tag| match tag {
            Expr::Literal(..) => Some(timelines::summary::OCCURRENCE),
            _ => tag.try_as_col().map(|column| column.name()),
        });
        Some(names.collect())
    }

    /// Returns the columns of those keys that name no series, if its summaries have such keys.
    fn moving_columns(&self) -> Option<Vec<String>> {
        let summary = self.measures.calls.iter().find(|call| is_summary(&call.func))?;
        options::read::<Input>(summary.params.args.get(INPUT)?.as_literal()).ok()?.moves_by
    }

    /// Returns the stored layout, unless nothing is sealed.
    pub(super) async fn layout(&self) -> Result<Option<Layout>> {
        let entry = match self.table.select(&|entry| entry.kind == Kind::Layout).as_slice() {
            [] if self.blocks(TimeRange::ALL).is_empty() => return Ok(None),
            [entry] => entry.clone(),
            _ => return Err(self.table.damaged("it must have one layout")),
        };
        let layout = serde_json::from_slice::<Layout>(&self.table.content(&entry).await?).ok();
        let layout = layout
            .filter(|layout| layout.version == VERSION)
            .ok_or_else(|| self.table.unreadable(&entry))?;
        let has_other_groups =
            || self.sampled_windows() != layout.windows || self.has_local_groups();
        if layout.zone != self.zone() && has_other_groups() {
            let (view, zone) = (&self.rows.view.name, &layout.zone);
            let message = format!(
                "materialized view \"{view}\" has its expired rows only in windows of the time zone {zone}"
            );
            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("SET timezone to that zone, or read only later windows"));
        }
        Ok(Some(layout))
    }

    pub(super) fn first_layout(&self) -> Result<Layout> {
        let keys = self.rows.aggregation.node.group_expr.len();
        let measures: BTreeMap<_, _> = self.names()?.into_iter().zip(keys as u32..).collect();
        let next_slot = (keys + measures.len()) as u32;
        Ok(Layout {
            version: VERSION,
            keys,
            measures,
            next_slot,
            zone: self.zone(),
            windows: self.sampled_windows(),
            series: self.series_names().into_iter().flatten().map(str::to_owned).collect(),
        })
    }

    /// Returns what a block calls each column of a piece.
    pub(super) fn slots(&self, layout: &Layout) -> Result<Vec<String>> {
        let mismatch = |what: String| {
            let (view, table) = (&self.rows.view.name, &self.table.name);
            let message = format!(
                "\"{table}\" was sealed for another query than that of \"{view}\": it has {what}"
            );
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("undo the change, or drop that table to give up the view's expired rows")
        };
        if layout.keys != self.rows.aggregation.node.group_expr.len() {
            return Err(mismatch(format!("{} group keys", layout.keys)));
        }
        let has_moved = |(at, name)| {
            layout.series.iter().position(|one| one == name).is_some_and(|own| own != at)
        };
        if self.series_names().into_iter().flatten().enumerate().any(has_moved) {
            return Err(mismatch(format!("series by ({})", layout.series.join(", "))));
        }
        let mut slots: Vec<_> = (0..layout.keys).map(|at| at.to_string()).collect();
        for (at, name) in self.names()?.iter().enumerate() {
            slots.push(match layout.measures.get(name) {
                Some(slot) => slot.to_string(),
                None if self.measures.is_derived(at) => name.clone(),
                None => return Err(mismatch(format!("no {name}"))),
            });
        }
        Ok(slots)
    }

    /// Returns whether the groups may depend on the zone, though there are no windows to compare.
    pub fn has_local_groups(&self) -> bool {
        self.window().is_none() && follows_zone(&self.rows.aggregation)
    }

    /// Returns whether a measure may hold the places of an enum's labels, as `max` does.
    ///
    /// # Errors
    /// None that is known.
    pub fn has_ranks_of(&self, enum_name: &str) -> Result<bool> {
        for call in &self.measures.calls {
            for argument in &call.params.args {
                let text = traced(argument.clone(), &[self.rows.aggregation.node.input.as_ref()])?
                    .to_string();
                if text.contains(RANK) && text.contains(enum_name) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn zone(&self) -> String {
        Zone::of_query(self.state().config_options()).name().to_owned()
    }

    /// Returns a number that differs between two views, or zones, with other windows.
    pub fn sampled_windows(&self) -> Option<i64> {
        self.rows.aggregation.time().filter(|time| !time.data_type().is_integer())?;
        let times = (0..SAMPLES_COUNT).map(|at| SAMPLES_START_NS + at * SAMPLES_STEP_NS);
        let window = self.window()?;
        Some(times.filter_map(|time| window.at(time)).fold(0, i64::wrapping_add))
    }

    fn forms(&self) -> Result<Vec<DataType>> {
        let node = &self.rows.aggregation.node;
        let pieces = self.measures.pieces(node, LogicalPlan::clone(&node.input))?;
        Ok(pieces.schema().fields().iter().map(|field| field.data_type().clone()).collect())
    }

    /// Returns the name of each measure. Those that would have the same one are numbered.
    fn names(&self) -> Result<Vec<String>> {
        let (mut known, mut plain) = (Vec::new(), Vec::new());
        let mut numbered = |exprs: Vec<&Expr>| -> Result<String> {
            let mut numbers = BTreeSet::new();
            for expr in exprs {
                expr.apply(|part| {
                    if let Expr::Column(column) = part {
                        known.extend((!known.contains(column)).then(|| column.clone()));
                        numbers.extend(known.iter().position(|one| one == column));
                    }
                    Ok(TreeNodeRecursion::Continue)
                })?;
            }
            Ok(numbers.iter().map(|at| format!("${}", at + 1)).collect::<Vec<_>>().join(","))
        };
        numbered(self.rows.aggregation.node.group_expr.iter().collect())?;
        for call in &self.measures.calls {
            let (function, params) = (registry::stored_name(&call.func), &call.params);
            let distinct = if params.distinct { "distinct " } else { "" };
            // The tags that name a series are left out, because a write may add one.
            let arguments =
                params.args.iter().take(if is_summary(&call.func) { SERIES } else { usize::MAX });
            let mut name = format!("{function}({distinct}{})", numbered(arguments.collect())?);
            if !params.order_by.is_empty() {
                name = format!(
                    "{name} order({})",
                    numbered(params.order_by.iter().map(|key| &key.expr).collect())?
                );
            }
            if let Some(filter) = &params.filter {
                name = format!("{name} filter({})", numbered(vec![filter.as_ref()])?);
            }
            plain.push(name);
        }
        let count =
            |among: &[String], name: &String| among.iter().filter(|one| *one == name).count();
        let names = plain.iter().enumerate().map(|(at, name)| match count(&plain, name) {
            1 => name.clone(),
            all => format!("{name} {}/{all}", count(&plain[..=at], name)),
        });
        Ok(names.collect())
    }

    /// Returns a text for each measure that stays the same in a change. It is never stored.
    fn texts(&self, change: Change) -> Result<Vec<String>> {
        let input = self.rows.aggregation.node.input.as_ref();
        let is_widening = |from: DataType, to: &DataType| {
            let is_wide = matches!(to, DataType::Int64 | DataType::Decimal128(..));
            (from.is_numeric() && *to == DataType::Float64) || (from.is_integer() && is_wide)
        };
        let uncast = |part| match part {
            Expr::Cast(cast)
                if is_widening(cast.expr.get_type(input.schema())?, cast.field.data_type()) =>
            {
                Ok(Transformed::yes(*cast.expr))
            }
            other => Ok(Transformed::no(other)),
        };
        let calls = self.measures.calls.iter().cloned().map(Expr::AggregateFunction);
        calls
            .map(|call| match change {
                Change::Types => Ok(call.transform_up(uncast)?.data.to_string()),
                Change::Query => Ok(traced(call, &[input])?.to_string()),
            })
            .collect()
    }

    /// Returns a text of the rows that are aggregated and of their groups, whatever their aliases.
    fn groups_text(&self) -> Result<Vec<String>> {
        let (node, mut all) = (&self.rows.aggregation.node, Vec::new());
        let mut is_top = true;
        LogicalPlan::Aggregate(node.clone()).inspect_with_subqueries(&mut |plan| {
            let exprs = match plan {
                _ if std::mem::take(&mut is_top) => node.group_expr.clone(),
                LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => Vec::new(),
                LogicalPlan::TableScan(scan) => vec![ident(scan.table_name.to_string())],
                LogicalPlan::Join(join) => {
                    [vec![ident(join.join_type.to_string())], plan.expressions()].concat()
                }
                LogicalPlan::Subquery(inner) => {
                    inner.subquery.schema().columns().into_iter().map(Expr::Column).collect()
                }
                _ => plan.expressions(),
            };
            for expr in exprs {
                all.push(traced(expr, &plan.inputs())?.to_string());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(all)
    }

    /// Returns whether no result needs a measure that a new type brings. The analyzer adds the
    /// extremes of floats only to tell an overflow from an infinite value.
    fn may_be_unknown(&self, at: usize) -> bool {
        let own = self.rows.aggregation.node.aggr_expr.get(at);
        let is_key =
            matches!(own, Some(Expr::Alias(alias)) if alias.name.starts_with(FIRST_OF_EQUAL));
        let call = &self.measures.calls[at];
        let is_extreme = |call: &AggregateFunction| {
            matches!(registry::aggregate(&call.func).state, PartialState::Extreme(_))
        };
        let is_total =
            |other: &AggregateFunction| !is_extreme(other) && other.params.args == call.params.args;
        self.measures.is_derived(at)
            || (!is_key && is_extreme(call) && self.measures.calls.iter().any(is_total))
    }
}

impl Layout {
    pub(super) fn entry(&self) -> Result<NewEntry> {
        let content = serde_json::to_vec(self).map_err(Error::internal)?.into();
        Ok(NewEntry {
            kind: Kind::Layout,
            windows: TimeRange::ALL,
            times: TimeRange::ALL,
            row_count: 0,
            content,
        })
    }
}

/// Returns an expression of the columns of some inputs as one of the columns of their tables.
fn traced(expr: Expr, inputs: &[&LogicalPlan]) -> datafusion::common::Result<Expr> {
    with_columns(expr.unalias_nested().data, &|column| {
        let mut sides = inputs.iter().enumerate();
        let found = sides
            .find_map(|(side, input)| Some((side, input.schema().maybe_index_of_column(column)?)));
        let Some((side, at)) = found else { return Ok(ident(&column.name)) };
        let own = match inputs[side] {
            LogicalPlan::Projection(list) => list.expr[at].clone(),
            LogicalPlan::SubqueryAlias(alias) => column_at(&alias.input, at),
            _ => Expr::Column(column.clone()),
        };
        let own = traced(own, &inputs[side].inputs())?;
        Ok(if inputs.len() > 1 { ident(format!("{side}:{own}")) } else { own })
    })
}

/// Returns whether stored values stay the same in a type. Any number may become the nearest double.
fn fits(values: &ArrayRef, form: &DataType) -> bool {
    let is_number = |form: &DataType| form.is_numeric() || is_free(form);
    let is_same = |new: ArrayRef| {
        *form == DataType::Float64
            || cast(&new, values.data_type()).is_ok_and(|back| back.as_ref() == values.as_ref())
    };
    is_number(values.data_type()) == is_number(form) && cast(values, form).is_ok_and(is_same)
}
