//! What was guessed and skipped while input was read, for notices and previews.

use model::input_error::{Error, Result};

use crate::options::Options;

/// How input was read.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The options that were given or found.
    pub options: Options,
    /// Each name in the input, and the column it goes to.
    pub columns: Vec<(String, Option<String>)>,
    /// Guesses that the user should know of.
    pub notices: Vec<String>,
    /// Signs of a mistake.
    pub warnings: Vec<String>,
    /// Rows that `on_error = 'ignore'` skipped.
    pub rejected: u64,
    /// Whether inference met nested JSON that is not one row on each line, or whose values have no common type.
    pub is_nested_document: bool,
}

/// How many skipped rows are reported one by one.
const REJECTS_REPORTED_MAX: u64 = 10;

impl Report {
    /// Begins the report of input that is read with these options.
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    pub(crate) fn note(&mut self, notice: String) {
        if !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    pub(crate) fn warn(&mut self, warning: impl Into<String>) {
        self.warnings.push(warning.into());
    }

    /// Counts a row with an invalid value as skipped, or returns its error.
    pub(crate) fn reject(&mut self, error: Error, line: u64) -> Result<()> {
        // A date that needs an option is not invalid: skipping those would drop twelve days of each month.
        if !error.sqlstate.starts_with("22") || error.needs_option {
            return Err(error);
        }
        if !self.options.ignores_errors {
            let remedy = "correct the value, or skip such rows with the option on_error 'ignore'";
            return Err(if error.hint.is_some() { error } else { error.hint(remedy) });
        }
        self.rejected += 1;
        if let Some(limit) = self.options.reject_limit.filter(|limit| self.rejected > *limit) {
            return Err(error.hint(format!("more rows are invalid than reject_limit = {limit}")));
        }
        if self.rejected <= REJECTS_REPORTED_MAX {
            self.notices.push(format!("skipped line {line}: {error}"));
        }
        Ok(())
    }
}
