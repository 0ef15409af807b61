//! Reads `CREATE EXTENSION`, and finds the calls of TimescaleDB's functions that are statements here.

use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArg, FunctionArgExpr};
use datafusion::sql::sqlparser::parser::Parser;
use model::sqlstate::{SYNTAX_ERROR, UNDEFINED_FUNCTION};
use values::error::{Error, Result};

use crate::ast::parts;
use crate::parser::definition::{cascade, if_exists, if_not_exists};
use crate::parser::{Parsed, fold, name, take};
use crate::statement::Statement;
use crate::statement::timescale::{Call, CallResult, EACH_ROW, Function, Timescale};

const JOB: &str = "if_not_exists schedule_interval initial_start timezone";

/// Each function with the names of its arguments, in their order.
const FUNCTIONS: [(&str, Function, &[&str]); 19] = [
    (
        "create_hypertable",
        Function::CreateHypertable,
        &[
            "relation time_column_name partitioning_column number_partitions associated_schema_name",
            "associated_table_prefix chunk_time_interval create_default_indexes if_not_exists",
            "partitioning_func migrate_data",
        ],
    ),
    (
        "set_chunk_time_interval",
        Function::SetChunkInterval,
        &["relation chunk_time_interval dimension_name"],
    ),
    (
        "set_partitioning_interval",
        Function::SetChunkInterval,
        &["relation chunk_time_interval dimension_name"],
    ),
    (
        "set_integer_now_func",
        Function::SetIntegerNow,
        &["relation integer_now_func replace_if_exists"],
    ),
    ("show_chunks", Function::ShowChunks, &["relation older_than newer_than"]),
    ("drop_chunks", Function::DropChunks, &["relation older_than newer_than verbose"]),
    ("add_retention_policy", Function::AddRetention, &["relation drop_after", JOB]),
    ("remove_retention_policy", Function::RemoveRetention, &["relation if_exists"]),
    ("approximate_row_count", Function::RowCount, &["relation"]),
    ("hypertable_detailed_size", Function::DetailedSize, &["relation"]),
    (
        "add_compression_policy",
        Function::AddNeedlessJob,
        &["relation compress_after", JOB, "compress_created_before"],
    ),
    (
        "add_columnstore_policy",
        Function::AddNeedlessJob,
        &["relation after", JOB, "created_before"],
    ),
    (
        "add_reorder_policy",
        Function::AddNeedlessJob,
        &["relation index_name if_not_exists initial_start timezone"],
    ),
    ("remove_compression_policy", Function::RemoveNeedlessJob, &["relation if_exists"]),
    ("remove_columnstore_policy", Function::RemoveNeedlessJob, &["relation if_exists"]),
    ("remove_reorder_policy", Function::RemoveNeedlessJob, &["relation if_exists"]),
    (
        "add_dimension",
        Function::NeedlessColumn,
        &[
            "relation column_name number_partitions chunk_time_interval partitioning_func if_not_exists",
        ],
    ),
    ("enable_chunk_skipping", Function::NeedlessColumn, &["relation column_name if_not_exists"]),
    ("disable_chunk_skipping", Function::NeedlessColumn, &["relation column_name if_not_exists"]),
];
/// The arguments of `create_hypertable` if the second is a dimension.
const BY_RANGE: &[&str] = &["relation dimension create_default_indexes if_not_exists migrate_data"];
/// Other names that the functions have for an argument.
const ALIASES: [(&str, &str); 3] = [
    ("hypertable", "relation"),
    ("partition_interval", "chunk_time_interval"),
    ("dimension", "column_name"),
];
/// Functions that would change how one chunk is stored. They return the chunk.
const OF_CHUNKS: [&str; 3] = ["compress_chunk", "decompress_chunk", "reorder_chunk"];

