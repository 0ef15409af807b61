//! The cursors of one run of a body. OPEN computes all rows, within the memory of the function.

use model::sqlstate::{DUPLICATE_CURSOR, INVALID_CURSOR_NAME};
use values::error::{Error, Result};

use crate::frame::{Frame, Outcome};
use crate::program::{CursorAction, ROW_COUNT};
use crate::variables::{Value, Variables};

#[derive(Default)]
pub(crate) struct Cursor {
    /// How many variables its query sees.
    variables_count: usize,
    /// Its rows, and the number of the next one.
    open: Option<(Outcome, usize)>,
}

impl Frame<'_> {
    pub(crate) fn declare_cursor(&mut self, number: usize) {
        self.cursors
            .insert(number, Cursor { variables_count: self.variables.all.len(), open: None });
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
        number: usize,
        name: &str,
        action: &CursorAction,
    ) -> Result<()> {
        let open = &mut self.cursors.entry(number).or_default().open;
        match (action, open.as_mut()) {
            (CursorAction::Open(_), Some(_)) => {
                return Err(Error::new(
                    DUPLICATE_CURSOR,
                    format!("cursor \"{name}\" already in use"),
                ));
            }
            (CursorAction::Open(source), None) => {
                let outcome = self.run(source, u64::MAX).await?;
                if outcome.rows.is_none() {
                    return Err(crate::control::no_rows());
                }
                self.cursors.entry(number).or_default().open = Some((outcome, 0));
            }
            (_, None) => {
                return Err(Error::new(
                    INVALID_CURSOR_NAME,
                    format!("cursor \"{name}\" does not exist"),
                )
                .hint("OPEN it first"));
            }
            (CursorAction::Close, _) => *open = None,
            (CursorAction::Fetch(targets), Some((outcome, next))) => {
                let is_found = Some(*next as u64) < outcome.count;
                let row = outcome.row(*next);
                *next += 1;
                self.variables.set("found", Value::boolean(is_found));
                self.variables.set(ROW_COUNT, Value::integer(is_found.into()));
                self.assign_row(targets, row).await?;
            }
        }
        Ok(())
    }
}
