//! The dialect texts are read in: the parser's PostgreSQL, without what makes it slow or strange.

use std::any::TypeId;

use datafusion::sql::sqlparser::ast::{BinaryOperator, DateTimeField, Expr, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect as Base, Precedence};
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::parser::group_by;
use crate::parser::spellings::keyword;

/// The dialect of every text.
pub(crate) const DIALECT: Postgres = Postgres;

/// A text with fewer tokens is always read to its end, as the server's own templates must be.
const UNSTOPPED_TOKENS: usize = 32;

/// PostgreSQL. Some things are said otherwise than the parser's own dialect does.
///
/// The name of a named argument is an identifier: where it may be any expression, each argument is read
/// twice, and nested calls take a time that doubles with every level. And literals of text on several lines
/// are one literal.
#[derive(Debug)]
pub struct Postgres;

/// The words that the parser takes for the unit of an interval.
const INTERVAL_UNITS: [Keyword; 28] = {
    use Keyword as K;
    [
        K::CENTURY,
        K::DAY,
        K::DAYS,
        K::DECADE,
        K::DOW,
        K::DOY,
        K::EPOCH,
        K::HOUR,
        K::HOURS,
        K::MICROSECOND,
        K::MICROSECONDS,
        K::MILLENIUM,
        K::MILLENNIUM,
        K::MILLISECOND,
        K::MILLISECONDS,
        K::MINUTE,
        K::MINUTES,
        K::MONTH,
        K::MONTHS,
        K::NANOSECOND,
        K::NANOSECONDS,
        K::QUARTER,
        K::SECOND,
        K::SECONDS,
        K::WEEK,
        K::WEEKS,
        K::YEAR,
        K::YEARS,
    ]
};

/// Answers as the parser's own dialect does.
macro_rules! as_base {
    ($($question:ident),+ $(,)?) => {
        $(fn $question(&self) -> bool {
            Base {}.$question()
        })+
    };
}

/// Reads `INTERVAL(2) '…'` as `INTERVAL '…' SECOND(2)`. The parser would drop the precision.
fn interval_with_precision(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.advance_token();
    let precision = parser.parse_optional_precision()?;
    let mut literal = parser.parse_interval()?;
    if let Expr::Interval(interval) = &mut literal
        && interval.leading_field.is_none()
    {
        interval.leading_field = Some(DateTimeField::Second);
        interval.leading_precision = precision;
    }
    Ok(literal)
}

/// Reads `inet '10.0.0.1'` as a cast, if it comes next. The parser takes only keywords before a literal.
fn named_literal(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    let is_literal = [
        "cidr",
        "inet",
        "macaddr",
        "name",
        "citext",
        "hstore",
        "int4range",
        "int8range",
        "numrange",
        "daterange",
        "tsrange",
        "tstzrange",
        "int4multirange",
        "int8multirange",
        "nummultirange",
        "datemultirange",
        "tsmultirange",
        "tstzmultirange",
    ]
    .iter()
    .any(|name| word.value.eq_ignore_ascii_case(name))
        && matches!(parser.peek_nth_token_ref(1).token, Token::SingleQuotedString(_));
    is_literal.then(|| {
        let data_type = parser.parse_data_type()?;
        Ok(crate::ast::cast_to(Expr::Value(parser.parse_value()?), data_type))
    })
}

/// Returns whether the next word names a column, although the parser would begin an expression of its own with it.
fn is_at_column(parser: &Parser<'_>) -> bool {
    use Keyword as K;
    let token = |at: usize| &parser.peek_nth_token_ref(at).token;
    let keyword =
        |at: usize| if let Token::Word(word) = token(at) { word.keyword } else { K::NoKeyword };
    let is_unit = |at: usize| INTERVAL_UNITS.contains(&keyword(at));
    match (keyword(0), token(1)) {
        (K::EXISTS | K::TRIM, next) => *next != Token::LParen,
        // `INTERVAL -1 DAY` is a literal, and `interval - 1` a difference.
        (K::INTERVAL, Token::Minus | Token::Plus) => !is_unit(3) && !is_at_signed_string(parser),
        (K::INTERVAL, Token::Word(_)) if is_unit(1) => false,
        // `INTERVAL n DAY` is refused later, with a remedy.
        (K::INTERVAL, Token::Word(next)) => next.keyword != K::NoKeyword || !is_unit(2),
        (K::INTERVAL, next) => {
            matches!(next, Token::LBracket | Token::Mul | Token::Period)
                || prefix_operator(next).is_some()
        }
        _ => false,
    }
}

