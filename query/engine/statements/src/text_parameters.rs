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

/// The functions that compare their arguments.
const COMPARING: &str = "nullif greatest least strpos replace split_part translate regexp_match \
    regexp_matches regexp_replace regexp_split_to_array regexp_split_to_table";

/// Casts the strings that a statement compares. `declared` has the type of each parameter.
pub(crate) fn cast_compared(
    session: &Session,
    statement: &mut Statement,
    declared: &[ast::DataType],
) {
    if !declared.iter().any(is_text) {
        return;
    }
    let counts_views = session.is_postgres_mode() && !matches!(statement, Statement::Query(_));
    let mut casts = Casts { session, declared, counts_views };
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
    /// Whether any view is taken to have a `citext`.
    counts_views: bool,
}

impl Casts<'_> {
    fn apply(&mut self, node: &mut impl SyntaxNode) {
        if visit(&*node, self).is_break() {
            let walked = visit_mut(node, self);
            debug_assert!(walked.is_continue());
        }
    }

    fn cast_arguments(&self, call: &mut ast::Function, names: &str) {
        let name = parts(&call.name).ok().and_then(|mut path| path.pop()).unwrap_or_default();
        let ast::FunctionArguments::List(list) = &mut call.args else { return };
        for argument in list.args.iter_mut().filter(|_| names.split(' ').any(|own| own == name)) {
            if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) = argument {
                self.cast(value);
            }
        }
    }

    fn cast(&self, operand: &mut Expr) {
        if let Expr::Nested(inner) = operand {
            self.cast(inner);
        } else if let Expr::Tuple(all) | Expr::Array(ast::Array { elem: all, .. }) = operand {
            all.iter_mut().for_each(|one| self.cast(one));
        } else if let Expr::Function(call) = operand {
            self.cast_arguments(call, "row coalesce");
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
        let Ok(name) = parts(name) else { return ControlFlow::Continue(()) };
        let table = self.session.relation_named(&name);
        let is_citext =
            |one: &OrdinaryColumn| one.column_type.extension_type() == Some(ExtensionType::Citext);
        match table.as_ref().and_then(|table| table.definition()) {
            Some(table) if table.columns.iter().any(is_citext) => ControlFlow::Break(()),
            None if self.counts_views && self.session.view_named(&name).is_some() => {
                ControlFlow::Break(())
            }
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
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => {
                self.cast(left);
                self.cast(right);
            }
            Expr::Between { expr, low, high, .. } => {
                [expr, low, high].into_iter().for_each(|one| self.cast(one))
            }
            Expr::InList { expr, list, .. } => {
                list.iter_mut().chain([&mut **expr]).for_each(|one| self.cast(one))
            }
            Expr::InSubquery { expr, .. } => self.cast(expr),
            Expr::Case { operand: Some(operand), conditions, .. } => {
                self.cast(operand);
                conditions.iter_mut().for_each(|one| self.cast(&mut one.condition));
            }
            Expr::Function(call) => self.cast_arguments(call, COMPARING),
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
