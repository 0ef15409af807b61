//! Makes sqlparser's `Display` write names and strings exactly.
//!
//! `Display` guesses whether a quote is already escaped: it doubles neither two quotes in a row nor
//! a quote after a backslash. So `a""b` would come back as `a"b`, and `t\" --` would end its name.
//! If every quote is doubled beforehand, it changes nothing.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, JoinOperator, ObjectName, TableFactor, UnaryOperator, Value, ValueWithSpan,
    VisitorMut,
};
use values::quoting;

use crate::visit::{SyntaxNode, visit_mut};

/// Returns whether `Display` may have written a text that is read as something else.
pub(super) fn may_be_inexact(text: &str) -> bool {
    text.as_bytes().windows(2).any(|pair| {
        matches!(pair, [b'"' | b'\\', b'"'] | [b'\'' | b'\\' | b'N' | b'X' | b'B', b'\''] | b"--")
    })
}

/// Changes a tree into one that is good for `Display` alone.
pub(super) fn prepare(node: &mut impl SyntaxNode) {
    let walked = visit_mut(node, &mut Escapes);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

/// The walk does not stop at identifiers, so each node escapes those that it holds.
struct Escapes;

impl VisitorMut for Escapes {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let named = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
        named.for_each(|named| table_alias(&mut named.alias));
        query.locks.iter_mut().filter_map(|lock| lock.of.as_mut()).for_each(object_name);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        select.projection.iter_mut().for_each(select_item);
        select.from.iter_mut().for_each(joins);
        for ast::NamedWindowDefinition(name, window) in &mut select.named_window {
            identifier(name);
            match window {
                ast::NamedWindowExpr::NamedWindow(base) => identifier(base),
                ast::NamedWindowExpr::WindowSpec(spec) => window_spec(spec),
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let alias = match factor {
            TableFactor::Table { name, alias, args, .. } => {
                object_name(name);
                args.iter_mut().flat_map(|list| &mut list.args).for_each(argument);
                alias
            }
            TableFactor::Function { name, alias, args, .. } => {
                object_name(name);
                args.iter_mut().for_each(argument);
                alias
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                joins(table_with_joins);
                alias
            }
            TableFactor::UNNEST { alias, with_offset_alias, .. } => {
                with_offset_alias.iter_mut().for_each(identifier);
                alias
            }
            TableFactor::Pivot { aggregate_functions, value_source, alias, .. } => {
                aliases(aggregate_functions);
                if let ast::PivotValueSource::List(values) = value_source {
                    aliases(values);
                }
                alias
            }
            TableFactor::Unpivot { name, columns, alias, .. } => {
                identifier(name);
                aliases(columns);
                alias
            }
            TableFactor::Derived { alias, .. } | TableFactor::TableFunction { alias, .. } => alias,
            // The planner refuses the others.
            _ => return ControlFlow::Continue(()),
        };
        alias.iter_mut().for_each(table_alias);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) | Expr::Named { name, .. } => identifier(name),
            Expr::CompoundIdentifier(parts) => parts.iter_mut().for_each(identifier),
            Expr::QualifiedWildcard(name, _) | Expr::Collate { collation: name, .. } => {
                object_name(name);
            }
            Expr::Cast { data_type, .. }
            | Expr::TypedString(ast::TypedString { data_type, .. }) => type_name(data_type),
            Expr::Function(call) => function(call),
            // Two signs without a space begin a comment.
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => {
                let text = inner.to_string();
                if text.starts_with('-') {
                    **inner = Expr::Value(Value::Placeholder(format!(" {text}")).with_empty_span());
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// A placeholder is written as it stands.
    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
        let (prefix, text) = match &value.value {
            Value::SingleQuotedString(text) => ("", text),
            Value::NationalStringLiteral(text) => ("N", text),
            Value::HexStringLiteral(text) => ("X", text),
            Value::SingleQuotedByteStringLiteral(text) => ("B", text),
            _ => return ControlFlow::Continue(()),
        };
        value.value = Value::Placeholder(format!("{prefix}{}", quoting::text(text)));
        ControlFlow::Continue(())
    }
}

fn identifier(name: &mut Ident) {
    if let Some(quote @ ('"' | '\'')) = name.quote_style {
        name.value = name.value.replace(quote, &String::from_iter([quote, quote]));
    }
}

fn aliases(list: &mut [ast::ExprWithAlias]) {
    list.iter_mut().filter_map(|one| one.alias.as_mut()).for_each(identifier);
}

fn object_name(name: &mut ObjectName) {
    for part in &mut name.0 {
        if let ast::ObjectNamePart::Identifier(part) = part {
            identifier(part);
        }
    }
}

fn type_name(data_type: &mut ast::DataType) {
    match data_type {
        ast::DataType::Custom(name, _) => object_name(name),
        ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => {
            type_name(element);
        }
        _ => {}
    }
}

fn table_alias(alias: &mut ast::TableAlias) {
    identifier(&mut alias.name);
    for column in &mut alias.columns {
        identifier(&mut column.name);
        column.data_type.iter_mut().for_each(type_name);
    }
}

fn select_item(item: &mut ast::SelectItem) {
    match item {
        ast::SelectItem::UnnamedExpr(_) => {}
        ast::SelectItem::ExprWithAlias { alias, .. } => identifier(alias),
        ast::SelectItem::ExprWithAliases { aliases, .. } => aliases.iter_mut().for_each(identifier),
        ast::SelectItem::Wildcard(options) => wildcard_options(options),
        ast::SelectItem::QualifiedWildcard(kind, options) => {
            if let ast::SelectItemQualifiedWildcardKind::ObjectName(name) = kind {
                object_name(name);
            }
            wildcard_options(options);
        }
    }
}

/// Our dialect has no other options than an alias.
fn wildcard_options(options: &mut ast::WildcardAdditionalOptions) {
    options.opt_alias.iter_mut().for_each(identifier);
}

fn joins(table: &mut ast::TableWithJoins) {
    for join in &mut table.joins {
        if let JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint)
        | JoinOperator::Semi(constraint)
        | JoinOperator::LeftSemi(constraint)
        | JoinOperator::RightSemi(constraint)
        | JoinOperator::Anti(constraint)
        | JoinOperator::LeftAnti(constraint)
        | JoinOperator::RightAnti(constraint)
        | JoinOperator::AsOf { constraint, .. } = &mut join.join_operator
            && let ast::JoinConstraint::Using(columns) = constraint
        {
            columns.iter_mut().for_each(object_name);
        }
    }
}

fn function(call: &mut ast::Function) {
    object_name(&mut call.name);
    if let ast::FunctionArguments::List(list) = &mut call.args {
        list.args.iter_mut().for_each(argument);
    }
    match &mut call.over {
        Some(ast::WindowType::NamedWindow(name)) => identifier(name),
        Some(ast::WindowType::WindowSpec(spec)) => window_spec(spec),
        None => {}
    }
}

fn window_spec(spec: &mut ast::WindowSpec) {
    spec.window_name.iter_mut().for_each(identifier);
}

fn argument(argument: &mut ast::FunctionArg) {
    let value = match argument {
        ast::FunctionArg::Named { name, arg, .. } => {
            identifier(name);
            arg
        }
        ast::FunctionArg::ExprNamed { arg, .. } | ast::FunctionArg::Unnamed(arg) => arg,
    };
    match value {
        ast::FunctionArgExpr::QualifiedWildcard(name) => object_name(name),
        ast::FunctionArgExpr::WildcardWithOptions(options) => wildcard_options(options),
        ast::FunctionArgExpr::Expr(_) | ast::FunctionArgExpr::Wildcard => {}
    }
}
