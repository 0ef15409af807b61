//! Operators: PostgreSQL's signatures give the operands their types, and a module for each family computes them.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, Operator, try_cast};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, UnaryOperator};
use expressions::functions::intervals::OVERLAPS;
use expressions::functions::json;
use model::sqlstate::UNDEFINED_FUNCTION;
use sql::parser::PG_CATALOG;
use typing::{Resolved, SqlType, Unresolved, resolve_operator};
use values::error::{Error, Result};
use values::pg_type as pg;

use super::comparisons::{comparison, has_document_order};
use super::numerics::scaled;
use super::patterns::pattern_operator;
use super::rows::{is_row, row_operands};
use crate::analyzer::Analyzer;
use crate::errors::{Located, ambiguous_operator, no_operator};
use crate::typed::Typed;

/// Operators that are calls: the symbol, the function, and whether its result is a document like its left operand.
const CALLS: [(&str, &str, bool); 11] = [
    ("->", json::GET, true),
    ("->>", json::GET_TEXT, false),
    ("#>", json::AT_PATH, true),
    ("#>>", json::AT_PATH_TEXT, false),
    ("#-", json::WITHOUT_PATH, true),
    ("?", json::HAS, false),
    ("?|", json::HAS_ANY, false),
    ("?&", json::HAS_ALL, false),
    ("@?", json::IS_AT_PATH, false),
    ("@@", json::HOLDS_AT_PATH, false),
    ("^@", "starts_with", false),
];

/// Returns the symbol by which PostgreSQL's catalog knows an operator.
pub(super) fn symbol_of(op: &BinaryOperator) -> Result<String> {
    Ok(match op {
        BinaryOperator::Xor | BinaryOperator::BitwiseXor => "#".to_owned(),
        BinaryOperator::PGCustomBinaryOperator(name) => match name.as_slice() {
            [symbol] => symbol.replace("!=", "<>"),
            // Dumps write the operators of extensions with their schema.
            [schema, symbol] if schema == PG_CATALOG || schema == "public" => {
                symbol.replace("!=", "<>")
            }
            _ => {
                return Err(Error::new(
                    UNDEFINED_FUNCTION,
                    format!("operator does not exist: {}", name.join(".")),
                ));
            }
        },
        other => other.to_string(),
    })
}

/// Returns whether `||` and `-` take a value for a document. A `json` column is a text for them.
fn is_document(value: &Typed) -> bool {
    value.ty.is_json() && (value.ty.base == pg::JSONB || !matches!(value.expr, Expr::Column(_)))
}

/// Returns the values that a column of a file holds as a dictionary.
fn decoded(value: Typed) -> Typed {
    let DataType::Dictionary(_, form) = value.ty.form.clone() else { return value };
    Typed::of_form(super::plain_cast(value, &form), *form)
}

