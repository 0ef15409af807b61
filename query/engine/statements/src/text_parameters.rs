//! Parameters that a client declares as strings, beside which the case of a `citext` counts.
//!
//! A write reads a string as the type of its place, and a query does so for an array of strings.
//! Released programs rely on that, so only statements that name a table with a `citext` get casts.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr, Visitor, VisitorMut};
use model::extension_type::ExtensionType;
use model::ordinary::OrdinaryColumn;
use session::Session;
use sql::ast::{cast_to, element_type, parts};
use sql::statement::Statement;
use sql::visit::{SyntaxNode, visit, visit_mut};
use values::parameter::placeholder;
use values::pg_type as pg;

/// Casts the strings that a statement compares. `declared` has the type of each parameter.
pub(crate) fn cast_compared(
    session: &Session,
    statement: &mut Statement,
    declared: &[ast::DataType],
) {
    if !declared.iter().any(is_text) {
        return;
    }
    let mut casts = Casts { session, declared };
    match statement {
        Statement::Query(query) => {
            if let DfStatement::Statement(query) = query.as_mut() {
                casts.apply(query.as_mut());
            }
        }
        Statement::Compound(query) => casts.apply(query.as_mut()),
        Statement::Insert(insert) => casts.apply(insert.as_mut()),
        Statement::Update(update) => casts.apply(update.as_mut()),
        Statement::Delete(delete) => casts.apply(delete.as_mut()),
        _ => {}
    }
}

/// Returns the type of an OID, if it is a string or an array of strings.
pub(crate) fn text_type(oid: u32) -> ast::DataType {
    use ast::DataType::{Array, Text, Unspecified};
    match oid.cast_signed() {
        pg::TEXT | pg::VARCHAR => Text,
        pg::TEXT_ARRAY | pg::VARCHAR_ARRAY => {
            Array(ast::ArrayElemTypeDef::SquareBracket(Box::new(Text), None))
        }
        _ => Unspecified,
    }
}

struct Casts<'a> {
    session: &'a Session,
    declared: &'a [ast::DataType],
}

impl Casts<'_> {
    fn apply(&mut self, node: &mut impl SyntaxNode) {
        if visit(&*node, self).is_break() {
            let walked = visit_mut(node, self);
            debug_assert!(walked.is_continue());
        }
    }

    fn cast(&self, operand: &mut Expr) {
        if let Expr::Nested(inner) = operand {
            self.cast(inner);
        } else if let Expr::Value(value) = operand
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(ty) = placeholder(name).and_then(|at| self.declared.get(at - 1))
            && is_text(ty)
        {
            *operand = cast_to(operand.clone(), ty.clone());
        }
    }
}

impl Visitor for Casts<'_> {
    type Break = ();

    /// Stops at a table with a `citext`.
    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<()> {
        let table = parts(name).ok().and_then(|name| self.session.relation_named(&name));
        let is_citext =
            |one: &OrdinaryColumn| one.column_type.extension_type() == Some(ExtensionType::Citext);
        match table.as_ref().and_then(|table| table.definition()) {
            Some(table) if table.columns.iter().any(is_citext) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

impl VisitorMut for Casts<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        use ast::BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        match expr {
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
            | Expr::AnyOp { left, right, .. }
            | Expr::AllOp { left, right, .. }
            | Expr::Between { low: left, high: right, .. }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => {
                self.cast(left);
                self.cast(right);
            }
            Expr::InList { list, .. } => list.iter_mut().for_each(|one| self.cast(one)),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn is_text(declared: &ast::DataType) -> bool {
    use ast::DataType::{Array, CharacterVarying, Text, Varchar};
    match declared {
        Array(of) => element_type(of).is_some_and(is_text),
        other => matches!(other, Text | Varchar(None) | CharacterVarying(None)),
    }
}
