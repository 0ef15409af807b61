//! Parses the stored text of a function or a trigger once for each version, in each session.
//!
//! Invariant: cached code is compared with its definition at each use, so nothing invalidates it.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{DataType, Expr};
use model::ordinary::OrdinaryColumn;
use model::routine::{Language, Routine};
use model::{DatabaseId, TableId};
use session::Session;
use sql::statement::Statement;
use sql::statement::routines::read_type;
use sql::tree::Tree;
use sql::written::read_expression;
use values::error::Result;
use writer::Firing;

use crate::invoke::without_place;
use crate::parser;
use crate::program::Block;
use crate::variables::{Fields, Value};

pub(crate) enum Body {
    Sql(Vec<Tree<Statement>>),
    Plpgsql(Block),
}

/// A function for one set of argument types.
pub(crate) struct CompiledRoutine {
    definition: Routine,
    pub argument_types: Vec<DataType>,
    pub body: Body,
}

/// The parts of a trigger that are not in its function.
pub(crate) struct CompiledTrigger {
    columns: Vec<OrdinaryColumn>,
    condition_text: Option<String>,
    /// A row of NULLs, with the types of the table.
    pub null_row: Fields,
    pub condition: Option<Tree<Expr>>,
}

struct NamedType {
    name: String,
    parsed: DataType,
}

impl Body {
    pub(crate) fn parse(session: &Session, routine: &Routine) -> Result<Self> {
        match routine.language {
            Language::Sql => session
                .parse(&routine.body)
                .map(|statements| Self::Sql(statements.into_iter().map(Tree::from).collect())),
            Language::Plpgsql => {
                parser::parse(session, &routine.body, Some(routine)).map(Self::Plpgsql)
            }
        }
        .map_err(without_place)
    }
}

/// Returns a compiled function. That of a trigger is compiled for each table, which types its records.
pub(crate) fn routine(
    session: &Session,
    database: DatabaseId,
    routine: &Routine,
    table: Option<TableId>,
) -> Result<Arc<CompiledRoutine>> {
    let types: Vec<_> = routine.arguments.iter().map(|argument| &argument.type_name).collect();
    session.routines.compiled.get_or_compile(
        session,
        (database, &routine.name, &types, table),
        |code: &CompiledRoutine| code.definition == *routine,
        || {
            Ok(CompiledRoutine {
                definition: routine.clone(),
                body: Body::parse(session, routine)?,
                argument_types: types.iter().map(|name| read_type(name)).collect::<Result<_>>()?,
            })
        },
    )
}

pub(crate) fn trigger(session: &Session, firing: &Firing<'_>) -> Result<Arc<CompiledTrigger>> {
    let Firing { table, trigger, .. } = firing;
    let columns = table.definition().map_or(&[][..], |table| &table.columns);
    let null_field = |column: &OrdinaryColumn| {
        Ok((column.name.clone(), Value::null(Some(named_type(session, &column.type_sql())?))))
    };
    session.routines.compiled.get_or_compile(
        session,
        (table.id, &trigger.name),
        |code: &CompiledTrigger| {
            code.columns == columns && code.condition_text == trigger.condition
        },
        || {
            Ok(CompiledTrigger {
                columns: columns.to_vec(),
                condition_text: trigger.condition.clone(),
                null_row: columns.iter().map(null_field).collect::<Result<_>>()?,
                condition: trigger
                    .condition
                    .as_deref()
                    .map(read_expression)
                    .transpose()?
                    .map(Tree::from),
            })
        },
    )
}

/// Parses the name of a type.
pub(crate) fn named_type(session: &Session, name: &str) -> Result<DataType> {
    let parse = || Ok(NamedType { name: name.to_owned(), parsed: read_type(name)? });
    let is_same = |known: &NamedType| known.name == name;
    Ok(session.routines.compiled.get_or_compile(session, name, is_same, parse)?.parsed.clone())
}
