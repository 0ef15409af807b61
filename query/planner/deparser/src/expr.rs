//! The kinds of expressions, and those that are neither operators nor calls: CASE, arrays, rows.

use datafusion::sql::sqlparser::ast::{self, Expr};
use sql::ast::{bare, parts};
use typing::{RECORD, SqlType};
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::layout::{Piece, STEP, Text, text};
use crate::operators::Quantifier;
use crate::scope::only;
use crate::types::Signature;
use crate::value::{Shape, Value};

pub(crate) fn array(elements: Vec<Value>, item: &SqlType) -> Value {
    Value::new(text!["ARRAY[", Text::list(elements), "]"], item.element().array(), Shape::Closed)
}

pub(crate) fn row(fields: Vec<Value>) -> Option<Value> {
    // There `t.*` would stand for the columns.
    require(fields.iter().all(|field| field.shape != Shape::WholeRow))?;
    Some(Value::new(text!["ROW", Text::list(fields).enclosed()], SqlType::of(RECORD), Shape::Row))
}

impl Deparser<'_> {
    #[recursive::recursive]
    pub(crate) fn expr(&mut self, tree: &Expr) -> Option<Value> {
        self.dispatch(bare(tree)).filter(|value| value.text.is_within_limit())
    }

    pub(crate) fn exprs<'t>(
        &mut self,
        trees: impl IntoIterator<Item = &'t Expr>,
    ) -> Option<Vec<Value>> {
        trees.into_iter().map(|tree| self.expr(tree)).collect()
    }

    /// Writes an expression whose place has a type, without a cast to that.
    pub(crate) fn expr_as(&mut self, tree: &Expr, oid: i32) -> Option<Value> {
        self.expr(tree).and_then(|value| self.assigned(value, &SqlType::of(oid)))
    }

    /// As [`Self::expr_as`], but empty for a clause that is left out.
    pub(crate) fn optional(&mut self, tree: Option<&Expr>, oid: i32) -> Option<Text> {
        tree.map_or(Some(Text::default()), |tree| Some(self.expr_as(tree, oid)?.text))
    }

    fn dispatch(&mut self, tree: &Expr) -> Option<Value> {
        match tree {
            Expr::Identifier(name) => self.column(std::slice::from_ref(name)),
            Expr::CompoundIdentifier(names) => self.column(names),
            Expr::QualifiedWildcard(name, _token) => self.whole_row(&parts(name).ok()?),
            Expr::CompoundFieldAccess { root, access_chain } => self.subscripts(root, access_chain),
            Expr::Value(value) => self.literal(&value.value),
            Expr::Interval(interval) => self.interval(interval),
            Expr::TypedString(ast::TypedString { data_type, value, uses_odbc_syntax: _ }) => {
                // `char 'abc'` has no length, unlike a cast.
                let ty = self.written_type(data_type).filter(|ty| ty.base != pg::BPCHAR)?;
                self.cast(self.literal(&value.value)?, &ty)
            }
            Expr::Cast {
                kind: ast::CastKind::Cast | ast::CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            } => self.written_cast(expr, &self.written_type(data_type)?),
            Expr::Collate { expr, collation } => {
                let (value, name) = (self.expr_as(expr, pg::TEXT)?, parts(collation).ok()?.pop()?);
                let (ty, operand) = (value.ty.clone(), self.operand(value, &Shape::Open));
                Some(self.operation(
                    text![operand, " COLLATE ", self.catalog.quoted(&name)],
                    ty,
                    Shape::Open,
                ))
            }
            Expr::UnaryOp { op, expr } => self.unary(op, expr),
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right),
            Expr::Case { case_token: _, end_token: _, operand, conditions, else_result } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Expr::Subquery(query) => {
                let (text, types) = self.subquery(query)?;
                Some(Value::new(text, only(types)?, Shape::Test))
            }
            Expr::Tuple(fields) => row(self.exprs(fields)?),
            Expr::Array(ast::Array { elem, named: _ }) => {
                let (elements, ty) = self.exprs(elem).and_then(|values| self.unified(values))?;
                Some(array(elements, &ty))
            }
            Expr::Function(call) => self.call(call),
            other => self.dispatch_predicate(other),
        }
    }

    fn dispatch_predicate(&mut self, tree: &Expr) -> Option<Value> {
        match tree {
            Expr::IsTrue(operand) => self.test(operand, " IS TRUE", pg::BOOL),
            Expr::IsNotTrue(operand) => self.test(operand, " IS NOT TRUE", pg::BOOL),
            Expr::IsFalse(operand) => self.test(operand, " IS FALSE", pg::BOOL),
            Expr::IsNotFalse(operand) => self.test(operand, " IS NOT FALSE", pg::BOOL),
            Expr::IsUnknown(operand) => self.test(operand, " IS UNKNOWN", pg::BOOL),
            Expr::IsNotUnknown(operand) => self.test(operand, " IS NOT UNKNOWN", pg::BOOL),
            Expr::IsNull(operand) => self.test(operand, " IS NULL", typing::UNKNOWN),
            Expr::IsNotNull(operand) => self.test(operand, " IS NOT NULL", typing::UNKNOWN),
            Expr::IsDistinctFrom(left, right) => self.distinct([left, right], false),
            Expr::IsNotDistinctFrom(left, right) => self.distinct([left, right], true),
            Expr::Between { expr, negated, low, high } => self.between(expr, [low, high], *negated),
            Expr::InList { expr, list, negated } => self.in_list(expr, list, *negated),
            Expr::InSubquery { expr, subquery, negated } => {
                let value = self.compare_with_query(expr, "=", Quantifier::Any, subquery)?;
                Some(self.negated_if(*negated, value))
            }
            Expr::Exists { subquery, negated } => {
                let text = text!["(EXISTS ", self.subquery(subquery)?.0, ")"];
                Some(
                    self.negated_if(*negated, Value::new(text, SqlType::of(pg::BOOL), Shape::Test)),
                )
            }
            Expr::AnyOp { left, compare_op, right, is_some: _ } => {
                self.quantified(left, &compare_op.to_string(), Quantifier::Any, right)
            }
            Expr::AllOp { left, compare_op, right } => {
                self.quantified(left, &compare_op.to_string(), Quantifier::All, right)
            }
            Expr::Like { negated, any: false, expr, pattern, escape_char } => {
                self.pattern("LIKE", [expr, pattern], escape_char.as_ref(), *negated)
            }
            Expr::ILike { negated, any: false, expr, pattern, escape_char } => {
                self.pattern("ILIKE", [expr, pattern], escape_char.as_ref(), *negated)
            }
            Expr::Like { negated: false, any: true, expr, pattern, escape_char: None } => {
                self.quantified(expr, "~~", Quantifier::Any, pattern)
            }
            Expr::ILike { negated: false, any: true, expr, pattern, escape_char: None } => {
                self.quantified(expr, "~~*", Quantifier::Any, pattern)
            }
            Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                self.pattern("SIMILAR TO", [expr, pattern], escape_char.as_ref(), *negated)
            }
            other => self.spelled_call(other),
        }
    }

    fn case(
        &mut self,
        operand: Option<&Expr>,
        arms: &[ast::CaseWhen],
        otherwise: Option<&Expr>,
    ) -> Option<Value> {
        let operand = match operand {
            Some(tree) => Some(self.expr_as(tree, pg::TEXT)?),
            None => None,
        };
        // ELSE has the first say in the common type.
        let null = Expr::value(ast::Value::Null);
        let results =
            std::iter::once(otherwise.unwrap_or(&null)).chain(arms.iter().map(|arm| &arm.result));
        let (mut results, ty) = self.exprs(results).and_then(|values| self.unified(values))?;
        let (otherwise, mut body) = (results.remove(0), Text::default());
        for (ast::CaseWhen { condition, result: _ }, result) in arms.iter().zip(results) {
            let condition = self.expr(condition)?;
            let wanted = match &operand {
                Some(operand) => {
                    let both = [operand.ty.clone(), condition.ty.clone()];
                    Signature::of_operator("=", &both)?.arguments.pop()?
                }
                None => SqlType::of(pg::BOOL),
            };
            body.push(text![
                Piece::Line,
                "WHEN ",
                self.assigned(condition, &wanted)?,
                " THEN ",
                result
            ]);
        }
        let operand = operand.map(Text::from).unwrap_or_default().after(" ");
        let body = text![operand, body, Piece::Line, "ELSE ", otherwise].indented(STEP / 2);
        Some(Value::new(text![Piece::Line, "CASE", body, Piece::Line, "END"], ty, Shape::Closed))
    }

    /// Writes `ARRAY[…]::type`, whose cast goes to each element.
    pub(crate) fn array_of(&mut self, trees: &[Expr], ty: &SqlType) -> Option<Value> {
        if trees.is_empty() {
            let text = text!["ARRAY[]::", self.type_name(ty)?];
            return Some(Value::new(text, ty.clone(), Shape::Closed));
        }
        let element = |tree: &Expr| {
            if matches!(bare(tree), Expr::Array(_)) {
                return self.written_cast(tree, ty);
            }
            let value = self.expr(tree)?;
            let to = if value.ty.is_array() { ty.clone() } else { ty.element() };
            self.cast(value, &to)
        };
        Some(array(trees.iter().map(element).collect::<Option<_>>()?, ty))
    }

    fn subscripts(&mut self, root: &Expr, mut chain: &[ast::AccessExpr]) -> Option<Value> {
        let value = if let Expr::Identifier(first) = root {
            let mut path = vec![first.clone()];
            while let [ast::AccessExpr::Dot(Expr::Identifier(name)), rest @ ..] = chain {
                path.push(name.clone());
                chain = rest;
            }
            self.column(&path)?
        } else {
            self.expr(root)?
        };
        require(value.ty.is_array() && !chain.is_empty())?;
        let mut text = value.text.enclosed_if(!matches!(value.shape, Shape::Column(_)));
        let mut ty = value.ty.element();
        for access in chain {
            let ast::AccessExpr::Subscript(subscript) = access else { return None };
            let within = match subscript {
                ast::Subscript::Index { index } => self.expr_as(index, pg::INT4)?.text,
                ast::Subscript::Slice { lower_bound, upper_bound, stride } => {
                    require(stride.is_none())?;
                    ty = value.ty.clone();
                    let [lower, upper] = [lower_bound, upper_bound]
                        .map(|bound| self.optional(bound.as_ref(), pg::INT4));
                    text![lower?, ":", upper?]
                }
            };
            text.push(text!["[", within, "]"]);
        }
        Some(Value::new(text, ty, Shape::Closed))
    }
}
