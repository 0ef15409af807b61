//! Binds the list of SET, and the values that a MERGE inserts.

use std::ops::ControlFlow;

use analyzer::returns_set;
use datafusion::sql::sqlparser::ast::{self, Expr};
use model::ordinary::ColumnDefault;
use model::{Column, ColumnKind, ValueType};
use sql::assignments::{is_default, pairs};
use sql::ast::{bare, cast_to, makes_rows, parts, quoted};
use sql::marks::read_marked;
use sql::normalize::{Constant, constant};
use sql::parser::fold;
use sql::visit::visit_expressions;
use values::error::{Error, Result};
use values::types::sql_type;
use writer::bound::{BoundAssignments, BoundDefault, BoundValue};
use writer::{Table, generated_always, is_text};

use super::Binder;
use super::describe::parameter;
use super::projection::NamedSchema;

/// The columns of SET, by position, and what each gets.
pub(super) struct Assignments(pub(super) Vec<(usize, Expr)>);

impl Assignments {
    pub(super) fn of(table: &Table<'_>, assignments: &[ast::Assignment]) -> Result<Self> {
        let mut all: Vec<(usize, Expr)> = Vec::new();
        for (name, value) in pairs(assignments)? {
            if let [column, field] = parts(&name)?.as_slice()
                && let Some((at, own)) = table.definition.column(column)
                && own.column_type.enum_type().is_some_and(|own| own.fields().is_some())
            {
                let earlier = all.iter().position(|(other, _)| *other == at);
                let record =
                    earlier.map_or_else(|| Expr::Identifier(quoted(column)), |at| all.remove(at).1);
                all.push((at, sql::assignments::with_field(record, field, value)));
                continue;
            }
            let at = table.column(&column_name(table, &name)?)?;
            let column = &table.definition.columns[at];
            if all.iter().any(|(other, _)| *other == at) {
                return Err(Error::syntax(format!(
                    "multiple assignments to same column \"{}\"",
                    column.name
                )));
            }
            if matches!(
                column.default,
                Some(ColumnDefault::Identity { is_always: true, .. } | ColumnDefault::Generated(_))
            ) && !is_default(&value)
            {
                let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
                return Err(generated_always(column, message));
            }
            all.push((at, column_value(table, at, value)?));
        }
        Ok(Self(all))
    }
}

impl Binder<'_> {
    /// Binds assignments whose values read some relations.
    pub(super) fn bind_assignments(
        &self,
        table: &Table<'_>,
        assignments: &Assignments,
        relations: &[NamedSchema],
    ) -> Result<BoundAssignments> {
        let (mut bound, computed) = self.bind_values(table, assignments, relations)?;
        bound.computed = (!computed.is_empty()).then(|| self.bind_projection(relations, &computed));
        Ok(bound)
    }

    /// Does [`Self::bind_assignments`], but returns the expressions to compute instead of binding them.
    pub(super) fn bind_values<'e>(
        &self,
        table: &Table<'_>,
        assignments: &'e Assignments,
        relations: &[NamedSchema],
    ) -> Result<(BoundAssignments, Vec<&'e Expr>)> {
        let (mut values, mut computed, mut defaults) = (Vec::new(), Vec::new(), Vec::new());
        for (at, expression) in &assignments.0 {
            let column = &table.definition.columns[*at];
            // A cast needs the type that the analyzer finds.
            let constant = match table.cast_column(*at) {
                Some(_) => None,
                None => self.bind_constant(expression, column)?,
            };
            let value = match constant {
                // A string of series gets the number, not the digits as they are written.
                Some(BoundValue::Number(_))
                    if table.schema.is_series() && is_text(&column.column_type) =>
                {
                    None
                }
                None => input_column(table, relations, expression),
                constant => constant,
            };
            match value {
                Some(BoundValue::Default) => defaults.push(self.bind_default(column)?),
                Some(_) => {}
                None => computed.push(expression),
            }
            values.push((*at, value.unwrap_or_else(|| BoundValue::Computed(computed.len() - 1))));
        }
        let sequences = self.find_sequence_use(&computed);
        let advances = !sequences.advanced.is_empty() || defaults.iter().any(advances_sequence);
        let is_row_by_row = advances
            && (sequences.reads_current || BoundDefault::depend_on_order(&defaults))
            && !computed.iter().copied().any(has_set);
        match is_row_by_row {
            true => values.sort_by_key(|(at, _)| *at),
            false => values.sort_by_key(|(_, value)| matches!(value, BoundValue::Computed(_))),
        }
        Ok((BoundAssignments { values, computed: None, is_row_by_row }, computed))
    }
}

