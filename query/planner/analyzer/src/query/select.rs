//! One SELECT: its clauses are analyzed over the columns of FROM, and then computed in SQL's order.

use std::sync::Arc;

use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::sql::sqlparser::ast;
use sql::parser::latest_on::LatestOn;
use values::error::{Error, Result};

use super::list::Item;
use super::order::{SortKey, Sorting};
use super::{Rows, gap_fill, latest, set_returning};
use crate::analyzer::Analyzer;
use crate::calls::named_windows;
use crate::errors::refuse;
use crate::from::Source;
use crate::scope::{Clause, Level};
use crate::typed::Typed;

/// The clauses of a SELECT that are computed after WHERE. Each step replaces what it computes by a column.
#[derive(Default)]
pub(super) struct Block<'t> {
    pub(super) items: Vec<Item<'t>>,
    pub(super) having: Option<Expr>,
    pub(super) qualify: Option<Expr>,
    pub(super) order: Vec<Sorting>,
    pub(super) distinct_on: Vec<Sorting>,
    /// The keys and then the time of LATEST ON, if it comes after the aggregation.
    pub(super) latest: Vec<Typed>,
    /// How many rows `topk` or `bottom` keeps.
    pub(super) top: Option<usize>,
}

impl Block<'_> {
    pub(super) fn exprs(&mut self) -> Vec<&mut Expr> {
        let items = self.items.iter_mut().map(|item| &mut item.value.expr);
        let keys = self
            .order
            .iter_mut()
            .chain(&mut self.distinct_on)
            .map(|sorting| &mut sorting.key.value.expr);
        let latest = self.latest.iter_mut().map(|value| &mut value.expr);
        items.chain(&mut self.having).chain(&mut self.qualify).chain(keys).chain(latest).collect()
    }
}

pub(crate) fn filtered(plan: LogicalPlan, condition: Option<Expr>) -> Result<LogicalPlan> {
    match condition {
        Some(condition) => Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?)),
        None => Ok(plan),
    }
}

/// The clauses of a SELECT that mean something here.
struct Written<'t> {
    distinct: Option<&'t ast::Distinct>,
    list: &'t [ast::SelectItem],
    from: &'t [ast::TableWithJoins],
    selection: Option<&'t ast::Expr>,
    group_by: &'t ast::GroupByExpr,
    having: Option<&'t ast::Expr>,
    windows: &'t [ast::NamedWindowDefinition],
    qualify: Option<&'t ast::Expr>,
    latest: Option<LatestOn<'t>>,
}

impl<'t> Written<'t> {
    fn of(select: &'t ast::Select) -> Result<Self> {
        let ast::Select {
            select_token: _,
            optimizer_hints: _comments,
            distinct,
            select_modifiers,
            top,
            top_before_distinct: _,
            projection,
            exclude,
            into,
            from,
            lateral_views,
            prewhere,
            selection,
            connect_by,
            group_by,
            cluster_by,
            distribute_by,
            sort_by,
            having,
            named_window,
            qualify,
            window_before_qualify: _,
            value_table_mode,
            flavor,
        } = select;
        let latest = top.as_ref().and_then(LatestOn::in_top);
        refuse(&[
            (select_modifiers.is_some(), "this modifier of SELECT"),
            (top.is_some() && latest.is_none(), "TOP"),
            (exclude.is_some(), "EXCLUDE"),
            (into.is_some(), "SELECT INTO here"),
            (!lateral_views.is_empty(), "LATERAL VIEW"),
            (prewhere.is_some(), "PREWHERE"),
            (!connect_by.is_empty(), "CONNECT BY"),
            (!cluster_by.is_empty(), "CLUSTER BY"),
            (!distribute_by.is_empty(), "DISTRIBUTE BY"),
            (!sort_by.is_empty(), "SORT BY"),
            (value_table_mode.is_some(), "SELECT AS"),
            (*flavor != ast::SelectFlavor::Standard, "FROM before SELECT"),
        ])?;
        let (selection, having, qualify) = (selection.as_ref(), having.as_ref(), qualify.as_ref());
        Ok(Self {
            distinct: distinct.as_ref(),
            list: projection,
            from,
            selection,
            group_by,
            having,
            windows: named_window,
            qualify,
            latest,
        })
    }
}

