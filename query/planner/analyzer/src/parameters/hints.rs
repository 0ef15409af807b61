//! The types that released versions give parameters before the analysis, by casts and by syntax.
//!
//! A hint counts for all places of its parameter, also for earlier ones. With the hint of the call,
//! `$1 - interval '1 h' < time AND date_trunc('day', $1) < time` is valid, which PostgreSQL refuses.
//! That is why hints are read from the syntax tree, and not where the analysis reaches them.
//!
//! Invariant: the rules here only keep released descriptions and accepted statements. A new rule
//! belongs to `Analyzer::infer` or to one of its callers.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use expressions::functions::CHOOSING;
use sql::ast::{element_type, plain};
use sql::statement::Statement;
use sql::visit::{SyntaxNode, visit};
use values::export::{array_of, type_named};
use values::parameter::placeholder;
use values::pg_type as pg;
use values::types::short_name;
use values::wire_type::WireType;

use crate::typed::COUNTING;

/// The type that released versions give a parameter for one of its places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TypeHint {
    oid: Option<i32>,
    /// Whether PostgreSQL may infer another type, from a place whose type syntax does not show.
    pub is_guess: bool,
    /// Whether the parameter also stands in an earlier place.
    pub has_earlier_place: bool,
}

/// A parameter in arithmetic with an integer, outside of a select list. Clients are told `int4`, as by PostgreSQL, but it
/// is read in 64 bits: existing programs send times as in `$1 / 1000`.
const WIDE_INT4: i32 = -pg::INT4;

