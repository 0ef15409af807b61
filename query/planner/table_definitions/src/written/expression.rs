//! Stored expressions with PostgreSQL's quotes, parentheses and case. The casts that PostgreSQL adds to conditions are
//! not added. Invariant: what is written is read back as the expression that was meant, or the stored text is used.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArguments, Ident, ObjectNamePart, UnaryOperator, Value,
    VisitorMut,
};
use model::ColumnId;
use model::extension_type::ExtensionType;
use model::ordinary::{ColumnType, OrdinaryTable};
use sql::visit::{visit_expressions, visit_mut};
use sql::written::{read_expression, written_expression};
use values::quoting;

use super::Writer;

/// Calls that are syntax in PostgreSQL, which writes them in capitals.
const KEYWORD_CALLS: [&str; 4] = ["coalesce", "greatest", "least", "nullif"];

pub(super) fn respelled(writer: &Writer<'_>, text: &str) -> Option<String> {
    let mut expression = bare(read_expression(text).ok()?);
    let mut spelling = Spelling { writer, types: Vec::new() };
    visit_mut(&mut expression, &mut spelling).continue_value()?;
    let text = written_expression(&expression).ok()?;
    // The parser writes types in capitals. Longer names first: one may begin with another.
    spelling.types.sort_by_key(|name| std::cmp::Reverse(name.len()));
    let lower = |text: String, name: &String| text.replace(name, &name.to_lowercase());
    let lowered = spelling.types.iter().fold(text.clone(), lower);
    Some(if read_expression(&lowered).is_ok_and(|read| read == expression) {
        lowered
    } else {
        text
    })
}

/// Writes a default that is a literal with the type that it takes in its column.
pub(super) fn literal(text: &str, column_type: &ColumnType) -> Option<String> {
    let text = match bare(read_expression(text).ok()?) {
        Expr::Value(value) => match value.value {
            Value::SingleQuotedString(text) => text,
            _ => return None,
        },
        Expr::Cast { expr, data_type, .. } if column_type.enum_type().is_some() => {
            if let Expr::Array(labels) = expr.as_ref() {
                let element = data_type.to_string();
                let cast = |label: &Expr| {
                    Some(format!(
                        "{}::{}",
                        quoting::text(sql::ast::literal_text(label)?),
                        element.strip_suffix("[]")?
                    ))
                };
                let labels: Vec<String> = labels.elem.iter().map(cast).collect::<Option<_>>()?;
                return (!labels.is_empty()).then(|| format!("ARRAY[{}]", labels.join(", ")));
            }
            let Expr::Value(value) = *expr else { return None };
            value.into_string()?
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let Expr::Value(value) = *expr else { return None };
            let Value::Number(digits, _) = value.value else { return None };
            let negative = format!("-{digits}");
            let of_type = match (negative.parse::<i32>(), negative.parse::<i64>()) {
                (Ok(_), _) => "integer",
                (_, Ok(_)) => "bigint",
                _ => "numeric",
            };
            return Some(format!("'{negative}'::{of_type}"));
        }
        _ => return None,
    };
    Some(match column_type {
        ColumnType::Bool => match text.trim().to_lowercase().as_str() {
            "1" | "t" | "true" | "y" | "yes" | "on" => "true".to_owned(),
            "0" | "f" | "false" | "n" | "no" | "off" => "false".to_owned(),
            _ => return None,
        },
        // Without the name of its type, which would depend on the search path.
        named if named.enum_type().is_some() => quoting::text(&text),
        ColumnType::I32 if text.parse::<i32>().is_ok_and(|number| number >= 0) => text,
        _ => format!("{}::{}", quoting::text(&text), unbounded(column_type)),
    })
}

/// Writes a type without its length, so that a cast to it cuts nothing off.
fn unbounded(column_type: &ColumnType) -> String {
    match column_type {
        ColumnType::Varchar(_) => ColumnType::Varchar(None).sql(),
        ColumnType::Numeric(_) | ColumnType::FreeNumeric(_) => ColumnType::Numeric(None).sql(),
        ColumnType::Char(_) => "bpchar".to_owned(),
        ColumnType::Extension(ExtensionType::Bit(_)) => ExtensionType::Bit(None).to_string(),
        ColumnType::Extension(ExtensionType::VarBit(_)) => ExtensionType::VarBit(None).to_string(),
        ColumnType::Array(element) => format!("{}[]", unbounded(element)),
        other => other.sql(),
    }
}

