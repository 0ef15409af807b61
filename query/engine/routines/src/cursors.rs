//! The cursors of a body. OPEN computes all rows, within the memory of queries.
//!
//! A cursor belongs to the session, as in PostgreSQL, if its function takes or returns a `refcursor`
//! or has chosen its name, or if a WHERE CURRENT OF names it. Any other ends with its call, so that
//! calls for many rows need not close it.

use std::sync::Arc;

use catalog::pg_catalog::prepared::CursorText;
use datafusion::arrow::array::AsArray;
use datafusion::error::DataFusionError;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast;
use model::sqlstate::{
    DATATYPE_MISMATCH, DUPLICATE_CURSOR, INVALID_CURSOR_NAME, NULL_VALUE_NOT_ALLOWED,
};
use session::state::cursor::Scrolling;
use session::state::prepared::Validity;
use sql::ast::{parts, quoted};
use sql::parser::at_most_one;
use sql::statement::{CursorOptions, FetchCount, Statement};
use values::error::{Error, Result};
use values::parameter::placeholder;

use crate::control::no_rows;
use crate::frame::{Frame, Outcome};
use crate::prepared::PreparedStep;
use crate::program::{CursorAction, CursorVariable, ROW_COUNT, Source, Target};
use crate::variables::{Content, Value, Variables};

const REFCURSOR: &str = "refcursor";

/// A declared cursor, in one run of a body.
#[derive(Default)]
pub(crate) struct Cursor {
    /// How many variables its query sees.
    variables_count: usize,
    /// The name that its variable got without an assignment.
    default_name: Option<String>,
    /// Its rows, and the number of the next one.
    open: Option<(Outcome, usize)>,
}

/// Returns whether a type is `refcursor`.
pub(crate) fn is_cursor_type(ty: &ast::DataType) -> bool {
    matches!(ty, ast::DataType::Custom(name, _) if parts(name).is_ok_and(|path| path == [REFCURSOR]))
}

fn cursor_value(name: Option<&str>) -> Value {
    let ty = Some(ast::DataType::Custom(vec![quoted(REFCURSOR)].into(), Vec::new()));
    Value { ty, ..name.map_or_else(|| Value::null(None), Value::text) }
}

