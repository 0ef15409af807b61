//! Errors as PostgreSQL reports them: SQLSTATE, message, hint, position.

mod wording;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::error::ArrowError;
use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use model::{Reason, TableId, TableSchema, sqlstate};

use crate::types::pg_name;

/// An error of a statement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// PostgreSQL's code of five characters.
    pub sqlstate: &'static str,
    /// Names the object; no full stop.
    pub message: String,
    /// What may help.
    pub hint: Option<String>,
    /// Where in the statement's text, in characters from 1.
    pub position: Option<usize>,
    /// Where the analyzer, which does not have the text, found it. `sql::position` makes a position of that.
    pub place: Option<Place>,
    /// What few errors have.
    pub details: Option<Box<Details>>,
    /// What callers decide by, where the code does not tell enough.
    pub reason: Reason,
}

/// A line and a column of a statement's text, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub line: u32,
    pub column: u32,
    /// Whether the next operator from there on is meant: the syntax tree has no places for those.
    pub is_before_operator: bool,
}

/// Further fields of PostgreSQL's error message. Programs map them to the fields of their forms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// DETAIL: whole sentences.
    pub text: Option<String>,
    /// The table whose constraint is violated.
    pub table: Option<String>,
    /// The column that refuses NULL.
    pub column: Option<String>,
    /// The constraint that is violated.
    pub constraint: Option<String>,
    /// The id of that table, by which a front end finds its schema.
    pub table_id: Option<TableId>,
    /// The function that reports it in PostgreSQL. Drivers decide by it to prepare a statement again.
    pub routine: Option<&'static str>,
}

/// Shorthand of a result of a statement.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns whether it says that an object is not there.
    pub fn names_unknown(&self) -> bool {
        matches!(
            self.sqlstate,
            sqlstate::UNDEFINED_TABLE
                | sqlstate::UNDEFINED_COLUMN
                | sqlstate::UNDEFINED_OBJECT
                | sqlstate::INVALID_CATALOG_NAME
                | sqlstate::INVALID_SCHEMA_NAME
        )
    }

    /// Makes an error.
    pub fn new(sqlstate: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            sqlstate,
            message,
            hint: None,
            position: None,
            place: None,
            details: None,
            reason: Reason::Other,
        }
    }

    /// Returns whether an error is of some of the rows that were written, so that others may be taken: not
    /// where who writes may not, or where there is no table for any of them.
    pub fn is_of_rows(&self) -> bool {
        let is_of_rows = self.sqlstate.starts_with("22") || self.sqlstate.starts_with("42");
        // P0 is the class of what a trigger raises.
        let breaks_constraint = self.sqlstate.starts_with("23") || self.sqlstate.starts_with("P0");
        matches!(self.reason, Reason::TooManySeries | Reason::TooManyObjects)
            || breaks_constraint
            || (is_of_rows
                && ![sqlstate::INSUFFICIENT_PRIVILEGE, sqlstate::UNDEFINED_TABLE]
                    .contains(&self.sqlstate))
    }

    /// Returns whether the same work may succeed later: it failed for a lack of resources, a conflict or a cancel.
    pub fn is_transient(&self) -> bool {
        ["08", "40", "53", "55P03", "57", "58"].iter().any(|class| self.sqlstate.starts_with(class))
    }

    /// Adds a reason.
    #[must_use]
    pub fn because(self, reason: Reason) -> Self {
        Self { reason, ..self }
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Adds a DETAIL.
    #[must_use]
    pub fn detail(mut self, text: impl Into<String>) -> Self {
        self.details.get_or_insert_default().text = Some(text.into());
        self
    }

    /// Names the constraint that is violated.
    #[must_use]
    pub fn of_constraint(mut self, table: &TableSchema, constraint: &str) -> Self {
        self.name_table(table).constraint = Some(constraint.to_owned());
        self
    }

    /// Names the column that refuses a value.
    #[must_use]
    pub fn of_column(mut self, table: &TableSchema, column: &str) -> Self {
        self.name_table(table).column = Some(column.to_owned());
        self
    }

    fn name_table(&mut self, table: &TableSchema) -> &mut Details {
        let details = self.details.get_or_insert_default();
        (details.table, details.table_id) = (Some(table.name.clone()), Some(table.id));
        details
    }

    /// Sets [`Details::routine`].
    #[must_use]
    pub fn in_routine(mut self, routine: &'static str) -> Self {
        self.details.get_or_insert_default().routine = Some(routine);
        self
    }

    /// Says where in a text it is, by line and column from 1.
    #[must_use]
    pub fn at(mut self, text: &str, line: u64, column: u64) -> Self {
        let place = usize::try_from(line).ok().zip(usize::try_from(column).ok());
        self.position = place.and_then(|(line, column)| position(text, line, column));
        self
    }

    /// Forgets a place in another text than the statement's.
    #[must_use]
    pub fn without_place(self) -> Self {
        Self { place: None, ..self }
    }

    pub fn syntax(message: impl Into<String>) -> Self {
        Self::new("42601", message)
    }

    pub fn unsupported(what: impl std::fmt::Display) -> Self {
        Self::new("0A000", format!("{what} is not supported"))
    }

    pub fn internal(error: impl std::fmt::Display) -> Self {
        Self::new("XX000", format!("internal error: {error}"))
    }

    /// Turns a parser's error into a syntax error with its position in `text`.
    pub fn parser(error: &ParserError, text: &str) -> Self {
        let message = match error {
            ParserError::ParserError(message) | ParserError::TokenizerError(message) => message,
            ParserError::RecursionLimitExceeded => {
                return Self::new("54001", "statement is nested too deeply");
            }
        };
        let (message, place) = match message.rsplit_once(" at Line: ") {
            Some((message, place)) => (message, place.split_once(", Column: ")),
            None => (message.as_str(), None),
        };
        let (message, hint) = syntax_error(message);
        let place =
            place.and_then(|(line, column)| Some((line.parse().ok()?, column.parse().ok()?)));
        let position = place.and_then(|(line, column)| position(text, line, column));
        let at_end = || {
            (message.ends_with("at end of input") && !text.is_empty())
                .then(|| text.chars().count() + 1)
        };
        Self { position: position.or_else(at_end), hint, ..Self::syntax(message) }
    }
}

