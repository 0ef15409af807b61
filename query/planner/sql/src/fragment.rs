//! Statements that the server puts together from constant SQL and users' names and strings.
//!
//! Invariant: only constant SQL and numbers pass through the tokenizer. A name or a string becomes
//! one token as it is, so no character in it can end it or start anything else.

use std::borrow::Cow;
use std::fmt;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use model::ordinary::ColumnType;
use values::error::{Error, Result};
use values::quoting;

use crate::dialect::DIALECT;
use crate::parser::parse_tokens;
use crate::statement::Statement;

/// A statement or a part of one. It is displayed as SQL, for people to read.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fragment(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Piece {
    Sql(Cow<'static, str>),
    Name(String),
    Text(String),
}

impl Fragment {
    /// Returns constant SQL.
    pub fn sql(sql: &'static str) -> Self {
        Self(vec![Piece::Sql(sql.into())])
    }

    /// Returns constant SQL with `parts` in the places of `{0}`, `{1}` and so on.
    ///
    /// # Panics
    /// If a brace of the template is not such a place.
    pub fn fill(template: &'static str, parts: &[&Self]) -> Self {
        let (mut pieces, mut rest) = (Vec::new(), template);
        while let Some((before, after)) = rest.split_once('{') {
            let (index, after) = after.split_once('}').expect("a constant template closes braces");
            let index: usize = index.parse().expect("a constant template numbers its places");
            pieces.push(Piece::Sql(before.into()));
            pieces.extend_from_slice(&parts[index].0);
            rest = after;
        }
        pieces.push(Piece::Sql(rest.into()));
        Self(pieces)
    }

    /// Returns a quoted identifier.
    pub fn name(name: &str) -> Self {
        Self(vec![Piece::Name(name.to_owned())])
    }

    /// Returns identifiers separated by commas.
    pub fn names(names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self::join(", ", names.into_iter().map(|name| Self::name(name.as_ref())))
    }

    /// Returns a qualified name.
    pub fn dotted(parts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self::join(".", parts.into_iter().map(|part| Self::name(part.as_ref())))
    }

    /// Returns a string literal.
    pub fn text(text: &str) -> Self {
        Self(vec![Piece::Text(text.to_owned())])
    }

    /// Returns an integer literal.
    pub fn integer(value: impl Into<i128>) -> Self {
        Self(vec![Piece::Sql(value.into().to_string().into())])
    }

    /// Returns a finite number as a `double precision`.
    pub fn double(value: f64) -> Self {
        debug_assert!(value.is_finite(), "{value} has no literal");
        Self(vec![Piece::Sql(format!("{value:e}::double precision").into())])
    }

    /// Returns the type of a column.
    pub fn column_type(column_type: &ColumnType) -> Self {
        match column_type {
            ColumnType::Enum(own) => Self::name(&own.name),
            ColumnType::Array(element) => Self::column_type(element).clause("{0}[]"),
            // Its spelling may have the names of fields.
            ColumnType::Native(_) => Self::sql("text"),
            other => Self(vec![Piece::Sql(other.sql().into())]),
        }
    }

    /// Returns the parameter `$number`.
    pub fn parameter(number: usize) -> Self {
        Self(vec![Piece::Sql(format!("${number}").into())])
    }

    /// Returns `parts` with constant SQL between them.
    pub fn join(separator: &'static str, parts: impl IntoIterator<Item = Self>) -> Self {
        let mut pieces = Vec::new();
        for (index, part) in parts.into_iter().enumerate() {
            if index > 0 {
                pieces.push(Piece::Sql(separator.into()));
            }
            pieces.extend(part.0);
        }
        Self(pieces)
    }

    /// Returns `clause` with this fragment in the place of `{0}`, or nothing if it is empty.
    #[must_use]
    pub fn clause(&self, clause: &'static str) -> Self {
        if self.0.is_empty() { Self::default() } else { Self::fill(clause, &[self]) }
    }

    /// Parses the fragment as one statement.
    ///
    /// # Errors
    /// 54000 and 54001 if it is too large.
    pub fn statement(&self) -> Result<Statement> {
        let mut tokens = Vec::with_capacity(self.0.len());
        for piece in &self.0 {
            match piece {
                Piece::Sql(sql) => {
                    tokens
                        .extend(Tokenizer::new(&DIALECT, sql).tokenize().map_err(Error::internal)?);
                }
                Piece::Name(name) => tokens.push(Token::make_word(name, Some('"'))),
                Piece::Text(text) => tokens.push(Token::SingleQuotedString(text.clone())),
            }
        }
        let statements = parse_tokens(tokens.into_iter().map(TokenWithSpan::wrap).collect(), "")?;
        let [statement] = <[Statement; 1]>::try_from(statements)
            .map_err(|_| Error::internal("a generated statement is not one statement"))?;
        Ok(statement)
    }

    /// Parses the fragment as a query.
    ///
    /// # Errors
    /// As [`Self::statement`].
    pub fn query(&self) -> Result<Box<ast::Query>> {
        if let Statement::Query(statement) = self.statement()?
            && let DfStatement::Statement(statement) = statement.into_inner()
            && let ast::Statement::Query(query) = *statement
        {
            return Ok(query);
        }
        Err(Error::internal("a generated statement is not a query"))
    }
}

impl fmt::Display for Fragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|piece| match piece {
            Piece::Sql(sql) => f.write_str(sql),
            Piece::Name(name) => f.write_str(&quoting::name(name)),
            Piece::Text(text) => f.write_str(&quoting::text(text)),
        })
    }
}
