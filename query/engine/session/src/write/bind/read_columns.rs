//! Finds the columns of its target that a write reads. It needs SELECT on these, and the policies
//! for SELECT apply to it if there are any.
//!
//! In `UPDATE t AS a SET x = (SELECT max(y) FROM u WHERE u.k = a.k)`, the references `y` and `a.k`
//! can mean columns of `t`. The analyzer then tells that `y` is one of `u`, which leaves `k`.
//!
//! Invariant: no column that is read is missing. If the analyzer cannot resolve the statement by
//! itself, as without the declared types of its parameters, all references that can mean the target
//! count.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor, Visitor};
use model::ordinary::IndexKey;
use model::{TableId, TableSchema};
use sql::ast::{CTID, STORED, deleted_from, parts, target_name};
use sql::parser::fold;
use sql::parser::insert::inference;
use sql::simple_view::qualifiers::scope_queries;
use sql::statement::Statement;
use sql::visit::{SyntaxNode, visit};
use writer::TableDefinition;

use super::conflict::EXCLUDED;
use super::outline::{conflict_update, on_conflict};
use crate::planning::uses::columns_named;
use crate::state::Session;

/// The columns that the queries of a write see beside those of its table. Each reveals a whole row.
const SYSTEM_COLUMNS: [&str; 3] = ["ctid", CTID, STORED];

/// The column references that can mean the target of a write, unless a subquery's relation has them.
struct TargetReferences<'a> {
    /// The columns of the target.
    columns: &'a [&'a str],
    /// The names that it goes by, in lower case.
    qualifiers: Vec<String>,
    /// The columns that are referenced.
    found: Vec<String>,
    /// Whether the write may read the target in a way that the analyzer would not report.
    has_unreported_read: bool,
}

/// Returns the columns of its target that a write reads; `None` if it needs no SELECT.
pub(crate) fn columns_read(
    session: &Session,
    write: &Statement,
    target: TableId,
) -> Option<Vec<String>> {
    if matches!(write, Statement::Insert(insert) if insert.on.is_none() && insert.returning.is_none())
    {
        return None;
    }
    let catalog = session.catalog();
    let columns = catalog.column_names(target);
    let mut references = TargetReferences::new(write, &columns);
    references.add_clauses(write);
    let mut read = std::mem::take(&mut references.found);
    if !read.is_empty()
        && !references.has_unreported_read
        && let Some(resolved) = resolve(session, write)
    {
        read = resolved;
    }
    let arbiter = on_conflict(write).and_then(|on| on.conflict_target.as_ref());
    if let Some(arbiter) = arbiter {
        references.add_arbiter(arbiter, catalog.table_by_id(target).map(|table| &**table));
        read.append(&mut references.found);
    }
    // The DO UPDATE of a series table needs no conflict target, but reads its key all the same.
    let reads_key = arbiter.is_some() || conflict_update(write).is_some();
    (reads_key || !read.is_empty()).then_some(read)
}

/// Has the analyzer resolve the clauses of a write, and returns the columns of the target among them.
fn resolve(session: &Session, write: &Statement) -> Option<Vec<String>> {
    let mut read = Vec::new();
    for (position, query) in scope_queries(write)?.iter().enumerate() {
        let Statement::Query(query) = query else { return None };
        // The second query, that of ON CONFLICT, has the target twice.
        read.extend(columns_named(session, query, position + 1).ok()?);
    }
    Some(read)
}

/// Returns the columns of the index that belongs to a constraint.
fn constraint_columns(table: &TableSchema, constraint: &ast::ObjectName) -> Option<Vec<String>> {
    let name = parts(constraint).ok()?.pop()?;
    let table = TableDefinition::of(table).ok()?;
    let definition = table.table().definition;
    let index = definition.indexes.iter().find(|index| index.name == name)?;
    let columns = index.keys.iter().filter_map(|key| match key {
        IndexKey::Column(id, _) => definition.position(*id),
        IndexKey::Expression(_) => None,
    });
    Some(columns.map(|position| definition.columns[position].name.clone()).collect())
}

