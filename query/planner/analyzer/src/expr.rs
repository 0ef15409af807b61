//! An expression of the syntax tree becomes a typed one. Each kind has its module.

mod addresses;
mod arithmetic;
mod arrays;
mod assigned_rows;
mod bits;
pub(crate) mod casts;
mod characters;
mod choices;
pub(crate) mod citext;
mod columns;
mod comparisons;
mod conversions;
pub(crate) mod declared_fields;
pub(crate) mod domains;
mod elements;
pub(crate) mod extension_types;
mod input;
mod intervals;
pub(crate) mod keys;
mod literals;
pub(crate) mod multiranges;
pub(crate) mod numerics;
mod operators;
mod parts_assigned;
mod patterns;
mod ranges;
pub(crate) mod records;
pub(crate) mod repeating;
pub(crate) mod rows;
pub(crate) mod subqueries;
mod time_tz;
mod trigrams;
mod type_names;
mod user_types;
mod vectors;
pub(crate) mod wide_times;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use expressions::functions::checkpoint;
use expressions::rules::levels::{LEVELS_MAX, is_replaced_call, levels};
use sql::assignments::ASSIGNED_ROW;
use sql::marks::{Mark, split_mark};
use sql::parser::elements::WITH_PART;
use sql::statement::routines::read_type;
use typing::TypeModifier;
use values::error::{Error, Result};
use values::pg_type::{BOOL, BPCHAR};

use crate::analyzer::Analyzer;
use crate::errors::{Located, refuse, wrong_argument};
use crate::typed::Typed;

pub(crate) use choices::Choice;
pub(crate) use comparisons::has_document_order;
pub(crate) use conversions::plain_cast;
use patterns::Pattern;
pub(crate) use sql::ast::bare;

/// The levels of an expression between two checkpoints.
const CHECKPOINT_LEVELS: usize = 128;
/// The levels of a condition below its first checkpoint: more than the longest chain of AND has.
const CONDITION_LEVELS_MAX: usize = 600;

/// Joins conditions by AND or OR, in pairs, so that many are no deep expression.
pub(crate) fn balanced(mut terms: Vec<Expr>, join: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    while terms.len() > 1 {
        let mut left = terms.into_iter();
        let pair = || {
            let first = left.next()?;
            Some(match left.next() {
                Some(second) => join(first, second),
                None => first,
            })
        };
        terms = std::iter::from_fn(pair).collect();
    }
    terms.pop()
}

pub(crate) fn negated_if(negated: bool, condition: Expr) -> Typed {
    Typed::boolean(if negated { Expr::Not(Box::new(condition)) } else { condition })
}

/// Returns whether an expression only casts or chooses values. What is computed of a `varchar(3)` may be longer.
fn keeps_modifier(tree: &ast::Expr) -> bool {
    use ast::Expr::{Array, Case, Cast, Collate, Function, Identifier, Subquery, TypedString};
    const CHOICES: [&str; 5] = ["array", "coalesce", "greatest", "least", "nullif"];
    match tree {
        Identifier(_)
        | ast::Expr::CompoundIdentifier(_)
        | ast::Expr::CompoundFieldAccess { .. } => true,
        Array(_) | Cast { .. } | Collate { .. } | Subquery(_) | TypedString(_) => true,
        Case { else_result, .. } => else_result.is_some(),
        Function(call) => CHOICES.contains(&call.name.to_string().to_lowercase().as_str()),
        _ => false,
    }
}

