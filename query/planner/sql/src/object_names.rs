//! The names in a query that depend on the search path, apart from those of its tables.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, ArrayElemTypeDef, DataType, Expr, TableFactor};
use values::error::{Error, Result};

use crate::visit::SyntaxNode;

/// The functions whose first argument names a sequence.
const OF_SEQUENCES: [&str; 3] = ["currval", "nextval", "setval"];

/// A name, by what it means.
pub enum Name<'a> {
    Function(&'a mut ast::ObjectName),
    Type(&'a mut ast::ObjectName),
    /// A string that is read as a `regclass`.
    Relation(&'a mut String),
}

/// Visits the names, to change them.
///
/// # Errors
/// The first that `visit` gives.
pub fn each_name(node: &mut impl SyntaxNode, visit: &dyn Fn(Name<'_>) -> Result<()>) -> Result<()> {
    crate::visit::visit_mut(node, &mut Names(visit)).break_value().map_or(Ok(()), Err)
}

struct Names<'a>(&'a dyn Fn(Name<'_>) -> Result<()>);

impl Names<'_> {
    fn visit(&self, name: Name<'_>) -> ControlFlow<Error> {
        (self.0)(name).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn data_type(&self, written: &mut DataType) -> ControlFlow<Error> {
        match written {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => self.data_type(element),
            DataType::Custom(name, _) => self.visit(Name::Type(name)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn relation(&self, literal: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Value(value) = literal
            && let ast::Value::SingleQuotedString(text) = &mut value.value
        {
            return self.visit(Name::Relation(text));
        }
        ControlFlow::Continue(())
    }
}

impl ast::VisitorMut for Names<'_> {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        match factor {
            TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } => {
                self.visit(Name::Function(name))
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Error> {
        match expression {
            Expr::Cast { expr, data_type: DataType::Regclass, .. } => self.relation(expr),
            Expr::Cast { data_type, .. } => self.data_type(data_type),
            Expr::Function(call) => {
                if crate::ast::call(call)
                    .is_some_and(|(name, _)| OF_SEQUENCES.contains(&name.as_str()))
                    && let ast::FunctionArguments::List(list) = &mut call.args
                    && let Some(ast::FunctionArg::Unnamed(first)) = list.args.first_mut()
                    && let ast::FunctionArgExpr::Expr(first) = first
                {
                    self.relation(first)?;
                }
                self.visit(Name::Function(&mut call.name))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}
