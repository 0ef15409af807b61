//! Operators, and the predicates that PostgreSQL shows as operators: IN, BETWEEN, LIKE.

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, UnaryOperator};
use sql::ast::bare;
use typing::{SqlType, UNKNOWN};
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::expr::{array, row};
use crate::layout::{Text, text};
use crate::types::Signature;
use crate::value::{Shape, Value, types_of};

const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];
/// The most items of IN that are compared singly. Each adds a level of parentheses.
const NESTED_TERMS_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quantifier {
    Any,
    All,
}

impl Quantifier {
    fn after(self, symbol: &str) -> String {
        format!(" {symbol} {} ", if self == Self::Any { "ANY" } else { "ALL" })
    }
}

/// Returns the fields of a row that is written out.
fn fields(tree: &Expr) -> Option<Vec<&Expr>> {
    match bare(tree) {
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        Expr::Function(call) => {
            sql::ast::call(call).and_then(|(name, fields)| (name == "row").then_some(fields))
        }
        _ => None,
    }
}

/// Returns the operator of an operation without parentheses.
fn open_operator(tree: &Expr) -> Option<String> {
    let Expr::BinaryOp { left: _, op, right: _ } = tree else { return None };
    Some(op.to_string())
}

impl Deparser<'_> {
    pub(crate) fn negated_if(&self, is_negated: bool, value: Value) -> Value {
        if !is_negated {
            return value;
        }
        self.predicate(text!["NOT ", self.operand(value, &Shape::Not)], Shape::Not)
    }

    pub(crate) fn test(&mut self, tree: &Expr, words: &str, oid: i32) -> Option<Value> {
        let value = self.expr_as(tree, oid)?;
        Some(self.predicate(text![self.operand(value, &Shape::Test), words], Shape::Test))
    }

    pub(crate) fn unary(&mut self, op: &UnaryOperator, tree: &Expr) -> Option<Value> {
        match (op, bare(tree)) {
            (UnaryOperator::Not, _) => {
                return self.expr_as(tree, pg::BOOL).map(|value| self.negated_if(true, value));
            }
            (
                UnaryOperator::Minus,
                Expr::Value(ast::ValueWithSpan {
                    value: ast::Value::Number(digits, false),
                    span: _,
                }),
            ) => {
                return self.number(&format!("-{digits}"));
            }
            // The analyzer groups `-a ^ b` otherwise than the parser.
            (UnaryOperator::Minus, _) => require(open_operator(tree).is_none())?,
            _ => {}
        }
        let (symbol, value) = (op.to_string(), self.expr(tree)?);
        let signature = Signature::of_operator(&symbol, std::slice::from_ref(&value.ty))?;
        let operand = self.operand(self.coerced(value, &signature.arguments[0])?, &Shape::Test);
        Some(self.operation(text![symbol, " ", operand], signature.returns, Shape::Test))
    }

    pub(crate) fn binary(
        &mut self,
        mut left: &Expr,
        op: &BinaryOperator,
        right: &Expr,
    ) -> Option<Value> {
        let shape = match op {
            BinaryOperator::And => Shape::And,
            BinaryOperator::Or => Shape::Or,
            other => return self.written_operator(left, &other.to_string(), right),
        };
        let mut terms = vec![right];
        while let Expr::BinaryOp { left: before, op: inner, right: term } = bare(left)
            && inner == op
        {
            terms.push(term);
            left = before;
        }
        terms.push(left);
        let terms = terms.into_iter().rev().map(|term| self.expr_as(term, pg::BOOL));
        let terms = terms.collect::<Option<_>>()?;
        self.connected(terms, shape)
    }

    /// Joins conditions by AND or by OR.
    fn connected(&self, mut terms: Vec<Value>, shape: Shape) -> Option<Value> {
        if terms.len() < 2 {
            return terms.pop();
        }
        let word = if shape == Shape::And { " AND " } else { " OR " };
        let text = Text::joined(word, terms.into_iter().map(|term| self.operand(term, &shape)));
        Some(self.predicate(text, shape)).filter(|value| value.text.is_within_limit())
    }

    fn written_operator(&mut self, left: &Expr, symbol: &str, right: &Expr) -> Option<Value> {
        // The analyzer groups `a = b ~ c` and `a ~ b || c` otherwise than the parser.
        if matches!(symbol, "~" | "~*" | "!~" | "!~*") {
            require(open_operator(right).is_none())?;
            require(
                open_operator(left).is_none_or(|inner| !COMPARISONS.contains(&inner.as_str())),
            )?;
        }
        if let Some((left, right)) = fields(left).zip(fields(right)) {
            let rows = [self.exprs(left)?, self.exprs(right)?];
            return self.compare_rows(rows, symbol);
        }
        let operands = [self.expr(left)?, self.expr(right)?];
        self.operator(symbol, operands)
    }

    /// Gives two operands the types of an operator's signature, and returns that of its result.
    pub(crate) fn operands(
        &self,
        symbol: &str,
        operands: [Value; 2],
    ) -> Option<([Value; 2], SqlType)> {
        let Signature { arguments, returns } =
            Signature::of_operator(symbol, &types_of(&operands))?;
        let [left, right] = operands;
        Some(([self.coerced(left, &arguments[0])?, self.coerced(right, &arguments[1])?], returns))
    }

    fn operator(&self, symbol: &str, operands: [Value; 2]) -> Option<Value> {
        let ([left, right], ty) = self.operands(symbol, operands)?;
        let shape = match symbol {
            "+" | "-" => Shape::Sum,
            "*" | "/" | "%" => Shape::Product,
            _ => Shape::Test,
        };
        // Operators of one precedence group to the left.
        let around_right = if right.shape == shape { &Shape::Test } else { &shape };
        let text =
            text![self.operand(left, &shape), " ", symbol, " ", self.operand(right, around_right)];
        Some(self.operation(text, ty, shape))
    }

    fn compare_rows(&self, [left, right]: [Vec<Value>; 2], symbol: &str) -> Option<Value> {
        require(left.len() == right.len() && COMPARISONS.contains(&symbol))?;

        require(left.iter().all(|field| field.ty.base != typing::RECORD))?;
        let pairs = left.into_iter().zip(right).map(<[Value; 2]>::from);
        if matches!(symbol, "=" | "<>") {
            let terms = pairs.map(|pair| self.operator(symbol, pair)).collect::<Option<_>>()?;
            return self.connected(terms, if symbol == "=" { Shape::And } else { Shape::Or });
        }
        let pairs =
            pairs.map(|pair| self.operands(symbol, pair).map(|([left, right], _)| (left, right)));
        let (left, right): (Vec<Value>, Vec<Value>) = pairs.collect::<Option<_>>()?;
        let text = text![row(left)?, " ", symbol, " ", row(right)?].enclosed();
        Some(Value::new(text, SqlType::of(pg::BOOL), Shape::Open))
    }

    pub(crate) fn distinct(
        &mut self,
        [left, right]: [&Expr; 2],
        is_negated: bool,
    ) -> Option<Value> {
        let operands = [self.expr(left)?, self.expr(right)?];
        let is_null = |value: &Value| value.ty.is(UNKNOWN) && value.shape == Shape::Constant(None);
        if let Some(at) = operands.iter().rposition(is_null) {
            let other =
                Some(operands[1 - at].clone()).filter(|other| !other.ty.is(typing::RECORD))?;
            let words = if is_negated { " IS NULL" } else { " IS NOT NULL" };
            return Some(
                self.predicate(text![self.operand(other, &Shape::Test), words], Shape::Test),
            );
        }
        let operands =
            self.operands("=", operands)?.0.map(|value| self.operand(value, &Shape::Test));
        let value = self.predicate(Text::joined(" IS DISTINCT FROM ", operands), Shape::Test);
        Some(self.negated_if(is_negated, value))
    }

    pub(crate) fn between(
        &mut self,
        tree: &Expr,
        [low, high]: [&Expr; 2],
        is_negated: bool,
    ) -> Option<Value> {
        let (value, low, high) = (self.expr(tree)?, self.expr(low)?, self.expr(high)?);
        let ([above, below], shape) =
            if is_negated { (["<", ">"], Shape::Or) } else { ([">=", "<="], Shape::And) };
        let terms =
            vec![self.operator(above, [value.clone(), low])?, self.operator(below, [value, high])?];
        self.connected(terms, shape)
    }

    /// Writes the items that name no column of this query as one array, and compares each other one.
    pub(crate) fn in_list(
        &mut self,
        tree: &Expr,
        list: &[Expr],
        is_negated: bool,
    ) -> Option<Value> {
        let (symbol, quantifier, shape) = match is_negated {
            true => ("<>", Quantifier::All, Shape::And),
            false => ("=", Quantifier::Any, Shape::Or),
        };
        if let Some(left) = fields(tree) {
            return self.row_in_list(&left, list, symbol, &shape);
        }
        let (value, mut items, mut terms) = (self.expr(tree)?, Vec::new(), Vec::new());
        for item in list {
            let before = self.scope().reference_count;
            items.push((self.expr(item)?, self.scope().reference_count == before));
        }
        if items.iter().filter(|(_, is_fixed)| *is_fixed).count() > 1 {
            let fixed = items.extract_if(.., |(_, is_fixed)| *is_fixed).map(|(item, _)| item);
            let (mut all, ty) =
                self.unified(std::iter::once(value.clone()).chain(fixed).collect())?;
            require(!ty.is_array())?;
            let elements = array(all.split_off(1), &ty.unmodified());
            terms.push(self.compare_with_array(value.clone(), symbol, quantifier, elements)?);
        }
        require(value.text.may_repeat(items.len()) && items.len() <= NESTED_TERMS_MAX)?;
        for (item, _) in items {
            terms.push(self.operator(symbol, [value.clone(), item])?);
            terms = vec![self.connected(terms, shape.clone())?];
        }
        terms.pop()
    }

    fn row_in_list(
        &mut self,
        left: &[&Expr],
        list: &[Expr],
        symbol: &str,
        shape: &Shape,
    ) -> Option<Value> {
        require(list.len() <= NESTED_TERMS_MAX)?;
        let (left, mut terms) = (self.exprs(left.iter().copied())?, Vec::new());
        for item in list {
            let right = self.exprs(fields(item)?)?;
            terms.push(self.compare_rows([left.clone(), right], symbol)?);
            terms = vec![self.connected(terms, shape.clone())?];
        }
        terms.pop()
    }

    pub(crate) fn quantified(
        &mut self,
        left: &Expr,
        symbol: &str,
        quantifier: Quantifier,
        right: &Expr,
    ) -> Option<Value> {
        if let Expr::Subquery(query) = bare(right) {
            return self.compare_with_query(left, symbol, quantifier, query);
        }
        let (left, mut elements) = (self.expr(left)?, self.expr(right)?);
        let mut operand = bare(right);
        while let Expr::Cast { kind: _, expr, data_type: _, array: _, format: _ } = operand {
            operand = bare(expr);
        }
        // Without its cast, a subquery that gives an array would be taken for the rows to compare.
        if matches!(operand, Expr::Subquery(_)) && elements.shape == Shape::Test {
            let name = self.type_name(&elements.ty)?;
            elements.text = text![self.operand(elements.clone(), &Shape::Open), "::", name];
            elements.shape = Shape::Closed;
        }
        self.compare_with_array(left, symbol, quantifier, elements)
    }

    fn compare_with_array(
        &self,
        value: Value,
        symbol: &str,
        quantifier: Quantifier,
        elements: Value,
    ) -> Option<Value> {
        require(elements.ty.is_array() || elements.ty.is(UNKNOWN))?;
        let wanted =
            Signature::of_operator(symbol, &[value.ty.clone(), elements.ty.element()])?.arguments;
        let array = wanted[1].element().array();
        // Patterns are read only from an array that is written out, without a cast.
        require(COMPARISONS.contains(&symbol) || elements.ty == array)?;
        let value = self.operand(self.coerced(value, &wanted[0])?, &Shape::Open);
        let elements = self.operand(self.coerced(elements, &array)?, &Shape::Open);
        Some(
            self.predicate(
                text![value, quantifier.after(symbol), elements.enclosed()],
                Shape::Open,
            ),
        )
    }

    pub(crate) fn compare_with_query(
        &mut self,
        left: &Expr,
        symbol: &str,
        quantifier: Quantifier,
        query: &ast::Query,
    ) -> Option<Value> {
        let values = self.exprs(fields(left).unwrap_or_else(|| vec![left]))?;
        let ((query, types), is_row) = (self.subquery(query)?, values.len() > 1);
        require(values.len() == types.len())?;
        let typed = |(value, ty): (Value, SqlType)| {
            let wanted = Signature::of_operator(symbol, &[value.ty.clone(), ty])?.arguments;
            let value = self.coerced(value, &wanted[0])?;
            // PostgreSQL leaves these parentheses out, although `NOT a IN (…)` means something else.
            let is_condition = value.ty.is(pg::BOOL) && !is_row;
            Some(if is_condition { self.operand(value, &Shape::Test) } else { value.text })
        };
        let values: Vec<Text> = values.into_iter().zip(types).map(typed).collect::<Option<_>>()?;
        let is_in = (symbol, quantifier) == ("=", Quantifier::Any);
        let words = if is_in { " IN ".to_owned() } else { quantifier.after(symbol) };
        let text = text![Text::list(values).enclosed_if(is_row), words, query].enclosed();
        Some(Value::new(text, SqlType::of(pg::BOOL), Shape::Test))
    }

    /// PostgreSQL shows ESCAPE and SIMILAR TO as calls of functions that are missing here.
    pub(crate) fn pattern(
        &mut self,
        words: &str,
        [tree, pattern]: [&Expr; 2],
        escape: Option<&ast::ValueWithSpan>,
        is_negated: bool,
    ) -> Option<Value> {
        let operands = [self.expr(tree)?, self.expr(pattern)?];
        let (sign, not) = if is_negated { ("!", " NOT") } else { ("", "") };
        let escape = match (words, escape) {
            ("LIKE", None) => return self.operator(&format!("{sign}~~"), operands),
            ("ILIKE", None) => return self.operator(&format!("{sign}~~*"), operands),
            (_, None) => Text::default(),
            (_, Some(escape)) => text![" ESCAPE ", self.literal(&escape.value)?],
        };
        let [value, pattern] =
            self.operands("~~", operands)?.0.map(|one| self.operand(one, &Shape::Test));
        Some(self.predicate(text![value, not, " ", words, " ", pattern, escape], Shape::Test))
    }
}
