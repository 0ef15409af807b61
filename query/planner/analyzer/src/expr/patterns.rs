//! LIKE, SIMILAR TO and regular expressions.

use datafusion::logical_expr::binary::{like_coercion, regex_coercion};
use datafusion::logical_expr::{Expr, Like, Operator, binary_expr};
use datafusion::sql::sqlparser::ast;
use expressions::functions::pattern_arrays::MATCHES_ANY;
use expressions::functions::texts::{LIKE_OF, REGEX_OF, REGEX_OF_SIMILAR};
use values::error::{Error, Result};
use values::pg_type as pg;
use values::regex::{STRICT, of_like, of_similar, translated};

use super::{negated_if, plain_cast};
use crate::analyzer::Analyzer;
use crate::errors::{Located, no_operator};
use crate::typed::Typed;

/// The escape that Arrow's LIKE knows.
const BACKSLASH: &str = "\\";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pattern {
    Like,
    ILike,
    Similar,
    Regex,
    IRegex,
}

/// An operator: its symbol, its kind of pattern, and whether it is negated.
type Matching = (&'static str, Pattern, bool);

const OPERATORS: [Matching; 8] = [
    ("~~", Pattern::Like, false),
    ("!~~", Pattern::Like, true),
    ("~~*", Pattern::ILike, false),
    ("!~~*", Pattern::ILike, true),
    ("~", Pattern::Regex, false),
    ("!~", Pattern::Regex, true),
    ("~*", Pattern::IRegex, false),
    ("!~*", Pattern::IRegex, true),
];

pub(super) fn pattern_operator(symbol: &str) -> Option<Matching> {
    OPERATORS.into_iter().find(|(known, ..)| *known == symbol)
}

/// Returns the operator that ignores case, if the value is a `citext`.
fn for_value(operator: Matching, value: &Typed) -> Matching {
    let folding = value.ty.is(pg::CITEXT).then(|| pattern_operator(&format!("{}*", operator.0)));
    folding.flatten().unwrap_or(operator)
}

impl Analyzer<'_> {
    pub(super) fn written_pattern(
        &mut self,
        kind: Pattern,
        (negated, is_any): (bool, bool),
        [tree, pattern]: [&ast::Expr; 2],
        escape: Option<&ast::ValueWithSpan>,
    ) -> Result<Typed> {
        let plain = if kind == Pattern::Similar { Pattern::Regex } else { kind };
        let operator = OPERATORS.into_iter().find(|one| (one.1, one.2) == (plain, negated));
        let operator = operator.ok_or_else(|| Error::internal("a pattern has an operator"))?;
        if is_any && escape.is_none() {
            return self.quantified(
                tree,
                &ast::BinaryOperator::Custom(operator.0.to_owned()),
                false,
                pattern,
            );
        }
        if escape.is_some_and(|escape| escape.value == ast::Value::Null) {
            let value = self.expr(tree)?;
            self.expr(pattern)?;
            return self.matches_as_written(value, operator, Typed::null());
        }
        let escape = escape.map_or(Some(BACKSLASH.to_owned()), |escape| {
            escape.value.clone().into_string().filter(|_| !is_any)
        });
        let escape = escape.ok_or_else(|| {
            Error::unsupported("this ESCAPE").hint("write one character in quotes")
        })?;
        of_like("", &escape)?;
        let (mut value, mut pattern) = (self.expr(tree)?, self.expr(pattern)?);
        if kind == Pattern::Like && value.ty.is(pg::BYTEA) && pattern.ty.is(pg::BYTEA) {
            value = self.implementation("__bytes_as_letters", vec![value])?;
            pattern = self.implementation("__bytes_as_letters", vec![pattern])?;
        }
        let pattern = match (kind, pattern.text()) {
            (Pattern::Similar, Some(text)) if escape.chars().count() <= 1 => {
                Typed::quoted(&of_similar(text, escape.chars().next()))
            }
            (Pattern::Similar, _) => {
                self.implementation(REGEX_OF_SIMILAR, vec![pattern, Typed::literal(escape)])?
            }
            _ if escape == BACKSLASH => pattern,
            (_, Some(text)) => Typed::quoted(&of_like(text, &escape)?),
            (_, None) => self.implementation(LIKE_OF, vec![pattern, Typed::literal(escape)])?,
        };
        let operator = for_value(operator, &value);
        self.matches_as_written(value, operator, pattern).after(tree)
    }

    /// Marks a regular expression as one with PostgreSQL's meaning.
    pub(crate) fn strict_pattern(&mut self, pattern: Typed) -> Result<Typed> {
        if !pattern.ty.form.is_string() {
            return Ok(pattern);
        }
        match pattern.text() {
            Some(text) => Ok(Typed::literal(format!("{STRICT}{text}"))),
            None => self.operator(Typed::literal(STRICT), "||", pattern),
        }
    }

    /// Matches a pattern as PostgreSQL writes it.
    pub(super) fn matches(
        &mut self,
        value: Typed,
        operator: Matching,
        mut pattern: Typed,
    ) -> Result<Typed> {
        let operator = for_value(operator, &value);
        if matches!(operator.1, Pattern::Regex | Pattern::IRegex) {
            self.need_value(&pattern);
            pattern = self.strict_pattern(pattern)?;
            pattern = match pattern.text().and_then(|text| translated(text, "").ok()) {
                Some(text) => Typed::quoted(&text),
                // Arrow has neither back references nor look-around.
                None if value.ty.form.is_string()
                    && (pattern.text().is_some() || pattern.expr.any_column_refs()) =>
                {
                    let flags =
                        Typed::literal(if operator.1 == Pattern::IRegex { "i" } else { "" });
                    let value = self.padded(value)?;
                    let arguments = vec![
                        self.text_of(Typed::of_form(value.expr, value.ty.form))?,
                        pattern,
                        flags,
                    ];
                    return Ok(negated_if(
                        operator.2,
                        self.implementation("regexp_like", arguments)?.expr,
                    ));
                }
                None => self.implementation(REGEX_OF, vec![pattern])?,
            };
        }
        self.matches_as_written(value, operator, pattern)
    }

    /// Matches ANY or ALL of the patterns in a computed array.
    pub(super) fn matches_array(
        &mut self,
        [value, array]: [Typed; 2],
        operator: Matching,
        is_all: bool,
    ) -> Result<Typed> {
        let (symbol, _, negated) = for_value(operator, &value);
        if !value.ty.form.is_string() || !array.ty.element().form.is_string() {
            return Err(no_operator(Some(&value.ty), symbol, &array.ty.element()));
        }
        let arguments = vec![
            self.padded(value)?,
            self.convert(array, &self.usual(pg::TEXT_ARRAY))?,
            Typed::literal(symbol.trim_start_matches('!')),
            Typed::literal(negated == is_all),
        ];
        Ok(negated_if(is_all, self.implementation(MATCHES_ANY, arguments)?.expr))
    }

    /// Matches a pattern as Arrow reads it.
    fn matches_as_written(
        &mut self,
        value: Typed,
        (symbol, kind, negated): Matching,
        pattern: Typed,
    ) -> Result<Typed> {
        // Blanks cannot matter to such a pattern, and an index needs the plain column.
        let is_prefix = kind == Pattern::Like
            && pattern
                .text()
                .is_some_and(|text| text.ends_with('%') && !text.contains([' ', '_', '\\']));
        let value = if is_prefix { value } else { self.padded(value)? };
        let pattern = if self.has_blanks(&pattern.ty) { self.text_of(pattern)? } else { pattern };
        let is_of_bytes = kind == Pattern::Like
            && value.ty.oid() == pg::BYTEA
            && (pattern.ty.oid() == pg::BYTEA || pattern.ty.is_unknown());
        let mut text = |value: Typed| match value.ty.is_unknown() {
            _ if is_of_bytes => self.expand("__bytes_as_letters($1::bytea)", vec![value]),
            true => self.text_of(value),
            false => Ok(value),
        };
        let types = [value.ty.clone(), pattern.ty.clone()];
        let (value, pattern) = (text(value)?, text(pattern)?);
        let is_like = matches!(kind, Pattern::Like | Pattern::ILike);
        let pattern = match pattern.text().filter(|text| !is_like && text.contains(r"\\")) {
            // The optimizer would write it as LIKE, where a backslash is an escape. It leaves a repetition alone.
            Some(text) => Typed::literal(format!("(?:{text})x?").as_str()),
            None => pattern,
        };
        let coercion = if is_like { like_coercion } else { regex_coercion };
        let form = coercion(&value.ty.form, &pattern.ty.form)
            .filter(|_| value.ty.base != pg::BYTEA && pattern.ty.base != pg::BYTEA)
            .ok_or_else(|| no_operator(Some(&types[0]), symbol, &types[1]))?;
        let (value, pattern) = (plain_cast(value, &form), plain_cast(pattern, &form));
        let op = match (kind, negated) {
            (Pattern::Like | Pattern::ILike, _) => {
                let like = Like::new(
                    negated,
                    Box::new(value),
                    Box::new(pattern),
                    None,
                    kind == Pattern::ILike,
                );
                return Ok(Typed::boolean(Expr::Like(like)));
            }
            (Pattern::Similar | Pattern::Regex, false) => Operator::RegexMatch,
            (Pattern::Similar | Pattern::Regex, true) => Operator::RegexNotMatch,
            (Pattern::IRegex, false) => Operator::RegexIMatch,
            (Pattern::IRegex, true) => Operator::RegexNotIMatch,
        };
        Ok(Typed::boolean(binary_expr(value, op, pattern)))
    }
}
