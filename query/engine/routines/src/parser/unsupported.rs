//! Tells the PL/pgSQL that PostgreSQL accepts, and this reader lacks, from errors of syntax.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use super::{Reader, spelling};

/// The first words of PostgreSQL's statements that the parser of SQL does not know.
const STATEMENTS: [&str; 3] = ["cluster", "import", "security"];

/// Returns the error for a statement that failed to parse, if PostgreSQL has its syntax.
pub(super) fn in_statement(tokens: &[TokenWithSpan]) -> Option<Error> {
    let first = tokens.iter().find(|one| !matches!(one.token, Token::Whitespace(_)))?;
    let first =
        Some(spelling(&first.token)).filter(|first| STATEMENTS.contains(&first.as_str()))?;
    Some(Error::unsupported(format!("the statement {}", first.to_uppercase())))
}

impl Reader {
    /// Reads the options before a body, such as `#variable_conflict error`.
    pub(super) fn compiler_options(&mut self) -> Result<()> {
        while self.take("#") {
            match (self.name()?.as_str(), self.name()?.as_str()) {
                ("variable_conflict", "error") | ("print_strict_params", "off") => {}
                ("variable_conflict", value @ ("use_column" | "use_variable")) => {
                    return Err(Error::unsupported(format!("#variable_conflict {value}"))
                        .hint("qualify the names that a column and a variable share"));
                }
                (name @ "print_strict_params", "on") | (name @ "option", "dump") => {
                    return Err(Error::unsupported(format!("#{name}")).hint("leave it out"));
                }
                (name, value) => {
                    return Err(Error::syntax(format!("unknown option #{name} {value}")));
                }
            }
        }
        Ok(())
    }

    /// Refuses `$1` where the name of a variable comes next.
    pub(super) fn refuse_numbered_variable(&self) -> Result<()> {
        match &self.p.peek_token_ref().token {
            Token::Placeholder(name) => Err(Error::unsupported(format!("{name} as a variable"))
                .hint("name the argument, or declare an ALIAS FOR it")),
            _ => Ok(()),
        }
    }

    /// Refuses what may follow the type of a variable, or the name that it is an alias for.
    pub(super) fn refuse_rest_of_declaration(&self) -> Result<()> {
        let (what, hint) = match self.peek(0).as_str() {
            "collate" => ("COLLATE for a variable", "write it in the expressions that compare"),
            "array" => ("ARRAY after the type of a variable", "write [] instead"),
            "." => ("an alias for a qualified name", "leave the label out"),
            _ => return Ok(()),
        };
        Err(Error::unsupported(what).hint(hint))
    }

    /// Refuses a statement that begins as `name[1] := …` does.
    pub(super) fn refuse_subscript(&self) -> Result<()> {
        if self.after_name() == "[" {
            return Err(Error::unsupported("an assignment to an element of a variable")
                .hint("assign the whole value, as with array_append or jsonb_set"));
        }
        Ok(())
    }

    /// Reads the SLICE of a FOREACH, of which only 0 is supported.
    pub(super) fn slice(&mut self) -> Result<()> {
        if !self.take("slice") || self.take("0") {
            return Ok(());
        }
        match self.p.peek_token_ref().token {
            Token::Number(..) => Err(Error::unsupported("FOREACH with SLICE")
                .hint("loop over the subscripts, from 1 to array_length(array, 1)")),
            _ => self.expect("0"),
        }
    }
}