/// Returns whether the next tokens are spaced as in the literal `INTERVAL -'1 day'`, which stored
/// views have too. Only the spacing tells it from the difference `interval - '1 day'`.
fn is_at_signed_string(parser: &Parser<'_>) -> bool {
    let [word, sign, operand] = [0, 1, 2].map(|at| parser.peek_nth_token_ref(at));
    matches!(operand.token, Token::SingleQuotedString(_))
        && word.span.end != sign.span.start
        && sign.span.end == operand.span.start
}

/// Returns whether a token after VARIADIC begins its array. Otherwise that word names a column.
fn begins_array(token: &Token) -> bool {
    match token {
        Token::Word(word) => matches!(
            word.keyword,
            Keyword::NoKeyword | Keyword::ARRAY | Keyword::CAST | Keyword::NULL | Keyword::PATH
        ),
        other => {
            matches!(other, Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::LParen)
        }
    }
}

/// Returns a prefix operator that binds more loosely than `+`: `@ a - b` is a distance.
fn prefix_operator(token: &Token) -> Option<UnaryOperator> {
    match token {
        Token::AtSign => Some(UnaryOperator::PGAbs),
        Token::PGSquareRoot => Some(UnaryOperator::PGSquareRoot),
        Token::PGCubeRoot => Some(UnaryOperator::PGCubeRoot),
        Token::Tilde => Some(UnaryOperator::BitwiseNot),
        _ => None,
    }
}

/// Returns whether the statement has to stop. The parser tries alternatives after an error, which can
/// take exponential time.
fn is_stopped(parser: &Parser<'_>) -> bool {
    parser.index() >= UNSTOPPED_TOKENS && values::token::check().is_err()
}

/// The parser would take `ISNULL` for an alias.
fn is_before_isnull(parser: &Parser<'_>) -> bool {
    let Token::Word(word) = &parser.peek_token_ref().token else { return false };
    word.quote_style.is_none() && word.value.eq_ignore_ascii_case("isnull")
}

/// Returns whether a word that begins a clause in other dialects is an alias, by what follows it.
fn is_plain_alias(word: Keyword, parser: &Parser<'_>) -> bool {
    use Keyword as K;
    const WORDS: [K; 11] = [
        K::CLUSTER,
        K::FORMAT,
        K::OPEN,
        K::OUTPUT,
        K::PARTITION,
        K::PIVOT,
        K::SAMPLE,
        K::SETTINGS,
        K::SORT,
        K::START,
        K::VIEW,
    ];
    // These may also follow an alias, as in `FROM t start QUALIFY …`.
    const FOLLOWERS: [K; 9] = [
        K::CONNECT,
        K::DISTRIBUTE,
        K::EXPLAIN,
        K::MATCH_CONDITION,
        K::MATCH_RECOGNIZE,
        K::MINUS,
        K::PREWHERE,
        K::QUALIFY,
        K::UNPIVOT,
    ];
    (WORDS.contains(&word) || (FOLLOWERS.contains(&word) && !is_at_operand(parser)))
        && match &parser.peek_token_ref().token {
            Token::Word(next) => {
                RESERVED_FOR_TABLE_ALIAS.contains(&next.keyword) && !WORDS.contains(&next.keyword)
            }
            Token::LParen => {
                word == K::SAMPLE && matches!(parser.peek_nth_token_ref(1).token, Token::Word(_))
            }
            next => matches!(next, Token::Comma | Token::RParen | Token::SemiColon | Token::EOF),
        }
}

/// Returns whether the next word begins an expression or a query, although the parser reserves it.
fn is_at_operand(parser: &Parser<'_>) -> bool {
    use Keyword as K;
    let [first, second] = [0, 1].map(|at| &parser.peek_nth_token_ref(at).token);
    match keyword(first) {
        K::LEFT | K::RIGHT => *second == Token::LParen,
        other => matches!(other, K::ANTI | K::ARRAY | K::GLOBAL | K::SELECT | K::SEMI),
    }
}

