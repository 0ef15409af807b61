//! What follows the select list: DISTINCT, ORDER BY and LIMIT.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{
    Distinct, DistinctOn, Expr, Limit, LogicalPlan, LogicalPlanBuilder, Projection, Sort, SortExpr,
    ident,
};
use datafusion::sql::sqlparser::ast;
use expressions::functions::row_count::{self, ROW_COUNT};
use expressions::walk::Walk;
use model::sqlstate::{AMBIGUOUS_COLUMN, INVALID_COLUMN_REFERENCE};
use values::error::{Error, Result};
use values::pg_type::INT8;

use super::list::Item;
use super::literal_rows::needs_query;
use super::select::Block;
use super::{Rows, extended, project};
use crate::analyzer::Analyzer;
use crate::calls::sets::has_set;
use crate::errors::{Located, refuse, wrong_argument};
use crate::expr::bare;
use crate::expr::extension_types::check_equality;
use crate::expr::numerics::keyed;
use crate::scope::{Clause, Entry, Level, Scope, means, subquery_of};
use crate::typed::Typed;

#[derive(Clone)]
pub(crate) struct SortKey {
    pub(crate) value: Typed,
    pub(crate) is_ascending: bool,
    pub(crate) has_nulls_first: bool,
}

/// A key of ORDER BY or DISTINCT ON, and the item of the select list that it names.
#[derive(Clone)]
pub(super) struct Sorting {
    pub(super) key: SortKey,
    pub(super) item: Option<usize>,
}

pub(super) fn keys_of(order: Option<&ast::OrderBy>) -> Result<&[ast::OrderByExpr]> {
    let Some(ast::OrderBy { kind, interpolate }) = order else { return Ok(&[]) };
    refuse(&[(interpolate.is_some(), "INTERPOLATE")])?;
    match kind {
        ast::OrderByKind::Expressions(keys) => Ok(keys),
        ast::OrderByKind::All(_) => Err(Error::unsupported("ORDER BY ALL")),
    }
}

/// Returns whether a count is known only while its query runs.
fn reads_rows(count: &Expr) -> bool {
    count.contains_outer() || count.exists(|part| Ok(subquery_of(part).is_some())).unwrap_or(true)
}

fn key_of(written: &ast::OrderByExpr, value: Typed) -> Result<SortKey> {
    let ast::OrderByExpr {
        expr: _analyzed,
        options: ast::OrderByOptions { asc, nulls_first },
        with_fill,
    } = written;
    refuse(&[(with_fill.is_some(), "WITH FILL")])?;
    let is_ascending = asc.unwrap_or(true);
    Ok(SortKey { value, is_ascending, has_nulls_first: nulls_first.unwrap_or(!is_ascending) })
}

/// Returns the item that a key names by its position, or that is written the same.
pub(super) fn written_item(
    items: &[Item<'_>],
    tree: &ast::Expr,
    clause: &str,
) -> Result<Option<usize>> {
    if let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), span: _ }) =
        tree
    {
        let position = digits
            .parse::<usize>()
            .map_err(|_| Error::syntax(format!("non-integer constant in {clause}")))?;
        let at = position.checked_sub(1).filter(|at| *at < items.len());
        let missing = || {
            Error::new(
                INVALID_COLUMN_REFERENCE,
                format!("{clause} position {position} is not in select list"),
            )
        };
        return at.map(Some).ok_or_else(missing);
    }
    Ok(items.iter().position(|item| item.tree.map(bare) == Some(bare(tree))))
}

/// Returns the item that has a name.
pub(super) fn named_item(
    items: &[Item<'_>],
    tree: &ast::Expr,
    clause: &str,
) -> Result<Option<usize>> {
    let ast::Expr::Identifier(name) = tree else { return Ok(None) };
    let is_meant = means(name);
    let mut found = items.iter().enumerate().filter(|(_, item)| is_meant(&item.name));
    let Some((at, first)) = found.next() else { return Ok(None) };
    match found.find(|(_, other)| other.value.expr != first.value.expr) {
        Some(_) => {
            Err(Error::new(AMBIGUOUS_COLUMN, format!("{clause} \"{}\" is ambiguous", first.name)))
        }
        None => Ok(Some(at)),
    }
}

/// Refuses a negative number as a key, which PostgreSQL reads as a position.
pub(super) fn check_position(tree: &ast::Expr, clause: &str) -> Result<()> {
    if let ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } = bare(tree)
        && let ast::Expr::Value(ast::ValueWithSpan {
            value: ast::Value::Number(digits, _),
            span: _,
        }) = bare(expr)
    {
        return Err(match digits.parse::<i32>() {
            Ok(position) => Error::new(
                INVALID_COLUMN_REFERENCE,
                format!("{clause} position {} is not in select list", -position),
            ),
            Err(_) => Error::syntax(format!("non-integer constant in {clause}")),
        });
    }
    Ok(())
}

