//! The SQL expressions of a definition: what they may contain, the columns that they name, and their types.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::logical_expr::Volatility;
use datafusion::sql::sqlparser::ast::{self, Expr};
use datafusion::sql::sqlparser::keywords::ALL_KEYWORDS;
use model::extension_type::ExtensionType;
use model::ordinary::{ColumnType, OrdinaryColumn};
use sql::ast::literal_text;
use sql::ast::{cast_to, quoted, select_from_all};
use sql::marks::{Mark, read_marked, split_mark, stored_text, with_mark, written_marked};
use sql::parser::fold;
use sql::statement::Statement;
use sql::statement::routines::read_type;
use sql::visit::{change_expressions, visit_expressions};
use sql::written::read_expression;
use values::error::{Error, Result};
use values::pg_type::{BPCHAR, TEXT, TSQUERY, TSVECTOR, VARCHAR, type_oid};

use super::conversions::{is_assignable, type_of};
use super::draft::{Draft, Table};
use super::times::{Instants, depends_on_clock, is_instant};

/// Functions that are not immutable, although the planner may not say so.
const SPELLINGS_OF_STATE: &str = "age clock_timestamp current_catalog current_date current_role current_schema current_time \
    current_timestamp current_user localtime localtimestamp session_user statement_timestamp to_char transaction_timestamp user \
    gen_random_uuid timeofday uuid_generate_v4 gen_random_bytes gen_salt uuid_generate_v1 uuid_generate_v1mc";

/// Where an expression stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Default(OrdinaryColumn),
    Check,
    IndexKey,
    /// The key of an exclusion constraint whose operator is `&&`.
    Overlap,
    Predicate,
    Generated(OrdinaryColumn),
    /// Within the place of this name, whose value is stored.
    PartOf(&'static str),
    /// Two operands in such a place, which read the session's language if they are a document and a query.
    Search(&'static str, Search),
    Using,
}

/// A query of one column that shows whether an expression is valid.
#[derive(Debug)]
pub struct Probe {
    pub query: Statement,
    /// Whether it is run too, not only planned: it is a constant, which may be invalid.
    pub is_run: bool,
    /// The rules of its expression.
    mark: Mark,
    place: Place,
}

/// What may stand for the query of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    ByQuery,
    AlsoByText,
}