impl<'a> TargetReferences<'a> {
    fn new(write: &Statement, columns: &'a [&'a str]) -> Self {
        let name = target_name(write).and_then(|name| name.0.last()?.as_ident());
        let qualifiers = Vec::from_iter(name.map(|name| name.value.to_lowercase()));
        Self { columns, qualifiers, found: Vec::new(), has_unreported_read: false }
    }

    /// Adds the clauses that see the target, which are all but the source of an INSERT.
    fn add_clauses(&mut self, write: &Statement) {
        let (returning, is_limited) = match write {
            Statement::Insert(insert) => {
                if let Some(alias) = &insert.table_alias {
                    self.qualifiers.push(alias.alias.value.to_lowercase());
                }
                self.qualifiers.push(EXCLUDED.to_owned());
                self.add_node(&insert.on);
                self.add_node(&insert.returning);
                (&insert.returning, false)
            }
            Statement::Update(update) => {
                self.add_alias(&update.table);
                self.add_node(update);
                (&update.returning, !update.order_by.is_empty() || update.limit.is_some())
            }
            Statement::Delete(delete) => {
                deleted_from(delete).iter().for_each(|table| self.add_alias(table));
                self.add_node(delete);
                (&delete.returning, !delete.order_by.is_empty() || delete.limit.is_some())
            }
            _ => return,
        };
        for item in returning.iter().flatten() {
            match item {
                SelectItem::Wildcard(_) => self.add_whole_row(),
                other => self.add_item(other),
            }
        }
        if is_limited {
            self.add_unreported_read();
        }
    }

    /// Adds the columns of a conflict target. Only a table has constraints.
    fn add_arbiter(&mut self, arbiter: &ast::ConflictTarget, table: Option<&TableSchema>) {
        match arbiter {
            ast::ConflictTarget::Columns(names) => self.found.extend(names.iter().map(fold)),
            ast::ConflictTarget::OnConstraint(name) => match inference(name) {
                Ok(Some((keys, predicate))) => {
                    self.add_node(&keys);
                    self.add_node(&predicate);
                }
                Ok(None) => {
                    let columns = table.and_then(|table| constraint_columns(table, name));
                    self.found.extend(columns.unwrap_or_default());
                }
                // The binder reports it.
                Err(_) => {}
            },
        }
    }

    fn add_alias(&mut self, target: &ast::TableWithJoins) {
        let TableFactor::Table { alias: Some(alias), .. } = &target.relation else { return };
        self.qualifiers.push(alias.name.value.to_lowercase());
        // Its columns go by other names.
        if !alias.columns.is_empty() {
            self.add_whole_row();
        }
    }

    fn add_node(&mut self, node: &impl SyntaxNode) {
        let ControlFlow::<Infallible>::Continue(()) = visit(node, self);
    }

    /// Adds a dotted name, in which qualifiers may precede a column, and fields may follow it.
    fn add_name(&mut self, name: &[ast::Ident]) {
        let columns = self.columns;
        for (position, part) in name.iter().enumerate() {
            let is_qualified = position > 0 && self.is_qualifier(&name[position - 1]);
            if position > 0 && !is_qualified {
                continue;
            }
            let part = part.value.to_lowercase();
            let count_before = self.found.len();
            let named = columns.iter().copied().filter(|column| column.to_lowercase() == part);
            self.found.extend(named.map(str::to_owned));
            if SYSTEM_COLUMNS.contains(&part.as_str()) && !columns.contains(&part.as_str()) {
                self.add_unreported_read();
            } else if is_qualified && self.found.len() == count_before {
                self.add_whole_row();
            }
        }
        if matches!(name, [only] if self.is_qualifier(only)) {
            self.add_whole_row();
        }
    }

    fn add_item(&mut self, item: &SelectItem) {
        use ast::SelectItemQualifiedWildcardKind::ObjectName;
        if let SelectItem::QualifiedWildcard(ObjectName(relation), _) = item {
            self.add_wildcard(relation);
        }
    }

    fn add_arguments(&mut self, arguments: &[ast::FunctionArg]) {
        use ast::FunctionArg::{ExprNamed, Named, Unnamed};
        for argument in arguments {
            let (Named { arg: value, .. } | ExprNamed { arg: value, .. } | Unnamed(value)) =
                argument;
            if let ast::FunctionArgExpr::QualifiedWildcard(relation) = value {
                self.add_wildcard(relation);
            }
        }
    }

    /// Adds `relation.*`.
    fn add_wildcard(&mut self, relation: &ast::ObjectName) {
        let name = relation.0.iter().filter_map(|part| part.as_ident());
        let name: Vec<ast::Ident> = name.cloned().collect();
        // It may be a column of a composite type too.
        self.add_name(&name);
        if name.last().is_some_and(|last| self.is_qualifier(last)) {
            self.add_whole_row();
        }
    }

    fn add_whole_row(&mut self) {
        self.found = self.columns.iter().copied().map(str::to_owned).collect();
    }

    fn add_unreported_read(&mut self) {
        self.add_whole_row();
        self.has_unreported_read = true;
    }

    fn is_qualifier(&self, name: &ast::Ident) -> bool {
        self.qualifiers.contains(&name.value.to_lowercase())
    }
}

impl Visitor for TargetReferences<'_> {
    type Break = Infallible;

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<Infallible> {
        select.projection.iter().for_each(|item| self.add_item(item));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, item: &TableFactor) -> ControlFlow<Infallible> {
        match item {
            TableFactor::Table { args: Some(call), .. } => self.add_arguments(&call.args),
            TableFactor::Function { args, .. } => self.add_arguments(args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<Infallible> {
        match expression {
            Expr::Identifier(name) => self.add_name(std::slice::from_ref(name)),
            Expr::CompoundIdentifier(name) => self.add_name(name),
            Expr::QualifiedWildcard(relation, _) => self.add_wildcard(relation),
            Expr::Function(ast::Function { args: ast::FunctionArguments::List(list), .. }) => {
                self.add_arguments(&list.args);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
