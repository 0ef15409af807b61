//! Triggers for each statement. They run once for a table and a kind of change, even of no rows.
//!
//! BEFORE triggers run once the statement has read its rows, so that it does not see what they write.

use futures::future::BoxFuture;
use model::routine::Event;
use model::{ColumnId, TableId};
use parking_lot::Mutex;
use values::error::Result;

use crate::bound::BoundAssignments;
use crate::{Context, Firing, Table};

/// The changes of a statement whose AFTER triggers are still to run, with the columns that they set.
#[derive(Debug, Default)]
pub struct Announced(Mutex<Vec<(TableId, Event, Vec<ColumnId>)>>);

impl Announced {
    pub(super) fn move_to(&self, other: &Self) {
        other.0.lock().append(&mut self.0.lock());
    }
}

impl Table<'_> {
    pub(super) fn has_statement_triggers(&self) -> bool {
        self.definition.triggers.iter().any(|one| one.is_for_statement)
    }
}

impl Context<'_> {
    /// Runs the BEFORE triggers of a change, unless the statement has done so.
    pub(super) async fn announce(
        &self,
        table: &Table<'_>,
        event: Event,
        assigned: &[ColumnId],
    ) -> Result<()> {
        if !table.has_statement_triggers() {
            return Ok(());
        }
        let id = table.schema.id;
        {
            let mut all =
                self.unfinished.as_ref().map_or(&self.announced, |whole| &whole.announced).0.lock();
            if let Some((.., columns)) = all.iter_mut().find(|one| (one.0, one.1) == (id, event)) {
                columns.extend(assigned);
                return Ok(());
            }
            all.push((id, event, assigned.to_vec()));
        }
        self.fire_for_statement(id, event, assigned, true).await
    }

    /// Announces an UPDATE, or without assignments a DELETE.
    pub(super) async fn announce_change(
        &self,
        table: &Table<'_>,
        assignments: Option<&BoundAssignments>,
    ) -> Result<()> {
        match assignments {
            Some(all) => self.announce(table, Event::Update, &all.columns(table)).await,
            None => self.announce(table, Event::Delete, &[]).await,
        }
    }

    /// Runs the AFTER triggers of what was announced, the last first.
    pub(super) async fn end_statement(&self) -> Result<()> {
        let all = std::mem::take(&mut *self.announced.0.lock());
        for (table, event, assigned) in all.into_iter().rev() {
            self.fire_for_statement(table, event, &assigned, false).await?;
        }
        Ok(())
    }

    /// Runs the BEFORE or the AFTER triggers that a table has for a statement.
    ///
    /// # Errors
    /// Those of their functions.
    pub fn fire_for_statement<'s>(
        &'s self,
        table: TableId,
        event: Event,
        assigned: &'s [ColumnId],
        is_before: bool,
    ) -> BoxFuture<'s, Result<()>> {
        Box::pin(async move {
            let table = self.table(table)?;
            for trigger in &table.definition.triggers {
                if trigger.is_for_statement
                    && trigger.is_before == is_before
                    && trigger.runs_for(event, assigned)
                    && !self.host.is_replica()
                {
                    self.host
                        .fire(&Firing { table: table.schema, trigger, event, old: None, new: None })
                        .await?;
                }
            }
            Ok(())
        })
    }
}