/// Arguments whose type PostgreSQL's functions leave no choice of: the function, with how many arguments (0 is any
/// number), the place of the argument, its type.
const ARGUMENTS: [(&str, usize, usize, i32); 32] = [
    ("to_char", 2, 1, pg::TEXT),
    ("to_timestamp", 1, 0, pg::FLOAT8),
    ("date_trunc", 0, 1, pg::TIMESTAMPTZ),
    ("date_bin", 3, 0, pg::INTERVAL),
    ("date_bin", 3, 1, pg::TIMESTAMPTZ),
    ("date_bin", 3, 2, pg::TIMESTAMPTZ),
    ("time_bucket", 0, 0, pg::INTERVAL),
    ("time_bucket", 0, 1, pg::TIMESTAMPTZ),
    ("left", 2, 1, pg::INT4),
    ("right", 2, 1, pg::INT4),
    ("repeat", 2, 1, pg::INT4),
    ("lpad", 0, 1, pg::INT4),
    ("rpad", 0, 1, pg::INT4),
    ("substr", 0, 1, pg::INT4),
    ("substr", 0, 2, pg::INT4),
    ("split_part", 3, 2, pg::INT4),
    ("round", 2, 1, pg::INT4),
    ("chr", 1, 0, pg::INT4),
    ("sqrt", 1, 0, pg::FLOAT8),
    ("exp", 1, 0, pg::FLOAT8),
    ("ln", 1, 0, pg::FLOAT8),
    ("sin", 1, 0, pg::FLOAT8),
    ("cos", 1, 0, pg::FLOAT8),
    ("abs", 1, 0, pg::FLOAT8),
    ("floor", 1, 0, pg::FLOAT8),
    ("ceil", 1, 0, pg::FLOAT8),
    ("power", 2, 0, pg::FLOAT8),
    ("power", 2, 1, pg::FLOAT8),
    ("pg_blocking_pids", 1, 0, pg::INT4),
    ("pg_cancel_backend", 1, 0, pg::INT4),
    ("pg_terminate_backend", 0, 0, pg::INT4),
    ("pg_terminate_backend", 2, 1, pg::INT8),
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

impl TypeHint {
    /// Returns the OID that clients are told for a parameter here, which is read as `form`.
    pub fn described_oid(self, form: &DataType) -> Option<i32> {
        let oid = self.oid?.abs();
        let ty = WireType::built_in(oid)?;
        let is_hidden_by_form = WireType::of_form(&ty.declared_form()?).oid != oid
            || ty.element().oid == pg::NUMERIC
            || (oid == pg::INT4 && !self.is_guess && *form == DataType::Int64);
        Some(if is_hidden_by_form { oid } else { WireType::of_form(form).oid })
    }

    /// Returns what a parameter of the type is read as.
    pub fn form(self) -> Option<DataType> {
        match self.oid? {
            WIDE_INT4 => Some(DataType::Int64),
            oid => WireType::built_in(oid)?.declared_form(),
        }
    }
}

/// Finds out where each parameter of a statement stands: what it is cast to, which argument of a function it is,
/// whether it counts rows. The first place that tells something is the one that counts, as in PostgreSQL.
pub fn type_hints(node: &impl SyntaxNode, is_postgres_mode: bool) -> Vec<TypeHint> {
    let mut found = HintCollector { types: BTreeMap::new(), is_postgres_mode };
    let walked = visit(node, &mut found);
    debug_assert!(walked.is_continue());
    let count = found.types.keys().next_back().copied().unwrap_or(0);
    (1..=count).map(|number| found.types.get(&number).copied().unwrap_or_default()).collect()
}

/// Does [`type_hints`] for a statement. Only queries, cursors and writes have any.
pub fn statement_hints(statement: &Statement, is_postgres_mode: bool) -> Vec<TypeHint> {
    match statement {
        Statement::Query(query) => query_hints(query, is_postgres_mode),
        Statement::Compound(query) => type_hints(query.as_ref(), is_postgres_mode),
        Statement::Insert(insert) => type_hints(insert.as_ref(), is_postgres_mode),
        Statement::Update(update) => type_hints(update.as_ref(), is_postgres_mode),
        Statement::Delete(delete) => type_hints(delete.as_ref(), is_postgres_mode),
        Statement::Declare(_, _, query, _) => statement_hints(query, is_postgres_mode),
        _ => Vec::new(),
    }
}

/// Does [`type_hints`] for a query. EXPLAIN has none.
pub fn query_hints(query: &DfStatement, is_postgres_mode: bool) -> Vec<TypeHint> {
    match query {
        DfStatement::Statement(statement) => type_hints(statement.as_ref(), is_postgres_mode),
        _ => Vec::new(),
    }
}

struct HintCollector {
    types: BTreeMap<usize, TypeHint>,
    is_postgres_mode: bool,
}

impl HintCollector {
    /// Notes a guess. One for a string stands, because the analyzer would let a later place decide.
    fn note(&mut self, expression: Option<&ast::Expr>, oid: Option<i32>) {
        let is_guess = oid.is_some_and(|oid| oid != pg::TEXT);
        self.add(expression, TypeHint { oid, is_guess, ..TypeHint::default() });
    }

    /// Notes the type of a cast or of LIMIT.
    fn note_written(&mut self, expression: Option<&ast::Expr>, oid: Option<i32>) {
        self.add(expression, TypeHint { oid, ..TypeHint::default() });
    }

    fn add(&mut self, expression: Option<&ast::Expr>, mut hint: TypeHint) {
        let number = match expression {
            Some(ast::Expr::Nested(inner)) => return self.add(Some(inner), hint),
            Some(ast::Expr::Value(value)) => match &value.value {
                ast::Value::Placeholder(name) => placeholder(name),
                _ => None,
            },
            _ => None,
        };
        if let Some(number) = number {
            hint.has_earlier_place = self.types.contains_key(&number);
            // An earlier place may keep the fraction or the time of day that these types lack.
            let is_coarse = matches!(hint.oid, Some(pg::INT2 | pg::INT4 | pg::INT8 | pg::DATE));
            hint.is_guess |= hint.has_earlier_place && is_coarse;
            let known = self.types.entry(number).or_default();
            if known.oid.is_none() {
                *known = hint;
            }
        }
    }

    /// Notes a parameter in arithmetic with an integer, unless an earlier place may have given it a type.
    fn arithmetic(&mut self, expr: &ast::Expr, type_oid: i32) {
        use ast::BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
        let ast::Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } =
            expr
        else {
            return;
        };
        for (operand, other) in [(left, right), (right, left)] {
            if let ast::Expr::Value(value) = operand.as_ref()
                && let ast::Value::Placeholder(name) = &value.value
                && let Some(number) = placeholder(name)
                && is_int4(other)
            {
                self.types
                    .entry(number)
                    .or_insert(TypeHint { oid: Some(type_oid), ..TypeHint::default() });
            }
        }
    }

    fn arguments(&mut self, function: &ast::Function) {
        let ast::FunctionArguments::List(list) = &function.args else { return };
        self.call(&function.name, &list.args);
    }

    fn call(&mut self, name: &ast::ObjectName, args: &[ast::FunctionArg]) {
        let name = name.to_string().to_lowercase();
        let values = || args.iter().filter_map(plain);
        if (CHOOSING.contains(&name.as_str()) || name == "generate_series")
            && values().any(is_int4)
            && values().all(|value| is_int4(value) || is_untyped(value))
        {
            values().for_each(|value| self.note(Some(value), Some(pg::INT4)));
        }
        if name == "generate_series" && values().any(is_of_time) {
            let types = [pg::TIMESTAMPTZ, pg::TIMESTAMPTZ, pg::INTERVAL];
            values().zip(types).for_each(|(value, of)| self.note(Some(value), Some(of)));
        }
        if name.starts_with("pg_advisory_") || name.starts_with("pg_try_advisory_") {
            let of_key = if args.len() == 1 { pg::INT8 } else { pg::INT4 };
            values().for_each(|value| self.note(Some(value), Some(of_key)));
        }
        // Released versions let a later cast decide.
        if self.is_postgres_mode && OF_TEXT.contains(&name.as_str()) {
            self.note(values().next(), Some(pg::TEXT));
        }
        // It also takes integers, so the analyzer decides. Released versions always ask for an interval.
        if name == "time_bucket" && self.is_postgres_mode {
            return;
        }
        let of_name = ARGUMENTS.iter().filter(|(of, ..)| *of == name);
        for (_, count, at, type_oid) in of_name {
            if let Some(ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr))) = args.get(*at)
                && (*count == 0 || *count == args.len())
            {
                self.note(Some(expr), Some(*type_oid));
            }
        }
    }
}