impl Frame<'_> {
    /// Declares a cursor, and returns the first value of its variable.
    pub(crate) fn declare_cursor(&mut self, number: usize, name: Option<&str>) -> Value {
        let (variables_count, default_name) = (self.variables.all.len(), name.map(str::to_owned));
        self.cursors.insert(number, Cursor { variables_count, default_name, open: None });
        cursor_value(name)
    }

    pub(crate) fn variables_of_cursor(&self, number: usize) -> Variables {
        let count = self.cursors.get(&number).map_or(0, |one| one.variables_count);
        let mut seen = self.variables.clone();
        seen.all.truncate(count);
        seen.labels.iter_mut().for_each(|(_, end)| *end = count.min(*end));
        seen
    }

    pub(crate) fn open_cursors(&self) -> Vec<usize> {
        self.cursors
            .iter()
            .filter(|(_, one)| one.open.is_some())
            .map(|(number, _)| *number)
            .collect()
    }

    /// Closes the cursors that a block has opened before it failed.
    pub(crate) fn close_cursors_except(&mut self, kept: &[usize]) {
        self.cursors
            .iter_mut()
            .filter(|(number, _)| !kept.contains(number))
            .for_each(|(_, one)| one.open = None);
    }

    pub(crate) async fn use_cursor(
        &mut self,
        variable: &CursorVariable,
        action: &CursorAction,
    ) -> Result<()> {
        if let (true, CursorAction::Open(source)) = (variable.is_updated, action) {
            return Box::pin(self.open_updatable(variable, source)).await.map(drop);
        }
        let name = self.cursor_name(variable, matches!(action, CursorAction::Open(_)))?;
        let mut declared =
            self.cursors.iter().filter(|(_, one)| one.default_name.as_ref() == Some(&name));
        // Another variable may have got the name of an open cursor.
        let local = variable.number.and_then(|own| {
            let found = declared.clone().find(|(number, _)| **number == own);
            found
                .or_else(|| declared.find(|(_, one)| one.open.is_some()))
                .map(|(number, _)| *number)
        });
        let Some(number) = local else {
            if variable.number.is_some() && matches!(action, CursorAction::Open(_)) {
                self.close_left_open(&name);
            }
            return self.use_in_session(name, action).await;
        };
        let open = &mut self.cursors.entry(number).or_default().open;
        match (action, open.as_mut()) {
            (CursorAction::Open(_), Some(_)) => {
                let message = format!("cursor \"{name}\" already in use");
                return Err(Error::new(DUPLICATE_CURSOR, message));
            }
            (CursorAction::Open(source), None) => {
                let outcome = self.run(source, u64::MAX).await?;
                outcome.rows.as_ref().ok_or_else(no_rows)?;
                self.cursors.entry(number).or_default().open = Some((outcome, 0));
            }
            // The client may have declared a cursor of that name.
            (_, None) => return self.use_in_session(name, action).await,
            (CursorAction::Close, _) => *open = None,
            (CursorAction::Fetch(targets), Some((outcome, next))) => {
                let (row, is_found) = (outcome.row(*next), Some(*next as u64) < outcome.count);
                *next += 1;
                self.note_fetched(is_found);
                self.assign_row(targets, row).await?;
            }
        }
        Ok(())
    }

    /// Returns the value of a cursor's variable. OPEN gives it one if it has none.
    fn cursor_name(&mut self, variable: &CursorVariable, is_opening: bool) -> Result<String> {
        let CursorVariable { name, number, .. } = variable;
        let numbered =
            placeholder(name).and_then(|at| self.variables.numbered.get(at - 1).copied());
        let at = numbered.or_else(|| Some(self.variables.find(std::slice::from_ref(name))?.0));
        let value = match at.map(|at| &mut self.variables.all[at].content) {
            Some(Content::Scalar(value)) if value.ty.as_ref().is_some_and(is_cursor_type) => value,
            _ => {
                let message = format!("variable \"{name}\" must be of type cursor or refcursor");
                return Err(Error::new(DATATYPE_MISMATCH, message));
            }
        };
        if let Some(names) = value.array.as_string_opt::<i32>().filter(|_| !value.is_null()) {
            return Ok(names.value(0).to_owned());
        }
        if !is_opening {
            let message = format!("cursor variable \"{name}\" is null");
            // Released handlers catch the first of these codes.
            let code = if number.is_some() { INVALID_CURSOR_NAME } else { NULL_VALUE_NOT_ALLOWED };
            return Err(Error::new(code, message).hint("OPEN it first"));
        }
        let generated = self.session.kept.new_cursor_name();
        value.array = cursor_value(Some(&generated)).array;
        if let Some(cursor) = number.and_then(|number| self.cursors.get_mut(&number)) {
            (cursor.default_name, cursor.open) = (Some(generated.clone()), None);
        }
        Ok(generated)
    }

    /// Closes a cursor that an earlier call has left open.
    fn close_left_open(&self, name: &str) {
        if self.session.kept.cursor(name).is_ok_and(|cursor| cursor.listed.text.is_empty()) {
            self.session.close_cursor(name);
        }
    }

    async fn use_in_session(&mut self, name: String, action: &CursorAction) -> Result<()> {
        match action {
            CursorAction::Open(source) => self.open_in_session(name, source).await,
            CursorAction::Fetch(targets) => self.fetch_in_session(&name, targets).await,
            CursorAction::Close => self.session.kept.close(Some(&name)),
        }
    }

    async fn open_in_session(&self, name: String, source: &Source) -> Result<()> {
        self.session.kept.check_new_cursor(&name)?;
        // The end of the transaction closes it, also outside of BEGIN.
        self.session.begin_for_routine();
        let outcome = self.run(source, u64::MAX).await?;
        let batch = outcome.rows.clone().ok_or_else(no_rows)?;
        let schema = batch.schema();
        // The outcome reserves the memory of the rows until the cursor has taken them over.
        let rows = futures::stream::once(async move {
            drop(outcome);
            Ok::<_, DataFusionError>(batch)
        });
        let listed = CursorText {
            name,
            text: Arc::from(""),
            is_held: false,
            is_scrollable: true,
            declared_ns: self.session.now_ns(),
        };
        let rows = Box::pin(RecordBatchStreamAdapter::new(schema, rows));
        self.session.keep_cursor(listed, rows, Vec::new(), Scrolling::Always, Validity::Always)
    }

    /// Opens a cursor by DECLARE, which notes the address of each row. Returns its name.
    pub(crate) async fn open_updatable(
        &mut self,
        variable: &CursorVariable,
        source: &Source,
    ) -> Result<String> {
        let name = self.cursor_name(variable, true)?;
        let (query, variables) = match source {
            Source::Written(query) => (query.clone()?, self.variables.clone()),
            Source::OfCursor(number, query) => (query.clone(), self.variables_of_cursor(*number)),
            Source::Computed(text, using) => {
                let (statements, variables) = self.parse_dynamic(text, using).await?;
                (at_most_one(statements)?.ok_or_else(no_rows)?.into(), variables)
            }
        };
        let step = PreparedStep::from_statement(self.session, &query, &variables)?;
        if !matches!(step.statement, Statement::Query(_)) {
            return Err(Error::unsupported("WHERE CURRENT OF a cursor that is no SELECT"));
        }
        self.session.begin_for_routine();
        let options = CursorOptions { is_held: false, scrolls: None };
        let declare =
            Statement::Declare(name.clone(), options, Box::new(step.statement.clone()), "".into());
        self.run_bound(&declare, &step.parameters(&variables)?, 0).await.map(|_| name)
    }

    /// Takes the next row of a cursor of the session.
    pub(crate) async fn fetch_next(&self, name: &str) -> Result<Outcome> {
        let fetch = Statement::Fetch(name.to_owned(), FetchCount::Rows(1));
        Box::pin(self.run_bound(&fetch, &[], 1)).await
    }

    async fn fetch_in_session(&mut self, name: &str, targets: &[Target]) -> Result<()> {
        let outcome = self.fetch_next(name).await?;
        self.note_fetched(outcome.count > Some(0));
        self.assign_row(targets, outcome.row(0)).await
    }

    fn note_fetched(&mut self, is_found: bool) {
        self.variables.set("found", Value::boolean(is_found));
        self.variables.set(ROW_COUNT, Value::integer(is_found.into()));
    }
}
