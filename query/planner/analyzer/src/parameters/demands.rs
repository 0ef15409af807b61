//! The signatures that give a parameter its type, whatever its other places say.
//!
//! Invariant: the list is closed. It only keeps the descriptions that programs rely on, and a new
//! rule belongs to `Analyzer::infer` or to one of its callers.

use datafusion::sql::sqlparser::ast::BinaryOperator::{
    Divide, Minus, Modulo, Multiply, PGRegexMatch, Plus, StringConcat,
};
use datafusion::sql::sqlparser::ast::{self, Expr};
use expressions::functions::CHOOSING;
use sql::ast::{bare, plain};
use sql::normalize::{Constant, constant};
use typing::UNKNOWN;
use values::pg_type::{BOOL, FLOAT8, INT4, INT8, INTERVAL, TEXT, TIMESTAMP, TIMESTAMPTZ};

use super::places::Demand;
use super::survey::Survey;

/// Functions that count or find places, in 32 bits.
const COUNTING: [&str; 13] = [
    "array_length",
    "array_lower",
    "array_ndims",
    "array_upper",
    "ascii",
    "bit_length",
    "cardinality",
    "char_length",
    "character_length",
    "length",
    "octet_length",
    "strpos",
    "num_nulls",
];

/// Functions whose first argument can only be a string.
const OF_TEXT: [&str; 9] = [
    "char_length",
    "left",
    "lpad",
    "repeat",
    "right",
    "rpad",
    "split_part",
    "starts_with",
    "translate",
];

/// Returns the types of the first arguments of a function. `UNKNOWN` leaves one to inference.
fn signature(name: &str, arguments_count: usize) -> &'static [i32] {
    let is_lock = name.starts_with("pg_advisory_") || name.starts_with("pg_try_advisory_");
    match (name, arguments_count) {
        ("abs" | "ceil" | "cos" | "exp" | "floor" | "ln" | "sin" | "sqrt" | "to_timestamp", 1) => {
            &[FLOAT8]
        }
        ("power", 2) => &[FLOAT8, FLOAT8],
        ("date_bin", 3) => &[INTERVAL, TIMESTAMPTZ, TIMESTAMPTZ],
        ("date_trunc", _) => &[UNKNOWN, TIMESTAMPTZ],
        ("to_char", 2) => &[UNKNOWN, TEXT],
        ("left" | "repeat" | "right" | "round", 2) | ("lpad" | "rpad", _) => &[UNKNOWN, INT4],
        ("substr", _) => &[UNKNOWN, INT4, INT4],
        ("split_part", 3) => &[UNKNOWN, UNKNOWN, INT4],
        ("chr" | "pg_blocking_pids" | "pg_cancel_backend", 1) => &[INT4],
        ("pg_terminate_backend", _) => &[INT4, INT8],
        (_, 1) if is_lock => &[INT8],
        _ if is_lock => &[INT4, INT4],
        _ => &[],
    }
}

impl Survey {
    /// Notes the types that an analyzed expression demands of its operands.
    pub(super) fn demand_of_operands(&mut self, tree: &Expr) {
        match tree {
            Expr::Function(call) if let ast::FunctionArguments::List(list) = &call.args => {
                self.demand_of_arguments(&call.name, &list.args);
            }
            Expr::Case { operand: None, conditions, .. } => {
                conditions.iter().for_each(|when| self.demand(&when.condition, BOOL));
            }
            Expr::Like { expr: left, pattern: right, .. }
            | Expr::BinaryOp { left, op: PGRegexMatch, right }
                if is_untyped(left) && is_untyped(right) =>
            {
                self.demand(left, TEXT)
            }
            Expr::BinaryOp { left, op, right } => {
                self.demand_beside(left, op, right);
                self.demand_beside(right, op, left);
            }
            _ => {}
        }
    }

    pub(super) fn demand_of_arguments(
        &mut self,
        name: &ast::ObjectName,
        list: &[ast::FunctionArg],
    ) {
        let (name, arguments) =
            (name.to_string().to_lowercase(), Vec::from_iter(list.iter().map_while(plain)));
        let typed = arguments.iter().filter(|argument| !is_untyped(argument));
        let types: Vec<_> = typed.map(|argument| self.evident_type(argument)).collect();
        let is_series = name == "generate_series";
        let is_time = |oid: &Option<i32>| matches!(*oid, Some(INTERVAL | TIMESTAMP | TIMESTAMPTZ));
        let are_integers = !types.is_empty() && types.iter().all(|oid| *oid == Some(INT4));
        let demanded = match name.as_str() {
            name if are_integers && (is_series || CHOOSING.contains(&name)) => {
                vec![INT4; list.len()]
            }
            _ if is_series && types.iter().any(is_time) => vec![TIMESTAMPTZ, TIMESTAMPTZ, INTERVAL],
            name => signature(name, list.len()).to_vec(),
        };
        arguments.iter().zip(demanded).for_each(|(argument, oid)| self.demand(argument, oid));
        if OF_TEXT.contains(&name.as_str())
            && let Some(first) = arguments.first()
        {
            self.demand(first, TEXT);
        }
    }

    fn demand_beside(&mut self, operand: &Expr, op: &ast::BinaryOperator, other: &Expr) {
        let Some(index) = self.places.index_of(bare(operand)) else { return };
        match (op, self.evident_type(other)) {
            (StringConcat, _) if is_untyped(operand) && is_untyped(other) => {
                self.demand(operand, TEXT)
            }
            (Multiply, Some(INTERVAL)) => self.demand(operand, FLOAT8),
            // Programs send times in 64 bits, as for `$1 / 1000`.
            (Plus | Minus | Multiply | Divide | Modulo, Some(INT4)) if is_untyped(operand) => {
                self.places.all[index].demand =
                    Some(Demand { is_wide: true, ..Demand::new(INT4, index) });
            }
            _ => {}
        }
    }

    /// A demand for a string is not weak, because inference would let a later place decide.
    fn demand(&mut self, operand: &Expr, oid: i32) {
        if let Some(index) = self.places.index_of(bare(operand)).filter(|_| oid != UNKNOWN) {
            self.places.all[index].demand =
                Some(Demand { is_weak: oid != TEXT, ..Demand::new(oid, index) });
        }
    }

    /// Returns the type of an operand, unless that depends on a column.
    fn evident_type(&self, operand: &Expr) -> Option<i32> {
        let is_integer = |part: &Expr| match (part, constant(part)) {
            // The analysis reads a number together with its sign.
            (Expr::Value(_), Some(Constant::Number(digits))) => digits.parse::<i32>().is_ok(),
            _ => self.evident_type(part) == Some(INT4),
        };
        self.type_of(operand).filter(|_| match operand {
            Expr::Value(literal) => matches!(literal.value, ast::Value::Number(..)),
            Expr::Cast { .. } | Expr::Interval(_) | Expr::Position { .. } => true,
            Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_integer(inner),
            Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } => {
                is_integer(left) && is_integer(right)
            }
            Expr::Function(call) => {
                sql::ast::call(call).is_some_and(|(name, _)| COUNTING.contains(&name.as_str()))
            }
            _ => false,
        })
    }
}

/// Returns whether an expression gets its type from where it stands: a parameter or a string.
fn is_untyped(tree: &Expr) -> bool {
    use ast::Value::{Placeholder, SingleQuotedString};
    matches!(tree, Expr::Value(value) if matches!(value.value, Placeholder(_) | SingleQuotedString(_)))
}