/// Writes what a parser met as PostgreSQL does. Returns what it expected, too.
fn syntax_error(message: &str) -> (String, Option<String>) {
    let Some((expected, found)) = message.split_once("found: ") else {
        let message = message.trim_start_matches("sql parser error: ");
        return (format!("syntax error: {message}"), None);
    };
    let expected = expected.trim_start_matches("Expected: ").trim_end_matches([',', ' ']);
    let message = match found.trim() {
        "EOF" => "syntax error at end of input".to_owned(),
        // It may be a password.
        found if found.contains('\'') || found.starts_with('$') => {
            "syntax error at or near a text in quotes".to_owned()
        }
        found => format!("syntax error at or near \"{found}\""),
    };
    (message, Some(format!("expected {expected}")))
}

/// Returns PostgreSQL's name of a type that Arrow writes so.
fn pg_type(written: &str) -> String {
    // A message can quote a user's text here.
    if written.len() > crate::types::ARROW_NAME_BYTES_MAX {
        return "unknown".to_owned();
    }
    match written.parse::<DataType>() {
        Ok(DataType::List(item)) => format!("{}[]", pg_name(item.data_type())),
        Ok(DataType::Null) => "unknown".to_owned(),
        Ok(found) => pg_name(&found).to_owned(),
        Err(_) => written.to_lowercase(),
    }
}

/// Returns the character, from 1, at a line and column, from 1.
fn position(text: &str, line: usize, column: usize) -> Option<usize> {
    let before: usize =
        text.split_inclusive('\n').take(line.checked_sub(1)?).map(|l| l.chars().count()).sum();
    Some(before + column)
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        if let DataFusionError::Plan(message)
        | DataFusionError::NotImplemented(message)
        | DataFusionError::Execution(message)
        | DataFusionError::Internal(message) = error.find_root()
            && let Some(reworded) = wording::reworded(message)
        {
            return reworded;
        }
        match error.find_root() {
            DataFusionError::External(inner) => match inner.downcast_ref::<Self>() {
                Some(own) => own.clone(),
                None => expression(&inner.to_string()),
            },
            DataFusionError::ArrowError(inner, _) => arrow(inner),
            DataFusionError::SQL(inner, _) => Self::parser(inner, ""),
            DataFusionError::SchemaError(inner, _) => schema(inner),
            DataFusionError::Plan(message) if message.contains("null_aware anti join") => {
                Self::unsupported("NOT IN (SELECT ...) that reads the row around it")
                    .hint("use NOT EXISTS, which takes NULL for no match")
            }
            DataFusionError::Plan(message) => Self::new(plan(message), first_line(message)),
            DataFusionError::NotImplemented(message) => Self::new("0A000", first_line(message)),
            DataFusionError::ResourcesExhausted(message) => {
                let hint = "raise [query] memory_bytes, or let the query touch fewer rows";
                Self::new("53200", out_of_memory(message)).hint(hint)
            }
            DataFusionError::Execution(message) => {
                Self::new(execution(message), first_line(message))
            }
            DataFusionError::IoError(inner) if inner.to_string().contains("spilling process") => {
                let hint = "raise [query] spill_bytes, or let the query touch fewer rows";
                Self::new("53100", "what queries spill to disk has reached its limit").hint(hint)
            }
            DataFusionError::IoError(inner) => Self::new("58030", inner.to_string()),
            other => Self::new("XX000", first_line(&other.strip_backtrace())),
        }
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<model::input_error::Error> for Error {
    fn from(error: model::input_error::Error) -> Self {
        Self { hint: error.hint, ..Self::new(error.sqlstate, error.message) }
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        arrow(&error)
    }
}

/// Returns the error of a regular expression that is none, or an unknown one.
fn expression(text: &str) -> Error {
    // Drawn over several lines, the reason on the last.
    match text.rsplit_once("error: ") {
        Some((drawn, reason)) if drawn.starts_with("regex parse error") => {
            Error::new("2201B", format!("invalid regular expression: {}", first_line(reason)))
        }
        _ => Error::new("XX000", text),
    }
}

fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or_default().trim_end_matches('.').to_owned()
}

