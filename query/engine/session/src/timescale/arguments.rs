//! The values of the arguments of a call. Each is read from its text, so it may have any type.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use meta::{JobInterval, View};
use model::routine::Routine;
use model::{TableSchema, sqlstate};
use sql::fragment::Fragment;
use sql::parser::timescale::table_name;
use values::error::{Error, Result};
use values::time_zone::parse_zoned_timestamp;

use crate::state::Session;
use crate::write::aggregates::create_history;

/// The arguments that were given and are not NULL, by their names.
#[derive(Clone)]
pub struct Arguments(Vec<(String, String)>);

impl Arguments {
    /// Takes one row of the values that a plan has computed for the inputs of a function.
    ///
    /// # Errors
    /// None that is known.
    pub fn of_row(
        session: &Session,
        function: &Routine,
        inputs: &[ArrayRef],
        row: usize,
    ) -> Result<Self> {
        let mut all = Vec::new();
        for (input, values) in function.inputs().zip(inputs) {
            let value = ScalarValue::try_from_array(values, row)?.cast_to(&DataType::Utf8)?;
            let Some(text) = value.try_as_str().flatten() else { continue };
            let oid = text
                .parse()
                .ok()
                .filter(|_| matches!(input.name.as_str(), "relation" | "index_name"));
            let text = match oid.and_then(|oid| session.names().relation_name(oid)) {
                Some((schema, name)) => values::quoting::dotted(&[schema, name]),
                None => text.to_owned(),
            };
            all.push((input.name.clone(), text));
        }
        Ok(Self(all))
    }

    /// Returns them as they would be written, without a config, which may hold secrets.
    pub fn written(&self) -> String {
        let shown = self.0.iter().filter(|(name, _)| name != "config");
        let shown = shown.map(|(name, text)| format!("{name} => {}", values::quoting::text(text)));
        shown.collect::<Vec<_>>().join(", ")
    }

    /// Returns them with the history of a view in its place, because that has the view's chunks.
    #[must_use]
    pub fn of_history(&self, session: &Session) -> Self {
        let mut arguments = self.clone();
        if let Some(view) = self.view(session) {
            arguments.name_history(session, &view);
        }
        arguments
    }

    /// Does [`Self::of_history`], and first creates the history of a view that has none.
    ///
    /// # Errors
    /// The view is another user's, or cannot outlive its rows.
    pub async fn of_new_history(&self, session: &Session) -> Result<Self> {
        if let Some(view) = self.view(session) {
            create_history(session, &view).await?;
        }
        Ok(self.of_history(session))
    }

    /// Returns the materialized view that the call is about.
    pub fn view(&self, session: &Session) -> Option<Arc<View>> {
        session.view_named(&self.name().ok()?).filter(|view| view.materialized.is_some())
    }

    fn name_history(&mut self, session: &Session, view: &View) {
        let catalog = session.catalog();
        let found = catalog.database_by_id(view.database).zip(catalog.history_of(view));
        let Some((database, history)) = found else { return };
        for (_, text) in self.0.iter_mut().filter(|(name, _)| name == "relation") {
            *text = Fragment::dotted([&database.name, &history.name]).to_string();
        }
    }

    /// Returns an argument, if it was given.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, text)| text.as_str())
    }

    /// Returns an argument that must be given.
    ///
    /// # Errors
    /// 22004 if it is missing or NULL.
    pub fn required(&self, name: &str) -> Result<&str> {
        let missing = || {
            Error::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!("{name} must be given, and cannot be NULL"),
            )
        };
        self.text(name).ok_or_else(missing)
    }

    /// Returns whether an argument was given as true.
    pub fn is_set(&self, name: &str) -> bool {
        let words = ["t", "true", "y", "yes", "on", "1"];
        self.text(name)
            .is_some_and(|text| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim())))
    }

    /// Returns a boolean argument, if it was given.
    ///
    /// # Errors
    /// 22P02 if it is no boolean.
    pub fn boolean(&self, name: &str) -> Result<Option<bool>> {
        let is_false = |text: &str| {
            ["f", "false", "n", "no", "off", "0"].iter().any(|it| it.eq_ignore_ascii_case(text))
        };
        let read = |text: &str| (self.is_set(name) || is_false(text)).then(|| self.is_set(name));
        self.read(name, (sqlstate::INVALID_TEXT_REPRESENTATION, "a boolean"), read)
    }

    /// Returns an integer argument, if it was given.
    ///
    /// # Errors
    /// 22P02 if it is no integer.
    pub fn integer(&self, name: &str) -> Result<Option<i32>> {
        self.read(name, (sqlstate::INVALID_TEXT_REPRESENTATION, "an integer"), |it| it.parse().ok())
    }

    /// Returns an interval, if it was given.
    ///
    /// # Errors
    /// 22007 if it is none.
    pub fn interval(&self, name: &str) -> Result<Option<JobInterval>> {
        self.read(name, (sqlstate::INVALID_DATETIME_FORMAT, "an interval"), values::interval::parse)
    }

    /// Returns a time, if it was given. The infinite ones are the least and the greatest number.
    ///
    /// # Errors
    /// 22007 if it is none.
    pub fn time(&self, session: &Session, name: &str) -> Result<Option<i64>> {
        let read = |text: &str| match text.to_lowercase().as_str() {
            "infinity" | "+infinity" => Some(i64::MAX),
            "-infinity" => Some(i64::MIN),
            _ => parse_zoned_timestamp(text, &session.zone(), session.now_ns()),
        };
        self.read(name, (sqlstate::INVALID_DATETIME_FORMAT, "a time from 1678 to 2262"), read)
    }

    fn read<T>(
        &self,
        name: &str,
        (sqlstate, expected): (&'static str, &str),
        read: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let invalid = || Error::new(sqlstate, format!("{name} must be {expected}, not \"{text}\""));
        read(text.trim()).map(Some).ok_or_else(invalid)
    }

    /// Returns the name of the relation that the call is about.
    ///
    /// # Errors
    /// A string that is no name.
    pub fn name(&self) -> Result<Vec<String>> {
        table_name(self.required("relation")?)
    }

    /// Returns the table that the call is about.
    ///
    /// # Errors
    /// 42P01 if there is none; 0A000 for a view.
    pub fn table(&self, session: &Session) -> Result<Arc<TableSchema>> {
        let name = self.name()?;
        if session.is_temporary(&name) {
            return Err(Error::unsupported("this function for a temporary table"));
        }
        session.relation_named(&name).ok_or_else(|| match session.view_named(&name) {
            Some(view) => {
                Error::unsupported(format!("this function for the view \"{}\"", view.name)).hint(
                    "only a materialized view that outlives dropped chunks has chunks of its own",
                )
            }
            None => Error::new(
                sqlstate::UNDEFINED_TABLE,
                format!("relation \"{}\" does not exist", name.join(".")),
            ),
        })
    }
}
