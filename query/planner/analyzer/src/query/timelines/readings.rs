//! Where the readings of a query come from, what names their series, and what an expression reads.
//!
//! An expression is *traced* through projections and joins to the *leaves* of FROM. A column of a
//! leaf is qualified by the path to that leaf, and named by its place.

mod epochs;
mod inner_ranges;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, TableReference};
use datafusion::datasource::source_as_provider;
use datafusion::functions::core::expr_fn::r#struct;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Between, Expr, ExprSchemable, LogicalPlan, ident, lit};
use expressions::walk::Walk;
use timelines::node::TIME;
use timelines::summary::OCCURRENCE;
use values::error::{Error, Result};

use super::{column_at, refusal};
use crate::catalog::Catalog;
use crate::scope::{outer_columns, subquery_of};

/// The most columns that one expression is traced through. Each projection may double them.
const TRACED_COLUMNS_MAX: usize = 4_096;

/// A node of FROM, with the number of the input that leads to it at each node above.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) plan: &'a LogicalPlan,
    path: String,
}

/// What has said which columns name the series.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    /// The tags or the keys of the rows.
    Inferred,
    /// The option `series` of their table.
    Declared,
    /// The argument `series`.
    Given,
}

/// The rows whose time the aggregates name.
pub(super) struct Readings<'a> {
    /// The nodes from the input of the aggregation down to the leaf.
    pub(super) spine: Vec<Place<'a>>,
    /// The time and the names of the series, as that input has them.
    pub(super) time: Expr,
    pub(super) series: Vec<Expr>,
    pub(super) naming: Naming,
    /// The one of `series` that is the tag [`OCCURRENCE`], unless the query or the table names the series.
    pub(super) occurrence: Option<Expr>,
    pub(super) form: DataType,
    traced_time: Expr,
    traced_series: Vec<Expr>,
}

/// A traced expression, in which the time is the column [`TIME`].
#[derive(Default)]
pub(super) struct Usage {
    pub(super) expr: Expr,
    pub(super) has_time: bool,
    pub(super) has_series: bool,
    /// The other columns of the readings that it reads.
    pub(super) fields: Vec<Column>,
    /// Whether it reads another leaf.
    pub(super) has_partners: bool,
}

impl Usage {
    pub(super) fn is_of_time_alone(&self) -> bool {
        self.has_time && !self.has_series && self.fields.is_empty() && !self.has_partners
    }
}

/// Puts one expression in the place of another.
pub(super) fn replaced(whole: Expr, old: &Expr, new: &Expr) -> Result<Expr> {
    let replace = |part: Expr| match part == *old {
        true => Ok(Transformed::new(new.clone(), true, TreeNodeRecursion::Jump)),
        false => Ok(Transformed::no(part)),
    };
    Ok(whole.transform_down(replace)?.data)
}

/// Returns an expression without aliases, and with two comparisons for each BETWEEN.
pub(super) fn written_out(whole: &Expr) -> Expr {
    let plain = whole.clone().transform_up(|part| {
        Ok(Transformed::yes(match part {
            Expr::Alias(alias) => *alias.expr,
            Expr::Between(Between { expr, negated, low, high }) if !expr.is_volatile() => {
                let within = expr.clone().gt_eq(*low).and(expr.lt_eq(*high));
                if negated { !within } else { within }
            }
            other => other,
        }))
    });
    plain.map_or_else(|_| whole.clone(), |plain| plain.data)
}

/// Returns the terms of the condition of a filter or a join.
pub(super) fn terms_of(plan: &LogicalPlan) -> Vec<Expr> {
    let (pairs, condition) = match plan {
        LogicalPlan::Filter(filter) => (&[][..], Some(&filter.predicate)),
        LogicalPlan::Join(join) => (&join.on[..], join.filter.as_ref()),
        _ => return Vec::new(),
    };
    let equalities = pairs.iter().map(|(left, right)| left.clone().eq(right.clone()));
    equalities
        .chain(condition.into_iter().map(written_out).flat_map(split_conjunction_owned))
        .collect()
}

/// Returns the columns that the table of a scan has declared as the name of its series.
fn declared_series(plan: &LogicalPlan, catalog: &dyn Catalog) -> Option<Vec<String>> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    catalog.declared_series(source_as_provider(&scan.source).ok()?.as_ref())
}

fn path_of(column: &Column) -> &str {
    column.relation.as_ref().map_or("", TableReference::table)
}

impl<'a> Place<'a> {
    fn input(&self, at: usize) -> Self {
        Self { plan: self.plan.inputs()[at], path: format!("{}{at}", self.path) }
    }

