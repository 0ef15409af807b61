//! Reads the declarations of cursors, and OPEN, FETCH and CLOSE.

use datafusion::sql::sqlparser::tokenizer::Token;
use model::routine::Routine;
use model::sqlstate::INVALID_CURSOR_NAME;
use sql::statement::Statement;
use sql::statement::routines::read_type;
use sql::tree::Tree;
use values::error::{Error, Result};

use super::{Reader, statement};
use crate::cursors::is_cursor_type;
use crate::program::{CursorAction, CursorVariable, Declared, Repetition, Source, Step, Target};

/// The directions of FETCH but NEXT.
const DIRECTIONS: [&str; 7] =
    ["absolute", "backward", "first", "forward", "last", "prior", "relative"];

/// A cursor that the present place sees.
#[derive(Clone)]
pub(super) struct Known {
    name: String,
    number: usize,
    query: Option<Tree<Statement>>,
    is_updated: bool,
}

impl Reader {
    /// Notes the arguments of type `refcursor`, by their names and by their numbers.
    pub(super) fn note_cursor_arguments(&mut self, routine: &Routine) {
        let is_cursor = |name: &str| read_type(name).is_ok_and(|ty| is_cursor_type(&ty));
        for (argument, number) in routine.arguments.iter().zip(1_usize..) {
            if is_cursor(&argument.type_name) {
                let names = [argument.name.clone(), format!("${number}")];
                let is_updated = self.updated_cursors.contains(&argument.name);
                self.cursors.extend(names.map(|name| Known {
                    name,
                    number,
                    query: None,
                    is_updated,
                }));
            }
        }
        self.shares_cursors = !self.cursors.is_empty() || is_cursor(&routine.returns);
    }

    /// Notes another name for a variable, if that is a cursor's.
    pub(super) fn note_alias(&mut self, name: &str, of: &str) {
        let known = self.cursors.iter().rfind(|one| one.name == of).cloned();
        self.cursors.extend(known.map(|known| Known { name: name.to_owned(), ..known }));
    }

    /// Reads what follows the name in a declaration, if that is a cursor's.
    pub(super) fn cursor_declaration(&mut self, name: &str) -> Result<Option<Declared>> {
        if ["scroll", "cursor"].contains(&self.peek(1).as_str()) {
            self.scroll();
        }
        let query = if self.take("cursor") {
            if !self.take("for") && !self.take("is") {
                return Err(Error::unsupported("a cursor with arguments").hint("use variables"));
            }
            Some(Tree::from(statement(self.until(&[]))?))
        } else if self.take("refcursor") {
            None
        } else {
            return Ok(None);
        };
        let is_updated = self.updated_cursors.iter().any(|updated| updated == name);
        // A generated name keeps the cursors of several calls apart in the session.
        let is_bound = query.is_some() && (self.shares_cursors || !is_updated);
        let number = self.p.index();
        self.cursors.push(Known { name: name.to_owned(), number, query, is_updated });
        Ok(Some(Declared::Cursor { number, is_bound }))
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
        let Known { name, number, query, is_updated } = self.cursor()?;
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
        let number = (!self.shares_cursors && !is_updated).then_some(number);
        Ok(Step::Cursor(CursorVariable { name, number, is_updated }, action))
    }

    /// Reads the cursor of a FOR.
    pub(super) fn cursor_loop(&mut self, targets: Vec<Target>) -> Result<Repetition> {
        let Known { name, number, query, is_updated } = self.cursor()?;
        let query = query
            .ok_or_else(|| Error::syntax("FOR needs a cursor that is declared with its query"))?;
        let source = Source::OfCursor(number, query);
        Ok(match is_updated {
            true => Repetition::Cursor(
                targets,
                CursorVariable { name, number: None, is_updated },
                source,
            ),
            false => Repetition::Rows(targets, source),
        })
    }

    /// Passes `SCROLL` or `NO SCROLL`, which change nothing because FETCH goes only forward.
    fn scroll(&mut self) {
        if self.peek(1) == "scroll" {
            self.take("no");
        }
        self.take("scroll");
    }

    fn cursor(&mut self) -> Result<Known> {
        let name = match self.p.peek_token_ref().token {
            Token::Placeholder(_) => self.p.next_token().to_string(),
            _ => self.name()?,
        };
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