/// Gives a value of this height the checkpoints that are due.
fn at_height(mut value: Typed, height: usize) -> Typed {
    // A physical cast asks its operand twice for its nullability, and only a call remembers the answer.
    let is_replaced = is_replaced_call(&value.expr);
    let operands = match &mut value.expr {
        Expr::Cast(cast) => std::slice::from_mut(&mut *cast.expr),
        Expr::ScalarFunction(call) if is_replaced => &mut call.args[..],
        _ => &mut [],
    };
    for operand in operands {
        let is_lasting_call =
            matches!(operand, Expr::ScalarFunction(_)) && !is_replaced_call(operand);
        // `coalesce` copies its operands, calls too, so there must be a place to stop.
        if (is_replaced || !is_lasting_call) && levels(operand) >= LEVELS_MAX {
            *operand = checkpoint::around(std::mem::take(operand));
        }
    }
    // Rules and scans must see the terms of a condition.
    let is_opaque = value.ty.form != DataType::Boolean || height > CONDITION_LEVELS_MAX;
    if height.is_multiple_of(CHECKPOINT_LEVELS) && is_opaque && !value.is_constant() {
        value.expr = checkpoint::around(value.expr);
    }
    value
}

impl Analyzer<'_> {
    #[recursive::recursive]
    pub(crate) fn expr(&mut self, tree: &ast::Expr) -> Result<Typed> {
        self.count_nodes(1)?;
        match split_mark(tree) {
            (Some(Mark::Old), stored) => {
                let upgraded = self.upgraded_expression(stored);
                self.stored_value(&upgraded)
            }
            (Some(_), stored) => self.stored_value(stored),
            _ if self.upgrade.is_some() => self.noting(tree, |own| own.with_checkpoints(tree)),
            _ if self.survey.is_some() && self.is_in_own_text() => {
                Ok(self.surveyed(tree, |own| own.with_checkpoints(tree)))
            }
            _ => self.with_checkpoints(tree).at(tree),
        }
    }

    /// Analyzes an expression, and counts its levels from the leaves, so that equal texts get equal checkpoints.
    fn with_checkpoints(&mut self, tree: &ast::Expr) -> Result<Typed> {
        if matches!(tree, ast::Expr::Nested(_)) {
            return self.among_repeating(tree);
        }
        let of_siblings = std::mem::take(&mut self.height);
        let value = self.among_repeating(tree);
        let height = self.height + 1;
        self.height = of_siblings.max(height);
        let mut value = at_height(value?, height);
        if value.ty.modifier != TypeModifier::None && !keeps_modifier(tree) {
            value.ty.modifier = TypeModifier::None;
        }
        value.ty.domain.take_if(|_| !domains::keeps_domain(tree));
        Ok(value)
    }

    /// Analyzes an expression of a table. Rows and indexes hold a `char` without its blanks.
    fn stored_value(&mut self, tree: &ast::Expr) -> Result<Typed> {
        let was_stored = std::mem::replace(&mut self.context.is_stored, true);
        let value = self.without_padding(tree);
        self.context.is_stored = was_stored;
        value
    }

    fn without_padding(&mut self, tree: &ast::Expr) -> Result<Typed> {
        let value = self.expr(tree)?;
        if value.ty.base != BPCHAR {
            return Ok(value);
        }
        let text = read_type(if value.ty.is_array() { "text[]" } else { "text" })?;
        let mut trimmed = self.written_cast(&ast::CastKind::Cast, tree, &text)?;
        // The writer pads the elements again, if it assigns the whole array to a string.
        if value.ty.is_array() && value.ty.modifier != TypeModifier::None {
            (trimmed.ty.base, trimmed.ty.modifier) = (BPCHAR, value.ty.modifier);
        }
        Ok(trimmed)
    }

    pub(crate) fn exprs<'t>(
        &mut self,
        trees: impl IntoIterator<Item = &'t ast::Expr>,
    ) -> Result<Vec<Typed>> {
        trees.into_iter().map(|tree| self.expr(tree)).collect()
    }

    /// Analyzes an argument of a construct that must be a boolean.
    pub(crate) fn condition(&mut self, tree: &ast::Expr, construct: &str) -> Result<Expr> {
        let value = self.expr(tree)?;
        self.truth(value, construct).at(tree)
    }

    pub(crate) fn truth(&mut self, value: Typed, construct: &str) -> Result<Expr> {
        // Unlike in PostgreSQL, a number or a text may be the condition of WHEN and FILTER.
        let is_lenient = matches!(construct, "CASE/WHEN" | "FILTER")
            && (value.ty.form.is_numeric() || value.ty.form.is_string());
        if value.ty.form != DataType::Boolean && !value.ty.is_unknown() && !is_lenient {
            return Err(wrong_argument(construct, "boolean", &value.ty));
        }
        Ok(self.convert(value, &self.usual(BOOL))?.expr)
    }

    fn test(
        &mut self,
        tree: &ast::Expr,
        construct: &str,
        make: fn(Box<Expr>) -> Expr,
    ) -> Result<Typed> {
        Ok(Typed::boolean(make(Box::new(self.condition(tree, construct)?))))
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of expression")]
    #[deny(clippy::wildcard_enum_match_arm)]
    fn dispatch(&mut self, tree: &ast::Expr) -> Result<Typed> {
        use ast::BinaryOperator::{Eq, NotEq};
        match tree {
            ast::Expr::Nested(inner) => self.expr(inner),
            ast::Expr::Identifier(name) => self.column(std::slice::from_ref(name)),
            ast::Expr::CompoundIdentifier(names) => self.column(names),
            ast::Expr::Prefixed { prefix, value } if prefix.value == WITH_PART => {
                self.with_part(value)
            }
            ast::Expr::Prefixed { prefix, value } if prefix.value == ASSIGNED_ROW => {
                self.assigned_row(value)
            }
            ast::Expr::QualifiedWildcard(name, _token) => self.whole_row_named(name),
            ast::Expr::CompoundFieldAccess { root, access_chain } => {
                self.access(root, access_chain)
            }
            ast::Expr::Value(value) => self.literal(value),
            ast::Expr::Interval(interval) => self.interval(interval),
            ast::Expr::TypedString(ast::TypedString { data_type, value, uses_odbc_syntax: _ }) => {
                let text = self.literal(value)?;
                self.typed_string(text, data_type)
            }
            ast::Expr::Cast { kind, expr, data_type, array, format } => {
                refuse(&[(format.is_some(), "CAST with FORMAT")])?;
                let array_type = array.then(|| sql::ast::array_type(data_type.clone()));
                self.written_cast(kind, expr, array_type.as_ref().unwrap_or(data_type))
            }
            ast::Expr::Collate { expr, collation } => self.collate(expr, collation),
            ast::Expr::UnaryOp { op, expr } => self.unary(op, expr),
            ast::Expr::BinaryOp { left, op, right } => self.binary(left, op, right),
            ast::Expr::IsTrue(operand) => self.test(operand, "IS TRUE", Expr::IsTrue),
            ast::Expr::IsNotTrue(operand) => self.test(operand, "IS NOT TRUE", Expr::IsNotTrue),
            ast::Expr::IsFalse(operand) => self.test(operand, "IS FALSE", Expr::IsFalse),
            ast::Expr::IsNotFalse(operand) => self.test(operand, "IS NOT FALSE", Expr::IsNotFalse),
            ast::Expr::IsUnknown(operand) => self.test(operand, "IS UNKNOWN", Expr::IsUnknown),
            ast::Expr::IsNotUnknown(operand) => {
                self.test(operand, "IS NOT UNKNOWN", Expr::IsNotUnknown)
            }
            ast::Expr::IsNull(operand) => self.null_test(operand, Expr::IsNull),
            ast::Expr::IsNotNull(operand) => self.null_test(operand, Expr::IsNotNull),
            ast::Expr::IsDistinctFrom(left, right) => self.distinct(left, right, false),
            ast::Expr::IsNotDistinctFrom(left, right) => self.distinct(left, right, true),
            ast::Expr::Between { expr, negated, low, high } => {
                self.between(expr, *negated, low, high)
            }
            ast::Expr::InList { expr, list, negated } => self.in_list(expr, list, *negated),
            ast::Expr::InSubquery { expr, subquery, negated } => self.compare_with_rows(
                expr,
                if *negated { &NotEq } else { &Eq },
                *negated,
                subquery,
            ),
            ast::Expr::AnyOp { left, compare_op, right, is_some: _ } => {
                self.quantified(left, compare_op, false, right)
            }
            ast::Expr::AllOp { left, compare_op, right } => {
                self.quantified(left, compare_op, true, right)
            }
            ast::Expr::Like { negated, any, expr, pattern, escape_char } => self.written_pattern(
                Pattern::Like,
                (*negated, *any),
                [expr, pattern],
                escape_char.as_ref(),
            ),
            ast::Expr::ILike { negated, any, expr, pattern, escape_char } => self.written_pattern(
                Pattern::ILike,
                (*negated, *any),
                [expr, pattern],
                escape_char.as_ref(),
            ),
            ast::Expr::SimilarTo { negated, expr, pattern, escape_char } => self.written_pattern(
                Pattern::Similar,
                (*negated, false),
                [expr, pattern],
                escape_char.as_ref(),
            ),
            ast::Expr::Case { case_token: _, end_token: _, operand, conditions, else_result } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            ast::Expr::Exists { subquery, negated } => self.exists(subquery, *negated),
            ast::Expr::Subquery(query) => self.scalar_subquery(query),
            ast::Expr::Tuple(fields) => {
                let fields = self.exprs(fields)?;
                self.row(fields)
            }
            ast::Expr::Array(ast::Array { elem, named: _ }) => {
                let elements = self.exprs(elem)?;
                self.array(elements).and_then(|array| self.stacked(array))
            }
            ast::Expr::Function(call) => self.written_call(call),
            ast::Expr::AtTimeZone { timestamp, time_zone } => {
                self.spelled("timezone", [&**time_zone, timestamp])
            }
            ast::Expr::Position { expr, r#in } => self.written_position([r#in, expr]),
            ast::Expr::Extract { field, syntax: _, expr } => self.extract(field, expr),
            ast::Expr::Ceil { expr, field } => self.rounded("ceil", expr, field),
            ast::Expr::Floor { expr, field } => self.rounded("floor", expr, field),
            ast::Expr::Substring { expr, substring_from, substring_for, special: _, shorthand } => {
                self.substring(
                    expr,
                    substring_from.as_deref(),
                    substring_for.as_deref(),
                    *shorthand,
                )
            }
            ast::Expr::Trim { trim_where, trim_what, expr, trim_characters } => self.trim(
                expr,
                trim_where.as_ref(),
                trim_what.as_deref(),
                trim_characters.as_deref(),
            ),
            ast::Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => self.spelled(
                "overlay",
                [expr, overlay_what, overlay_from]
                    .into_iter()
                    .chain(overlay_for)
                    .map(AsRef::as_ref),
            ),
            ast::Expr::GroupingSets(_) | ast::Expr::Cube(_) | ast::Expr::Rollup(_) => {
                Err(Error::syntax("grouping sets stand only in GROUP BY"))
            }
            ast::Expr::Wildcard(_) => Err(Error::syntax("syntax error at or near \"*\"")),
            ast::Expr::IsNormalized { expr, form, negated } => {
                let form = form.as_ref().map_or_else(|| "NFC".to_owned(), ToString::to_string);
                let both = vec![self.expr(expr)?, Typed::quoted(&form)];
                Ok(negated_if(*negated, self.function("is_normalized", both)?.expr))
            }
            ast::Expr::Convert { .. } => Err(Error::unsupported("CONVERT").hint("use CAST")),
            ast::Expr::RLike { .. } => Err(Error::unsupported("RLIKE").hint("use the operator ~")),
            ast::Expr::JsonAccess { .. }
            | ast::Expr::InUnnest { .. }
            | ast::Expr::Prefixed { .. }
            | ast::Expr::Struct { .. }
            | ast::Expr::Named { .. }
            | ast::Expr::MatchAgainst { .. }
            | ast::Expr::Dictionary(_)
            | ast::Expr::Map(_)
            | ast::Expr::OuterJoin(_)
            | ast::Expr::Prior(_)
            | ast::Expr::Lambda(_)
            | ast::Expr::MemberOf(_) => {
                Err(Error::unsupported("this syntax of another SQL dialect"))
            }
        }
    }
}
