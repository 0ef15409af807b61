//! Writes the types of parameters into a statement as casts, because a value brings only its
//! physical type to a run.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use sql::ast::cast_to;
use sql::visit::{SyntaxNode, visit_mut};
use values::parameter::placeholder;
use values::pg_type as pg;
use values::types::sql_type;

/// Writes the types a client declared into the text, as casts: that is where inference looks.
pub fn with_types(mut query: DfStatement, declared: &[Option<DataType>]) -> DfStatement {
    if declared.iter().any(Option::is_some) {
        cast_parameters(&mut query, declared);
    }
    query
}

/// Returns the types that [`with_types`] may write before the values are known. A cast to a decimal
/// would round them.
pub fn without_decimals(declared: &[Option<DataType>]) -> Vec<Option<DataType>> {
    let is_decimal = |form: &DataType| datafusion::common::utils::base_type(form).is_decimal();
    declared.iter().map(|form| form.clone().filter(|form| !is_decimal(form))).collect()
}

/// Casts the parameters within a node to their types.
pub fn cast_parameters(node: &mut impl SyntaxNode, types: &[Option<DataType>]) {
    let walked = visit_mut(node, &mut ParameterCasts { declared: types });
    debug_assert!(walked.is_continue());
}

/// Makes `SELECT $1` return the type that the client declared by its OID, where the parameter is read as a text.
pub fn cast_selected(query: &mut DfStatement, oids: &[u32]) {
    let DfStatement::Statement(statement) = query else { return };
    let ast::Statement::Query(query) = statement.as_mut() else { return };
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return };
    let cast = |expr: &ast::Expr| {
        let ast::Expr::Value(value) = expr else { return None };
        let ast::Value::Placeholder(name) = &value.value else { return None };
        let data_type = match oids.get(placeholder(name)? - 1)?.cast_signed() {
            pg::UUID => ast::DataType::Uuid,
            pg::JSON => ast::DataType::JSON,
            pg::JSONB => ast::DataType::JSONB,
            pg::TIME => ast::DataType::Time(None, ast::TimezoneInfo::None),
            _ => return None,
        };
        Some(cast_to(expr.clone(), data_type))
    };
    for item in &mut select.projection {
        if let ast::SelectItem::UnnamedExpr(expr)
        | ast::SelectItem::ExprWithAlias { expr, alias: _ } = item
            && let Some(cast) = cast(expr)
        {
            *expr = cast;
        }
    }
}

struct ParameterCasts<'a> {
    declared: &'a [Option<DataType>],
}

impl ParameterCasts<'_> {
    fn declared(&self, expression: &ast::Expr) -> Option<&DataType> {
        let ast::Expr::Value(value) = expression else { return None };
        let ast::Value::Placeholder(name) = &value.value else { return None };
        self.declared.get(placeholder(name)? - 1)?.as_ref()
    }
}

impl VisitorMut for ParameterCasts<'_> {
    type Break = ();

    /// Other arrays stay as they are, but `unnest` must know the type of its column.
    fn post_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        let ast::TableFactor::UNNEST {
            array_exprs,
            alias: _,
            with_offset: _,
            with_offset_alias: _,
            with_ordinality: _,
        } = factor
        else {
            return ControlFlow::Continue(());
        };
        for array in array_exprs {
            if let Some(DataType::List(item)) = self.declared(array)
                && let Some(item) = sql_type(item.data_type())
            {
                let of = ast::ArrayElemTypeDef::SquareBracket(Box::new(item), None);
                *array = cast_to(array.clone(), ast::DataType::Array(of));
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut ast::Expr) -> ControlFlow<()> {
        if let Some(data_type) = self.declared(expression).and_then(sql_type) {
            let null = ast::Expr::Value(ast::Value::Null.with_empty_span());
            let inner = std::mem::replace(expression, null);
            *expression = cast_to(inner, data_type);
        }
        ControlFlow::Continue(())
    }
}
