//! The table that an INSERT, UPDATE or DELETE names. A statement looks it up once in each context.

use std::sync::Arc;

use meta::{Catalog, Privileges};
use model::TableSchema;
use model::routine::Event;
use sql::ast::{parts, target_name};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::context::ContextCell;
use crate::write::bind::Triggers;
use crate::write::bind::outline::privileges_of;
use crate::write::hypertable::may_orphan;
use crate::write::ordinary::table_named;

/// The table of a write, and how the statement has to run there.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) table: Arc<TableSchema>,
    pub(super) triggers: Triggers,
    /// True for an ordinary table, a sequence, and a hypertable that gets new rows, fires triggers or has children.
    pub(super) needs_transaction: bool,
}

impl Destination {
    /// Returns that of a statement in the present catalog. It checks no privilege.
    pub(super) fn of(session: &Session, statement: &Statement) -> Result<Self> {
        let (cell, context) =
            (statement.derived(ContextCell::<Self>::default), session.statement_context());
        if let Some(known) = cell.get(&context) {
            return Ok(known);
        }
        Self::find(session, statement).inspect(|found| cell.set(&context, found.clone()))
    }

    fn find(session: &Session, statement: &Statement) -> Result<Self> {
        let name = name_of(statement)?;
        let table = match table_named(session, &name) {
            Some(table) => table,
            None => session.user_table(&name)?.1,
        };
        let triggers = triggers_of(&session.catalog(), &table, statement);
        let is_insert = matches!(statement, Statement::Insert(_));
        let needs_transaction =
            !table.is_plain_series() && (is_insert || triggers == Triggers::Fire);
        Ok(Self { table, triggers, needs_transaction })
    }
}

/// Returns the table that an INSERT, UPDATE or DELETE names.
pub fn table_of(session: &Session, statement: &Statement) -> Result<Arc<TableSchema>> {
    Ok(Destination::of(session, statement)?.table)
}

pub(super) fn name_of(statement: &Statement) -> Result<Vec<String>> {
    parts(target_name(statement).ok_or_else(names_no_table)?)
}

/// Returns the error of a write whose target is not a name.
pub fn names_no_table() -> Error {
    Error::unsupported("a change of anything but a table")
}

/// Decides whether a write must look for triggers, and for the children of the keys that it removes.
fn triggers_of(catalog: &Catalog, table: &TableSchema, statement: &Statement) -> Triggers {
    let has_effects =
        !table.is_series() || may_fire(table, statement) || may_orphan(catalog, table, statement);
    if has_effects { Triggers::Fire } else { Triggers::Skip }
}

/// Returns whether a table has a trigger for the kind of a statement.
fn may_fire(table: &TableSchema, statement: &Statement) -> bool {
    let verbs = privileges_of(statement);
    let is_caused = |event: &Event| match event {
        Event::Insert => verbs.contains(Privileges::INSERT),
        Event::Update => verbs.contains(Privileges::UPDATE),
        Event::Delete => verbs.contains(Privileges::DELETE),
        Event::Truncate => false,
    };
    let mut triggers = table.definition().into_iter().flat_map(|table| &table.triggers);
    triggers.any(|one| one.is_enabled && one.events.iter().any(is_caused))
}
