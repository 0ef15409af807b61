//! The names in a query that depend on the search path, apart from those of its tables,
//! and the casts that tie a call to one overload.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, ArrayElemTypeDef, DataType, Expr, TableFactor};
use values::error::{Error, Result};

use crate::visit::SyntaxNode;

/// The functions whose first argument is a `regclass`.
const OF_RELATIONS: [&str; 7] = [
    "currval",
    "nextval",
    "setval",
    "pg_indexes_size",
    "pg_relation_size",
    "pg_table_size",
    "pg_total_relation_size",
];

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

/// A call, and the type to which each argument is cast implicitly, if it is.
pub struct CallCasts {
    pub name: ast::ObjectName,
    pub arguments: Vec<ast::FunctionArg>,
    /// The number of the function that it calls.
    pub overload: u16,
    pub types: Vec<Option<DataType>>,
}

/// Writes those casts out, unless calls of different overloads are written alike.
pub fn cast_arguments(query: &mut ast::Query, calls: &[CallCasts]) {
    let ControlFlow::Continue(()) = crate::visit::visit_mut(query, &mut Casts(calls));
}

struct Casts<'a>(&'a [CallCasts]);

impl Casts<'_> {
    fn cast(
        &self,
        name: &ast::ObjectName,
        list: &mut [ast::FunctionArg],
    ) -> ControlFlow<Infallible> {
        use ast::FunctionArg::{ExprNamed, Named, Unnamed};
        let alike: Vec<_> =
            self.0.iter().filter(|one| one.name == *name && one.arguments == list).collect();
        if alike.iter().any(|one| one.overload != alike[0].overload) {
            return ControlFlow::Continue(());
        }
        for (at, Named { arg, .. } | ExprNamed { arg, .. } | Unnamed(arg)) in
            list.iter_mut().enumerate()
        {
            let to = alike.iter().find_map(|one| one.types[at].as_ref());
            let (ast::FunctionArgExpr::Expr(value), Some(to)) = (arg, to) else { continue };
            *value = crate::ast::cast_to(value.clone(), to.clone());
        }
        ControlFlow::Continue(())
    }
}

impl ast::VisitorMut for Casts<'_> {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        match factor {
            TableFactor::Table { name, args: Some(list), .. } => self.cast(name, &mut list.args),
            TableFactor::Function { name, args, .. } => self.cast(name, args),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Infallible> {
        match expression {
            Expr::Function(ast::Function {
                name,
                args: ast::FunctionArguments::List(list),
                ..
            }) => self.cast(name, &mut list.args),
            _ => ControlFlow::Continue(()),
        }
    }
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

    fn relation(&self, name: &mut Expr) -> ControlFlow<Error> {
        match name {
            Expr::Value(value) => self.literal(value),
            Expr::Nested(inner) => self.relation(inner),
            _ => ControlFlow::Continue(()),
        }
    }

    fn literal(&self, name: &mut ast::ValueWithSpan) -> ControlFlow<Error> {
        let ast::Value::SingleQuotedString(text) = &mut name.value else {
            return ControlFlow::Continue(());
        };
        self.visit(Name::Relation(text))
    }
}

impl ast::VisitorMut for Names<'_> {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        match factor {
            TableFactor::Table { name, args: Some(_), alias, .. }
            | TableFactor::Function { name, alias, .. } => {
                let columns = alias.iter_mut().flat_map(|alias| &mut alias.columns);
                columns
                    .flat_map(|one| &mut one.data_type)
                    .try_for_each(|one| self.data_type(one))?;
                self.visit(Name::Function(name))
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<Error> {
        match expression {
            Expr::Cast { expr, data_type: DataType::Regclass, .. } => self.relation(expr),
            Expr::TypedString(ast::TypedString {
                data_type: DataType::Regclass, value, ..
            }) => self.literal(value),
            Expr::Cast { data_type, .. } => self.data_type(data_type),
            Expr::Function(call) => {
                if crate::ast::call(call)
                    .is_some_and(|(name, _)| OF_RELATIONS.contains(&name.as_str()))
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
