//! Finds out the columns of RETURNING before a statement runs, and the parameters there and in ON CONFLICT.

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::sql::sqlparser::ast;
use sql::ast::{quoted, select_from_all, table_as};
use sql::statement::Statement;
use values::error::Result;

use crate::prepare;
use session::Session;
use session::write::change::changed::Assignments;
use session::write::conflict::{EXCLUDED, OnConflict, on_conflict};
use session::write::{change, insert};

/// Returns the types of a statement's parameters, `known` those that are in its rows and conditions, and the columns
/// of RETURNING.
pub(crate) async fn with_returned(
    session: &Session,
    statement: &Statement,
    mut known: Vec<DataType>,
    declared: &[Option<DataType>],
) -> Result<(Vec<DataType>, Option<SchemaRef>)> {
    let (returned, assigned) = match statement {
        Statement::Insert(insert) => insert_readings(session, insert)?,
        other => (change::returned_reading(session, other)?, None),
    };
    let mut columns = None;
    for (reading, is_returned) in [(assigned, false), (returned, true)] {
        let Some(reading) = reading else { continue };
        let found = Box::pin(prepare::prepare_statement(session, reading, declared)).await?;
        for (at, found) in found.parameters.into_iter().enumerate() {
            match known.get_mut(at) {
                None => known.push(found),
                // Nothing told its type.
                Some(known) if *known == DataType::Utf8 => *known = found,
                Some(_) => {}
            }
        }
        if is_returned {
            columns = found.columns;
        }
    }
    Ok((known, columns))
}

/// Returns the queries that stand for RETURNING and for DO UPDATE.
fn insert_readings(
    session: &Session,
    insert: &ast::Insert,
) -> Result<(Option<Statement>, Option<Statement>)> {
    if insert.returning.is_none() && insert.on.is_none() {
        return Ok((None, None));
    }
    let target = insert::target(session, insert)?;
    let name = insert::name_of(insert, &target);
    let relation = |alias: ast::Ident| {
        let names = vec![quoted(&target.database.name), quoted(&target.table.name)];
        let relation = table_as(ast::ObjectName::from(names), alias);
        ast::TableWithJoins { relation, joins: Vec::new() }
    };
    let returned = insert
        .returning
        .as_ref()
        .map(|items| select_from_all(vec![relation(name.clone())], None, items.clone()));
    let assigned = match on_conflict(insert.on.as_ref(), &target)? {
        OnConflict::Update(update) => {
            let assignments = Assignments::of(&target.table, &update.assignments, |_, _| true)?;
            let items = assignments
                .all
                .into_iter()
                .map(|(name, expr)| ast::SelectItem::ExprWithAlias { expr, alias: quoted(&name) });
            let relations = vec![relation(name), relation(ast::Ident::new(EXCLUDED))];
            let items: Vec<ast::SelectItem> = items.collect();
            let selection = update.selection.clone();
            (!items.is_empty()).then(|| select_from_all(relations, selection, items))
        }
        OnConflict::Merge | OnConflict::Nothing => None,
    };
    Ok((returned, assigned))
}