impl ast::Visitor for HintCollector {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        if let Some(ast::LimitClause::LimitOffset { limit, offset, limit_by: _ }) =
            &query.limit_clause
        {
            self.note_written(limit.as_ref(), Some(pg::INT8));
            self.note_written(offset.as_ref().map(|offset| &offset.value), Some(pg::INT8));
        }
        self.note_written(
            query.fetch.as_ref().and_then(|fetch| fetch.quantity.as_ref()),
            Some(pg::INT8),
        );
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let ast::SelectItem::UnnamedExpr(expr)
            | ast::SelectItem::ExprWithAlias { expr, alias: _ } = item
            {
                self.arithmetic(expr, pg::INT4);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table {
            name,
            args: Some(args),
            alias: _,
            with_hints: _,
            version: _,
            with_ordinality: _,
            partitions: _,
            json_path: _,
            sample: _,
            index_hints: _,
        } = factor
        {
            self.call(name, &args.args);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        match expr {
            ast::Expr::Cast { expr, data_type, array: false, kind: _, format: _ } => {
                self.note_written(Some(expr), type_oid(data_type))
            }
            ast::Expr::Function(function) => self.arguments(function),
            ast::Expr::Like { expr, pattern, negated: _, any: _, escape_char: _ }
            | ast::Expr::BinaryOp {
                left: expr,
                op: ast::BinaryOperator::PGRegexMatch,
                right: pattern,
            } if self.is_postgres_mode && is_untyped(expr) && is_untyped(pattern) => {
                self.note(Some(expr), Some(pg::TEXT));
            }
            // Of two sides that are not known, or one and a literal, a text is made.
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::StringConcat, right }
                if is_untyped(left) && is_untyped(right) =>
            {
                self.note(Some(left), Some(pg::TEXT));
                self.note(Some(right), Some(pg::TEXT));
            }
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::Multiply, right }
                if is_interval(left) || is_interval(right) =>
            {
                self.note(Some(left), Some(pg::FLOAT8));
                self.note(Some(right), Some(pg::FLOAT8));
            }
            ast::Expr::Case {
                operand: None,
                conditions,
                else_result: _,
                case_token: _,
                end_token: _,
            } => {
                conditions.iter().for_each(|when| self.note(Some(&when.condition), Some(pg::BOOL)));
            }
            ast::Expr::BinaryOp { .. } => self.arithmetic(expr, WIDE_INT4),
            other => self.note(Some(other), None),
        }
        ControlFlow::Continue(())
    }
}

