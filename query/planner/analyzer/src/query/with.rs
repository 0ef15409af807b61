//! WITH. A named query is analyzed once, and each reader gets a copy of its plan. `shared` decides which copies
//! run only once.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::TableReference;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, Projection, RecursiveQuery, Volatility,
};
use datafusion::sql::sqlparser::ast;
use expressions::functions::keys::ROW_KEY;
use expressions::rules::walk::for_each_expression;
use model::sqlstate::{DATATYPE_MISMATCH, INVALID_COLUMN_REFERENCE, STATEMENT_TOO_COMPLEX};
use sql::parser::fold;
use sql::traversal::Traversal;
use typing::SqlType;
use values::error::{Error, Result};
use values::moment::{is_wide, wide_form};
use values::pg_type::{NUMERIC, TEXT};

use super::equal_rows::with_row_key;
use super::set_operations::{renamed, values_of};
use super::{Rows, opaque, order};
use crate::analyzer::Analyzer;
use crate::errors::{DUPLICATE_ALIAS, INVALID_RECURSION, Located, refuse};
use crate::scope::{Sources, means};

/// How many recursive terms a statement analyzes again. Within each other, they would double the work at each level.
const REPEATED_TERMS_MAX: usize = 64;

/// `None` while the part of a recursive query is analyzed that must not read it.
type Readable = Option<Rows>;

pub(crate) struct NamedQuery {
    name: String,
    rows: Readable,
    /// How many relations it reads.
    relations: usize,
    sources: Sources,
    /// How many nodes its plan has.
    nodes: usize,
    /// How often it has been read.
    readers: usize,
    /// Whether several readers would have to share its rows.
    is_counted: bool,
}

pub(crate) fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    for_each_expression(plan, |expr| {
        found |= expr.is_volatile_node()
            || matches!(expr, Expr::AggregateFunction(call) if call.func.signature().volatility == Volatility::Volatile);
    })?;
    Ok(found)
}

/// Gives the first columns the names of an alias.
fn with_names(mut rows: Rows, alias: &ast::TableAlias) -> Result<Rows> {
    let ast::TableAlias { explicit: _, name, columns, at } = alias;
    refuse(&[(
        at.is_some() || columns.iter().any(|column| column.data_type.is_some()),
        "this alias of a WITH query",
    )])?;
    if columns.len() > rows.columns.len() {
        let (name, available, specified) = (fold(name), rows.columns.len(), columns.len());
        let message = format!(
            "WITH query \"{name}\" has {available} columns available but {specified} columns specified"
        );
        return Err(Error::new(INVALID_COLUMN_REFERENCE, message));
    }
    rows.columns
        .iter_mut()
        .zip(columns)
        .for_each(|(column, written)| column.name = fold(&written.name));
    Ok(rows)
}

fn is_distinct(quantifier: ast::SetQuantifier) -> bool {
    !matches!(quantifier, ast::SetQuantifier::All | ast::SetQuantifier::AllByName)
}

/// Drops the modifiers of a recursive query unless its step keeps all, because a step may swap columns.
fn with_modifiers_of(mut first: Rows, step: &Rows) -> Rows {
    if first
        .columns
        .iter()
        .zip(&step.columns)
        .any(|(one, next)| one.ty.modifier != next.ty.modifier)
    {
        first.columns.iter_mut().for_each(|column| column.ty = column.ty.unmodified());
    }
    first
}

