//! The foreign key checks that a transaction leaves to its COMMIT, and what SET CONSTRAINTS has said.
//!
//! Both lists only grow, so a savepoint is their lengths. Checking a key twice does no harm.

use futures::future::BoxFuture;
use meta::Catalog;
use model::ordinary::Timing;
use model::{DatabaseId, TableId};
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::Context;
use crate::references::Reference;
use crate::rows::Writer;

/// The deferred checks of a transaction.
#[derive(Debug, Default)]
pub struct Postponed(Mutex<State>);

/// The deferred checks at a savepoint.
#[derive(Clone, Copy, Debug)]
pub struct PostponedPosition {
    references: usize,
    modes: usize,
}

#[derive(Debug, Default)]
struct State {
    references: Vec<Reference>,
    /// A foreign key, or `None` for all, and whether it is deferred. The last that applies counts.
    modes: Vec<(Option<TableId>, bool)>,
}

impl Postponed {
    /// Returns what [`Self::truncate`] goes back to.
    pub fn position(&self) -> PostponedPosition {
        let state = self.0.lock();
        PostponedPosition { references: state.references.len(), modes: state.modes.len() }
    }

    /// Forgets what came after a position.
    pub fn truncate(&self, position: PostponedPosition) {
        let mut state = self.0.lock();
        state.references.truncate(position.references);
        state.modes.truncate(position.modes);
    }

    /// Returns whether COMMIT has nothing to check.
    pub fn is_empty(&self) -> bool {
        self.0.lock().references.is_empty()
    }

    /// Keeps the checks that are deferred, and returns the others.
    pub(super) fn defer(&self, catalog: &Catalog, references: Vec<Reference>) -> Vec<Reference> {
        let mut state = self.0.lock();
        let (deferred, due): (Vec<_>, Vec<_>) =
            references.into_iter().partition(|reference| state.is_deferred(catalog, reference));
        state.references.extend(deferred);
        due
    }
}

impl State {
    fn is_deferred(&self, catalog: &Catalog, reference: &Reference) -> bool {
        let child = catalog.table_by_id(reference.child).and_then(|child| child.definition());
        let mut keys = child.into_iter().flat_map(|child| &child.foreign_keys);
        let Some(key) = keys.find(|key| key.id == reference.foreign_key) else { return false };
        let said = self.modes.iter().rev().find(|(which, _)| which.is_none_or(|id| id == key.id));
        key.timing != Timing::NotDeferrable
            && said.map_or(key.timing == Timing::Deferred, |(_, is_deferred)| *is_deferred)
    }
}

/// Runs all deferred checks.
///
/// # Errors
/// 23503.
pub fn check_postponed<'a>(ctx: &'a Context<'a>) -> BoxFuture<'a, Result<()>> {
    let references = ctx.postponed.0.lock().references.clone();
    Box::pin(check(ctx, references))
}

/// Runs SET CONSTRAINTS for some constraints, or for all if none is named.
///
/// # Errors
/// 42704 for an unknown name, 42809 if it cannot be deferred, 23503 from a check that is due now.
pub fn set_constraints<'a>(
    ctx: &'a Context<'a>,
    names: &'a [(DatabaseId, String)],
    is_deferred: bool,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut modes = if names.is_empty() { vec![(None, is_deferred)] } else { Vec::new() };
        for (database, name) in names {
            let found = constraints_named(ctx.catalog, *database, name);
            let is_trigger = found.is_empty()
                && ctx
                    .catalog
                    .relations(*database)
                    .any(|table| has_constraint_trigger(table, name));
            if found.is_empty() && !is_trigger {
                return Err(Error::new("42704", format!("constraint \"{name}\" does not exist")));
            }
            if is_deferred
                && (is_trigger || found.iter().any(|(_, timing)| *timing == Timing::NotDeferrable))
            {
                return Err(Error::new(
                    "42809",
                    format!("constraint \"{name}\" is not deferrable"),
                ));
            }
            modes.extend(found.into_iter().map(|(id, _)| (Some(id), is_deferred)));
        }
        let due: Vec<Reference> = {
            let mut state = ctx.postponed.0.lock();
            state.modes.extend(modes);
            let is_due =
                |reference: &&Reference| !is_deferred && !state.is_deferred(ctx.catalog, reference);
            state.references.iter().filter(is_due).cloned().collect()
        };
        check(ctx, due).await
    })
}

/// Returns whether a table has a trigger of a name that fires as a constraint trigger does. The catalog
/// does not tell the two apart.
pub fn has_constraint_trigger(table: &model::TableSchema, name: &str) -> bool {
    let mut triggers = table.definition().into_iter().flat_map(|table| &table.triggers);
    triggers.any(|one| one.name == name && !one.is_before && !one.is_for_statement)
}

fn constraints_named(
    catalog: &Catalog,
    database: DatabaseId,
    name: &str,
) -> Vec<(TableId, Timing)> {
    let mut found = Vec::new();
    for table in catalog.relations(database).filter_map(|table| table.definition()) {
        let keys = table.foreign_keys.iter().map(|key| (&key.name, key.id, key.timing));
        let checks =
            table.checks.iter().map(|check| (&check.name, check.id, Timing::NotDeferrable));
        let indexes = table.indexes.iter().filter(|index| index.is_unique());
        let indexes = indexes.map(|index| (&index.name, index.id, Timing::NotDeferrable));
        let named = keys.chain(checks).chain(indexes).filter(|(own, ..)| *own == name);
        found.extend(named.map(|(_, id, timing)| (id, timing)));
    }
    found
}

async fn check<'a>(ctx: &'a Context<'a>, mut references: Vec<Reference>) -> Result<()> {
    references.retain(|reference| ctx.catalog.table_by_id(reference.child).is_some());
    while let Some(first) = references.first() {
        let database = first.database;
        let (own, others): (Vec<_>, Vec<_>) =
            references.into_iter().partition(|one| one.database == database);
        Writer::open(ctx, database).await?.check(&own).await?;
        references = others;
    }
    Ok(())
}
