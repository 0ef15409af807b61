//! GROUP BY and aggregates. Keys and aggregates become columns of an aggregation; any other column is an error.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::functions_window::expr_fn::first_value;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprFunctionExt, ExprSchemable, GroupingSet, LogicalPlan, Operator,
    Projection, Window, lit,
};
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use expressions::walk::Walk;
use model::sqlstate::{GROUPING_ERROR, STATEMENT_TOO_COMPLEX, WINDOWING_ERROR};
use sql::ast::call;
use sql::parser::group_by::behind_distinct;
use values::error::{Error, Result};

use super::list::Item;
use super::order::{check_position, named_item, written_item};
use super::select::Block;
use super::{equal_rows, extended, set_returning, timelines};
use crate::analyzer::{Analyzer, UniqueNames};
use crate::catalog::{Mention, Resolved};
use crate::errors::{INVALID_RECURSION, Located};
use crate::expr::bare;
use crate::expr::extension_types::check_equality;
use crate::scope::{Clause, Scope, means, outer_columns, subquery_of};

/// The most grouping sets of a query, as in PostgreSQL.
const SETS_MAX: usize = 4096;

/// Marks a key that names an item with the same expression as an earlier item.
const TWIN: &str = "?twin?";

/// Sets of keys, each key by its place.
type Sets = Vec<Vec<usize>>;

#[derive(Default)]
pub(super) struct Groups {
    keys: Vec<Expr>,
    /// One set of all keys, unless there is ROLLUP, CUBE or GROUPING SETS.
    sets: Sets,
}

impl Groups {
    pub(super) fn has_key(&self, expr: &Expr) -> bool {
        self.keys.contains(expr)
    }

    /// Keeps one of the sets that have the same keys, in whatever order.
    fn remove_duplicate_sets(&mut self) {
        let mut seen = HashSet::new();
        self.sets.retain(|set| seen.insert(BTreeSet::from_iter(set.iter().copied())));
    }

    /// Makes one key of twins. PostgreSQL keeps two, which shows if a set has only one of them.
    fn without_twins(self) -> Result<Self> {
        let (mut keys, mut places) = (Vec::new(), Vec::new());
        for (at, key) in self.keys.into_iter().enumerate() {
            let is_twin = matches!(&key, Expr::Alias(alias) if alias.name.starts_with(TWIN));
            let place = Analyzer::place_of(&mut keys, if is_twin { key.unalias() } else { key })?;
            if let Some(twin) = places.iter().position(|known| *known == place)
                && self.sets.iter().any(|set| set.contains(&twin) != set.contains(&at))
            {
                return Err(Error::unsupported("one expression as two keys of grouping sets")
                    .hint("name both in a subquery"));
            }
            places.push(place);
        }
        let sets = self.sets.iter().map(|set| set.iter().map(|at| places[*at]).collect());
        Ok(Self { keys, sets: sets.collect() })
    }
}

fn has(expr: &Expr, is_it: fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(is_it(part))).unwrap_or(false)
}

pub(super) fn is_aggregate(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(_))
}

fn too_many_sets() -> Error {
    Error::new(
        STATEMENT_TOO_COMPLEX,
        format!("too many grouping sets present (maximum {SETS_MAX})"),
    )
}

fn rollup(units: &Sets) -> Sets {
    (0..=units.len()).rev().map(|length| units[..length].concat()).collect()
}

fn cube(units: &Sets) -> Result<Sets> {
    let count = 1_usize
        .checked_shl(units.len() as u32)
        .filter(|count| *count <= SETS_MAX)
        .ok_or_else(too_many_sets)?;
    let set = |mask: usize| {
        units
            .iter()
            .enumerate()
            .filter(|(at, _)| mask >> at & 1 == 1)
            .flat_map(|(_, unit)| unit.clone())
            .collect()
    };
    Ok((0..count).rev().map(set).collect())
}

/// Replaces what an aggregation computes by its columns.
struct Grouping<'s> {
    scope: &'s Scope,
    input: &'s LogicalPlan,
    has_sets: bool,
    keyed: &'s equal_rows::KeyedTypes,
    /// What is grouped by and what is aggregated: each expression, and its column.
    keys: Vec<(Expr, Column)>,
    aggregates: Vec<(Expr, Column)>,
    names: UniqueNames,
}