/// Returns whether `JOIN table MATCH_CONDITION (` comes next, which makes the word ASOF a join.
fn is_at_asof_join(parser: &Parser<'_>) -> bool {
    use Keyword as K;
    let mut tokens = (parser.index()..)
        .map(|at| &parser.token_at(at).token)
        .take_while(|token| !matches!(token, Token::EOF | Token::SemiColon))
        .filter(|token| !matches!(token, Token::Whitespace(_)))
        .peekable();
    if tokens.next().map(keyword) != Some(K::JOIN) {
        return false;
    }
    let mut depth = 0_usize;
    while let Some(token) = tokens.next() {
        match (token, keyword(token), depth) {
            (_, K::MATCH_CONDITION, 0) if tokens.peek() == Some(&&Token::LParen) => return true,
            (Token::RParen, _, 0) | (_, K::JOIN | K::ON | K::USING, 0) => return false,
            (Token::LParen, ..) => depth += 1,
            (Token::RParen, ..) => depth -= 1,
            _ => {}
        }
    }
    false
}

impl Dialect for Postgres {
    /// The parser asks some things of the type alone.
    fn dialect(&self) -> TypeId {
        Base {}.dialect()
    }

    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        false
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    fn supports_string_literal_concatenation_with_newline(&self) -> bool {
        true
    }

    /// So that the TOP which carries LATEST ON stands directly behind SELECT.
    fn supports_top_before_distinct(&self) -> bool {
        true
    }

    /// `trim(text, letters)`.
    fn supports_comma_separated_trim(&self) -> bool {
        true
    }