/// Returns who asked for memory in vain; who holds how much stands before it, over several lines.
fn out_of_memory(message: &str) -> String {
    match message.rsplit_once("\nError: ") {
        Some((_, cause)) => format!("out of memory: {}", first_line(cause)),
        None => first_line(message),
    }
}

/// Returns the error of a value that is none of a type, in PostgreSQL's words.
fn cast(message: &str) -> Option<Error> {
    if let Some((_, wanted)) = message.split_once("Can't cast value ") {
        let wanted = pg_type(wanted.split_once(" to type ")?.1.trim());
        return Some(Error::new("22003", format!("{wanted} out of range")));
    }
    let (_, rest) = message.split_once("Cannot cast ")?;
    let (text, rest) = rest.split_once('\'')?.1.rsplit_once("' to value of ")?;
    let wanted = pg_type(rest.split_once(" type")?.0);
    let sqlstate = if message.contains("string '") { text_cast(message) } else { "22P02" };
    let message = match sqlstate {
        sqlstate::NUMERIC_VALUE_OUT_OF_RANGE => {
            format!("value \"{text}\" is out of range for type {wanted}")
        }
        sqlstate::DATETIME_FIELD_OVERFLOW => {
            format!("date/time field value out of range: \"{text}\"")
        }
        _ => format!("invalid input syntax for type {wanted}: \"{text}\""),
    };
    Some(Error::new(sqlstate, message))
}

fn arrow(error: &ArrowError) -> Error {
    if let ArrowError::CastError(message) = error
        && let Some(told) = cast(message)
    {
        return told;
    }
    if let ArrowError::CastError(message)
    | ArrowError::ComputeError(message)
    | ArrowError::InvalidArgumentError(message) = error
        && let Some(reworded) = wording::reworded(message)
    {
        return reworded;
    }
    let sqlstate = match error {
        ArrowError::DivideByZero => return Error::new("22012", "division by zero"),
        ArrowError::ArithmeticOverflow(_) => "22003",
        ArrowError::CastError(message) if message.contains("out of range") => "22003",
        ArrowError::CastError(_) => "42846",
        ArrowError::ParseError(message)
            if message.contains("timestamp") || message.contains("type interval") =>
        {
            "22007"
        }
        ArrowError::ParseError(_) => "22P02",
        ArrowError::InvalidArgumentError(_) => "22003",
        ArrowError::MemoryError(_) | ArrowError::OffsetOverflowError(_) => "53200",
        ArrowError::ExternalError(inner) => {
            if let Some(own) = inner.downcast_ref::<Error>() {
                return own.clone();
            }
            if let Some(inner) = inner.downcast_ref::<DataFusionError>() {
                return Error::new("XX000", first_line(&inner.strip_backtrace()));
            }
            "XX000"
        }
        _ => "22000",
    };
    Error::new(sqlstate, first_line(&error.to_string()))
}