impl Analyzer<'_> {
    /// Analyzes a SELECT with the ORDER BY of its query, which sees the columns of FROM too.
    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        has_limit: bool,
    ) -> Result<Rows> {
        let written = Written::of(select)?;
        let (Source { plan, scope }, sources) =
            self.noting_sources(|own| own.from(written.from))?;
        let has_latest = scope.entries.iter().any(|entry| entry.name() == "latest");
        let windows = named_windows(written.windows)?;
        let has_own_windows = gap_fill::has_own_windows(select);
        let level = Level { windows, sources, has_own_windows, ..Level::of(scope, Clause::List) };
        let unqualified =
            (written.latest.is_some() && !has_latest).then(|| latest::without_qualifier(order));
        let order = unqualified.as_deref().unwrap_or(order);
        let (rows, _) = self.within(level, |own| own.clauses(plan, &written, order, has_limit))?;
        Ok(if written.latest.is_some() { rows.into_relation() } else { rows })
    }

    fn clause(&mut self, clause: Clause, tree: Option<&ast::Expr>) -> Result<Option<Expr>> {
        self.level()?.clause = clause;
        tree.map(|tree| self.filter_condition(tree, clause.name())).transpose()
    }

    fn clauses(
        &mut self,
        plan: LogicalPlan,
        written: &Written<'_>,
        order: &[ast::OrderByExpr],
        has_limit: bool,
    ) -> Result<Rows> {
        let mut block = self.list(written.list, !order.is_empty() || has_limit)?;
        let condition = self.clause(Clause::Where, written.selection)?;
        let condition = condition.map(|own| self.with_plain_buckets(plan.schema(), own));
        let plan = filtered(plan, condition.transpose()?)?;

        let aliases = block.items.iter().filter(|item| {
            item.value.expr.try_as_col().is_none_or(|column| column.name != item.name)
        });
        self.level()?.aliases =
            aliases.map(|item| (item.name.clone(), item.value.clone())).collect();
        let groups = self.group_by(written.group_by, &block.items)?;
        block.having = self.clause(Clause::Having, written.having)?;
        block.qualify = self.clause(Clause::Qualify, written.qualify)?;
        let on =
            if let Some(ast::Distinct::On(on)) = written.distinct { on.as_slice() } else { &[] };
        self.order_by(&mut block, order, on)?;
        let is_plain = block.order.is_empty() && written.distinct.is_none() && groups.is_none();
        if is_plain && self.context.levels.len() == 1 {
            self.order_attributes(&mut block)?;
        }

        let plan = match &written.latest {
            Some(latest) => self.latest_on(plan, latest, groups.as_ref(), &mut block)?,
            None => plan,
        };
        let plan = self.grouped(plan, groups, &mut block)?;
        self.replace_unfilled_calls(plan.schema(), &mut block)?;
        let plan = filtered(plan, block.having.take())?;
        let has_qualify = block.qualify.is_some();
        let (plan, has_windows) = self.windowed(plan, block.exprs())?;
        if has_qualify && !has_windows {
            return Err(
                Error::syntax("QUALIFY needs a window function").hint("use WHERE or HAVING")
            );
        }
        let plan = filtered(plan, block.qualify.take())?;
        let plan = self.newest(plan, std::mem::take(&mut block.latest))?;
        let plan = self.distinct_before_list(plan, &mut block)?;
        let plan = set_returning::expand(self, plan, block.exprs())?;
        self.finished(plan, block, written.distinct == Some(&ast::Distinct::Distinct))
    }

    /// Orders a list of the columns of tables. PostgreSQL reads `pg_attribute` by its index, and ADBC relies on that.
    fn order_attributes(&mut self, block: &mut Block<'_>) -> Result<()> {
        let Some(first) = self
            .level()?
            .scope
            .entries
            .first()
            .filter(|first| first.system_table.as_deref() == Some("pg_attribute"))
        else {
            return Ok(());
        };
        let column = |name: &str| {
            first
                .columns
                .iter()
                .find(|named| named.column.name == name)
                .map(crate::scope::Named::value)
        };
        if column("attname")
            .is_some_and(|name| block.items.iter().any(|item| item.value.expr == name.expr))
        {
            let keys = ["attrelid", "attnum"].into_iter().filter_map(column);
            block.order = keys
                .map(|value| Sorting {
                    key: SortKey { value, is_ascending: true, has_nulls_first: false },
                    item: None,
                })
                .collect();
        }
        Ok(())
    }
}
