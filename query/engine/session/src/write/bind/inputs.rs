//! Takes the parameters and constants out of an expression, so that statements share its code.
//!
//! A literal is typed by its digits and its neighbours, and arithmetic on literals is exact. So one
//! is taken only from places where a parameter gives the same value. The others stay in the text.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, VisitorMut};
use sql::normalize::{Constant, constant, is_instant, is_still};
use sql::parser::fold;
use sql::visit::{visit_expressions, visit_mut};
use values::parameter::placeholder;
use writer::expression::Input;

use super::projection::Scope;

/// The most nodes of an expression. It is compiled on the thread of its connection.
const NODES_MAX: usize = 64;

/// An expression whose `$1`, `$2`, … are its inputs.
pub(super) struct Parameterized {
    pub(super) tree: Expr,
    pub(super) inputs: Vec<Input>,
    pub(super) input_types: Vec<Option<DataType>>,
}

struct Extraction<'a> {
    scope: &'a Scope<'a>,
    inputs: Vec<Input>,
    input_types: Vec<Option<DataType>>,
}

impl Parameterized {
    /// Returns `None` if the expression is large, or has a subquery or a missing parameter.
    pub(super) fn of(expression: &Expr, scope: &Scope<'_>) -> Option<Self> {
        let mut tree = is_small(expression).then(|| expression.clone())?;
        let mut extraction = Extraction { scope, inputs: Vec::new(), input_types: Vec::new() };
        visit_mut(&mut tree, &mut extraction).continue_value()?;
        extraction.take(&mut tree, |constant| string(constant).or_else(|| integer(constant)));
        Some(Self { tree, inputs: extraction.inputs, input_types: extraction.input_types })
    }

    /// Returns the input that the whole expression is. Arithmetic on literals is computed here,
    /// because each statement would need other code for it.
    pub(super) fn as_input(&self, scope: &Scope<'_>) -> Option<Input> {
        match &self.tree {
            Expr::Value(_) => self.inputs.first().cloned(),
            Expr::Function(call) if is_named(call, "now") && sql::ast::call(call)?.1.is_empty() => {
                Some(Input::Now(scope.zone.arrow().into()))
            }
            tree if self.inputs.is_empty() && self.is_arithmetic() => {
                let state = scope.session.database().template();
                analyzer::literal_value(tree, (state, scope)).map(Input::Constant)
            }
            _ => None,
        }
    }

    /// Returns whether it has only numbers and operators, on which no setting has an effect.
    pub(super) fn is_arithmetic(&self) -> bool {
        all_nodes(&self.tree, |node| match node {
            Expr::Value(value) => matches!(value.value, ast::Value::Number(..)),
            other => {
                matches!(other, Expr::BinaryOp { .. } | Expr::UnaryOp { .. } | Expr::Nested(_))
            }
        })
    }
}

