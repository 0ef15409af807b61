//! Checks the column lists and row filters of publications.
//!
//! Invariant: a filter reads only its row, because it runs with the privileges of the slot's user.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::logical_expr::Volatility;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments, SetExpr, Value};
use meta::{Catalog, Operation, Publication, PublishedPart};
use model::{TableId, TableSchema, sqlstate};
use session::Session;
use session::planning::binding::bind_names;
use session::planning::fixed_times::fix_times;
use sql::fragment::Fragment;
use sql::parser::fold;
use sql::visit::{change_expressions, visit_expressions};
use sql::written::{read_expression, written_expression};
use values::error::{Error, Result};

use crate::{invalid, key_names};

/// Immutable functions that the analyzer writes in terms of others.
const IMMUTABLE_SPELLINGS: [&str; 7] =
    ["ceiling", "date", "div", "isfinite", "mod", "sign", "trim_array"];

/// Returns the names of the columns that a filter reads.
///
/// # Errors
/// 0A000 if it depends on anything else.
pub fn tested_columns(session: &Session, filter: &Expr) -> Result<BTreeSet<String>> {
    let (functions, mut names) =
        (session.database().template().scalar_functions(), BTreeSet::new());
    let is_pure = |path: &[String]| {
        let is_immutable = |name: &String| {
            let volatility = functions.get(name).map(|it| it.signature().volatility);
            // With one argument `age` reads the clock.
            IMMUTABLE_SPELLINGS.contains(&name.as_str())
                || (volatility == Some(Volatility::Immutable) && name != "age")
        };
        path.last().is_some_and(is_immutable) && session.routines_named(path).is_empty()
    };
    let found = visit_expressions(filter, |part| {
        match part {
            Expr::Identifier(name) => drop(names.insert(fold(name))),
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => {
                return ControlFlow::Break("a subquery".to_owned());
            }
            Expr::Value(value) if matches!(value.value, Value::Placeholder(_)) => {
                return ControlFlow::Break("a parameter".to_owned());
            }
            Expr::Function(call)
                if matches!(call.args, FunctionArguments::Subquery(_))
                    || !sql::ast::parts(&call.name).is_ok_and(|path| is_pure(&path)) =>
            {
                return ControlFlow::Break(format!("function {}", call.name));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    found.break_value().map_or(Ok(names), |what| {
        Err(Error::unsupported(format!("{what} in the row filter of a publication"))
            .hint("use only columns, constants, operators and immutable built-in functions"))
    })
}

/// Refuses a list without the whole key, by which a subscriber finds the rows to replace.
pub fn check_key(table: &TableSchema, columns: &[String]) -> Result<()> {
    match key_names(table).into_iter().find(|name| !columns.is_empty() && !columns.contains(name)) {
        None => Ok(()),
        Some(name) => {
            let message = format!(
                "the published columns of table \"{}\" lack \"{name}\", which is part of its key",
                table.name
            );
            Err(Error::new(sqlstate::INVALID_COLUMN_REFERENCE, message)
                .hint("add it to the column list"))
        }
    }
}

/// Returns what is stored of a list and a filter; `None` if there is neither.
pub(crate) async fn define(
    session: &Session,
    id: TableId,
    columns: &[String],
    filter: Option<&str>,
) -> Result<Option<PublishedPart>> {
    if columns.is_empty() && filter.is_none() {
        return Ok(None);
    }
    let catalog = session.catalog();
    let table = catalog.table_by_id(id).ok_or_else(|| invalid("the table was dropped"))?;
    for (at, name) in columns.iter().enumerate() {
        check_column(table, name)?;
        if columns[..at].contains(name) {
            let message = format!("duplicate column \"{name}\" in publication column list");
            return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        if table.definition().and_then(|it| it.column(name)?.1.generated()).is_some() {
            let message =
                format!("cannot use generated column \"{name}\" in publication column list");
            return Err(Error::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
        }
    }
    let mut part =
        PublishedPart { table: id, columns: columns.to_vec(), ..PublishedPart::default() };
    if let Some(text) = filter {
        let filter = bound_filter(session, table, text).await?;
        for name in tested_columns(session, &filter)? {
            check_column(table, &name)?;
            part.tested.insert(name.clone(), name);
        }
        part.filter = Some(written_expression(&filter)?);
    }
    Ok(Some(part))
}

/// Checks the column lists against the rest of their publication.
pub(crate) fn check_lists(catalog: &Catalog, name: &str, publication: &Publication) -> Result<()> {
    let changes_rows = [Operation::Update, Operation::Delete]
        .iter()
        .any(|one| publication.operations.contains(one));
    for part in publication.parts.iter().filter(|part| !part.columns.is_empty()) {
        let Some(table) = catalog.table_by_id(part.table) else { continue };
        if !publication.databases.is_empty() {
            let message = format!(
                "cannot use column list for relation \"{}\" in publication \"{name}\"",
                table.name
            );
            return Err(
                invalid(message).hint("a publication has either column lists or TABLES IN SCHEMA")
            );
        }
        // The insert of a series row may replace one.
        if changes_rows || table.is_series() {
            check_key(table, &part.columns)?;
        }
    }
    Ok(())
}

/// Analyzes a filter. Returns it with bare names of columns, and with times that need no zone.
async fn bound_filter(session: &Session, table: &TableSchema, text: &str) -> Result<Expr> {
    let catalog = session.catalog();
    let database = catalog.database_by_id(table.database).map_or("", |it| &it.name);
    let mut query =
        Fragment::dotted([database, &table.name]).clause("SELECT 1 FROM {0}").query()?;
    if let SetExpr::Select(select) = query.body.as_mut() {
        select.selection = Some(read_expression(text)?);
    }
    fix_times(session, &mut query).await?;
    bind_names(session, &mut query)?;
    let filter = query.body.as_select().and_then(|select| select.selection.clone());
    let mut filter = filter.ok_or_else(|| Error::internal("the query has a condition"))?;
    change_expressions(&mut filter, &mut |part| {
        if let Expr::CompoundIdentifier(names) = part
            && let Some(column) = names.pop()
        {
            *part = Expr::Identifier(column);
        }
    });
    Ok(filter)
}

fn check_column(table: &TableSchema, name: &str) -> Result<()> {
    if table.column(name).is_some() || table.ordinary().is_some_and(|it| it.column(name).is_some())
    {
        return Ok(());
    }
    let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
    Err(Error::new(sqlstate::UNDEFINED_COLUMN, message))
}