impl Grouping<'_> {
    /// Returns a column for an expression. It has DataFusion's own name for it if that is free, which some rules need.
    fn column_for(&mut self, expr: &Expr) -> Column {
        match expr {
            Expr::Column(_)
                if self.has_sets
                    && equal_rows::key_at(
                        self.keys.len(),
                        expr,
                        self.input.schema(),
                        self.keyed,
                    )
                    .is_some() =>
            {
                Column::new_unqualified(self.names.like("?key?", |_| false))
            }
            Expr::Column(column) => column.clone(),
            other => {
                let schema = self.input.schema();
                // A cast has the name of what it casts.
                let own = if matches!(other, Expr::Cast(_) | Expr::TryCast(_)) {
                    "key".to_owned()
                } else {
                    other.schema_name().to_string()
                };
                Column::new_unqualified(
                    self.names.like(&own, |name| schema.has_column_with_unqualified_name(name)),
                )
            }
        }
    }

    fn key(&self, expr: &Expr) -> Option<&Column> {
        self.keys.iter().find(|(key, _)| key == expr).map(|(_, column)| column)
    }

    /// Removes the tests for NULL that cannot fail, because the fast paths of `first` and `last` take no filter.
    fn without_needless_tests(&self, filter: Expr) -> Option<Box<Expr>> {
        let is_needless = |term: &Expr| {
            matches!(term, Expr::IsNotNull(tested)
                if tested.try_as_col().is_some() && !tested.nullable(self.input.schema()).unwrap_or(true))
        };
        match filter {
            Expr::BinaryExpr(both) if both.op == Operator::And && is_needless(&both.right) => {
                Some(both.left)
            }
            other => (!is_needless(&other)).then(|| Box::new(other)),
        }
    }

    fn aggregate(&mut self, mut call: Expr) -> Result<Expr> {
        if let Expr::AggregateFunction(AggregateFunction { params, .. }) = &mut call {
            params.filter = params.filter.take().and_then(|all| self.without_needless_tests(*all));
        }
        if let Expr::AggregateFunction(grouping) = &mut call
            && grouping.func.name() == "grouping"
        {
            for argument in &mut grouping.params.args {
                let message = "arguments to GROUPING must be grouping expressions of the associated query level";
                *argument = Expr::Column(
                    self.key(argument)
                        .cloned()
                        .ok_or_else(|| Error::new(GROUPING_ERROR, message))?,
                );
            }
            if !self.has_sets {
                return Ok(lit(0_i32));
            }
        }
        let known = self
            .aggregates
            .iter()
            .find(|(known, _)| *known == call && !call.is_volatile())
            .map(|(_, column)| column.clone());
        Ok(Expr::Column(known.unwrap_or_else(|| {
            let column = self.column_for(&call);
            self.aggregates.push((call, column.clone()));
            column
        })))
    }

    /// Makes a column of FROM a key if it has one value in each group: its table's primary key is grouped by, or the
    /// keys of the subquery that it comes from.
    fn require(&mut self, column: &Column, is_outer: bool) -> Result<()> {
        let is_key = |column: &Column| self.key(&Expr::Column(column.clone())).is_some();
        let Some((entry, named)) = self.scope.find(column).filter(|_| !is_key(column)) else {
            return Ok(());
        };
        let schema = self.input.schema();
        let is_determined = schema.functional_dependencies().iter().any(|dependence| {
            schema
                .maybe_index_of_column(column)
                .is_some_and(|at| dependence.target_indices.contains(&at))
                && dependence
                    .source_indices
                    .iter()
                    .all(|at| is_key(&Column::from(schema.qualified_field(*at))))
        });
        if !self.has_sets
            && (is_determined
                || entry.is_some_and(|entry| !entry.key.is_empty() && entry.key.iter().all(is_key)))
        {
            self.keys.push((Expr::Column(column.clone()), column.clone()));
            return Ok(());
        }
        let name = entry
            .map_or_else(|| named.name.clone(), |entry| format!("{}.{}", entry.name(), named.name));
        let message = match is_outer {
            true => format!("subquery uses ungrouped column \"{name}\" from outer query"),
            false => format!(
                "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
            ),
        };
        let start = column
            .spans
            .first()
            .map_or(Location::empty(), |span| Location::new(span.start.line, span.start.column));
        Err(Error::new(GROUPING_ERROR, message)).at_location(|| start, false)
    }

    fn replace(&mut self, whole: &mut Expr) -> Result<()> {
        // A literal is a key only as a whole item: within one, a function may need it as it is.
        if let Some(column) =
            self.key(whole).filter(|_| self.has_sets || whole.as_literal().is_none())
        {
            *whole = Expr::Column(column.clone());
            return Ok(());
        }
        let replaced = std::mem::take(whole).transform_down(|expr| {
            let replaced = match (&expr, self.key(&expr)) {
                (Expr::Literal(..), _) => return Ok(Transformed::no(expr)),
                (_, Some(column)) => Expr::Column(column.clone()),
                (Expr::AggregateFunction(_), None) => self.aggregate(expr)?,
                (other, None) => {
                    if let Expr::Column(column) = other {
                        self.require(column, false)?;
                    }
                    let outer = subquery_of(other).map(outer_columns).transpose()?;
                    outer.iter().flatten().try_for_each(|column| self.require(column, true))?;
                    return Ok(Transformed::no(expr));
                }
            };
            Ok(Transformed::new(replaced, true, TreeNodeRecursion::Jump))
        });
        *whole = replaced?.data;
        Ok(())
    }
}

