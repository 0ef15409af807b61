//! Applies policies and the grants on columns to an item of FROM. This is the only place that does.
//!
//! The conditions of policies become a filter below an alias. When the whole plan is known, such an
//! alias gets a [barrier](expressions::barrier) if it needs one. A column that may not be read is an
//! error where it is named, and NULL in the plan, so no other use of it can show its values.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast;
use expressions::barrier::{Hiding, place_barriers};
use model::TableId;
use model::sqlstate::{INSUFFICIENT_PRIVILEGE, INVALID_OBJECT_DEFINITION};
use sql::visit::visit_expressions;
use values::error::{Error, Result};

use super::{Source, with_alias};
use crate::analyzer::{Analyzer, Context, Nested};
use crate::catalog::{Relation, Restricted, RowFilter, Usage};
use crate::query::Rows;
use crate::query::select::filtered;
use crate::scope::{Clause, Entry, Level, Scope};

/// What one analysis has restricted.
#[derive(Default)]
pub(crate) struct Restrictions {
    /// The relations that hide rows, by their aliases in the plan.
    hiding: HashMap<String, Hiding>,
    /// The columns that may not be read, each with the description of its relation.
    denied: HashMap<Column, String>,
    /// The first of them that the statement names.
    used: OnceCell<Column>,
    /// The relations whose policies are being analyzed.
    entered: Vec<TableId>,
}

impl Restrictions {
    pub(crate) fn note_use(&self, column: &Column) {
        if self.denied.contains_key(column) {
            self.used.get_or_init(|| column.clone());
        }
    }

    /// Refuses a statement that has named a column which it may not read.
    pub(crate) fn check_uses(&self) -> Result<()> {
        let Some((column, of)) = self.used.get().and_then(|one| self.denied.get_key_value(one))
        else {
            return Ok(());
        };
        Err(Error::new(INSUFFICIENT_PRIVILEGE, format!("permission denied for {of}"))
            .hint(format!("this takes SELECT on its column \"{}\"", column.name)))
    }

    /// Notes that the rows below an alias are those of a view with `security_barrier`.
    pub(super) fn add_view(&mut self, alias: &str) {
        self.hiding.insert(alias.to_owned(), Hiding::View);
    }

    pub(crate) fn with_barriers(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.hiding.is_empty() {
            return Ok(plan);
        }
        Ok(place_barriers(plan, &|alias| self.hiding.get(alias).copied())?)
    }
}

impl Analyzer<'_> {
    /// Finds a relation of which only the types of its columns are needed.
    pub(crate) fn relation_for_types(&self, name: &[ast::Ident]) -> Result<Relation> {
        let reader = self.context.reader;
        match self.catalog.restricted(name, Usage { reader, ..Usage::default() })? {
            Some(restricted) => Ok(restricted.relation),
            None => self.catalog.relation(name, reader),
        }
    }

    pub(super) fn restricted(
        &mut self,
        restricted: Restricted,
        alias: Option<&ast::TableAlias>,
        is_locked: bool,
    ) -> Result<Source> {
        let Restricted { relation, id, description, filters, columns } = restricted;
        let Source { mut plan, mut scope } = self.source(relation, None, is_locked)?;
        let mut entry =
            scope.entries.pop().ok_or_else(|| Error::internal("a relation is an item"))?;
        for filter in &filters {
            if filter.are_policies
                && self.restrictions.entered.contains(&id)
                && has_subquery(filter)
            {
                let message = format!(
                    "infinite recursion detected in policy for relation \"{}\"",
                    filter.path.last().map_or("", String::as_str)
                );
                return Err(Error::new(INVALID_OBJECT_DEFINITION, message));
            }
            self.restrictions.entered.extend(filter.are_policies.then_some(id));
            let condition = self.nested(Nested::Views, |own| own.row_condition(filter, &entry));
            self.restrictions.entered.pop_if(|_| filter.are_policies);
            plan = filtered(plan, condition?)?;
            // As in a view, its bounds of the time are no range that a query may read around.
            self.view_plans.push(plan.clone());
            let qualifier;
            (plan, qualifier) = self.requalified(plan, &mut entry)?;
            self.restrictions.hiding.insert(qualifier, Hiding::Policies);
        }
        if let Some(readable) = columns {
            (plan, _) = self.requalified(masked(plan, &entry, &readable)?, &mut entry)?;
            let all = entry.columns.iter().chain(&entry.ctid);
            let denied = all.filter(|named| !readable.contains(&named.name));
            self.restrictions
                .denied
                .extend(denied.map(|named| (named.column.clone(), description.clone())));
        }
        Ok(Source { plan, scope: Scope::of(with_alias(entry, alias)?) })
    }

    fn row_condition(&mut self, filter: &RowFilter, entry: &Entry) -> Result<Option<Expr>> {
        let context = Context { reader: Some(filter.reader), ..Context::default() };
        let mut entry = Entry { path: filter.path.clone(), ..entry.clone() };
        entry.columns.retain(|named| named.name != sql::ast::STORED);
        let level = Level::of(Scope::of(entry), Clause::Where);
        let all = |own: &mut Self| -> Result<Vec<Expr>> {
            filter.conditions.iter().map(|one| own.filter_condition(one, "POLICY")).collect()
        };
        let (terms, _) = self.apart(context, |own| own.within(level, all))?;
        Ok(conjunction(terms))
    }

    /// Puts the plan of an item below a new alias, and returns that too.
    fn requalified(
        &mut self,
        plan: LogicalPlan,
        entry: &mut Entry,
    ) -> Result<(LogicalPlan, String)> {
        let qualifier = self.unique_name(entry.name());
        let old = plan.schema().columns();
        let plan = Rows::aliased(plan, &qualifier)?;
        let moved: HashMap<Column, Column> = old.into_iter().zip(plan.schema().columns()).collect();
        let named = entry.columns.iter_mut().chain(&mut entry.ctid).map(|named| &mut named.column);
        for column in named.chain(&mut entry.key) {
            *column = moved
                .get(column)
                .cloned()
                .ok_or_else(|| Error::internal("an item has its columns"))?;
        }
        for (field, named) in plan.schema().fields().iter().zip(&entry.columns) {
            self.note_stored_record(field, named)?;
        }
        Ok((plan, qualifier))
    }
}

/// Returns a plan in which all columns of an item but some are NULL.
fn masked(plan: LogicalPlan, entry: &Entry, readable: &[String]) -> Result<LogicalPlan> {
    let mut values = Vec::new();
    for (field, column) in plan.schema().fields().iter().zip(plan.schema().columns()) {
        if entry
            .columns
            .iter()
            .any(|named| named.column == column && readable.contains(&named.name))
        {
            values.push(Expr::Column(column));
            continue;
        }
        let metadata = Some(FieldMetadata::from(field.metadata())).filter(|own| !own.is_empty());
        let null = Expr::Literal(ScalarValue::try_from(field.data_type())?, metadata);
        values.push(null.alias_qualified(column.relation, column.name));
    }
    Ok(LogicalPlan::Projection(Projection::try_new(values, Arc::new(plan))?))
}

fn has_subquery(filter: &RowFilter) -> bool {
    let find = |part: &ast::Expr| match part {
        ast::Expr::Subquery(_) | ast::Expr::Exists { .. } | ast::Expr::InSubquery { .. } => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    filter.conditions.iter().any(|one| visit_expressions(one, find).is_break())
}
