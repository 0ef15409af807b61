//! Reads EXPLAIN, with PostgreSQL's options and DataFusion's `METRICS` and `LEVEL`.
//!
//! The options become those of DataFusion's plan. `BUFFERS`, `SETTINGS` and `WAL` are checked and
//! add nothing. YAML and XML are other notations of the plan in JSON.

use datafusion::common::format::{ExplainFormat, ExplainStatementOptions};
use datafusion::sql::parser::{DFParser, ExplainStatement, Statement as DfStatement};
use datafusion::sql::sqlparser::ast::{Expr, Ident, UtilityOption};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};

use super::{Parsed, query, take, word};
use crate::statement::{Explain, Notation, Statement};

/// The words with which a query in parentheses begins.
const QUERIES: [&str; 9] =
    ["", "DELETE", "INSERT", "MERGE", "SELECT", "TABLE", "UPDATE", "VALUES", "WITH"];

pub(super) fn statement(parser: &mut DFParser<'_>) -> Parsed<Statement> {
    parser.parser.advance_token();
    let (options, notation) = interpreted(&written_options(&mut parser.parser)?)?;
    let inner = Box::new(parser.parse_statement()?);
    let explain = ExplainStatement { options: options.clone(), statement: inner };
    let statement = match query(DfStatement::Explain(explain))? {
        Statement::Explain(explain) => explain.statement,
        Statement::Query(tree) if notation != Notation::Json => match tree.into_inner() {
            DfStatement::Explain(explain) => Statement::Query((*explain.statement).into()),
            other => Statement::Query(other.into()),
        },
        other => return Ok(other),
    };
    Ok(Statement::Explain(Box::new(Explain { options, notation, statement })))
}

/// Reads `(option [value], …)`, or else `[ANALYZE] [VERBOSE] [FORMAT name]`.
fn written_options(p: &mut Parser<'_>) -> Parsed<Vec<UtilityOption>> {
    if p.peek_token_ref().token == Token::LParen && !QUERIES.contains(&word(p, 1).as_str()) {
        return Ok(p.parse_utility_options()?);
    }
    let mut all = Vec::new();
    for name in ["ANALYZE", "ANALYSE", "VERBOSE", "FORMAT"] {
        if take(p, name) {
            let format = (name == "FORMAT").then(|| p.parse_identifier()).transpose()?;
            all.push(UtilityOption { name: Ident::new(name), arg: format.map(Expr::Identifier) });
        }
    }
    Ok(all)
}

fn interpreted(written: &[UtilityOption]) -> Result<(ExplainStatementOptions, Notation)> {
    let (mut analyze, mut verbose, mut format) = (false, false, None);
    let (mut measures, mut others, mut notation) = (Vec::new(), Vec::new(), Notation::Json);
    for option in written {
        match option.name.value.to_ascii_lowercase().as_str() {
            "analyze" | "analyse" => analyze = is_on(option)?,
            "verbose" => verbose = is_on(option)?,
            "format" => (format, notation) = format_of(option).map(|(of, by)| (Some(of), by))?,
            "buffers" | "costs" | "settings" | "summary" => is_on(option).map(drop)?,
            name @ ("timing" | "wal") if is_on(option)? => measures.push(name.to_uppercase()),
            "level" | "metrics" | "timing" | "wal" => {}
            other => return Err(Error::syntax(format!("unrecognized EXPLAIN option \"{other}\""))),
        }
    }
    if let Some(name) = measures.first().filter(|_| !analyze) {
        let message = format!("EXPLAIN option {name} requires ANALYZE");
        return Err(Error::new(INVALID_PARAMETER_VALUE, message));
    }
    for option in written {
        match option.name.value.to_ascii_lowercase().as_str() {
            "costs" | "level" | "metrics" => others.push(option.clone()),
            "summary" | "timing" if analyze => others.push(option.clone()),
            _ => {}
        }
    }
    // Only the usual format has a verbose form. A plan in JSON always has its details.
    let format = format.filter(|format| !(verbose && *format == ExplainFormat::Indent));
    let verbose = verbose && format != Some(ExplainFormat::PostgresJSON);
    let others = ExplainStatementOptions::from_utility_options(&others)?;
    Ok((ExplainStatementOptions { analyze, verbose, format, ..others }, notation))
}

fn value_of(option: &UtilityOption) -> Option<String> {
    Some(option.arg.as_ref()?.to_string().trim_matches(['\'', '"']).to_ascii_lowercase())
}

fn is_on(option: &UtilityOption) -> Result<bool> {
    match value_of(option).as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => Err(Error::syntax(format!("{} requires a Boolean value", option.name))),
    }
}

fn format_of(option: &UtilityOption) -> Result<(ExplainFormat, Notation)> {
    let name = value_of(option).ok_or_else(|| Error::syntax("FORMAT requires a parameter"))?;
    Ok(match name.as_str() {
        "text" | "indent" => (ExplainFormat::Indent, Notation::Json),
        "json" | "pgjson" => (ExplainFormat::PostgresJSON, Notation::Json),
        "yaml" => (ExplainFormat::PostgresJSON, Notation::Yaml),
        "xml" => (ExplainFormat::PostgresJSON, Notation::Xml),
        "tree" => (ExplainFormat::Tree, Notation::Json),
        "graphviz" => (ExplainFormat::Graphviz, Notation::Json),
        _ => {
            let message = format!("unrecognized value for EXPLAIN option \"format\": \"{name}\"");
            return Err(Error::new(INVALID_PARAMETER_VALUE, message)
                .hint("use TEXT, JSON, YAML, XML, TREE or GRAPHVIZ"));
        }
    })
}