/// Returns an expression under the name of its column.
fn under_its_name((expr, column): &(Expr, Column)) -> Expr {
    let is_own = expr.try_as_col().is_some() || expr.schema_name().to_string() == column.name;
    if is_own { expr.clone() } else { expr.clone().alias(&column.name) }
}

/// Computes the keys of grouping sets, which must be columns whose equal values have equal bytes.
fn with_keys(
    mut input: LogicalPlan,
    keys: &[(Expr, Column)],
    keyed: &equal_rows::KeyedTypes,
) -> Result<LogicalPlan> {
    let mut computed = Vec::new();
    for (at, (value, column)) in keys.iter().enumerate() {
        if let Some(key) = equal_rows::key_at(at, value, input.schema(), keyed) {
            let first =
                first_value(value.clone()).partition_by(vec![key]).build()?.alias(&column.name);
            input = LogicalPlan::Window(Window::try_new(vec![first], Arc::new(input))?);
        } else if value.try_as_col().is_none() {
            computed.push(value.clone().alias(&column.name));
        }
    }
    if computed.is_empty() { Ok(input) } else { extended(input, computed) }
}

fn sets_of_columns(sets: &Sets, keys: &[(Expr, Column)]) -> Expr {
    let columns = |set: &Vec<usize>| {
        let mut seen = HashSet::new();
        set.iter()
            .filter(|at| seen.insert(**at))
            .map(|at| Expr::Column(keys[*at].1.clone()))
            .collect()
    };
    Expr::GroupingSet(GroupingSet::GroupingSets(sets.iter().map(columns).collect()))
}

/// Leaves out the column that tells the grouping set. The rule that computes `grouping` removes it.
fn without_set_number(groups: LogicalPlan) -> Result<LogicalPlan> {
    let columns = groups.schema().columns().into_iter();
    let kept = columns
        .filter(|column| column.name != Aggregate::INTERNAL_GROUPING_ID)
        .map(Expr::Column)
        .collect();
    Ok(LogicalPlan::Projection(Projection::try_new(kept, Arc::new(groups))?))
}

