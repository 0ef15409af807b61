//! Chooses the *strict* columns of a write. These refuse a string of another type, as in PostgreSQL:
//! `UPDATE t SET n = s` of an integer and a text fails with 42804.
//!
//! The writer sees only computed strings, so the syntax tells which of them have no type. A column
//! is not strict if one of its values may be a quoted literal or a string parameter. No column is
//! strict in stored SQL, or in a statement with a series table or a file, whose strings stand for
//! other types too.

use catalog::uses::read_through;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::base_type;
use datafusion::sql::sqlparser::ast::{self, Expr, SetExpr, TableFactor, Value};
use sql::ast::bare;
use sql::statement::Statement;
use sql::visit::{SyntaxNode, any_relation};
use writer::Table;

use super::Binder;
use super::change::Change;
use super::describe::mentioned;
use super::insert::Insert;
use super::merge::{Action, Merge};
use super::projection::item_value;
use crate::planning::files;

impl Binder<'_> {
    pub(super) fn strict_columns_of_insert(&self, insert: &Insert<'_>) -> Vec<usize> {
        let mut values = Vec::new();
        let mut lenient = Vec::new();
        match (insert.values(), insert.statement.source.as_deref()) {
            (Some(lists), _) => {
                let rows = lists.rows.iter();
                let cells = rows.flat_map(|row| insert.targets.iter().copied().zip(&row.content));
                values.extend(cells.filter(|(_, value)| !is_constant(value)));
                if values.is_empty() && insert.on_conflict.is_none() {
                    return Vec::new();
                }
            }
            (None, Some(source)) if self.has_string_parameter(source) => return Vec::new(),
            (None, Some(source)) => lenient = literal_targets(source, &insert.targets),
            (None, None) => {}
        }
        if let Some((assignments, _)) = insert.on_conflict.iter().find_map(|on| on.update.as_ref())
        {
            values.extend(assignments.0.iter().map(|(at, value)| (*at, value)));
        }
        let mut strict = self.strict_columns(insert.table, insert.statement, &values);
        strict.retain(|at| !lenient.contains(at));
        strict
    }

    pub(super) fn strict_columns_of_change(
        &self,
        change: &Change<'_>,
        statement: &Statement,
    ) -> Vec<usize> {
        let values: Vec<_> = change.assigned().iter().map(|(at, value)| (*at, value)).collect();
        if values.iter().all(|(_, value)| is_constant(value))
            || change.others.iter().any(|other| self.has_string_parameter(other))
        {
            return Vec::new();
        }
        self.strict_columns(change.table, statement, &values)
    }

    pub(super) fn strict_columns_of_merge(
        &self,
        merge: &Merge<'_>,
        statement: &ast::Merge,
    ) -> Vec<usize> {
        if self.has_string_parameter(&statement.source) {
            return Vec::new();
        }
        let lists = merge.clauses.iter().flat_map(|clause| match &clause.action {
            Action::Update(list) | Action::Insert(list) => list.0.as_slice(),
            Action::Delete | Action::Nothing => &[],
        });
        let values: Vec<_> = lists.map(|(at, value)| (*at, value)).collect();
        self.strict_columns(merge.table, statement, &values)
    }

    /// Returns the columns for which none of some values may be a computed string without a type.
    fn strict_columns(
        &self,
        table: &Table<'_>,
        statement: &impl SyntaxNode,
        values: &[(usize, &Expr)],
    ) -> Vec<usize> {
        if table.schema.is_plain_series()
            || self.session.may_run_stored_sql()
            || files::first_call(statement).is_some()
            || any_relation(statement, &|name| self.has_loose_strings(name))
        {
            return Vec::new();
        }
        let mut is_strict = vec![true; table.definition.columns.len()];
        for (at, value) in values.iter().filter(|(_, value)| !is_constant(value)) {
            is_strict[*at] &= !is_literal(value) && !self.has_string_parameter(*value);
        }
        (0..is_strict.len()).filter(|at| is_strict[*at]).collect()
    }

    fn has_string_parameter(&self, node: &impl SyntaxNode) -> bool {
        let is_string = |form| matches!(base_type(form), DataType::Utf8 | DataType::Null);
        mentioned(node).iter().filter_map(|at| self.parameter_types.get(*at)).any(is_string)
    }

    /// Returns whether a relation is a series table or an external table, or a view of one.
    fn has_loose_strings(&self, name: &[String]) -> bool {
        if let Some(table) = self.session.relation_named(name) {
            return table.is_plain_series();
        }
        let Some(view) = self.session.view_named(name) else { return false };
        let catalog = self.session.catalog();
        read_through(&catalog, view.id).into_iter().any(|id| match catalog.table_by_id(id) {
            Some(table) => table.is_plain_series(),
            None => {
                catalog.view_of(meta::Dependent::Relation(id)).is_some_and(|view| view.external)
            }
        })
    }
}

fn is_literal(value: &Expr) -> bool {
    matches!(bare(value), Expr::Value(_))
}

/// Returns whether a value of VALUES or SET reaches its column without being computed.
fn is_constant(value: &Expr) -> bool {
    let Expr::Value(literal) = bare(value) else { return false };
    sql::ast::literal_text(value).is_some()
        || matches!(
            literal.value,
            Value::Null | Value::Boolean(_) | Value::Number(..) | Value::Placeholder(_)
        )
}

/// Returns the targets of an INSERT to which its query may give a literal.
fn literal_targets(source: &ast::Query, targets: &[usize]) -> Vec<usize> {
    let select = match source.body.as_ref() {
        SetExpr::Select(select) => select,
        SetExpr::Query(inner) => return literal_targets(inner, targets),
        SetExpr::Values(_) => return targets.to_vec(),
        _ => return Vec::new(),
    };
    // The parser makes a subquery of the source, if the INSERT assigns elements or fields.
    let reads_literals = select.from.iter().any(|from| {
        matches!(&from.relation, TableFactor::Derived { subquery, .. }
            if !literal_targets(subquery, targets).is_empty())
    });
    let items: Vec<_> = select.projection.iter().map(item_value).collect();
    // Behind a wildcard, only the analyzer knows the position of an item.
    let mut behind_wildcard = items.iter().skip_while(|item| item.is_some()).flatten();
    if reads_literals || behind_wildcard.any(|item| is_literal(item)) {
        return targets.to_vec();
    }
    let pairs = items.iter().zip(targets);
    pairs.filter(|(item, _)| item.is_some_and(is_literal)).map(|(_, at)| *at).collect()
}
