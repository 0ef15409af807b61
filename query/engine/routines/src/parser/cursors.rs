//! Reads cursors. They are no values, so each name is resolved here.

use model::sqlstate::INVALID_CURSOR_NAME;
use sql::statement::Statement;
use sql::tree::Tree;
use values::error::{Error, Result};

use super::{Reader, statement};
use crate::program::{CursorAction, Declared, Source, Step};

/// The directions of FETCH but NEXT.
const DIRECTIONS: [&str; 7] =
    ["absolute", "backward", "first", "forward", "last", "prior", "relative"];

/// A cursor that the present place sees.
#[derive(Clone)]
pub(super) struct Known {
    name: String,
    number: usize,
    query: Option<Tree<Statement>>,
}

impl Reader {
    /// Reads what follows the name in a declaration, if that is a cursor's.
    pub(super) fn cursor_declaration(&mut self, name: &str) -> Result<Option<Declared>> {
        if self.peek(1) == "scroll" && self.take("no") {
            self.take("scroll");
        }
        let query = if self.take("cursor") {
            if !self.take("for") && !self.take("is") {
                return Err(Error::unsupported("a cursor with arguments").hint("use variables"));
            }
            Some(Tree::from(statement(self.until(&[]), self.grammar)?))
        } else if self.take("refcursor") {
            None
        } else {
            return Ok(None);
        };
        let number = self.p.index();
        self.cursors.push(Known { name: name.to_owned(), number, query });
        Ok(Some(Declared::Cursor(number)))
    }

    /// Reads what follows OPEN, FETCH or CLOSE.
    pub(super) fn cursor_step(&mut self, verb: &str) -> Result<Step> {
        if verb == "fetch" {
            if DIRECTIONS.contains(&self.peek(0).as_str()) {
                return Err(
                    Error::unsupported("a direction of FETCH in a function").hint("use NEXT")
                );
            }
            for word in ["next", "from", "in"] {
                self.take(word);
            }
        }
        let Known { name, number, query } = self.cursor()?;
        let action = match (verb, query) {
            ("open", Some(query)) => CursorAction::Open(Source::OfCursor(number, query)),
            ("open", None) => CursorAction::Open(self.expect("for").and_then(|()| self.source())?),
            ("fetch", _) => CursorAction::Fetch(
                self.expect("into").and_then(|()| self.list(",", Self::target))?,
            ),
            _ => CursorAction::Close,
        };
        Ok(Step::Cursor(number, name, action))
    }

    /// Reads the cursor of a FOR.
    pub(super) fn cursor_query(&mut self) -> Result<Source> {
        let Known { number, query, .. } = self.cursor()?;
        let query = query
            .ok_or_else(|| Error::syntax("FOR needs a cursor that is declared with its query"))?;
        Ok(Source::OfCursor(number, query))
    }

    fn cursor(&mut self) -> Result<Known> {
        let name = self.name()?;
        let missing = || {
            Error::new(
                INVALID_CURSOR_NAME,
                format!("cursor \"{name}\" is not declared in this function"),
            )
        };
        self.cursors.iter().rfind(|one| one.name == name).cloned().ok_or_else(missing)
    }
}