impl Analyzer<'_> {
    pub(super) fn with(&mut self, with: &ast::With) -> Result<()> {
        let ast::With { with_token: _, recursive, cte_tables } = with;
        let known = self.context.with.len();
        let order = match *recursive && cte_tables.len() > 1 {
            true => sql::compound::recursive_order(with)?,
            false => (0..cte_tables.len()).collect(),
        };
        for named in order.into_iter().map(|at| &cte_tables[at]) {
            let ast::Cte { alias, query, from, materialized: _shared, closing_paren_token: _ } =
                named;
            refuse(&[(from.is_some(), "FROM behind a WITH query")])?;
            let (name, before, nodes_before) = (fold(&alias.name), self.relations, self.nodes);
            if self.context.with[known..].iter().any(|other| other.name == name) {
                return Err(Error::new(
                    DUPLICATE_ALIAS,
                    format!("WITH query name \"{name}\" specified more than once"),
                ))
                .at(alias);
            }
            let analyzed = self.noting_sources(|own| match Traversal::of(query) {
                Some(traversal) => own.traversed(alias, &traversal),
                None if *recursive => own.recursive(alias, query),
                None => own.query(query).and_then(|rows| with_names(rows, alias)),
            });
            let (rows, sources) = analyzed.at(alias)?;
            let mut rows = rows.into_relation();
            let is_counted;
            (rows.plan, is_counted) = self.for_readers(with, named, rows.plan)?;
            let relations = std::mem::replace(&mut self.relations, before) - before;
            self.context.with.push(NamedQuery {
                name,
                rows: Some(rows),
                relations: relations.max(1),
                sources,
                nodes: std::mem::replace(&mut self.nodes, nodes_before) - nodes_before,
                readers: 0,
                is_counted,
            });
        }
        Ok(())
    }

    /// Returns the rows of the WITH query that a name means, if it means one.
    pub(crate) fn named_query(&mut self, name: &ast::Ident) -> Result<Option<Rows>> {
        let is_meant = means(name);
        let Some(named) = self.context.with.iter_mut().rev().find(|named| is_meant(&named.name))
        else {
            return Ok(None);
        };
        let name = &named.name;
        let rows = named.rows.clone().ok_or_else(|| {
            let form = "non-recursive-term UNION [ALL] recursive-term";
            let message = format!("recursive query \"{name}\" does not have the form {form}");
            Error::new(INVALID_RECURSION, message)
        })?;
        if named.is_counted && !self.read_queries.insert(name.clone()) {
            self.queries_read_again.insert(name.clone());
        }
        named.readers += 1;
        self.sources.add(named.sources);
        let (relations, nodes) = (named.relations, named.nodes);
        self.count_relations(relations)?;
        self.repeat_nodes(nodes)?;
        Ok(Some(rows))
    }

    /// Analyzes something that sees a recursive query with these rows. Returns how often it read them, too.
    fn reading<T>(
        &mut self,
        name: &str,
        rows: Readable,
        analyze: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, usize)> {
        let at = self.context.with.len();
        self.context.with.push(NamedQuery {
            name: name.to_owned(),
            rows,
            relations: 1,
            sources: Sources::default(),
            nodes: 0,
            readers: 0,
            is_counted: false,
        });
        let analyzed = analyze(self)?;
        Ok((analyzed, self.context.with.remove(at).readers))
    }

    fn traversed(&mut self, alias: &ast::TableAlias, traversal: &Traversal<'_>) -> Result<Rows> {
        self.repeated_terms += 1;
        if self.repeated_terms > REPEATED_TERMS_MAX {
            return Err(Error::new(STATEMENT_TOO_COMPLEX, "too many queries with SEARCH or CYCLE"));
        }
        let (name, first_term) = (fold(&alias.name), traversal.first_term()?);
        let first = with_names(self.reading(&name, None, |own| own.query(&first_term))?.0, alias)?;
        let columns: Vec<_> = first.columns.into_iter().map(|column| column.name).collect();
        self.recursive(alias, &traversal.expanded(&name, &columns)?)
    }

    fn recursive(&mut self, alias: &ast::TableAlias, query: &ast::Query) -> Result<Rows> {
        let name = fold(&alias.name);
        let mut body = query.body.as_ref();
        while let ast::SetExpr::Query(inner) = body
            && **inner == (ast::Query { body: inner.body.clone(), ..sql::ast::template() })
        {
            body = &inner.body;
        }
        let ast::SetExpr::SetOperation {
            left,
            op: op @ ast::SetOperator::Union,
            set_quantifier,
            right,
        } = body
        else {
            return with_names(self.reading(&name, None, |own| own.query(query))?.0, alias);
        };
        let known = self.context.with.len();
        // In no part of the query may its name mean a table, because the checks of privileges do not expect one.
        self.reading(&name, None, |own| query.with.iter().try_for_each(|with| own.with(with)))?;
        let (first, _) = self.reading(&name, None, |own| own.body(left))?;
        let first = with_names(first, alias)?;
        let outer_readers = self.readers_of_steps();
        let terms = |own: &mut Self, first: Rows| -> Result<_> {
            let (table, start, working) = own.working_table(&name, first, *set_quantifier)?;
            let (next, readers) =
                own.reading(&name, Some(working.clone()), |own| own.body(right))?;
            Ok((table, start, working, next, readers))
        };
        let (mut table, mut start, mut working, mut next, readers) = terms(self, first.clone())?;
        if readers == 1
            && let Some(wider) = self.with_digits_for(&first, &next)?
        {
            (table, start, working, next, _) = terms(self, wider)?;
        }
        let order = order::keys_of(query.order_by.as_ref())?;
        let rows = match readers {
            0 => {
                let rows = self.set_operation(first, *op, *set_quantifier, next)?;
                let finish = |own: &mut Self| -> Result<Rows> {
                    let Rows { plan, columns } = own.sorted(rows, order)?;
                    let (limit, fetch) = (query.limit_clause.as_ref(), query.fetch.as_ref());
                    Ok(Rows { plan: own.limited(plan, limit, fetch)?, columns })
                };
                self.reading(&name, None, finish)?.0
            }
            1 => {
                self.check_step(query, outer_readers)?;
                let working = with_modifiers_of(working, &next);
                let next = self.next_step(&name, next, &working)?;
                self.recursion(table, Rows { plan: start, ..working }, next, *set_quantifier)?
            }
            _ => {
                let message = format!(
                    "recursive reference to query \"{name}\" must not appear more than once"
                );
                return Err(Error::new(INVALID_RECURSION, message));
            }
        };
        self.context.with.truncate(known);
        Ok(rows)
    }

    fn recursion(
        &self,
        table: String,
        start: Rows,
        step: LogicalPlan,
        quantifier: ast::SetQuantifier,
    ) -> Result<Rows> {
        let Rows { plan: start, columns } = start;
        let row = self.keyed_row(&columns).filter(|_| is_distinct(quantifier));
        // DataFusion wants the same metadata of both.
        let term = |plan| opaque(row.iter().try_fold(plan, with_row_key)?).map(Arc::new);
        let query =
            RecursiveQuery::try_new(table, term(start)?, term(step)?, is_distinct(quantifier))?;
        let mut plan = LogicalPlan::RecursiveQuery(query);
        if row.is_some() {
            let own = plan.schema().columns().into_iter().take(columns.len()).map(Expr::Column);
            plan = LogicalPlan::Projection(Projection::try_new(own.collect(), Arc::new(plan))?);
        }
        Ok(Rows { plan, columns })
    }

    /// Returns the first rows with all digits of a `numeric`, if a step computes more than they have: 100.0 times 1.05.
    /// Their timestamps become wide if those of a step are.
    fn with_digits_for(&mut self, first: &Rows, step: &Rows) -> Result<Option<Rows>> {
        let (mut values, mut columns, mut is_wider) =
            (first.values(), first.columns.clone(), false);
        for ((value, column), next) in values.iter_mut().zip(&mut columns).zip(&step.columns) {
            let differs = value.ty.base == NUMERIC
                && value.ty.form != next.ty.form
                && !value.ty.element().is_free();
            let wide = wide_form(&value.ty.form);
            if is_wide(&next.ty.element().form)
                && matches!(value.ty.element().form, DataType::Timestamp(..))
                && wide != value.ty.form
            {
                column.ty = SqlType::of_form(wide);
                (*value, is_wider) = (self.convert(value.clone(), &column.ty)?, true);
            } else if differs {
                *value = crate::expr::numerics::freed(value.clone());
                (column.ty, is_wider) = (value.ty.clone(), true);
            }
        }
        if !is_wider {
            return Ok(None);
        }
        self.repeated_terms += 1;
        if self.repeated_terms > REPEATED_TERMS_MAX {
            let error = Error::new(STATEMENT_TOO_COMPLEX, "too many recursive queries of numerics");
            return Err(error.hint("cast their first rows to numeric(38, 10)"));
        }
        let plan = renamed(first.plan.clone(), values, &self.plan_names(&columns))?;
        Ok(Some(Rows { plan, columns }))
    }

    /// Returns how often the last steps of the recursive queries around have been read.
    fn readers_of_steps(&self) -> usize {
        let is_step = |rows: &Rows| matches!(rows.plan, LogicalPlan::TableScan(_));
        let steps =
            self.context.with.iter().filter(|named| named.rows.as_ref().is_some_and(is_step));
        steps.map(|named| named.readers).sum()
    }

    /// Refuses what a recursive query cannot have. The rows of a step are there to be read once.
    fn check_step(&self, query: &ast::Query, outer_readers: usize) -> Result<()> {
        refuse(&[
            (query.order_by.is_some(), "ORDER BY in a recursive query"),
            (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT in a recursive query"),
            (!query.locks.is_empty(), "FOR UPDATE or FOR SHARE in a recursive query"),
            (
                self.readers_of_steps() > outer_readers,
                "a recursive term that reads another recursive query around it",
            ),
        ])
    }

    /// Returns the name of the table that holds the rows of the last step, the plan of its first rows, and its scan.
    fn working_table(
        &mut self,
        name: &str,
        first: Rows,
        quantifier: ast::SetQuantifier,
    ) -> Result<(String, LogicalPlan, Rows)> {
        let mut first = first.into_relation();
        let mut values = first.values();
        for (value, column) in
            values.iter_mut().zip(&mut first.columns).filter(|(value, _)| value.ty.form.is_null())
        {
            *value = self.convert(value.clone(), &self.usual(TEXT))?;
            column.ty = value.ty.clone();
        }
        let (table, names) = (self.unique_name(name), self.plan_names(&first.columns));
        let mut fields: Vec<Field> = names
            .iter()
            .zip(&values)
            .map(|(name, value)| Field::new(name, value.ty.form.clone(), true))
            .collect();
        let has_key = is_distinct(quantifier) && self.keyed_row(&first.columns).is_some();
        let read = has_key.then(|| (0..fields.len()).collect());
        fields.extend(has_key.then(|| Field::new(ROW_KEY, DataType::Binary, true)));
        let source =
            provider_as_source(Arc::new(CteWorkTable::new(&table, Arc::new(Schema::new(fields)))));
        let scan = LogicalPlanBuilder::scan(TableReference::bare(table.as_str()), source, read)?
            .build()?;
        Ok((
            table,
            renamed(first.plan, values, &names)?,
            Rows { plan: scan, columns: first.columns },
        ))
    }

    /// Gives the rows of a step the types of the first rows.
    fn next_step(&mut self, name: &str, next: Rows, working: &Rows) -> Result<LogicalPlan> {
        if next.columns.len() != working.columns.len() {
            return Err(Error::syntax("each UNION query must have the same number of columns"));
        }
        let mut values = Vec::new();
        for (at, (value, column)) in values_of(&next).into_iter().zip(&working.columns).enumerate()
        {
            let overall = typing::common_type(&[column.ty.oid(), value.ty.oid()]);
            if overall != Ok(column.ty.oid())
                && !(value.ty.form.is_integer() && column.ty.form.is_integer())
            {
                let (at, first, then) = (at + 1, column.ty.name(), value.ty.name());
                let message = format!(
                    "recursive query \"{name}\" column {at} has type {first} in non-recursive term but type {then} overall"
                );
                return Err(Error::new(DATATYPE_MISMATCH, message)
                    .hint("cast the output of the non-recursive term to the correct type"));
            }
            values.push(self.convert_exactly(value, &column.ty)?);
        }
        let names: Vec<String> =
            working.plan.schema().fields().iter().map(|field| field.name().clone()).collect();
        renamed(next.plan, values, &names)
    }
}