impl Analyzer<'_> {
    /// Analyzes GROUP BY; `None` if there is none.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn group_by(
        &mut self,
        written: &ast::GroupByExpr,
        items: &[Item<'_>],
    ) -> Result<Option<Groups>> {
        self.level()?.clause = Clause::GroupBy;
        let mut groups = Groups { keys: Vec::new(), sets: vec![Vec::new()] };
        let modifiers = match written {
            ast::GroupByExpr::Expressions(trees, modifiers)
                if trees.is_empty() && modifiers.is_empty() =>
            {
                return Ok(None);
            }
            ast::GroupByExpr::All(modifiers) => {
                let is_computed_later = |expr: &Expr| {
                    matches!(expr, Expr::AggregateFunction(_) | Expr::WindowFunction(_))
                };
                for item in items.iter().filter(|item| !has(&item.value.expr, is_computed_later)) {
                    let at = Self::place_of(&mut groups.keys, item.value.expr.clone())?;
                    groups.sets[0].push(at);
                }
                modifiers
            }
            ast::GroupByExpr::Expressions(trees, modifiers) => {
                for tree in trees {
                    let tree = behind_distinct(tree).unwrap_or(tree);
                    let sets = self.grouping_sets(tree, items, &mut groups.keys).at(tree)?;
                    if groups.sets.len() * sets.len() > SETS_MAX {
                        return Err(too_many_sets());
                    }
                    groups.sets = groups
                        .sets
                        .iter()
                        .flat_map(|own| sets.iter().map(move |set| [own.as_slice(), set].concat()))
                        .collect();
                }
                if trees.first().and_then(behind_distinct).is_some() {
                    groups.remove_duplicate_sets();
                }
                modifiers
            }
        };
        let units: Sets = (0..groups.keys.len()).map(|at| vec![at]).collect();
        match modifiers.as_slice() {
            [] => {}
            [ast::GroupByWithModifier::Rollup] if groups.sets.len() == 1 => {
                groups.sets = rollup(&units)
            }
            [ast::GroupByWithModifier::Cube] if groups.sets.len() == 1 => {
                groups.sets = cube(&units)?
            }
            [.., last] => return Err(Error::unsupported(format!("GROUP BY ... {last}"))),
        }
        groups.without_twins().map(Some)
    }

    /// Returns the sets that an item of GROUP BY stands for.
    fn grouping_sets(
        &mut self,
        tree: &ast::Expr,
        items: &[Item<'_>],
        keys: &mut Vec<Expr>,
    ) -> Result<Sets> {
        let mut units = |own: &mut Self, units: Vec<Vec<&ast::Expr>>| -> Result<Sets> {
            units
                .into_iter()
                .map(|unit| {
                    Ok(unit
                        .into_iter()
                        .map(|one| own.group_keys(one, items, keys))
                        .collect::<Result<Sets>>()?
                        .concat())
                })
                .collect()
        };
        let called = if let ast::Expr::Function(function) = tree { call(function) } else { None };
        match (tree, called) {
            (ast::Expr::Rollup(all), _) => {
                Ok(rollup(&units(self, all.iter().map(|unit| unit.iter().collect()).collect())?))
            }
            (ast::Expr::Cube(all), _) => {
                cube(&units(self, all.iter().map(|unit| unit.iter().collect()).collect())?)
            }
            // Within GROUPING SETS the parser takes these two for calls.
            (_, Some((name, all))) if name == "rollup" => {
                Ok(rollup(&units(self, all.into_iter().map(|one| vec![one]).collect())?))
            }
            (_, Some((name, all))) if name == "cube" => {
                cube(&units(self, all.into_iter().map(|one| vec![one]).collect())?)
            }
            (ast::Expr::GroupingSets(all), _) => {
                let mut sets = Sets::new();
                for set in all {
                    match set.as_slice() {
                        [only] => sets.extend(self.grouping_sets(only, items, keys)?),
                        several => sets.push(self.group_keys(
                            &ast::Expr::Tuple(several.to_vec()),
                            items,
                            keys,
                        )?),
                    }
                    if sets.len() > SETS_MAX {
                        return Err(too_many_sets());
                    }
                }
                Ok(sets)
            }
            _ => Ok(vec![self.group_keys(tree, items, keys)?]),
        }
    }

    /// Returns the places of a key, or of several in parentheses. A name is a column before it is an item.
    fn group_keys(
        &mut self,
        tree: &ast::Expr,
        items: &[Item<'_>],
        keys: &mut Vec<Expr>,
    ) -> Result<Vec<usize>> {
        let tree = bare(tree);
        check_position(tree, "GROUP BY")?;
        let is_listed = written_item(items, tree, "GROUP BY").at(tree)?;
        if let (ast::Expr::Tuple(fields), None) = (tree, is_listed) {
            return Ok(fields
                .iter()
                .map(|field| self.group_keys(field, items, keys))
                .collect::<Result<Sets>>()?
                .concat());
        }
        let columns = &self.level()?.scope.columns;
        let is_column = matches!(tree, ast::Expr::Identifier(name) if columns.iter().any(|named| means(name)(&named.name)));
        let named = if is_column { None } else { named_item(items, tree, "GROUP BY").at(tree)? };
        let crate::typed::Typed { expr: key, ty, origin: _ } = match named.or(is_listed) {
            Some(at) => items[at].value.clone(),
            None => self.expr(tree)?,
        };
        check_equality([&ty])?;
        if let Some(function) = self.keyed_type(&ty) {
            self.keyed_types.insert(key.clone(), function);
        }
        let is_twin = |at: &usize| items[..*at].iter().any(|item| item.value.expr == key);
        let key = match named.filter(is_twin) {
            Some(at) => key.alias(format!("{TWIN}{at}")),
            None => key,
        };
        Ok(vec![Self::place_of(keys, key).at(tree)?])
    }

    fn place_of(keys: &mut Vec<Expr>, key: Expr) -> Result<usize> {
        if has(&key, is_aggregate) {
            return Err(Error::new(
                GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            ));
        }
        if has(&key, |part| matches!(part, Expr::WindowFunction(_))) {
            return Err(Error::new(
                WINDOWING_ERROR,
                "window functions are not allowed in GROUP BY",
            ));
        }
        Ok(keys.iter().position(|known| *known == key).unwrap_or_else(|| {
            keys.push(key);
            keys.len() - 1
        }))
    }

    /// Refuses an aggregate of the last step of a recursive query, which has a row for ever.
    fn check_recursion(&mut self) -> Result<()> {
        if self.level()?.scope.entries.iter().any(|entry| entry.is_last_step) {
            let message =
                "aggregate functions are not allowed in a recursive query's recursive term";
            return Err(Error::new(INVALID_RECURSION, message));
        }
        Ok(())
    }

    /// Returns whether a query has an aggregation even without GROUP BY.
    pub(super) fn aggregates(&mut self, block: &mut Block<'_>) -> Result<bool> {
        Ok(block.having.is_some()
            || !self.level()?.outer_aggregates.is_empty()
            || block.exprs().into_iter().any(|expr| has(expr, is_aggregate)))
    }

    /// Puts an aggregation above a plan if the query has groups, HAVING or an aggregate.
    pub(super) fn grouped(
        &mut self,
        plan: LogicalPlan,
        groups: Option<Groups>,
        block: &mut Block<'_>,
    ) -> Result<LogicalPlan> {
        let of_subqueries = std::mem::take(&mut self.level()?.outer_aggregates);
        let has_aggregates = !of_subqueries.is_empty()
            || block.exprs().into_iter().any(|expr| has(expr, is_aggregate));
        if groups.is_none() && block.having.is_none() && !has_aggregates {
            return Ok(plan);
        }
        if has_aggregates {
            self.check_recursion()?;
        }
        let Groups { mut keys, sets } = groups.unwrap_or_default();
        let count_of_keys = keys.len();
        let functions: Vec<_> = keys.iter().map(|key| self.keyed_types.get(key).cloned()).collect();
        let mut input = set_returning::expand_some(
            self,
            plan,
            keys.iter_mut().chain(block.exprs()).collect(),
            count_of_keys,
        )?;
        let has_sets = sets.len() > 1;
        let scope = &self.level()?.scope;
        let mut grouping = Grouping {
            scope,
            input: &input,
            has_sets,
            keyed: &functions,
            keys: Vec::new(),
            aggregates: Vec::new(),
            names: UniqueNames::default(),
        };
        for key in keys {
            let column = grouping.column_for(&key);
            grouping.keys.push((key, column));
        }
        let written_count = grouping.keys.len();
        block.exprs().into_iter().try_for_each(|expr| grouping.replace(expr))?;
        let Grouping { keys, mut aggregates, .. } = grouping;
        for (_, column) in &keys[written_count..] {
            self.report(&Resolved::Column {
                column,
                name: &column.name,
                mention: Mention::Determined,
            });
        }
        input = self.with_computed_keys(input, aggregates.iter_mut().map(|(call, _)| call))?;
        let mut aggregates: Vec<Expr> = aggregates.iter().map(under_its_name).collect();
        aggregates.extend(of_subqueries.into_iter().map(|(name, call)| call.alias(name)));
        let mut groups: Vec<Expr> = keys.iter().map(under_its_name).collect();
        if has_sets {
            input = with_keys(input, &keys, &functions)?;
            groups = vec![sets_of_columns(&sets, &keys)];
        }
        if aggregates.is_empty() && groups.is_empty() {
            aggregates.push(count(lit(1_i64)));
        }
        let node = Aggregate::try_new(Arc::new(input), groups, aggregates)?;
        let has_timelines = timelines::has_timelines(&node);
        let plan = match has_sets {
            true => without_set_number(LogicalPlan::Aggregate(node))?,
            false => self.with_gaps_filled(equal_rows::grouped(node, &functions)?, block)?,
        };
        if has_timelines { self.with_timelines(plan) } else { Ok(plan) }
    }
}