impl Analyzer<'_> {
    /// Analyzes the keys of an aggregate or a window, which never mean items of the select list.
    pub(crate) fn sort_keys(&mut self, written: &[ast::OrderByExpr]) -> Result<Vec<SortKey>> {
        written.iter().map(|key| key_of(key, self.expr(&key.expr)?)).collect()
    }

    pub(crate) fn sorts(
        &mut self,
        keys: impl IntoIterator<Item = SortKey>,
    ) -> Result<Vec<SortExpr>> {
        keys.into_iter()
            .map(|key| Ok(self.sort_key(key.value)?.sort(key.is_ascending, key.has_nulls_first)))
            .collect()
    }

    fn sorted_value(
        &mut self,
        items: &[Item<'_>],
        tree: &ast::Expr,
        clause: &str,
    ) -> Result<(Typed, Option<usize>)> {
        check_position(tree, clause)?;
        let tree = bare(tree);
        match named_item(items, tree, clause)
            .and_then(|named| {
                named.map_or_else(|| written_item(items, tree, clause), |at| Ok(Some(at)))
            })
            .at(tree)?
        {
            Some(at) => Ok((items[at].value.clone(), Some(at))),
            None => Ok((self.expr(tree)?, None)),
        }
    }

    pub(super) fn order_by(
        &mut self,
        block: &mut Block<'_>,
        order: &[ast::OrderByExpr],
        on: &[ast::Expr],
    ) -> Result<()> {
        self.level()?.clause = Clause::OrderBy;
        for written in order {
            let (value, item) = self.sorted_value(&block.items, &written.expr, "ORDER BY")?;
            block.order.push(Sorting { key: key_of(written, value)?, item });
        }
        for tree in on {
            let (value, item) = self.sorted_value(&block.items, tree, "DISTINCT ON")?;
            check_equality([&value.ty])?;
            block.distinct_on.push(Sorting {
                key: SortKey { value, is_ascending: true, has_nulls_first: false },
                item,
            });
        }
        Ok(())
    }

    /// Sorts the rows of a set operation or of VALUES.
    pub(super) fn sorted(&mut self, rows: Rows, order: &[ast::OrderByExpr]) -> Result<Rows> {
        if order.is_empty() {
            return Ok(rows);
        }
        let columns = rows.named();
        let items = columns.iter().map(|named| Item::of(named.name.clone(), named.value()));
        let mut block = Block { items: items.collect(), ..Block::default() };
        let level = Level::of(Scope::of(Entry { columns, ..Entry::default() }), Clause::OrderBy);
        self.within(level, |own| own.order_by(&mut block, order, &[]))?;
        let is_misplaced = |expr: &Expr| {
            Ok(matches!(
                expr,
                Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_)
            ))
        };
        let has_misplaced =
            block.exprs().into_iter().any(|expr| expr.exists(is_misplaced).unwrap_or(false));
        refuse(&[(
            has_misplaced,
            "an aggregate, window or set-returning function in the ORDER BY of a set operation",
        )])?;
        self.finished(rows.plan, block, false)
    }

    /// Computes the select list, DISTINCT and ORDER BY.
    pub(super) fn finished(
        &mut self,
        plan: LogicalPlan,
        block: Block<'_>,
        is_distinct: bool,
    ) -> Result<Rows> {
        let output = |item: &Item<'_>| self.output(item.name.clone(), &item.value);
        let columns = block.items.iter().map(output).collect();
        let top = block.top;
        let plan = if block.distinct_on.is_empty() {
            self.listed(plan, block, is_distinct)?
        } else {
            self.first_of_each(plan, block)?
        };
        let plan = if top.is_some() {
            LogicalPlanBuilder::from(plan).limit(0, top)?.build()?
        } else {
            plan
        };
        Ok(Rows { plan, columns })
    }

    /// A key that is no item becomes a further column, which is dropped after the sort.
    fn listed(
        &mut self,
        plan: LogicalPlan,
        block: Block<'_>,
        is_distinct: bool,
    ) -> Result<LogicalPlan> {
        check_equality(block.items.iter().filter(|_| is_distinct).map(|item| &item.value.ty))?;
        let width = block.items.len();
        let functions: Vec<_> =
            block.items.iter().map(|item| self.keyed_type(&item.value.ty)).collect();
        let mut list: Vec<(String, Expr)> =
            block.items.into_iter().map(|item| (item.name, item.value.expr)).collect();
        let mut keys = Vec::new();
        for Sorting { key, item } in
            block.order.into_iter().filter(|sorting| !sorting.key.value.is_constant())
        {
            let at = item
                .or_else(|| list.iter().position(|(_, expr)| *expr == key.value.expr))
                .unwrap_or_else(|| {
                    let name =
                        key.value.expr.try_as_col().map_or("sort_key", |column| &column.name);
                    list.push((name.to_owned(), key.value.expr.clone()));
                    list.len() - 1
                });
            keys.push((at, key));
        }
        // Unlike in PostgreSQL, distinct rows may be ordered by what is computed of their columns.
        let is_listed =
            |column| list[..width].iter().any(|(_, expr)| expr.try_as_col() == Some(column));
        if is_distinct
            && !list[width..].iter().all(|(_, expr)| {
                !expr.is_volatile() && expr.column_refs().into_iter().all(is_listed)
            })
        {
            return Err(Error::new(
                INVALID_COLUMN_REFERENCE,
                "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
            ));
        }
        let (names, exprs): (Vec<String>, Vec<Expr>) = list.into_iter().unzip();
        let mut plan = project(plan, names.iter().map(String::as_str).zip(exprs))?;
        let columns = plan.schema().columns();
        if is_distinct {
            plan = super::equal_rows::distinct(plan, &functions)?;
        }
        if !keys.is_empty() {
            let of_column = |(at, key): (usize, SortKey)| SortKey {
                value: Typed::new(Expr::Column(columns[at].clone()), key.value.ty),
                ..key
            };
            plan = LogicalPlan::Sort(Sort {
                expr: self.sorts(keys.into_iter().map(of_column))?,
                input: Arc::new(plan),
                fetch: None,
            });
        }
        if columns.len() == width {
            return Ok(plan);
        }
        Ok(LogicalPlan::Projection(Projection::try_new(
            columns.into_iter().take(width).map(Expr::Column).collect(),
            Arc::new(plan),
        )?))
    }

    /// Computes DISTINCT ON before the select list, if that has a subquery, which DataFusion's node does not take. So does
    /// PostgreSQL in a query with ORDER BY for set-returning functions that are no keys.
    pub(super) fn distinct_before_list(
        &mut self,
        plan: LogicalPlan,
        block: &mut Block<'_>,
    ) -> Result<LogicalPlan> {
        let items = || block.items.iter().map(|item| &item.value.expr);
        let mut keys = block.order.iter().chain(&block.distinct_on);
        let postpones_sets = !block.order.is_empty();
        if block.distinct_on.is_empty()
            || !(items().any(needs_query) || (postpones_sets && items().any(has_set)))
            || keys.any(|sorting| has_set(&sorting.key.value.expr))
        {
            return Ok(plan);
        }
        let unlisted = |sortings: &[Sorting]| {
            sortings.iter().map(|sorting| Sorting { item: None, ..sorting.clone() }).collect()
        };
        let keys = Block {
            order: unlisted(&block.order),
            distinct_on: unlisted(&std::mem::take(&mut block.distinct_on)),
            ..Block::default()
        };
        self.first_of_each(plan, keys)
    }

    /// DISTINCT ON. Without items it keeps the columns of its input.
    pub(super) fn first_of_each(
        &mut self,
        mut plan: LogicalPlan,
        mut block: Block<'_>,
    ) -> Result<LogicalPlan> {
        // DataFusion would compute a key once for the groups and once more for their order.
        let mut computed: Vec<(Expr, String)> = Vec::new();
        for sorting in block.distinct_on.iter_mut().chain(&mut block.order) {
            let value = &mut sorting.key.value;
            let key = self.sort_key(value.clone())?;
            if key.try_as_col().is_some() {
                continue;
            }
            let known =
                computed.iter().find(|(expr, _)| *expr == key).map(|(_, name)| name.clone());
            let name = known.clone().unwrap_or_else(|| self.unique_name("distinct_key"));
            if let Some(item) = sorting.item.filter(|_| key == value.expr) {
                block.items[item].value.expr = ident(&name);
            }
            computed.extend(known.is_none().then(|| (key, name.clone())));
            let has_shapes = value.ty.dimensions() > 1;
            let form = if has_shapes || self.has_nested_keys(&value.ty) {
                DataType::Binary
            } else {
                keyed(value.clone()).ty.form
            };
            *value = Typed::of_form(ident(name), form);
        }
        if !computed.is_empty() {
            plan = extended(plan, computed.into_iter().map(|(expr, name)| expr.alias(name)))?;
        }
        let is_on =
            |key: &SortKey| block.distinct_on.iter().any(|on| on.key.value.expr == key.value.expr);
        let mut order: Vec<SortKey> = Vec::new();
        let leading = block.order.iter().take_while(|sorting| is_on(&sorting.key)).count();
        let mut add = |sortings: &[Sorting]| {
            for Sorting { key, item: _ } in sortings {
                if order.iter().all(|known| known.value.expr != key.value.expr) {
                    order.push(key.clone());
                }
            }
            order.len()
        };
        let (sorted_first, keys) = (add(&block.order[..leading]), add(&block.distinct_on));
        if add(&block.order[leading..]) > keys && keys > sorted_first {
            let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
            return Err(Error::new(INVALID_COLUMN_REFERENCE, message));
        }
        let order = self.sorts(order)?;
        let on = order[..keys].iter().map(|sort| sort.expr.clone()).collect();
        let list = block.items.iter().map(|item| (item.name.as_str(), item.value.expr.clone()));
        let listed =
            if block.items.is_empty() { extended(plan, [])? } else { project(plan, list)? };
        let LogicalPlan::Projection(Projection { expr, input, .. }) = listed else {
            return Err(Error::internal("a projection was made"));
        };
        let order = (!block.order.is_empty()).then_some(order);
        Ok(LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on, expr, order, input)?)))
    }

    pub(super) fn limited(
        &mut self,
        plan: LogicalPlan,
        limit: Option<&ast::LimitClause>,
        fetch: Option<&ast::Fetch>,
    ) -> Result<LogicalPlan> {
        let (mut count, skipped) = match limit {
            None => (None, None),
            Some(ast::LimitClause::OffsetCommaLimit { offset, limit }) => {
                (Some(limit), Some(offset))
            }
            Some(ast::LimitClause::LimitOffset { limit, offset, limit_by }) => {
                refuse(&[(!limit_by.is_empty(), "LIMIT BY")])?;
                (limit.as_ref(), offset.as_ref().map(|ast::Offset { value, rows: _ }| value))
            }
        };
        let one = sql::ast::number(1);
        let mut keeps_ties = false;
        if let Some(ast::Fetch { with_ties, percent, quantity }) = fetch {
            refuse(&[(*percent, "FETCH FIRST ... PERCENT")])?;
            keeps_ties = *with_ties;
            if count.replace(quantity.as_ref().unwrap_or(&one)).is_some() {
                return Err(Error::syntax("multiple LIMIT clauses not allowed"));
            }
        }
        if count.is_none() && skipped.is_none() {
            return Ok(plan);
        }
        let skip = skipped.map(|tree| self.row_count(tree, "OFFSET").at(tree)).transpose()?;
        let fetch = count.map(|tree| self.row_count(tree, "LIMIT").at(tree)).transpose()?;
        if skip.iter().chain(&fetch).any(|count| reads_rows(count)) {
            refuse(&[(keeps_ties, "WITH TIES with a count that is no constant")])?;
            return super::ties::numbered(plan, skip.as_deref(), fetch.as_deref());
        }
        if let (true, Some(count)) = (keeps_ties, &fetch) {
            return super::ties::with_ties(plan, skip, count);
        }
        Ok(LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(plan) }))
    }

    fn row_count(&mut self, tree: &ast::Expr, clause: &str) -> Result<Box<Expr>> {
        let (value, _) = self.within(Level::empty(Clause::Limit), |own| own.expr(tree))?;
        if !value.ty.is_number() && !value.ty.is_unknown() {
            return Err(wrong_argument(clause, "bigint", &value.ty));
        }
        let count = self.convert(value, &self.usual(INT8))?;
        if reads_rows(&count.expr) {
            refuse(&[(count.expr.is_volatile(), &format!("a volatile {clause}"))])?;
            return Ok(Box::new(
                self.implementation(ROW_COUNT, vec![count, Typed::literal(clause)])?.expr,
            ));
        }
        let count = count.expr;
        Ok(Box::new(match self.constant(&count)? {
            Some(ScalarValue::Int64(count)) => {
                Expr::Literal(row_count::checked(count, clause)?.into(), None)
            }
            Some(count) => Expr::Literal(count, None),
            None if count.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))? => count,
            None => return Err(Error::unsupported(format!("a {clause} that is no constant"))),
        }))
    }
}