/// Regroups `a ~ b || c` and `a = b ~ c`. The parser binds `~` as it does `=`, and PostgreSQL as it does `||`.
fn regrouped(left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Option<ast::Expr> {
    use BinaryOperator as Op;
    if !matches!(
        op,
        Op::PGRegexMatch | Op::PGRegexIMatch | Op::PGRegexNotMatch | Op::PGRegexNotIMatch
    ) {
        return None;
    }
    let joined = |left: &ast::Expr, op: &Op, right: &ast::Expr| ast::Expr::BinaryOp {
        left: Box::new(left.clone()),
        op: op.clone(),
        right: Box::new(right.clone()),
    };
    match (left, right) {
        (ast::Expr::BinaryOp { left: first, op: outer, right: text }, _)
            if comparison(&outer.to_string()).is_some() =>
        {
            Some(joined(first, outer, &joined(text, op, right)))
        }
        (_, ast::Expr::BinaryOp { left: pattern, op: Op::StringConcat, right: last }) => {
            Some(joined(&joined(left, op, pattern), &Op::StringConcat, last))
        }
        _ => None,
    }
}

impl Analyzer<'_> {
    pub(super) fn binary(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> Result<Typed> {
        match op {
            BinaryOperator::And => {
                return Ok(Typed::boolean(
                    self.condition(left, "AND")?.and(self.condition(right, "AND")?),
                ));
            }
            BinaryOperator::Or => {
                return Ok(Typed::boolean(
                    self.condition(left, "OR")?.or(self.condition(right, "OR")?),
                ));
            }
            BinaryOperator::Spaceship => return self.distinct(left, right, true),
            BinaryOperator::Overlaps => return self.overlaps(left, right),
            _ => {}
        }
        if let Some(tree) = self.with_signed_interval(left, op, right) {
            return self.expr(&tree);
        }
        if let Some(tree) = regrouped(left, op, right) {
            return self.expr(&tree);
        }
        let symbol = symbol_of(op)?;
        match (comparison(&symbol), super::bare(right)) {
            (Some(op), _) if is_row(left) && is_row(right) => {
                return self.compare_written_rows(left, op, right);
            }
            (Some(op), ast::Expr::Subquery(query)) if is_row(left) => {
                return self.compare_row_with_query(left, op, query);
            }
            _ => {}
        }
        let first = self.expr(left)?;
        if symbol == "->"
            && let Some(value) = self.arrow_accessor(&first, right)?
        {
            return Ok(value);
        }
        let second = self.expr(right)?;
        self.operator(first, &symbol, second).after(left)
    }

    pub(crate) fn operator(&mut self, left: Typed, symbol: &str, right: Typed) -> Result<Typed> {
        if symbol == "<>"
            && (left.ty.is(pg::POINT) || right.ty.is(pg::POINT))
            && let Some(differs) =
                self.extension_call("point_ne", &[left.clone(), right.clone()])?
        {
            return Ok(differs);
        }
        if let Some(op) = comparison(symbol) {
            return self.compare(left, op, right).map(Typed::boolean);
        }
        if let Some(value) = self.extension_operator(&left, symbol, &right)? {
            return Ok(value);
        }
        if let Some(value) = self.trigram_operator(&left, symbol, &right)? {
            return Ok(value);
        }
        if let Some(pattern) = pattern_operator(symbol) {
            return self.matches(left, pattern, right);
        }
        let (left, right) = (decoded(left), decoded(right));
        if symbol == "*"
            && let Some(product) = scaled(&left, &right).or_else(|| scaled(&right, &left))
        {
            return Ok(product);
        }
        let written = [left.ty.clone(), right.ty.clone()];
        let resolved = resolve_operator(symbol, &[left.ty.oid(), right.ty.oid()]);
        let [left, right] = match &resolved {
            Ok(resolved) => self.operands([left, right], resolved)?,
            Err(Unresolved::Ambiguous) if !left.is_parameter() && !right.is_parameter() => {
                return Err(ambiguous_operator(&format!(
                    "{} {symbol} {}",
                    left.ty.name(),
                    right.ty.name()
                )));
            }
            Err(_) => [left, right],
        };
        let Some(value) = self.computed(left, symbol, right)? else {
            let [left, right] = &written;
            let call = format!("{} {symbol} {}", left.name(), right.name());
            return Err(match resolved {
                Ok(_) => Error::unsupported(format!("operator {call}")),
                Err(Unresolved::Missing) => no_operator(Some(left), symbol, right),
                Err(Unresolved::Ambiguous) => ambiguous_operator(&call),
            });
        };
        match resolved {
            Ok(resolved) => self.as_declared(value, resolved.returns, &[]),
            Err(_) => Ok(value),
        }
    }

    /// Gives the operands the types of a signature.
    fn operands(&mut self, [left, right]: [Typed; 2], resolved: &Resolved) -> Result<[Typed; 2]> {
        let left_type = left.ty.clone();
        let left = self.as_declared(left, resolved.arguments[0], &[&right.ty])?;
        Ok([left, self.as_declared(right, resolved.arguments[1], &[&left_type])?])
    }

    /// Computes an operator; `None` if nothing takes these operands.
    fn computed(&mut self, left: Typed, symbol: &str, right: Typed) -> Result<Option<Typed>> {
        if let Some(value) = self.address_operator(&left, symbol, &right)? {
            return Ok(Some(value));
        }
        let mut operands = [left, right];
        self.with_address_elements(symbol, &mut operands)?;
        let [left, right] = operands;
        let has_array = left.ty.is_array() || right.ty.is_array();
        let is_text = |value: &Typed| value.ty.form.is_string() || value.ty.form.is_null();
        if let Some((_, function, gives_document)) =
            CALLS.iter().find(|(known, ..)| *known == symbol)
        {
            return self.on_document(function, *gives_document, left, right);
        }
        match symbol {
            "^" => fitting(self.function("power", vec![left, right])),
            "-" if is_document(&left) => self.on_document(json::WITHOUT, true, left, right),
            "||" if has_array => self.concatenated_arrays(left, right),
            "||" if [(&left, &right), (&right, &left)].iter().any(|(one, other)| {
                is_document(one) && (is_document(other) || other.ty.is_unknown())
            }) =>
            {
                let like = if is_document(&left) { left.ty.clone() } else { right.ty.clone() };
                Ok(self
                    .on_document(json::MERGED, false, left, right)?
                    .map(|merged| merged.with_type(part_of(&like))))
            }
            "||" => self.concatenated(left, right),
            "@>" | "<@" | "&&" if has_array => self.searched_arrays(left, symbol, right),
            "@>" if is_text(&left) && is_text(&right) => {
                self.on_document(json::CONTAINS, false, left, right)
            }
            "<@" if is_text(&left) && is_text(&right) => {
                self.on_document(json::CONTAINS, false, right, left)
            }
            _ => self.arithmetic(left, symbol, right),
        }
    }

    /// Calls a function of a document, which in a series table is a text.
    fn on_document(
        &mut self,
        function: &str,
        gives_document: bool,
        left: Typed,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let like = part_of(&left.ty);
        let takes_scalar = matches!(function, json::GET | json::GET_TEXT)
            && right.ty.form.is_integer()
            && has_document_order(&left);
        let left =
            if takes_scalar { self.implementation(json::AS_ARRAY, vec![left])? } else { left };
        let mut arguments = vec![left, right];
        if matches!(function, json::IS_AT_PATH | json::HOLDS_AT_PATH) {
            self.add_path_options(function, &mut arguments)?;
        }
        let value = fitting(self.implementation(function, arguments))?;
        Ok(value.map(|value| if gives_document { value.with_type(like) } else { value }))
    }

    fn concatenated(&mut self, left: Typed, right: Typed) -> Result<Option<Typed>> {
        let is_bytes = |value: &Typed| value.ty.base == pg::BYTEA;
        if is_bytes(&left) && is_bytes(&right) {
            return self.by_arrow(left, Operator::StringConcat, right);
        }
        if [&left, &right].iter().all(|value| !value.ty.form.is_string() && !value.ty.is_unknown())
        {
            return Ok(None);
        }
        let (left, right) = (self.text_of(left)?, self.text_of(right)?);
        self.by_arrow(left, Operator::StringConcat, right)
    }

    fn overlaps(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Typed> {
        let pair = |side| row_operands(side).filter(|fields| fields.len() == 2);
        let wrong = || Error::syntax("wrong number of parameters on a side of OVERLAPS expression");
        let (left, right) = pair(left).zip(pair(right)).ok_or_else(wrong)?;
        let mut ends = self.row_fields(&[left, right].concat())?;
        for period in ends.chunks_mut(2) {
            if let [start, end] = period
                && (start.ty.oid(), end.ty.oid()) == (pg::TIME, pg::INTERVAL)
            {
                *end = self.operator(start.clone(), "+", end.clone())?;
            }
        }
        let ends = self.far_periods(ends)?;
        self.implementation(OVERLAPS, ends)
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn unary(&mut self, op: &UnaryOperator, tree: &ast::Expr) -> Result<Typed> {
        match op {
            UnaryOperator::Not => {
                Ok(Typed::boolean(Expr::Not(Box::new(self.condition(tree, "NOT")?))))
            }
            UnaryOperator::Minus => self.negative(tree),
            UnaryOperator::Plus => {
                let value = self.expr(tree)?;
                let mut value = if value.ty.is_unknown() {
                    self.convert(value, &self.usual(pg::FLOAT8))?
                } else {
                    value
                };
                if self.parameters.keeps_casts && value.expr.any_column_refs() {
                    value.expr = try_cast(value.expr, value.ty.form.clone());
                }
                let is_signed = value.ty.is_number()
                    || matches!(value.ty.base, pg::INTERVAL | pg::TIMESTAMP | pg::TIMESTAMPTZ);
                if is_signed { Ok(value) } else { Err(no_operator(None, "+", &value.ty)) }
            }
            UnaryOperator::BitwiseNot => {
                let mut value = self.expr(tree)?;
                if value.ty.is_bits() {
                    return self.inverted_bits(&value);
                }
                if value.ty.is_ip()
                    && let Some(inverse) = self.address_call("~", std::slice::from_ref(&value))?
                {
                    return Ok(inverse);
                }
                if value.is_parameter() && value.ty.is_unknown() {
                    value = self.convert(value, &self.usual(pg::INT8))?;
                }
                let (ty, ones) = (value.ty.clone(), self.number("-1")?);
                let ones = if ty.form.is_integer() { self.convert(ones, &ty)? } else { ones };
                self.by_arrow(value, Operator::BitwiseXor, ones)?
                    .ok_or_else(|| no_operator(None, "~", &ty))
            }
            UnaryOperator::PGPrefixFactorial => self.spelled("tsquery_not", [tree]),
            UnaryOperator::PGAbs => self.spelled("abs", [tree]),
            UnaryOperator::PGSquareRoot | UnaryOperator::PGCubeRoot => {
                let mut value = self.expr(tree)?;
                if value.ty.is_number() {
                    value = self.convert(value, &self.usual(pg::FLOAT8))?;
                }
                self.function(
                    if *op == UnaryOperator::PGSquareRoot { "sqrt" } else { "cbrt" },
                    vec![value],
                )
            }
            UnaryOperator::DoubleAt => {
                self.function("current_setting", vec![Typed::quoted(&tree.to_string())])
            }
            UnaryOperator::AtDashAt
            | UnaryOperator::BangNot
            | UnaryOperator::Hash
            | UnaryOperator::PGPostfixFactorial
            | UnaryOperator::QuestionDash
            | UnaryOperator::QuestionPipe => {
                Err(no_operator(None, &op.to_string(), &self.expr(tree)?.ty))
            }
        }
    }

    #[recursive::recursive]
    fn negative(&mut self, tree: &ast::Expr) -> Result<Typed> {
        match tree {
            ast::Expr::Value(ast::ValueWithSpan {
                value: ast::Value::Number(digits, _),
                span: _,
            }) => self.number(&format!("-{digits}")),
            // The parser binds a power tighter than its sign; PostgreSQL does not.
            ast::Expr::BinaryOp { left, op: BinaryOperator::PGExp, right } => {
                let (base, exponent) = (self.negative(left)?, self.expr(right)?);
                self.operator(base, "^", exponent)
            }
            other => {
                let value = self.expr(other)?;
                self.negated(value)
            }
        }
    }
}

/// Returns the type of a part of a document, or of a changed one.
pub(super) fn part_of(document: &SqlType) -> SqlType {
    let base = if document.is_json() { document.base } else { pg::JSON };
    SqlType::new(base, DataType::Utf8)
}

/// Returns `None` for the error of a call that no function takes.
pub(super) fn fitting(called: Result<Typed>) -> Result<Option<Typed>> {
    match called {
        Err(error) if error.sqlstate == UNDEFINED_FUNCTION => Ok(None),
        other => other.map(Some),
    }
}