impl Probe {
    /// Checks the type of the query's column.
    ///
    /// # Errors
    /// 42804; 42P17 for a part of a stored value that depends on the time zone.
    pub fn accept(&self, columns: &Schema) -> Result<()> {
        let column = columns.field(0);
        if let Place::Search(_, search) = self.place {
            let both = [column, columns.field(1)].map(type_oid);
            let are_texts = both.iter().all(|oid| matches!(*oid, TEXT | VARCHAR | BPCHAR));
            let varies = (both[0] != TSVECTOR && both[1] == TSQUERY)
                || (are_texts && search == Search::AlsoByText);
            return if varies { Err(not_immutable(&self.place)) } else { Ok(()) };
        }
        if *column.data_type() == DataType::Null {
            return Ok(());
        }
        if let Place::PartOf(_) = self.place {
            let form = match column.data_type() {
                DataType::List(item) if self.mark == Mark::Current => item.data_type(),
                other => other,
            };
            let is_instant = matches!(form, DataType::Timestamp(_, Some(_)));
            return if is_instant { Err(depends_on_session(&self.place)) } else { Ok(()) };
        }
        // A row is answered with its text, which is what a composite column holds.
        let is_row = type_oid(column) == values::sql_type::RECORD;
        let is_for_record =
            matches!(&self.place, Place::Default(of) if of.column_type.has_spellings());
        let found = if is_row && is_for_record { ColumnType::Text } else { type_of(column)? };
        // Clients get a decimal of 256 bits as a text, but it is a number too.
        let number = values::sql_type::SqlType::of_field(column);
        let number = number.stored(&[]).filter(|_| number.element().form.is_decimal());
        match &self.place {
            Place::Default(of) | Place::Generated(of)
                if number.as_ref().is_some_and(|number| may_be(number, &of.column_type)) =>
            {
                Ok(())
            }
            // A text may be a uuid or a document, which Arrow does not tell.
            Place::Default(of) | Place::Generated(of) if may_be(&found, &of.column_type) => Ok(()),
            Place::Default(of) | Place::Generated(of) => Err(default_mismatch(of, &found)),
            Place::Overlap => check_range(&found),
            Place::IndexKey if found == ColumnType::Extension(ExtensionType::Citext) => {
                Err(Error::unsupported("an index expression of type citext").hint("index lower(…)"))
            }
            Place::Check | Place::Predicate if found != ColumnType::Bool => {
                let (place, found) = (self.place.name(), found.sql());
                Err(Error::new("42804", format!("{place} must be type boolean, not type {found}")))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check_range(key: &ColumnType) -> Result<()> {
    if matches!(key, ColumnType::Extension(ExtensionType::Range(_))) {
        return Ok(());
    }
    Err(Error::unsupported(format!("&& of type {} in an exclusion constraint", key.sql()))
        .hint("use a range"))
}

fn may_be(found: &ColumnType, wanted: &ColumnType) -> bool {
    match (found, wanted) {
        (
            ColumnType::Text,
            ColumnType::Uuid | ColumnType::Json | ColumnType::Jsonb | ColumnType::Enum(_),
        ) => true,
        (ColumnType::Text, ColumnType::Extension(_)) => true,
        (ColumnType::Text, _) if wanted.is_address() || *wanted == ColumnType::Oid => true,
        (ColumnType::Array(found), ColumnType::Array(wanted)) => may_be(found, wanted),
        _ => is_assignable(found, wanted),
    }
}

pub(super) fn default_mismatch(column: &OrdinaryColumn, found: &ColumnType) -> Error {
    let (name, wanted, found) = (&column.name, column.column_type.sql(), found.sql());
    let message =
        format!("column \"{name}\" is of type {wanted} but default expression is of type {found}");
    Error::new("42804", message).hint("cast the expression, or drop it first")
}

impl Place {
    fn name(&self) -> &'static str {
        match self {
            Self::Default(_) => "DEFAULT expression",
            Self::Check => "check constraint",
            Self::PartOf(name) | Self::Search(name, _) => name,
            Self::Overlap | Self::IndexKey => "index expression",
            Self::Predicate => "index predicate",
            Self::Generated(_) => "column generation expression",
            Self::Using => "transform expression",
        }
    }

    fn is_stored(&self) -> bool {
        matches!(self, Self::IndexKey | Self::Overlap | Self::Predicate | Self::Generated(_))
    }
}

impl Draft<'_> {
    /// Checks an expression as far as its syntax tells, leaves a probe for the rest, and returns the text to store.
    pub(super) fn expression(
        &mut self,
        table: &Table,
        expression: &Expr,
        place: Place,
    ) -> Result<String> {
        // A stored expression keeps its mark, because it may have what a new one must not.
        let old_mark = (self.scope.unmarked == Mark::Old).then_some(Mark::Old);
        let mark = split_mark(expression).0.or(old_mark);
        let mut expression = unnested(expression).clone();
        change_expressions(&mut expression, &mut |part| {
            if let Expr::CompoundIdentifier(parts) = part
                && let [.., of, column] = parts.as_slice()
                && fold(of) == table.name
            {
                *part = Expr::Identifier(column.clone());
            }
        });
        let (mut has_calls, mut searches) = (false, Vec::new());
        let checked = visit_expressions(&expression, |part| {
            searches.extend(search_operands(part));
            has_calls |= matches!(part, Expr::Function(_));
            self.check_part(table, part, &place)
                .map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        checked.break_value().map_or(Ok(()), Err)?;
        if place.is_stored() {
            self.check_times(table, (&expression, mark), &place)?;
            for (both, search) in searches {
                self.probe(table, (&both, mark), (Place::Search(place.name(), search), false))?;
            }
        }
        let is_run = match place {
            Place::Default(_) => !has_calls,
            Place::Generated(_) => literal_text(&expression).is_some(),
            _ => false,
        };
        self.probe(table, (&expression, mark), (place, is_run))
    }

    /// Refuses a stored value that depends on the clock or the zone, or leaves probes that will.
    fn check_times(
        &mut self,
        table: &Table,
        (expression, mark): (&Expr, Option<Mark>),
        place: &Place,
    ) -> Result<()> {
        use ColumnType::{Date, Time, Timestamp, TimestampTz};
        let (mut value, mut keeps_instant) = (expression.clone(), *place == Place::IndexKey);
        if let Place::Generated(column) = place {
            let own = column.column_type.narrow();
            keeps_instant = is_instant(&own);
            if own.dimensions() > 0
                && matches!(own.element(), Date | Time | Timestamp | TimestampTz)
                && literal_text(expression).is_some_and(|text| text != "{}")
            {
                return Err(Error::unsupported("a quoted array of times as a generated value")
                    .hint("make it the column's default, with ISO dates and offsets"));
            }
            // Under the current rules, the session writes such a literal out before it is stored.
            let is_read_by_writers = match own {
                Date | Timestamp | TimestampTz => mark == Some(Mark::Old),
                _ => own == Time,
            };
            if is_read_by_writers && literal_text(expression).is_some() {
                value = cast_to(value, read_type(&own.sql())?);
            }
        }
        let instants = Instants { table };
        let parts =
            instants.doubtful_parts(if keeps_instant { &value } else { expression }, keeps_instant);
        // The old rules take an index of a date or a text AT TIME ZONE.
        let is_old_index = mark == Some(Mark::Old) && !matches!(place, Place::Generated(_));
        let needs_zone = |part| {
            column_named(part).is_some() || (!is_old_index && instants.converts_local_time(part))
        };
        if parts.iter().any(needs_zone) || depends_on_clock(table, &value) {
            return Err(depends_on_session(place));
        }
        for part in &parts {
            self.probe(table, (part, mark), (Place::PartOf(place.name()), false))?;
        }
        Ok(())
    }

    /// Leaves a probe for an expression, and returns its text.
    fn probe(
        &mut self,
        table: &Table,
        (expression, mark): (&Expr, Option<Mark>),
        (place, is_run): (Place, bool),
    ) -> Result<String> {
        let text = stored_text(&with_mark(expression.clone(), mark))?;
        let database = self.scope.catalog.database_by_id(table.database);
        let database = database.map_or("", |database| &database.name);
        let (from, value) = match &place {
            Place::Using => return Ok(text),
            Place::Default(column) | Place::Generated(column)
                if literal_text(expression).is_some() =>
            {
                (Vec::new(), cast_to(expression.clone(), type_name(database, &column.column_type)?))
            }
            Place::Default(_) => (Vec::new(), expression.clone()),
            _ => {
                let name = vec![quoted(database), quoted(&table.name)];
                (vec![sql::ast::table(name.into())], expression.clone())
            }
        };
        let items = match (value, &place) {
            (Expr::Tuple(both), Place::Search(..)) => both,
            (one, _) => vec![one],
        };
        let query = select_from_all(
            from,
            None,
            items
                .into_iter()
                .map(|item| ast::SelectItem::UnnamedExpr(with_mark(item, mark)))
                .collect(),
        );
        let mark = mark.unwrap_or(self.scope.unmarked);
        self.plan.probes.push(Probe { query, is_run, mark, place });
        Ok(text)
    }

    fn is_routine(&self, table: &Table, name: &str) -> bool {
        let catalog = self.scope.catalog;
        let databases = catalog
            .database_by_id(table.database)
            .into_iter()
            .flat_map(|own| catalog.databases(own.tenant));
        databases.flat_map(|database| &database.routines).any(|one| one.name == name)
    }

    fn check_part(&self, table: &Table, part: &Expr, place: &Place) -> Result<()> {
        let refused = |sqlstate, what: &str| {
            Err(Error::new(sqlstate, format!("cannot use {what} in {}", place.name())))
        };
        match part {
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => {
                refused("0A000", "subquery")
            }
            Expr::Identifier(_) | Expr::CompoundIdentifier(_)
                if matches!(place, Place::Default(_)) =>
            {
                refused("0A000", "column reference")
            }
            Expr::Identifier(name) => table.column(&fold(name)).map(drop),
            Expr::CompoundIdentifier(_) => refused("42P01", "a column of another table"),
            Expr::Function(function) => {
                let name = function_name(function);
                let state = self.scope.state;
                let is_own = (self.scope.prefers_routine)(&sql::ast::parts(&function.name)?);
                let scalar = state.scalar_functions().get(&name).filter(|_| !is_own);
                let varies = scalar
                    .is_some_and(|one| one.signature().volatility != Volatility::Immutable)
                    || SPELLINGS_OF_STATE.split_whitespace().any(|other| other == name)
                    || reads_search_setting(function);
                if matches!(function.args, ast::FunctionArguments::Subquery(_)) {
                    refused("0A000", "subquery")
                } else if scalar.is_none()
                    && !matches!(place, Place::Default(_))
                    && !(*place == Place::Check && !self.get(table.id)?.is_series())
                    && self.is_routine(table, &name)
                    && sql::ast::parts(&function.name)? != [geography::SCHEMA, &name]
                {
                    refused("0A000", "a function of CREATE FUNCTION")
                } else if function.over.is_some() {
                    refused("42P20", "window functions")
                } else if scalar.is_none()
                    && !is_own
                    && state.aggregate_functions().contains_key(&name)
                {
                    refused("42803", "aggregate functions")
                } else if ["unnest", "generate_series"].contains(&name.as_str()) {
                    refused("0A000", "set-returning functions")
                } else if varies && place.is_stored() {
                    Err(not_immutable(place))
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
    }
}

fn type_name(database: &str, column_type: &ColumnType) -> Result<ast::DataType> {
    if let ColumnType::Enum(own) = column_type {
        return Ok(ast::DataType::Custom(
            vec![quoted(own.database.as_deref().unwrap_or(database)), quoted(&own.name)].into(),
            Vec::new(),
        ));
    }
    // The other types are written with keywords, numbers and quoted names alone.
    match read_expression(&format!("CAST(NULL AS {})", column_type.sql()))? {
        Expr::Cast { data_type, .. } => Ok(data_type),
        _ => Err(Error::internal("a cast was expected")),
    }
}

/// Returns whether a call of full-text search names no configuration.
fn reads_search_setting(function: &ast::Function) -> bool {
    matches!(
        (function_name(function).as_str(), arguments(function).map(|all| all.len())),
        (
            "to_tsvector"
                | "to_tsquery"
                | "plainto_tsquery"
                | "phraseto_tsquery"
                | "websearch_to_tsquery",
            Some(1)
        ) | ("json_to_tsvector" | "jsonb_to_tsvector" | "ts_headline", Some(2))
    )
}

/// Returns the two operands whose types tell whether a search names no configuration.
fn search_operands(part: &Expr) -> Option<(Expr, Search)> {
    let ([first, second], search) = match part {
        Expr::BinaryOp { left, op: ast::BinaryOperator::AtAt, right }
            if literal_text(left).is_none() =>
        {
            ([&**left, &**right], Search::AlsoByText)
        }
        Expr::Function(call) if function_name(call) == "ts_headline" => {
            (*arguments(call)?.first_chunk()?, Search::ByQuery)
        }
        _ => return None,
    };
    Some((Expr::Tuple(vec![first.clone(), second.clone()]), search))
}

fn not_immutable(place: &Place) -> Error {
    Error::new("42P17", format!("functions in {} must be marked IMMUTABLE", place.name()))
}

fn depends_on_session(place: &Place) -> Error {
    not_immutable(place).hint(
        "compute with a timestamptz AT TIME ZONE 'UTC', and write times as '2026-01-02 00:00+01'::timestamptz",
    )
}

pub(super) fn function_name(function: &ast::Function) -> String {
    function.name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default()
}

/// Returns the arguments of a call if all are expressions without names.
pub(super) fn arguments(function: &ast::Function) -> Option<Vec<&Expr>> {
    let ast::FunctionArguments::List(list) = &function.args else { return None };
    let each = list.args.iter().map(|argument| match argument {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    each.collect()
}

/// Returns an expression without its mark and its outer parentheses.
pub(super) fn unnested(expression: &Expr) -> &Expr {
    sql::ast::bare(split_mark(expression).1)
}

/// Returns the column that an expression is.
pub(super) fn column_named(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Identifier(name) => Some(fold(name)),
        _ => None,
    }
}

/// Returns the columns that a stored expression names, each once.
pub(super) fn columns_named(text: &str) -> Vec<String> {
    let mut names = Vec::new();
    if let Ok(expression) = read_expression(text) {
        each_part(&expression, &mut |part| names.extend(column_named(part)));
    }
    names.sort();
    names.dedup();
    names
}

pub(super) fn names_column(text: &str, column: &str) -> bool {
    columns_named(text).iter().any(|name| name == column)
}

/// Returns a stored expression with another name for a column.
pub(super) fn renamed(text: &str, from: &str, to: &str) -> Result<String> {
    let is_plain = to.starts_with(|c: char| c.is_ascii_lowercase())
        && to.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
        && !ALL_KEYWORDS.contains(&to.to_ascii_uppercase().as_str());
    let name = if is_plain { ast::Ident::new(to) } else { quoted(to) };
    let mut expression = read_marked(text)?;
    change_expressions(&mut expression, &mut |part| {
        if column_named(part).is_some_and(|column| column == from) {
            *part = Expr::Identifier(name.clone());
        }
    });
    written_marked(&expression)
}

/// Returns the dotted name in `nextval('name')` or `nextval('name'::regclass)`.
pub(super) fn sequence_of(expression: &Expr) -> Option<Vec<String>> {
    let Expr::Function(function) = unnested(expression) else { return None };
    let [argument] = arguments(function)?[..] else { return None };
    let mut argument = unnested(argument);
    while let Expr::Cast { expr, .. } = argument {
        argument = unnested(expr);
    }
    let name = literal_text(argument).filter(|_| function_name(function) == "nextval")?;
    match read_expression(name).ok()? {
        Expr::Identifier(name) => Some(vec![fold(&name)]),
        Expr::CompoundIdentifier(parts) => Some(parts.iter().map(fold).collect()),
        _ => None,
    }
}

pub(super) fn each_part(expression: &Expr, call: &mut dyn FnMut(&Expr)) {
    let walked = visit_expressions(expression, |part| {
        call(part);
        ControlFlow::<()>::Continue(())
    });
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}