    /// `(VALUES …)` as a subquery, also after ANY and ALL, where the parenthesis has been read.
    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if let Some(tree) = named_literal(parser).or_else(|| group_by::distinct_key(parser)) {
            return Some(tree);
        }
        if is_at_column(parser) {
            return Some(parser.parse_identifier().map(Expr::Identifier));
        }
        let token = |at: usize| &parser.peek_nth_token_ref(at).token;
        if matches!(token(0), Token::Word(word) if word.keyword == Keyword::INTERVAL)
            && let [Token::LParen, Token::Number(..), Token::RParen, Token::SingleQuotedString(_)] =
                [1, 2, 3, 4].map(token)
        {
            return Some(interval_with_precision(parser));
        }
        if matches!(token(0), Token::Word(word) if word.keyword == Keyword::VARIADIC)
            && matches!(parser.get_current_token().token, Token::LParen | Token::Comma)
            && (begins_array(token(1))
                || matches!(
                    (token(1), token(2)),
                    (Token::Word(_), Token::RParen | Token::Period | Token::DoubleColon)
                ))
        {
            parser.advance_token();
            return Some(parser.parse_expr().map(|array| Expr::Prefixed {
                prefix: "VARIADIC".into(),
                value: Box::new(array),
            }));
        }
        if let Some(op) = prefix_operator(token(0)) {
            parser.advance_token();
            let operand = parser.parse_subexpr(self.prec_value(Precedence::PgOther));
            return Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }));
        }
        if is_stopped(parser) {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        let opens = *token(0) == Token::LParen;
        let at = usize::from(opens);
        let is_values = matches!(token(at), Token::Word(word) if word.keyword == Keyword::VALUES)
            && *token(at + 1) == Token::LParen;
        if !(is_values || is_at_set_operation(parser))
            || !(opens || parser.get_current_token().token == Token::LParen)
        {
            return None;
        }
        if !opens {
            return Some(parser.parse_query().map(Expr::Subquery));
        }
        parser.advance_token();
        Some(parser.parse_query().and_then(|query| {
            parser.expect_token(&Token::RParen)?;
            Ok(Expr::Subquery(query))
        }))
    }

    /// `x BETWEEN SYMMETRIC a AND b`, the bounds in either order. And `IS DISTINCT FROM`, which binds tighter than AND:
    /// the parser would take all that follows for its right side.
    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        expr: &Expr,
        _: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if is_before_isnull(parser) {
            parser.advance_token();
            return Some(Ok(Expr::IsNull(Box::new(expr.clone()))));
        }
        let is = |at: usize, keyword: Keyword| matches!(&parser.peek_nth_token_ref(at).token, Token::Word(word) if word.keyword == keyword);
        let not = usize::from(is(1, Keyword::NOT));
        if is(0, Keyword::IS) && is(not + 1, Keyword::DISTINCT) && is(not + 2, Keyword::FROM) {
            (0..not + 3).for_each(|_| parser.advance_token());
            let make = if not == 0 { Expr::IsDistinctFrom } else { Expr::IsNotDistinctFrom };
            let right = parser.parse_subexpr(self.prec_value(Precedence::Is));
            return Some(right.map(|right| make(Box::new(expr.clone()), Box::new(right))));
        }
        let negated = usize::from(is(0, Keyword::NOT));
        if !is(negated, Keyword::BETWEEN) || !is(negated + 1, Keyword::SYMMETRIC) {
            return None;
        }
        (0..negated + 2).for_each(|_| parser.advance_token());
        Some(parser.parse_between(expr.clone(), false).map(|between| {
            let Expr::Between { expr, low, high, .. } = &between else { return between };
            let turned = Expr::Between {
                expr: expr.clone(),
                negated: false,
                low: high.clone(),
                high: low.clone(),
            };
            let (left, right) = (Box::new(between.clone()), Box::new(turned));
            let either = Expr::BinaryOp { left, op: BinaryOperator::Or, right };
            let either = Expr::Nested(Box::new(either));
            match negated {
                0 => either,
                _ => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(either) },
            }
        }))
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        Base {}.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        Base {}.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        Base {}.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        Base {}.is_identifier_part(ch)
    }

    fn is_reserved_for_identifier(&self, kw: Keyword) -> bool {
        Base {}.is_reserved_for_identifier(kw)
    }

    fn is_table_alias(&self, word: &Keyword, parser: &mut Parser<'_>) -> bool {
        match word {
            // As in PostgreSQL. They begin a join only behind an alias, a condition, LEFT or RIGHT.
            Keyword::ANTI | Keyword::GLOBAL | Keyword::SEMI => true,
            Keyword::ASOF => !is_at_asof_join(parser),
            _ => is_plain_alias(*word, parser) || Base {}.is_table_alias(word, parser),
        }
    }

    fn is_column_alias(&self, word: &Keyword, parser: &mut Parser<'_>) -> bool {
        if *word == Keyword::FOR
            && parser.peek_one_of_keywords(&[Keyword::UPDATE, Keyword::SHARE]).is_some()
        {
            return false;
        }
        if *word == Keyword::ON && parser.peek_keyword(Keyword::CONFLICT) {
            return false;
        }
        is_plain_alias(*word, parser) || Base {}.is_column_alias(word, parser)
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        Base {}.is_custom_operator_part(ch)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        if is_stopped(parser) {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        if is_before_isnull(parser) {
            return Some(Ok(self.prec_value(Precedence::Is)));
        }
        Base {}.get_next_precedence(parser)
    }

    fn prec_value(&self, prec: Precedence) -> u8 {
        Base {}.prec_value(prec)
    }

    as_base!(
        supports_unicode_string_literal,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_create_index_with_clause,
        supports_explain_with_utility_options,
        supports_listen_notify,
        supports_factorial_operator,
        supports_bitwise_shift_operators,
        supports_comment_on,
        supports_load_extension,
        supports_named_fn_args_with_colon_operator,
        supports_empty_projections,
        supports_nested_comments,
        supports_string_escape_constant,
        supports_numeric_literal_underscores,
        supports_array_typedef_with_brackets,
        supports_geometric_types,
        supports_set_names,
        supports_alter_column_type_using,
        supports_notnull_operator,
        supports_interval_options,
        supports_insert_table_alias,
        supports_create_table_like_parenthesized,
        supports_select_wildcard_with_alias,
        supports_xml_expressions,
        supports_comment_optimizer_hint,
    );
}

/// Returns whether `((SELECT …) UNION` or the like comes next.
fn is_at_set_operation(parser: &Parser<'_>) -> bool {
    let is = |token: &Token, any: &[Keyword]| matches!(token, Token::Word(word) if any.contains(&word.keyword));
    let mut tokens = (parser.index()..)
        .map(|at| &parser.token_at(at).token)
        .take_while(|token| **token != Token::EOF)
        .filter(|token| !matches!(token, Token::Whitespace(_)))
        .peekable();
    let mut depth = std::iter::from_fn(|| tokens.next_if(|token| **token == Token::LParen)).count();
    if depth < 2 || !tokens.next().is_some_and(|token| is(token, &[Keyword::SELECT])) {
        return false;
    }
    while depth > 1
        && let Some(token) = tokens.next()
    {
        depth = depth + usize::from(*token == Token::LParen) - usize::from(*token == Token::RParen);
    }
    tokens
        .next()
        .is_some_and(|token| is(token, &[Keyword::UNION, Keyword::EXCEPT, Keyword::INTERSECT]))
}
