//! Reads cursors. They are no values, so each name is resolved here.

use model::sqlstate::INVALID_CURSOR_NAME;
use sql::statement::Statement;
use sql::tree::Tree;
use values::error::{Error, Result};

use super::{Reader, statement};
use crate::program::{CursorAction, Declared, Destination, Source, Step};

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
        if ["scroll", "cursor"].contains(&self.peek(1).as_str()) {
            self.scroll();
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
            let first = self.peek(0);
            let is_count =
                first.starts_with(|sign: char| sign.is_ascii_digit() || "+-".contains(sign));
            if is_count || DIRECTIONS.contains(&first.as_str()) {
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
            ("open", None) => {
                self.scroll();
                CursorAction::Open(self.expect("for").and_then(|()| self.source())?)
            }
            ("fetch", _) => CursorAction::Fetch(
                self.expect("into").and_then(|()| self.list(",", Self::target))?,
            ),
            _ => CursorAction::Close,
        };
        Ok(Step::Cursor(number, name, action))
    }

    /// Returns a step that fails when it is reached, if the target of an assignment is a cursor.
    pub(super) fn assignment_to_cursor(&self, target: &[String]) -> Option<Step> {
        let [name] = target else { return None };
        let is_cursor = self.cursors.iter().any(|one| one.name == *name);
        (is_cursor && !self.variables.contains(name)).then(|| {
            let error = Error::unsupported("a cursor as a value").hint("use its declared name");
            Step::Run(Source::Written(Err(error)), Destination::Missing)
        })
    }

    /// Reads the cursor of a FOR.
    pub(super) fn cursor_query(&mut self) -> Result<Source> {
        let Known { number, query, .. } = self.cursor()?;
        let query = query
            .ok_or_else(|| Error::syntax("FOR needs a cursor that is declared with its query"))?;
        Ok(Source::OfCursor(number, query))
    }

    /// Passes `SCROLL` or `NO SCROLL`, which change nothing because FETCH goes only forward.
    fn scroll(&mut self) {
        if self.peek(1) == "scroll" {
            self.take("no");
        }
        self.take("scroll");
    }

    fn cursor(&mut self) -> Result<Known> {
        let name = self.name()?;
        if self.peek(0) == "." {
            return Err(
                Error::unsupported("a qualified name of a cursor").hint("leave the label out")
            );
        }
        let missing = || {
            Error::new(
                INVALID_CURSOR_NAME,
                format!("cursor \"{name}\" is not declared in this function"),
            )
        };
        self.cursors.iter().rfind(|one| one.name == name).cloned().ok_or_else(missing)
    }
}