    /// Returns which input of the node above it this is.
    pub(super) fn side(&self) -> usize {
        usize::from(self.path.ends_with('1'))
    }

    /// Returns the way down to the one leaf that a traced expression reads.
    fn spine_of(self, traced: &Expr) -> Option<Vec<Self>> {
        let columns = traced.column_refs();
        let path = path_of(columns.iter().next()?);
        let mut spine = vec![self];
        for (at, digit) in path.chars().enumerate() {
            spine.push(spine[at].input(usize::from(digit == '1')));
        }
        columns.iter().all(|column| path_of(column) == path).then_some(spine)
    }

    fn traced(&self, expr: &Expr) -> Result<Expr> {
        self.traced_within(expr, &mut (0..TRACED_COLUMNS_MAX))
    }

    #[recursive::recursive]
    fn traced_within(&self, expr: &Expr, budget: &mut std::ops::Range<usize>) -> Result<Expr> {
        let traced = written_out(expr).transform_up(|part| {
            if let Expr::Column(column) = &part {
                return Ok(Transformed::yes(self.traced_column(column, budget)?));
            }
            // A correlated subquery counts as an unknown function of the columns that it reads.
            let outer = subquery_of(&part).map(outer_columns).transpose()?.unwrap_or_default();
            let mut operands = Vec::new();
            for column in outer.iter().filter(|one| self.plan.schema().has_column(one)) {
                operands.push(self.traced_column(column, budget)?);
            }
            Ok(match operands.is_empty() {
                true => Transformed::no(part),
                false => Transformed::yes(r#struct([operands, vec![part, lit(true)]].concat())),
            })
        });
        Ok(traced?.data)
    }

    fn traced_column(&self, column: &Column, budget: &mut std::ops::Range<usize>) -> Result<Expr> {
        budget.next().ok_or_else(|| {
            refusal(
                "follow so many nested expressions",
                "store the rows of the subquery in a table",
            )
        })?;
        let (at, own) =
            (|| self.plan.schema().index_of_column(column), Expr::Column(column.clone()));
        let (input, below) = match self.plan {
            LogicalPlan::Projection(list) => (0, list.expr[at()?].clone()),
            LogicalPlan::SubqueryAlias(alias) => (0, column_at(&alias.input, at()?)),
            LogicalPlan::Filter(_) | LogicalPlan::Sort(_) => (0, own),
            LogicalPlan::Join(join) => (usize::from(!join.left.schema().has_column(column)), own),
            _ => return Ok(self.leaf_column(at()?)),
        };
        self.input(input).traced_within(&below, budget)
    }

    fn leaf_column(&self, at: usize) -> Expr {
        Expr::Column(Column::new(Some(TableReference::bare(self.path.as_str())), at.to_string()))
    }

    /// Returns a traced expression of this leaf as one of its own columns.
    fn untraced(&self, traced: Expr) -> Result<Expr> {
        let own = |part: Expr| match part.try_as_col().and_then(|one| one.name.parse().ok()) {
            Some(at) => Ok(Transformed::yes(column_at(self.plan, at))),
            None => Ok(Transformed::no(part)),
        };
        Ok(traced.transform_up(own)?.data)
    }
}

impl<'a> Readings<'a> {
    /// Finds the readings in the input of an aggregation. `series` is NULL unless the query names them.
    pub(super) fn of(
        input: &'a LogicalPlan,
        time: &Expr,
        series: &Expr,
        catalog: &dyn Catalog,
    ) -> Result<Self> {
        let top = Place { plan: input, path: String::new() };
        let traced_time = top.traced(time)?;
        let spine = top.clone().spine_of(&traced_time);
        let spine =
            spine.ok_or_else(|| refusal("take this time", "it must come from one table"))?;
        let (time, form) = (time.clone(), time.get_type(input.schema())?);
        let mut own = Self {
            spine,
            time,
            series: Vec::new(),
            naming: Naming::Given,
            occurrence: None,
            form,
            traced_time,
            traced_series: Vec::new(),
        };
        own.series = match series {
            Expr::Literal(value, _) if value.is_null() => {
                let declared = declared_series(own.leaf().plan, catalog);
                own.naming = if declared.is_some() { Naming::Declared } else { Naming::Inferred };
                match declared {
                    Some(columns) if columns.is_empty() => vec![lit(1_i64)],
                    _ => own.series_of_leaf(catalog)?,
                }
            }
            Expr::ScalarFunction(row) if row.name() == "named_struct" => {
                row.args.iter().skip(1).step_by(2).cloned().collect()
            }
            other => vec![other.clone()],
        };
        let columns = own.series.iter().filter(|one| one.any_column_refs());
        own.traced_series = columns.map(|one| top.traced(one)).collect::<Result<_>>()?;
        if own.naming == Naming::Inferred
            && let Some((at, field)) = own.leaf().plan.schema().fields().find(OCCURRENCE)
            && *field.data_type() == DataType::Int64
        {
            let place = own.traced_series.iter().position(|tag| *tag == own.leaf().leaf_column(at));
            own.occurrence = place.map(|place| own.series[place].clone());
        }
        Ok(own)
    }