impl VisitorMut for Extraction<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, node: &mut Expr) -> ControlFlow<()> {
        if let Some(value) = self.timestamp(node) {
            *node = self.input(value.data_type(), Input::Constant(value));
            return ControlFlow::Continue(());
        }
        match node {
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
                let position = placeholder(name).map(|number| number - 1);
                let form = position.and_then(|position| self.scope.parameter_types.get(position));
                // The analyzer writes out the elements of arrays.
                let Some((position, form)) = position.zip(form.filter(|form| !form.is_nested()))
                else {
                    return ControlFlow::Break(());
                };
                *node = self.input(form.clone(), Input::Parameter(position));
            }
            Expr::BinaryOp { left, op, right } => {
                self.take_operand(right, op, left);
                self.take_operand(left, op, right);
            }
            Expr::Cast { expr, data_type: ast::DataType::Text, .. } => {
                self.take(expr, |constant| string(constant).or_else(|| integer(constant)));
            }
            Expr::Function(call) if is_named(call, "to_timestamp") => {
                if let ast::FunctionArguments::List(list) = &mut call.args
                    && let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(seconds))] =
                        list.args.as_mut_slice()
                {
                    self.take(seconds, integer);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

impl Extraction<'_> {
    fn input(&mut self, form: DataType, input: Input) -> Expr {
        self.inputs.push(input);
        self.input_types.push(Some(form));
        Expr::value(ast::Value::Placeholder(format!("${}", self.inputs.len())))
    }

    /// Makes an input of a node that is a constant which `read` accepts.
    fn take(&mut self, node: &mut Expr, read: impl Fn(&Constant) -> Option<ScalarValue>) {
        if let Expr::Nested(inner) = node {
            return self.take(inner, read);
        }
        if let Some(value) = constant(node).as_ref().and_then(read) {
            *node = self.input(value.data_type(), Input::Constant(value));
        }
    }

    fn take_operand(&mut self, operand: &mut Expr, op: &BinaryOperator, other: &Expr) {
        use BinaryOperator::{Minus, Multiply, Plus, StringConcat};
        match (op, self.type_of(other)) {
            (Plus | Minus | Multiply, Some(DataType::Float64)) => self.take(operand, integer),
            (Plus | Minus, Some(other)) if other.is_signed_integer() => self.take(operand, integer),
            (Multiply, _) if matches!(other, Expr::Interval(_)) => self.take(operand, integer),
            (StringConcat, _) if matches!(constant(other), Some(Constant::Text(_))) => {
                self.take(operand, integer)
            }
            _ => {}
        }
    }

    /// Returns the type of a column, or of `random()`.
    fn type_of(&self, node: &Expr) -> Option<DataType> {
        let name = match node {
            Expr::Identifier(name) => fold(name),
            Expr::CompoundIdentifier(names) => fold(names.last()?),
            Expr::Function(call) if is_named(call, "random") => {
                return sql::ast::call(call)?.1.is_empty().then_some(DataType::Float64);
            }
            _ => return None,
        };
        let mut columns = self
            .scope
            .relations
            .iter()
            .filter_map(|(_, schema)| Some(schema.column_with_name(&name)?.1));
        let found = columns.next()?.data_type();
        columns.all(|other| other.data_type() == found).then(|| found.clone())
    }

    /// Reads `'…'::timestamptz`, as drivers write their timestamps.
    fn timestamp(&self, node: &Expr) -> Option<ScalarValue> {
        let Expr::Cast { expr, data_type, format: None, .. } = node else { return None };
        let Scope { zone, session, .. } = self.scope;
        let text = (is_instant(data_type) && is_still(expr)).then(|| constant(expr))??;
        text.value(
            &DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.arrow().into())),
            zone,
            session.now_ns(),
        )
    }
}

/// Returns whether an expression has few nodes, and no subquery.
pub(super) fn is_small(expression: &Expr) -> bool {
    let mut count = 0;
    all_nodes(expression, |node| {
        count += 1;
        count <= NODES_MAX
            && !matches!(node, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. })
    })
}

fn all_nodes(tree: &Expr, mut test: impl FnMut(&Expr) -> bool) -> bool {
    let visit =
        |node: &Expr| if test(node) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
    visit_expressions(tree, visit).is_continue()
}

fn is_named(call: &ast::Function, name: &str) -> bool {
    matches!(call.name.0.as_slice(), [ast::ObjectNamePart::Identifier(own)] if fold(own) == name)
}

fn string(constant: &Constant) -> Option<ScalarValue> {
    let Constant::Text(text) = constant else { return None };
    Some(text.as_str().into())
}

fn integer(constant: &Constant) -> Option<ScalarValue> {
    let Constant::Number(digits) = constant else { return None };
    let number: i64 = digits.parse().ok()?;
    match i32::try_from(number) {
        // Its digits without the sign are a bigint.
        Ok(i32::MIN) => None,
        Ok(small) => Some(small.into()),
        Err(_) => Some(number.into()),
    }
}