/// Returns whether PostgreSQL computes an expression in 32 bits, as far as its text tells.
fn is_int4(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Value(value) => {
            matches!(&value.value, ast::Value::Number(digits, _) if digits.parse::<i32>().is_ok())
        }
        ast::Expr::Nested(inner)
        | ast::Expr::UnaryOp {
            op: ast::UnaryOperator::Minus | ast::UnaryOperator::Plus,
            expr: inner,
        } => is_int4(inner),
        ast::Expr::BinaryOp { left, op, right } => {
            use ast::BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
            matches!(op, Plus | Minus | Multiply | Divide | Modulo)
                && is_int4(left)
                && is_int4(right)
        }
        ast::Expr::Cast { data_type, expr: _, kind: _, array: _, format: _ } => {
            matches!(
                data_type,
                ast::DataType::Int(_) | ast::DataType::Integer(_) | ast::DataType::Int4(_)
            )
        }
        ast::Expr::Position { .. } => true,
        ast::Expr::Function(function) => {
            let name = function.name.to_string().to_lowercase();
            function.over.is_none() && COUNTING.contains(&name.as_str())
        }
        _ => false,
    }
}

fn is_interval(expr: &ast::Expr) -> bool {
    matches!(
        expr,
        ast::Expr::Interval(_)
            | ast::Expr::Cast {
                data_type: ast::DataType::Interval { .. },
                expr: _,
                kind: _,
                array: _,
                format: _
            }
    )
}

/// Returns whether an expression is written as an interval or a timestamp.
fn is_of_time(expr: &ast::Expr) -> bool {
    use ast::DataType::{Interval, Timestamp};
    matches!(
        expr,
        ast::Expr::Interval(_)
            | ast::Expr::Cast {
                data_type: Interval { .. } | Timestamp(..),
                expr: _,
                kind: _,
                array: _,
                format: _
            }
    )
}

/// Returns whether an expression gets its type from where it stands: a parameter or a text.
fn is_untyped(expr: &ast::Expr) -> bool {
    use ast::Value::{Placeholder, SingleQuotedString};
    matches!(expr, ast::Expr::Value(value) if matches!(value.value, Placeholder(_) | SingleQuotedString(_)))
}

/// Returns the OID of the type of a cast, if that decides how a parameter is read.
fn type_oid(data_type: &ast::DataType) -> Option<i32> {
    let short = |data_type: &ast::DataType| {
        let written = data_type.to_string().to_lowercase();
        let bare = written.split('(').next().unwrap_or_default().trim().to_owned();
        // What stands behind the digits of a type says which it is: `timestamp(3) with time zone`.
        let rest =
            written.rsplit(')').next().filter(|rest| written.contains(')') && !rest.is_empty());
        let whole = format!("{bare}{}", rest.unwrap_or_default());
        type_named(short_name(&whole)).filter(|oid| ![pg::BPCHAR, pg::NAME].contains(oid))
    };
    let oid = match data_type {
        ast::DataType::Array(element) => array_of(short(element_type(element)?)?)?,
        scalar => short(scalar)?,
    };
    WireType::built_in(oid)?.declared_form().map(|_| oid)
}

/// Returns the physical type of each parameter: the declared one, or else that of its hint.
pub fn declared_or_hinted(
    hints: &[TypeHint],
    declared: &[Option<DataType>],
) -> Vec<Option<DataType>> {
    let count = hints.len().max(declared.len());
    let of = |at: usize| {
        let said = declared.get(at).and_then(Clone::clone);
        said.or_else(|| hints.get(at).and_then(|hint| hint.form()))
    };
    (0..count).map(of).collect()
}