/// Returns whether a default takes a number of a sequence.
fn advances_sequence(default: &BoundDefault) -> bool {
    match default {
        BoundDefault::Value(_) => false,
        BoundDefault::Sequence(_) => true,
        BoundDefault::Expression { sequences, .. } => !sequences.advanced.is_empty(),
    }
}

/// Returns the name of a column that is assigned to. A series table ignores what qualifies it.
pub(super) fn column_name(table: &Table<'_>, written: &ast::ObjectName) -> Result<String> {
    let mut parts = parts(written)?;
    Ok(if table.schema.is_series() { parts.pop().unwrap_or_default() } else { parts.join(".") })
}

/// Returns the expression that computes what a column is assigned. One that takes casts gets
/// its default for DEFAULT, and a parameter in its type.
pub(super) fn column_value(table: &Table<'_>, at: usize, value: Expr) -> Result<Expr> {
    if table.schema.is_series() && matches!(&value, Expr::Function(call) if makes_rows(call)) {
        return Err(Error::unsupported("a function that chooses rows, in UPDATE"));
    }
    let Some(column) = table.cast_column(at) else { return Ok(value) };
    if is_default(&value) {
        return column.default.as_deref().map_or(Ok(Expr::value(ast::Value::Null)), read_marked);
    }
    Ok(match parameter(&value).and_then(|_| sql_type(table.columns.field(at).data_type())) {
        Some(own) => cast_to(value, own),
        None => with_rounded_half(&value, column).unwrap_or(value),
    })
}

/// Returns a literal such as 2.5 for an integer field of a series table, cast so that it is rounded
/// away from zero. As a double, it would go to the even neighbour. `None` for any other value.
fn with_rounded_half(value: &Expr, column: &Column) -> Option<Expr> {
    let is_integer = matches!(column.kind, ColumnKind::Field(ValueType::I64 | ValueType::U64));
    let Constant::Number(digits) = is_integer.then(|| constant(bare(value)))?? else { return None };
    (digits.parse::<f64>().ok()?.fract().abs() == 0.5)
        .then(|| cast_to(value.clone(), ast::DataType::BigInt(None)))
}

/// Returns whether an expression calls a function that repeats its row, as a join does.
pub(super) fn has_set(value: &Expr) -> bool {
    let is_set = |name: &String| returns_set(name);
    let found = visit_expressions(value, |part| match part {
        Expr::Function(call) if parts(&call.name).is_ok_and(|all| all.iter().any(is_set)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Binds a qualified column of an input, whose values are assigned as they are.
fn input_column(
    table: &Table<'_>,
    relations: &[NamedSchema],
    expression: &Expr,
) -> Option<BoundValue> {
    let Expr::CompoundIdentifier(names) = expression else { return None };
    let [relation, name] = names.as_slice() else { return None };
    let (relation, name) = (fold(relation), fold(name));
    let input = relations.iter().position(|(alias, _)| fold(alias) == relation)?;
    let (_, field) = relations[input].1.column_with_name(&name)?;
    // The casts of a series table need a timestamp in the session's zone.
    let needs_zone = table.schema.is_plain_series() && field.data_type().is_temporal();
    (!needs_zone).then(|| BoundValue::Column {
        input,
        relation: relation.into(),
        name: name.into(),
    })
}
