//! The comments in which `pg_dump` says what only CnosDB understands, so that PostgreSQL restores its output too.
//!
//! | note | stands in | means |
//! |---|---|---|
//! | `cnosdb.table = (columns) …` | the columns of CREATE TABLE | this definition of a series table instead of them |
//! | `cnosdb.table = WITH (…)` or `USING heap` | the same | this clause after them |
//! | `cnosdb.index = WITH (…)` | CREATE INDEX | this clause here |
//! | `cnosdb.owner = name` | the start of the query of a view | who owns the view |
//! | `cnosdb.view = (…)` | the same | the options of a materialized view |
//! | `cnosdb.jobs = [JSON]` | the start of the arguments of a routine | the jobs that run it |
// FORMAT: docs/formats/stored_sql.md

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use model::sqlstate::INVALID_TABLE_DEFINITION;
use values::error::{Error, Result};

/// A kind of note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    Table,
    Index,
    Owner,
    View,
    Jobs,
}

impl Note {
    /// Returns the comment that carries a text. `%`, `*` and control characters are written as
    /// `%2A`, so that no text ends its comment.
    pub fn written(self, text: &str) -> String {
        let escaped = |sign: char| match matches!(sign, '%' | '*') || sign.is_ascii_control() {
            true => format!("%{:02X}", u32::from(sign)),
            false => sign.to_string(),
        };
        format!("/*{}{} */", self.start(), text.chars().map(escaped).collect::<String>())
    }

    /// Returns the text of such a note before the next token.
    pub(crate) fn ahead(self, parser: &Parser<'_>) -> Option<String> {
        (0..)
            .map(|at| parser.peek_nth_token_no_skip(at).token)
            .take_while(|token| matches!(token, Token::Whitespace(_)))
            .find_map(|token| self.read(&token))
    }

    fn start(self) -> &'static str {
        match self {
            Self::Table => " cnosdb.table = ",
            Self::Index => " cnosdb.index = ",
            Self::Owner => " cnosdb.owner = ",
            Self::View => " cnosdb.view = ",
            Self::Jobs => " cnosdb.jobs = ",
        }
    }

    /// Returns the text of a token, if it is such a note.
    fn read(self, token: &Token) -> Option<String> {
        let Token::Whitespace(Whitespace::MultiLineComment(comment)) = token else { return None };
        let mut parts = comment.strip_prefix(self.start())?.strip_suffix(' ')?.split('%');
        let mut text = parts.next()?.to_owned();
        for part in parts {
            let (code, rest) = part.split_at_checked(2)?;
            text.push(char::from(u8::from_str_radix(code, 16).ok()?));
            text.push_str(rest);
        }
        Some(text)
    }
}

/// Puts what the notes of tables and indexes say in its place.
///
/// # Errors
/// 42601 for a note that cannot be read; 42P16 if a column was added beside one.
pub(crate) fn applied(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    let is_note = |one: &TokenWithSpan| {
        [Note::Table, Note::Index].iter().any(|it| it.read(&one.token).is_some())
    };
    if !tokens.iter().any(is_note) {
        return Ok(tokens);
    }
    let (mut all, mut depth, mut opened_at, mut noted) = (Vec::new(), 0_usize, 0, None);
    for one in tokens {
        if let Some(text) = Note::Index.read(&one.token) {
            all.extend(tokens_of(&text, &one)?);
            continue;
        }
        if let Some(text) = Note::Table.read(&one.token).filter(|_| depth == 1) {
            noted = Some(tokens_of(&text, &one)?);
            continue;
        }
        match one.token {
            Token::LParen if depth == 0 => (depth, opened_at) = (1, all.len()),
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        all.push(one);
        if let Some(note) = noted.take_if(|_| depth == 0) {
            if note.first().is_some_and(|first| first.token == Token::LParen) {
                check_columns(&all.split_off(opened_at), &note)?;
            }
            all.extend(note);
        }
    }
    Ok(all)
}

/// Splits the text of a note into tokens, whose errors point at the note.
fn tokens_of(text: &str, note: &TokenWithSpan) -> Result<Vec<TokenWithSpan>> {
    let mut tokens = crate::parser::tokens(text)?;
    if tokens.iter().any(|one| one.token == Token::SemiColon) {
        return Err(Error::syntax("a note of a dump cannot end its statement"));
    }
    tokens.iter_mut().for_each(|one| one.span = note.span);
    Ok(tokens)
}

/// Refuses a list of columns that somebody has edited, because the note would hide the edit.
fn check_columns(listed: &[TokenWithSpan], note: &[TokenWithSpan]) -> Result<()> {
    let [mut listed, mut noted] = [listed, note].map(column_names);
    for names in [&mut listed, &mut noted] {
        names.retain(|name| name != "time");
        names.sort_unstable();
    }
    if listed == noted {
        return Ok(());
    }
    let message = "the columns of the table are not those in its comment cnosdb.table";
    Err(Error::new(INVALID_TABLE_DEFINITION, message).hint("change the comment too, or remove it"))
}

/// Returns the names in a list of columns as dumps write it, with those of `TAGS(…)`.
fn column_names(list: &[TokenWithSpan]) -> Vec<String> {
    let (mut names, mut depth, mut is_first, mut in_tags) = (Vec::new(), 0, false, false);
    for one in list.iter().filter(|one| !matches!(one.token, Token::Whitespace(_))) {
        match &one.token {
            Token::LParen => depth += 1,
            Token::RParen if depth == 1 => break,
            Token::RParen => (depth, in_tags) = (depth - 1, false),
            Token::Word(word) if is_first => match (word.quote_style, word.value.as_str()) {
                (None, "TAGS") => in_tags = true,
                (None, "CONSTRAINT" | "PRIMARY") => {}
                _ => names.push(word.value.clone()),
            },
            _ => {}
        }
        is_first = matches!(one.token, Token::LParen | Token::Comma) && (depth == 1 || in_tags);
    }
    names
}
