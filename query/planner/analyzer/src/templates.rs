//! Expressions and queries that are defined in SQL. In their text, `$1` is an argument that has been analyzed, and
//! `own.f(…)` calls the implementation of `f` without looking for a definition.
//!
//! PostgreSQL's behaviour is itself defined by templates, so within one it is not added again:
//! - Calls get no checks or corrections, and keep the forms of their implementations if those fit.
//! - A fraction is a double. Arithmetic of doubles and subscripts are unchecked.
//! - A timestamp is wide only if an operand is, and the blanks of a `char` stay as they are.

use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use sql::dialect::Postgres;
use values::error::{Error, Result};

use crate::analyzer::{Analyzer, Context};
use crate::query::Rows;
use crate::scope::{Clause, Level};
use crate::typed::Typed;

/// What qualifies the name of an implementation.
pub(crate) const OWN: &str = "own";

fn parsed<T>(
    text: &str,
    parse: fn(&mut Parser<'static>) -> std::result::Result<T, ParserError>,
) -> Result<T> {
    Parser::new(&Postgres)
        .try_with_sql(text)
        .and_then(|mut parser| parse(&mut parser))
        .map_err(Error::internal)
}

impl Analyzer<'_> {
    /// Analyzes an expression of some arguments.
    pub(crate) fn expand(&mut self, text: &str, arguments: Vec<Typed>) -> Result<Typed> {
        let tree = parsed(text, Parser::parse_expr)?;
        let levels = vec![Level::empty(Clause::Function)];
        self.apart(Context { arguments: Some(arguments), levels, ..Context::default() }, |own| {
            own.expr(&tree)
        })
    }

    /// Analyzes a query of some arguments, which read no columns but as outer references.
    pub(crate) fn expand_query(&mut self, text: &str, arguments: Vec<Typed>) -> Result<Rows> {
        let tree = parsed(text, Parser::parse_query)?;
        self.apart(Context { arguments: Some(arguments), ..Context::default() }, |own| {
            own.query(&tree)
        })
    }

    pub(crate) fn template_argument(&mut self, number: usize) -> Result<Typed> {
        let arguments = self.context.arguments.take().unwrap_or_default();
        let argument = arguments
            .get(number - 1)
            .ok_or_else(|| Error::internal("a template lacks an argument"));
        let argument = argument.and_then(|argument| self.copy(argument));
        self.context.arguments = Some(arguments);
        argument
    }
}
