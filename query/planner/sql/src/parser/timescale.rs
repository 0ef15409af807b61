//! Reads `CREATE EXTENSION timescaledb`, and the names that TimescaleDB's functions get as strings.

use datafusion::sql::sqlparser::parser::Parser;
use values::error::{Error, Result};

use crate::parser::definition::{cascade, if_exists, if_not_exists};
use crate::parser::{Parsed, name, take};
use crate::statement::Statement;
use crate::statement::timescale::Timescale;

/// Reads what follows CREATE EXTENSION.
pub(super) fn create_extension(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_not_exists = if_not_exists(p);
    extension(p)?;
    take(p, "WITH");
    while take(p, "SCHEMA") || take(p, "VERSION") {
        p.advance_token();
    }
    cascade(p);
    Ok(Statement::Timescale(Timescale::CreateExtension { if_not_exists }))
}

/// Reads DROP EXTENSION.
pub(super) fn drop_extension(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let if_exists = if_exists(p);
    extension(p)?;
    cascade(p);
    Ok(Statement::Timescale(Timescale::DropExtension { if_exists }))
}

fn extension(p: &mut Parser<'_>) -> Parsed<()> {
    match name(p)?.as_str() {
        "timescaledb" => Ok(()),
        other => {
            Err(Error::unsupported(format!("the extension \"{other}\"")).hint(remedy(other)).into())
        }
    }
}

/// Says what to use instead of an extension that PostgreSQL ships.
fn remedy(extension: &str) -> &'static str {
    match extension {
        "autoinc" => "use an identity column",
        "dblink" | "postgres_fdw" => "copy or follow the other database with COPY INTO DATABASE",
        "file_fdw" => "use CREATE EXTERNAL TABLE",
        "fuzzystrmatch" => "levenshtein is built in, and pg_trgm finds similar strings",
        "insert_username" | "moddatetime" => "assign the column in a trigger function of PL/pgSQL",
        "intagg" | "intarray" => "array_agg, unnest, @>, <@ and && are built in for all arrays",
        "isn" => "use a domain over text",
        "lo" => "use columns of text or bytea instead of large objects",
        "pgrowlocks" => "read pg_locks",
        "refint" => "use a foreign key",
        "seg" => "use numrange",
        "tcn" => "call pg_notify in a trigger function",
        "tsm_system_rows" | "tsm_system_time" => "use TABLESAMPLE with LIMIT",
        "unaccent" => "use translate",
        "xml2" => "keep XML as text, or use jsonb",
        _ => "pg_available_extensions lists those beside timescaledb",
    }
}

/// Reads the name of a table from a string, as a cast to `regclass` does.
///
/// # Errors
/// 42602 if it is none.
pub fn table_name(text: &str) -> Result<Vec<String>> {
    let read = || -> Parsed<Vec<String>> {
        let mut p = Parser::new(&crate::dialect::DIALECT).try_with_sql(text)?;
        let name = super::object_name(&mut p)?;
        p.expect_token(&datafusion::sql::sqlparser::tokenizer::Token::EOF)?;
        Ok(name)
    };
    read()
        .map_err(|_| Error::new(model::sqlstate::INVALID_NAME, format!("invalid name \"{text}\"")))
}