type Arguments = Vec<(&'static str, Expr)>;

/// Reads what follows CREATE EXTENSION.
pub(super) fn create_extension(p: &mut Parser<'_>) -> Parsed<Statement> {
    let if_not_exists = if_not_exists(p);
    extension(p)?;
    take(p, "WITH");
    while take(p, "SCHEMA") || take(p, "VERSION") {
        p.advance_token();
    }
    cascade(p);
    Ok(Statement::Timescale(Box::new(Timescale::CreateExtension { if_not_exists })))
}

/// Reads DROP EXTENSION.
pub(super) fn drop_extension(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    p.advance_token();
    let if_exists = if_exists(p);
    extension(p)?;
    cascade(p);
    Ok(Statement::Timescale(Box::new(Timescale::DropExtension { if_exists })))
}

fn extension(p: &mut Parser<'_>) -> Parsed<()> {
    match name(p)?.as_str() {
        "timescaledb" => Ok(()),
        other => Err(Error::unsupported(format!("the extension \"{other}\""))
            .hint("the extensions are timescaledb, plpgsql, pgcrypto and uuid-ossp")
            .into()),
    }
}

/// Returns the call that a statement is, if it is one of [`FUNCTIONS`].
pub(super) fn call_in(statement: &ast::Statement) -> Option<Result<Statement>> {
    if let ast::Statement::Query(query) = statement
        && let Some((alone, rows)) = without_listing(query)
    {
        let (name, arguments, result) = found_in(&alone)?;
        return Some(call(name, arguments, result).map(|mut call| {
            call.arguments.push((EACH_ROW, Expr::Subquery(Box::new(rows))));
            Statement::Timescale(Box::new(Timescale::Call(call)))
        }));
    }
    let (name, arguments, result) = match statement {
        ast::Statement::Call(call) => {
            (known(&call.name)?, arguments_of(call)?, CallResult::Nothing)
        }
        ast::Statement::Query(query) => found_in(query)?,
        _ => return None,
    };
    Some(
        call(name, arguments, result)
            .map(|call| Statement::Timescale(Box::new(Timescale::Call(call)))),
    )
}

/// Divides a query that begins with a listing of hypertables into the rest, and the rows of that listing.
fn without_listing(query: &ast::Query) -> Option<(ast::Query, ast::Query)> {
    let select = query.body.as_select()?;
    let ast::TableFactor::Table { name, .. } = &select.from.first()?.relation else { return None };
    let is_value = |item: &ast::SelectItem| {
        matches!(item, ast::SelectItem::UnnamedExpr(_) | ast::SelectItem::ExprWithAlias { .. })
    };
    if !name.0.first()?.as_ident()?.value.eq_ignore_ascii_case("timescaledb_information")
        || !select.projection.iter().all(is_value)
        || query.with.is_some()
    {
        return None;
    }
    let (mut rest, mut rows) = (select.clone(), crate::ast::template());
    let ast::SetExpr::Select(listing) = rows.body.as_mut() else { return None };
    (listing.from, listing.selection) = (vec![rest.from.remove(0)], rest.selection.take());
    let is_plain = query.order_by.is_none()
        && query.fetch.is_none()
        && rest.distinct.is_none()
        && rest.having.is_none()
        && rest.group_by == listing.group_by;
    (is_plain || !rest.from.is_empty()).then(|| {
        (ast::Query { body: Box::new(ast::SetExpr::Select(Box::new(rest))), ..query.clone() }, rows)
    })
}

/// Returns the place of a function in [`FUNCTIONS`].
fn known(name: &ast::ObjectName) -> Option<usize> {
    let name = name.0.last()?.as_ident()?;
    FUNCTIONS.iter().position(|(known, ..)| known.eq_ignore_ascii_case(&name.value))
}

fn arguments_of(call: &ast::Function) -> Option<&[FunctionArg]> {
    match &call.args {
        ast::FunctionArguments::List(list) => Some(&list.args),
        _ => None,
    }
}

fn found_in(query: &ast::Query) -> Option<(usize, &[FunctionArg], CallResult)> {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return None };
    match (select.projection.as_slice(), select.from.as_slice()) {
        ([item], []) if select.selection.is_none() && query.limit_clause.is_none() => {
            let (call, alias) = match item {
                ast::SelectItem::UnnamedExpr(Expr::Function(call)) => (call, None),
                ast::SelectItem::ExprWithAlias { expr: Expr::Function(call), alias } => {
                    (call, Some(alias))
                }
                _ => return None,
            };
            let at = known(&call.name)?;
            let column = alias.map_or_else(|| FUNCTIONS[at].0.to_owned(), fold);
            Some((at, arguments_of(call)?, CallResult::Column(column)))
        }
        (_, [from]) if from.joins.is_empty() => {
            let ast::TableFactor::Table { name, args: Some(arguments), .. } = &from.relation else {
                return None;
            };
            Some((
                known(name)?,
                &arguments.args,
                CallResult::Query(Box::new(of_chunks(query.clone()))),
            ))
        }
        _ => None,
    }
}