    fn leaf(&self) -> &Place<'a> {
        &self.spine[self.spine.len() - 1]
    }

    /// Returns the place in the spine of the item of FROM that has the readings.
    pub(super) fn item(&self) -> usize {
        use LogicalPlan::{Filter, Join, Projection};
        self.spine
            .iter()
            .take_while(|one| matches!(one.plan, Filter(_) | Join(_) | Projection(_)))
            .count()
    }

    /// Returns the tags of a table, or what else tells the rows of one time apart.
    fn series_of_leaf(&self, catalog: &dyn Catalog) -> Result<Vec<Expr>> {
        let (top, leaf) = (&self.spine[0], self.leaf());
        let hidden = || {
            let hint = "select their tags, and name these with series => (a, b); series => 1 makes all rows one series";
            refusal("tell the series of this subquery apart", hint)
        };
        let time = leaf.untraced(self.traced_time.clone())?;
        let time = Vec::from_iter(time.column_refs().into_iter().map(Column::name));
        let of_table = |node: &LogicalPlan| match node {
            _ if let Some(columns) = declared_series(node, catalog) => Ok(columns),
            LogicalPlan::TableScan(scan) => source_as_provider(&scan.source)
                .map(|table| catalog.series_key(table.as_ref(), &time)),
            _ => Ok(Vec::new()),
        };
        let fields = leaf.plan.schema().fields();
        let places = match leaf.plan {
            LogicalPlan::TableScan(_) => {
                of_table(leaf.plan)?.iter().filter_map(|name| Some(fields.find(name)?.0)).collect()
            }
            LogicalPlan::Aggregate(node) => Vec::from_iter(0..node.group_expr.len()),
            other if other.exists(|node| Ok(!of_table(node)?.is_empty()))? => return Err(hidden()),
            _ => Vec::new(),
        };
        let columns = top.plan.schema().columns().into_iter().map(Expr::Column);
        let columns = Vec::from_iter(columns.filter_map(|one| Some((top.traced(&one).ok()?, one))));
        let visible = |at| {
            columns
                .iter()
                .find(|(traced, _)| *traced == leaf.leaf_column(at))
                .map(|(_, one)| one.clone())
        };
        // A key that is a time is a window, in which each series has one row.
        let names_series = |at: &usize| {
            !time.contains(&fields[*at].name().as_str())
                && (self.naming == Naming::Declared || !fields[*at].data_type().is_temporal())
        };
        let places = places.into_iter().filter(names_series);
        places.map(|at| visible(at).ok_or_else(hidden)).collect()
    }

    /// Refuses a subquery or a view that leaves out the readings around its own range.
    pub(super) fn check_subqueries(&self) -> Result<()> {
        let choosing = |plan: &LogicalPlan| {
            terms_of(plan).into_iter().filter(|term| !matches!(term, Expr::IsNotNull(_)))
        };
        let mut is_hidden = self.leaf().plan.exists(|node| {
            let is_time = |column: &&Column| {
                let field = node.schema().qualified_field_from_column(column);
                field.is_ok_and(|(_, field)| field.data_type().is_temporal())
            };
            Ok(matches!(node, LogicalPlan::Limit(_))
                || choosing(node).any(|term| term.column_refs().iter().any(is_time)))
        })?;
        for place in &self.spine[self.item()..] {
            for term in choosing(place.plan) {
                is_hidden |= self.usage_at(place, &term)?.has_time;
            }
        }
        let what =
            "see the readings that a subquery or a view leaves out by their time or by a LIMIT";
        if is_hidden {
            Err(refusal(what, "put the condition into the query that has the aggregate"))
        } else {
            Ok(())
        }
    }

    /// Traces an expression of the input of the aggregation.
    pub(super) fn usage(&self, expr: &Expr) -> Result<Usage> {
        self.usage_at(&self.spine[0], expr)
    }