/// Returns what is wrong with a text that is to be a value: none of that type, or one out of its range.
fn text_cast(message: &str) -> &'static str {
    let text = message.split_once("string '").and_then(|(_, rest)| rest.split_once('\''));
    let Some((text, to)) = text else { return "22P02" };
    let begins_with_digit = text.trim().starts_with(|c: char| c.is_ascii_digit());
    if to.contains("Int") && text.trim().parse::<i128>().is_ok() {
        "22003"
    } else if to.contains("Date") || to.contains("Time") {
        if begins_with_digit { "22008" } else { "22007" }
    } else if to.contains("Interval") {
        "22007"
    } else {
        "22P02"
    }
}

fn schema(error: &SchemaError) -> Error {
    match error {
        SchemaError::FieldNotFound { field, valid_fields } => {
            let names = valid_fields.iter().map(|column| column.name.as_str());
            let missing = Error::new("42703", format!("column \"{}\" does not exist", field.name));
            match nearest(&field.name, names) {
                Some(name) => missing.hint(format!("perhaps you meant \"{name}\"")),
                None => missing,
            }
        }
        SchemaError::AmbiguousReference { field } => {
            Error::new("42702", format!("column reference \"{}\" is ambiguous", field.name))
        }
        other => Error::new("42701", first_line(&other.to_string())),
    }
}

fn plan(message: &str) -> &'static str {
    let has = |part: &str| message.contains(part);
    if message.starts_with("table '") || message.starts_with("table \"") {
        "42P01"
    } else if has("Invalid function") || has("No function matches") || has("failed to match any") {
        "42883"
    } else if has("must be in GROUP BY") || has("must appear in the GROUP BY") {
        "42803"
    } else if has("No value found for placeholder") {
        "08P01"
    } else if has("Cannot infer common argument type") || has("Cannot coerce") {
        "42804"
    } else {
        "42601"
    }
}

fn execution(message: &str) -> &'static str {
    // The message of a library, and what PostgreSQL calls it.
    const KNOWN: [(&str, &str); 13] = [
        ("timestamp", "22007"),
        ("square root of a negative", "2201F"),
        ("placeholder", "08P01"),
        ("Placeholder", "08P01"),
        ("negative count not allowed", "22011"),
        ("field position must not be zero", "22023"),
        ("invalid Unicode scalar value", "22023"),
        ("Unable to parse date from", "22008"),
        ("Unsupported date_trunc granularity", "22023"),
        ("more than one row", "21000"),
        ("NTILE requires", "22014"),
        ("Failed to decode", "22023"),
        ("Date part '", "22023"),
    ];
    let known = KNOWN.iter().find(|(part, _)| message.contains(part));
    known.map_or("22000", |(_, sqlstate)| sqlstate)
}

/// Returns the name nearest to `wanted`, if it is near enough to be a slip.
pub fn nearest<'a>(wanted: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // The distance takes the product of two lengths, and no object has a longer name.
    let is_short = |name: &&str| name.len().max(wanted.len()) <= usize::from(u8::MAX);
    let near = names.filter(is_short).map(|name| (distance(wanted, name), name)).min()?;
    (near.0 <= 1 + wanted.len() / 4).then_some(near.1)
}

/// Levenshtein's distance, over characters.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, left) in a.chars().enumerate() {
        let mut diagonal = i;
        row[0] = i + 1;
        for (j, right) in b.iter().enumerate() {
            let change = diagonal + usize::from(left != *right);
            diagonal = row[j + 1];
            row[j + 1] = change.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_of_the_pen_finds_its_name() {
        let names = || ["temperature", "humidity"].into_iter();
        assert_eq!(nearest("temprature", names()), Some("temperature"));
        assert_eq!(nearest("pressure", names()), None);
    }

    #[test]
    fn values_that_are_none_are_told_as_postgresql_does() {
        let cases = [
            (
                "Cannot cast string 'x' to value of Int32 type",
                "22P02",
                "invalid input syntax for type integer: \"x\"",
            ),
            (
                "Cannot cast string '9999999999' to value of Int32 type",
                "22003",
                "value \"9999999999\" is out of range for type integer",
            ),
            ("Can't cast value 2147483648 to type Int32", "22003", "integer out of range"),
        ];
        for (message, sqlstate, expected) in cases {
            let error = Error::from(ArrowError::CastError(message.to_owned()));
            assert_eq!((error.sqlstate, error.message.as_str()), (sqlstate, expected));
        }
        let message = "Column in SELECT must be in GROUP BY: column \"t.n\" must appear in the GROUP BY clause or must be part of";
        assert_eq!(Error::from(DataFusionError::Plan(message.to_owned())).sqlstate, "42803");
    }

    #[test]
    fn positions_count_characters_over_lines() {
        assert_eq!(position("SELECT\n ä FROM", 2, 2), Some(9));
    }
}