/// Puts the chunk into the place of each call of [`OF_CHUNKS`] in the select list.
fn of_chunks(mut query: ast::Query) -> ast::Query {
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return query };
    for item in &mut select.projection {
        let (call, alias) = match &*item {
            ast::SelectItem::UnnamedExpr(Expr::Function(call)) => (call, None),
            ast::SelectItem::ExprWithAlias { expr: Expr::Function(call), alias } => {
                (call, Some(alias))
            }
            _ => continue,
        };
        let name = parts(&call.name).ok().and_then(|mut parts| parts.pop()).unwrap_or_default();
        let chunk = arguments_of(call).and_then(<[_]>::first).and_then(crate::ast::plain);
        if let Some(chunk) = chunk.filter(|_| OF_CHUNKS.contains(&name.as_str())) {
            let alias = alias.cloned().unwrap_or_else(|| ast::Ident::new(name));
            *item = ast::SelectItem::ExprWithAlias { expr: without_regclass(chunk), alias };
        }
    }
    query
}

fn without_regclass(value: &Expr) -> Expr {
    match value {
        Expr::Cast { expr, data_type: ast::DataType::Regclass, .. } => expr.as_ref().clone(),
        other => other.clone(),
    }
}

fn call(at: usize, given: &[FunctionArg], result: CallResult) -> Result<Call> {
    let (name, mut function, mut names) = FUNCTIONS[at];
    let dimension = given.get(1).and_then(|second| dimension_of(value_of(second).ok()?.1));
    if function == Function::CreateHypertable && dimension.is_some() {
        (function, names) = (Function::CreateByRange, BY_RANGE);
    }
    let mut arguments = named(name, names, given)?;
    if let Some((kind, within)) = dimension {
        if kind == "by_hash" && function == Function::CreateByRange {
            return Err(Error::unsupported("by_hash as the first dimension")
                .hint("use by_range of the time"));
        }
        arguments.remove(1);
        let within = named(kind, &["column_name chunk_time_interval number_partitions"], within)?;
        let first =
            if function == Function::CreateByRange { "time_column_name" } else { "column_name" };
        let renamed = |(own, value)| (if own == "column_name" { first } else { own }, value);
        arguments.extend(within.into_iter().map(renamed));
    }
    if arguments.iter().all(|(name, _)| *name != "relation") {
        return Err(Error::new(UNDEFINED_FUNCTION, format!("function {name} needs a table"))
            .hint("give its name as a string"));
    }
    Ok(Call { name, function, arguments, result })
}

/// Returns the name and the arguments of `by_range` or `by_hash`.
fn dimension_of(value: &Expr) -> Option<(&'static str, &[FunctionArg])> {
    let Expr::Function(call) = value else { return None };
    let name = parts(&call.name).ok()?.pop()?;
    Some((["by_range", "by_hash"].into_iter().find(|known| *known == name)?, arguments_of(call)?))
}

fn value_of(argument: &FunctionArg) -> Result<(Option<String>, &Expr)> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Ok((None, value)),
        FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. }
        | FunctionArg::ExprNamed {
            name: Expr::Identifier(name),
            arg: FunctionArgExpr::Expr(value),
            ..
        } => Ok((Some(fold(name)), value)),
        other => Err(Error::new(SYNTAX_ERROR, format!("{other} is no argument"))),
    }
}

/// Gives each argument its name.
fn named(function: &str, names: &[&'static str], given: &[FunctionArg]) -> Result<Arguments> {
    let names: Vec<&'static str> = names.iter().flat_map(|line| line.split(' ')).collect();
    let mut arguments: Arguments = Vec::with_capacity(given.len());
    for (place, argument) in given.iter().enumerate() {
        let (written, value) = value_of(argument)?;
        let name = match &written {
            None => names.get(place),
            Some(written) => names
                .iter()
                .find(|name| *name == written || ALIASES.contains(&(written.as_str(), **name))),
        };
        let Some(name) = name.filter(|name| arguments.iter().all(|(other, _)| other != *name))
        else {
            let which = written.unwrap_or_else(|| format!("number {}", place + 1));
            let message =
                format!("function {function} has no argument {which}, or it is given twice");
            return Err(Error::new(UNDEFINED_FUNCTION, message)
                .hint(format!("it takes {}", names.join(", "))));
        };
        arguments.push((name, without_regclass(value)));
    }
    Ok(arguments)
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