    pub(super) fn usage_at(&self, place: &Place<'_>, expr: &Expr) -> Result<Usage> {
        let (time, mut usage) = (ident(TIME), Usage::default());
        let expr = replaced(place.traced(expr)?, &self.traced_time, &time)?;
        let expr = self.with_epochs_as_times(expr)?;
        expr.apply(|part| {
            match part {
                _ if *part == time => usage.has_time = true,
                _ if self.traced_series.contains(part) => usage.has_series = true,
                Expr::Column(column) if path_of(column) == self.leaf().path => {
                    usage.fields.push(column.clone())
                }
                Expr::Column(_) => usage.has_partners = true,
                _ => return Ok(TreeNodeRecursion::Continue),
            }
            Ok(TreeNodeRecursion::Jump)
        })?;
        if usage.fields.iter().any(|field| self.traced_time.column_refs().contains(field)) {
            let hint = "write the time in WHERE and GROUP BY exactly as in the aggregate";
            return Err(refusal("relate a condition or a group to their time", hint));
        }
        Ok(Usage { expr, ..usage })
    }

    /// Returns whether a series may return to a group, though no call has `by_step`. That costs memory
    /// for each reading unless storage yields them in order, so only a table that declares its series
    /// pays it, and not for a tag, which seldom changes. The rows to sum up lie at a `depth` of the spine.
    pub(super) fn may_return(
        &self,
        moves_by: &[String],
        depth: usize,
        catalog: &dyn Catalog,
    ) -> bool {
        let LogicalPlan::TableScan(scan) = self.leaf().plan else { return false };
        let table = source_as_provider(&scan.source).ok();
        let Some(order) = table.and_then(|table| catalog.stored_order(table.as_ref())) else {
            return false;
        };
        let keys = self.traced_series.iter().chain([&self.traced_time]);
        let keys = self.names_of(&Vec::from_iter(keys.filter_map(Expr::try_as_col).cloned()));
        let is_in_order = order.iter().all(|column| keys.contains(column))
            && self.occurrence.is_none()
            && self.spine[depth..].iter().all(|one| !matches!(one.plan, LogicalPlan::Join(_)));
        (is_in_order || self.naming == Naming::Declared)
            && moves_by.iter().all(|column| !order.contains(column))
    }

    /// Returns the type of a traced expression that reads one leaf.
    fn form_of(&self, traced: &Expr) -> Option<DataType> {
        let leaf = self.spine[0].clone().spine_of(traced)?.pop()?;
        leaf.untraced(traced.clone()).ok()?.get_type(leaf.plan.schema()).ok()
    }

    /// Returns whether a traced expression is a string that reads one leaf.
    pub(super) fn is_string(&self, traced: &Expr) -> bool {
        self.form_of(traced).is_some_and(|form| form.is_string())
    }

    /// Returns the names that some traced columns of the readings have in their leaf.
    pub(super) fn names_of(&self, traced: &[Column]) -> Vec<String> {
        let fields = self.leaf().plan.schema().fields();
        let name = |column: &Column| Some(fields.get(column.name.parse::<usize>().ok()?)?.name());
        traced.iter().filter_map(name).cloned().collect()
    }

    /// Returns the one leaf that a traced expression reads, and the expression of its columns.
    pub(super) fn partner(&self, traced: &Expr) -> Result<(&'a LogicalPlan, Expr)> {
        let leaf = self.spine[0].clone().spine_of(traced).and_then(|mut spine| spine.pop());
        match leaf.filter(|leaf| leaf.path != self.leaf().path) {
            Some(leaf) if outer_columns(leaf.plan)?.is_empty() => {
                Ok((leaf.plan, leaf.untraced(traced.clone())?))
            }
            _ => Err(unknown_bounds()),
        }
    }

    /// Returns a column that may name series, though neither the table nor the query says so.
    pub(super) fn overlooked_column(&self, mentioned: &[Column]) -> Option<&str> {
        let (leaf, time) = (self.leaf(), self.traced_time.column_refs());
        let mut fields = leaf.plan.schema().fields().iter().enumerate();
        let found = fields.find(|(at, field)| {
            let is_new = |own: &Column| !mentioned.contains(own) && !time.contains(own);
            (field.data_type().is_string() || field.data_type().is_integer())
                && leaf.leaf_column(*at).try_as_col().is_some_and(is_new)
        });
        found.filter(|_| self.series.is_empty()).map(|(_, field)| field.name().as_str())
    }
}

pub(super) fn unknown_bounds() -> Error {
    refusal(
        "follow this join on the time",
        "join one table of periods on time >= began AND time < ended, or store the joined rows first",
    )
}
