//! WITH queries that run once, so that all their readers get the same rows.
//!
//! Each reader of a WITH query has a copy of its plan. The analyzer gives the shared ones an alias that begins
//! with [`ONCE_PREFIX`]. Each copy becomes an [`Apply`] without outer values, and the first one that runs keeps its rows
//! for the others.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Extension, LogicalPlan, LogicalPlanBuilder};
use expressions::rules::random_once::ONCE_PREFIX;
use expressions::walk::Walk;
use tokio::sync::OnceCell;
use values::error::Error;

use crate::apply::stored_rows::StoredRows;
use crate::apply::{Apply, Output, is_volatile};

/// The rows of a WITH query, once it has run.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedRows(pub(super) Arc<OnceCell<StoredRows>>);

impl PartialEq for SharedRows {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedRows {}

impl Hash for SharedRows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

/// The shared WITH queries of a plan, by their aliases.
#[derive(Debug, Default)]
pub(super) struct SharedQueries(HashMap<String, Readers>);

#[derive(Debug, Default)]
struct Readers {
    count: usize,
    /// Whether one is in a subquery or a recursion, which may run many times.
    may_repeat: bool,
    rows: SharedRows,
}

impl SharedQueries {
    pub(super) fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut found = Self::default();
        found.add(plan, false)?;
        Ok(found)
    }

    fn add(&mut self, plan: &LogicalPlan, may_repeat: bool) -> Result<()> {
        plan.apply(|node| {
            if let Some(alias) = once_alias(node) {
                let readers = self.0.entry(alias.to_owned()).or_default();
                readers.count += 1;
                readers.may_repeat |= may_repeat;
                // Only one of the copies runs.
                if readers.count > 1 {
                    return Ok(TreeNodeRecursion::Jump);
                }
            }
            if !may_repeat
                && matches!(node, LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_))
            {
                self.add(node, true)?;
                return Ok(TreeNodeRecursion::Jump);
            }
            node.apply_subqueries(|subquery| {
                self.add(subquery, true).map(|()| TreeNodeRecursion::Continue)
            })
        })?;
        Ok(())
    }

    /// Replaces a copy of a shared WITH query, whose own subqueries are lowered.
    ///
    /// # Errors
    /// 0A000 where several readers would have to share the volatile rows of each run of a query around them.
    pub(super) fn share(&self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let readers = once_alias(&plan).and_then(|alias| self.0.get(alias));
        let Some(readers) = readers.filter(|readers| readers.count > 1 || readers.may_repeat)
        else {
            return Ok(Transformed::no(plan));
        };
        if depends_on_outer_run(&plan)? {
            // Within the run of an outer row, each copy reads its rows in one partition and in the same order.
            if readers.count == 1 || !is_volatile(&plan) {
                return Ok(Transformed::no(plan));
            }
            let what = "reading a WITH query twice that is volatile and reads an outer row";
            let hint = "call the volatile function in the outer query, or read the WITH query once";
            return Err(Error::unsupported(what).hint(hint).into());
        }
        let one_row = LogicalPlanBuilder::empty(true).build()?;
        let output = Output::Rows { keeps_all: false, argument_count: 0 };
        let apply = Apply::try_new(one_row, Arc::new(plan), Vec::new(), output)?;
        let node = Arc::new(Apply { shared: Some(readers.rows.clone()), ..apply });
        Ok(Transformed::yes(LogicalPlan::Extension(Extension { node })))
    }
}

fn once_alias(plan: &LogicalPlan) -> Option<&str> {
    let LogicalPlan::SubqueryAlias(node) = plan else { return None };
    Some(node.alias.table()).filter(|alias| alias.starts_with(ONCE_PREFIX))
}

/// Returns whether a plan reads an outer row, or the working table of a recursion around it.
fn depends_on_outer_run(plan: &LogicalPlan) -> Result<bool> {
    let (mut depends, mut recursions) = (false, Vec::new());
    plan.apply(|node| {
        match node {
            // Its outer columns are those of its neighbour in FROM.
            LogicalPlan::Subquery(_) => return Ok(TreeNodeRecursion::Jump),
            LogicalPlan::RecursiveQuery(query) => recursions.push(query.name.clone()),
            LogicalPlan::TableScan(scan) => {
                let table = source_as_provider(&scan.source).ok();
                let working = table.as_ref().and_then(|table| table.downcast_ref::<CteWorkTable>());
                depends |=
                    working.is_some_and(|table| recursions.iter().all(|own| own != table.name()));
            }
            _ => {}
        }
        depends |= node.contains_outer_reference();
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(depends)
}
