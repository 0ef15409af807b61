//! `= ANY (array)` and `<> ALL (array)`, as drivers write lists of values: they become IN and NOT IN.
//! Other comparisons with an array that has no type, `x > ANY ('{1,2}')`, are written out: `x > '1' OR x > '2'`.
//!
//! An array that is a parameter is not known when a statement is prepared: there the element's type is
//! what the parameter would have alone, and the parameter an array of that.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::common::ScalarValue;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use expressions::functions::array_search::HAS_ELEMENT;
use values::array::{ELEMENTS_MAX, parse_nested};
use values::error::{Error, Result};
use values::parameter::placeholder;

use crate::ast::{cast_to, template};
use crate::desugar::casts::element_type;
use crate::desugar::with_once::calls_volatile;
use crate::desugar::{derived, function};
use crate::visit::visit_mut;

/// The most comparisons that one ANY or ALL is written out as.
const COMPARISONS_MAX: usize = 1_000;

/// Writes comparisons with arrays as IN. Returns the parameters that are such arrays; their values stand
/// in their places where `params` has them. `is_volatile` knows functions by their names.
///
/// # Errors
/// An array that is none, or has too many elements.
pub fn expand(
    query: &mut DfStatement,
    params: Option<&[ScalarValue]>,
    is_volatile: &dyn Fn(&str) -> bool,
) -> Result<BTreeSet<usize>> {
    match query {
        DfStatement::Statement(statement) => {
            let mut expanding = Expanding { params, is_volatile, arrays: BTreeSet::new() };
            match visit_mut(statement.as_mut(), &mut expanding) {
                ControlFlow::Break(error) => Err(error),
                ControlFlow::Continue(()) => Ok(expanding.arrays),
            }
        }
        DfStatement::Explain(explain) => expand(&mut explain.statement, params, is_volatile),
        _ => Ok(BTreeSet::new()),
    }
}

/// Rewrites ANY of an array that [`expand`] has left. The planner's ANY overlooks NULL elements, and its ALL does not:
/// `x < ANY (a)` becomes `NOT (x >= ALL (a))`.
pub(super) fn any_of_array(expr: &mut ast::Expr) {
    use ast::BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let ast::Expr::AnyOp { left, compare_op, right, .. } = expr else { return };
    if matches!(**right, ast::Expr::Subquery(_)) {
        return;
    }
    let compare_op = match compare_op {
        Eq => {
            *expr = function(HAS_ELEMENT, vec![right.as_ref().clone(), left.as_ref().clone()]);
            return;
        }
        NotEq => Eq,
        Lt => GtEq,
        LtEq => Gt,
        Gt => LtEq,
        GtEq => Lt,
        _ => return,
    };
    let all = ast::Expr::AllOp { left: left.clone(), compare_op, right: right.clone() };
    *expr = ast::Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: Box::new(all) };
}

struct Expanding<'a> {
    params: Option<&'a [ScalarValue]>,
    is_volatile: &'a dyn Fn(&str) -> bool,
    arrays: BTreeSet<usize>,
}

impl VisitorMut for Expanding<'_> {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        use ast::BinaryOperator::{Eq, NotEq};
        let (left, right, negated) = match expr {
            ast::Expr::AnyOp { left, compare_op: Eq, right, .. } => (left, right, false),
            ast::Expr::AllOp { left, compare_op: NotEq, right } => (left, right, true),
            ast::Expr::AnyOp { right, .. } | ast::Expr::AllOp { right, .. } => {
                // Under a name of its own: the planner mixes up columns of one name on both sides.
                if let ast::Expr::Subquery(query) = right.as_mut() {
                    **query = under_a_name(query);
                } else if let Err(error) = self.write_out(expr) {
                    return ControlFlow::Break(error);
                }
                return ControlFlow::Continue(());
            }
            _ => return ControlFlow::Continue(()),
        };
        if let ast::Expr::Subquery(query) = right.as_ref() {
            let (subquery, inner) = (query.clone(), left.clone());
            *expr = ast::Expr::InSubquery { expr: inner, subquery, negated };
            return ControlFlow::Continue(());
        }
        match self.elements(right) {
            Ok(None) => ControlFlow::Continue(()),
            Ok(Some(list)) if list.is_empty() => {
                *expr = ast::Expr::Value(ast::Value::Boolean(negated).with_empty_span());
                ControlFlow::Continue(())
            }
            Ok(Some(list)) => {
                let null = ast::Expr::Value(ast::Value::Null.with_empty_span());
                let inner = Box::new(std::mem::replace(left.as_mut(), null));
                *expr = ast::Expr::InList { expr: inner, list, negated };
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        }
    }
}