pub(super) fn is_call(text: &str) -> bool {
    read_expression(text).is_ok_and(|read| matches!(bare(read), Expr::Function(_)))
}

pub(super) fn columns_in(table: &OrdinaryTable, text: &str) -> Vec<ColumnId> {
    let mut found = Vec::new();
    let Ok(expression) = read_expression(text) else { return found };
    let walked = visit_expressions(&expression, |part| {
        if let Expr::Identifier(name) = part
            && let Some((_, column)) = table.column(&folded(name))
            && !found.contains(&column.id)
        {
            found.push(column.id);
        }
        ControlFlow::<()>::Continue(())
    });
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    found
}

fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() }
}

/// Takes the outer parentheses away.
fn bare(mut expression: Expr) -> Expr {
    while let Expr::Nested(inner) = expression {
        expression = *inner;
    }
    expression
}

/// Takes the parentheses around an expression away if `are_idle` says so of what is in them.
fn unwrap_if(expression: &mut Expr, are_idle: impl Fn(&Expr) -> bool) {
    if let Expr::Nested(inner) = expression
        && are_idle(inner)
    {
        *expression = inner.as_ref().clone();
    }
}

/// Returns whether an expression binds more tightly than AND and OR.
fn is_test(expression: &Expr) -> bool {
    match expression {
        Expr::BinaryOp { op, .. } => !matches!(op, BinaryOperator::And | BinaryOperator::Or),
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::InList { .. } | Expr::AnyOp { .. } => true,
        Expr::Between { .. } | Expr::Like { .. } | Expr::ILike { .. } => true,
        _ => false,
    }
}

struct Spelling<'a> {
    writer: &'a Writer<'a>,
    /// The casts that were met, as the parser writes them.
    types: Vec<String>,
}

impl VisitorMut for Spelling<'_> {
    type Break = ();

    /// Stops at `-a ^ b`, which the analyzer groups otherwise than the parser.
    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        let is_power = matches!(expression, Expr::UnaryOp { op: UnaryOperator::Minus, expr }
            if matches!(**expr, Expr::BinaryOp { .. }));
        if is_power { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        let is_pretty = self.writer.is_pretty;
        match expression {
            Expr::Identifier(name) => {
                if let Some((_, column)) = self.writer.table.column(&folded(name)) {
                    name.value.clone_from(&column.name);
                    name.quote_style = (!(self.writer.is_plain)(&column.name)).then_some('"');
                }
            }
            Expr::Function(call) => {
                // A dump names the schema that its extension had. Here that is `pg_catalog`.
                if call.name.to_string() == "public.uuid_generate_v4" {
                    call.name.0.remove(0);
                }
                if let [ObjectNamePart::Identifier(name)] = call.name.0.as_mut_slice()
                    && name.quote_style.is_none()
                {
                    let lower = name.value.to_lowercase();
                    let is_keyword = matches!(call.args, FunctionArguments::None)
                        || KEYWORD_CALLS.contains(&lower.as_str());
                    name.value = if is_keyword { lower.to_uppercase() } else { lower };
                }
            }
            Expr::Cast { data_type, .. } => self.types.push(format!("::{data_type}")),
            Expr::Nested(_) => unwrap_if(expression, |inner| {
                matches!(inner, Expr::Nested(_))
                    || is_pretty && matches!(inner, Expr::Identifier(_))
            }),
            Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right } => {
                unwrap_if(
                    left,
                    |inner| matches!(inner, Expr::BinaryOp { op: own, .. } if *own == *op),
                );
                if is_pretty {
                    unwrap_if(left, is_test);
                    unwrap_if(right, is_test);
                }
            }
            _ => {}
        }
        let is_operation = is_test(expression)
            || matches!(expression, Expr::BinaryOp { .. })
            || matches!(expression, Expr::UnaryOp { op: UnaryOperator::Not, .. });
        if is_operation && !is_pretty {
            *expression = Expr::Nested(Box::new(expression.clone()));
        }
        ControlFlow::Continue(())
    }
}