impl Expanding<'_> {
    /// Compares with each element of a quoted literal or a parameter, which so gets the type of the other side.
    fn write_out(&mut self, expr: &mut ast::Expr) -> Result<()> {
        let is_all = matches!(expr, ast::Expr::AllOp { .. });
        let (ast::Expr::AnyOp { left, compare_op, right, .. }
        | ast::Expr::AllOp { left, compare_op, right }) = &*expr
        else {
            return Ok(());
        };
        if !self.is_untyped(right) || calls_volatile(left.as_ref(), self.is_volatile) {
            return Ok(());
        }
        let Some(elements) = self.elements(right)? else { return Ok(()) };
        if elements.len() > COMPARISONS_MAX {
            let message =
                format!("an array of more than {COMPARISONS_MAX} elements needs a type here");
            let error = Error::new(model::sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(error.hint("cast it, as in $1::bigint[]"));
        }
        let compare = |element| ast::Expr::BinaryOp {
            left: left.clone(),
            op: compare_op.clone(),
            right: Box::new(element),
        };
        *expr = joined(elements.into_iter().map(compare).collect(), is_all);
        Ok(())
    }

    /// Returns whether an array is a literal, or a parameter whose value is no list.
    fn is_untyped(&self, array: &ast::Expr) -> bool {
        let ast::Expr::Value(value) = array else { return false };
        let ast::Value::Placeholder(name) = &value.value else { return true };
        let given = placeholder(name).and_then(|number| self.params?.get(number - 1));
        given.is_none_or(|given| given.is_null() || !matches!(given, ScalarValue::List(_)))
    }

    /// Returns the elements of an array that is a literal or a parameter, `None` where it is neither.
    fn elements(&mut self, array: &ast::Expr) -> Result<Option<Vec<ast::Expr>>> {
        let (inner, element_type) = match array {
            ast::Expr::Nested(inner) => return self.elements(inner),
            ast::Expr::Array(list)
                if !list.elem.iter().any(|one| matches!(one, ast::Expr::Array(_))) =>
            {
                return Ok(Some(list.elem.clone()));
            }
            ast::Expr::Cast { expr, data_type: ast::DataType::Array(of), .. } => {
                (expr.as_ref(), element_type(of))
            }
            ast::Expr::Cast { .. } => return Ok(None),
            other => (other, None),
        };
        let ast::Expr::Value(value) = inner else { return Ok(None) };
        let typed = |element: ast::Expr| match element_type {
            None => element,
            Some(data_type) => cast_to(element, data_type.clone()),
        };
        let elements: Vec<ast::Expr> = match &value.value {
            ast::Value::SingleQuotedString(text) => array_of(text)?,
            ast::Value::Placeholder(name) => {
                let Some(number) = placeholder(name) else { return Ok(None) };
                self.arrays.insert(number);
                match self.params.and_then(|params| params.get(number - 1)) {
                    None => vec![inner.clone()],
                    Some(value) => values(value)?,
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(elements.into_iter().map(typed).collect()))
    }
}

/// Joins conditions by AND or by OR, in halves so that the depth stays small.
fn joined(mut conditions: Vec<ast::Expr>, is_all: bool) -> ast::Expr {
    if conditions.len() > 1 {
        let right = Box::new(joined(conditions.split_off(conditions.len() / 2), is_all));
        let op = if is_all { ast::BinaryOperator::And } else { ast::BinaryOperator::Or };
        let left = Box::new(joined(conditions, is_all));
        return ast::Expr::Nested(Box::new(ast::Expr::BinaryOp { left, op, right }));
    }
    let only = conditions.pop().unwrap_or_else(|| ast::Expr::value(ast::Value::Boolean(is_all)));
    ast::Expr::Nested(Box::new(only))
}

fn array_of(text: &str) -> Result<Vec<ast::Expr>> {
    Ok(parse_nested(text).map_err(|_| malformed(text))?.elements.into_iter().map(literal).collect())
}

/// Makes a literal, which gets the type of what it is compared with.
fn literal(text: Option<String>) -> ast::Expr {
    let value = text.map_or(ast::Value::Null, ast::Value::SingleQuotedString);
    ast::Expr::Value(value.with_empty_span())
}

/// Writes a query as all rows of itself.
fn under_a_name(query: &ast::Query) -> ast::Query {
    let mut around = template();
    if let ast::SetExpr::Select(select) = around.body.as_mut() {
        let options = ast::WildcardAdditionalOptions::default();
        select.projection = vec![ast::SelectItem::Wildcard(options)];
        select.from = vec![derived(query.clone(), "__compared")];
    }
    around
}

fn malformed(text: &str) -> Error {
    if text.len() > ELEMENTS_MAX {
        return too_many();
    }
    Error::new("22P02", format!("malformed array literal: \"{text}\""))
}

fn too_many() -> Error {
    Error::new("54000", format!("an array of more than {ELEMENTS_MAX} elements"))
}

/// Returns the elements of a parameter.
fn values(value: &ScalarValue) -> Result<Vec<ast::Expr>> {
    if let Some(text) = value.try_as_str() {
        // A client that declared a text sends an array's text.
        return text.map_or_else(|| Ok(vec![literal(None)]), array_of);
    }
    let ScalarValue::List(list) = value else {
        let message = format!("ANY and ALL need an array, not {}", value.data_type());
        return Err(Error::new("42809", message));
    };
    if value.is_null() {
        return Ok(vec![literal(None)]);
    }
    let items = list.value(0);
    if items.len() > ELEMENTS_MAX {
        return Err(too_many());
    }
    let item = |row| {
        let item = ScalarValue::try_from_array(&items, row)?;
        if item.is_null() {
            return Ok(literal(None));
        }
        if let ScalarValue::Boolean(Some(value)) = item {
            return Ok(ast::Expr::Value(ast::Value::Boolean(value).with_empty_span()));
        }
        let is_number = item.data_type().is_numeric();
        let text = match item.cast_to(&datafusion::arrow::datatypes::DataType::Utf8)? {
            ScalarValue::Utf8(text) => text,
            _ => None,
        };
        Ok(match text {
            Some(text) if is_number && text.parse::<f64>().is_ok_and(f64::is_finite) => {
                ast::Expr::Value(ast::Value::Number(text, false).with_empty_span())
            }
            text => literal(text),
        })
    };
    (0..items.len()).map(item).collect()
}

#[cfg(test)]
mod tests {
    use values::array::parse_array;

    #[test]
    fn the_text_of_an_array_is_read_as_postgresql_writes_it() {
        let read = |text| {
            parse_array(text).map(|all| {
                let show = |one: Option<String>| one.unwrap_or_else(|| "<null>".to_owned());
                all.into_iter().map(show).collect::<Vec<_>>().join("|")
            })
        };
        assert_eq!(read("{}").unwrap(), "");
        assert_eq!(read("{1,2}").unwrap(), "1|2");
        assert_eq!(
            read(r#"{a b, "c,d" ,NULL,"NULL","x\"y\\"}"#).unwrap(),
            r#"a b|c,d|<null>|NULL|x"y\"#
        );
        for wrong in ["", "1,2", "{1,}", "{{1},{2}}", "{\"a", "{\"a\"b}"] {
            assert_eq!(parse_array(wrong), None, "{wrong}");
        }
    }
}
