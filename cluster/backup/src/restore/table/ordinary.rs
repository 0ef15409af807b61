//! Copies the keys of an ordinary table, with its indexes and the sequences of its columns.
//!
//! The table enters the catalog last. Until then its fence alone keeps compaction from removing the keys.

use std::sync::Arc;

use bytes::Bytes;
use cluster::{StagedTable, Transaction};
use meta::{AlterTable, Command, Excerpt, Table};
use model::hypertable::Hypertable;
use model::ordinary::{IndexKind, Relation};
use model::{DatabaseId, TableId};
use rowstore::{
    CONTROL_TABLE, KeyRange, KeySpace, RowChanges, fence_key, fence_value, renumbered_key,
};
use tskv::{RowSnapshot, TableIds};

use super::{NewTable, SeriesCopy};
use crate::blocking;
use crate::contents::{Backup, SetImage};
use crate::error::{Error, Result};
use crate::restore::{Fetching, reserve};

/// The most keys of one commit.
const KEYS_AT_ONCE: usize = 8_192;

impl Fetching<'_> {
    /// Returns the commands that create the filled table.
    pub(super) async fn copy_ordinary(
        &self,
        image: Option<&SetImage>,
        (old, new): (&Table, &NewTable),
        notices: &mut Vec<String>,
    ) -> Result<Vec<Command>> {
        let mut excerpt =
            definitions(self.backup, &self.with_callable_triggers(old, new, notices), &new.name);
        let ids = reserve(self.job, &mut excerpt, false).await?.unwrap_or_default();
        excerpt.renumber(&ids).map_err(|error| Error::damaged(&self.backup.list.name, error))?;
        let table = excerpt.tables[0].ordinary().cloned().unwrap_or_default();
        let (id, database) = (ids[&old.id], new.database);
        let mut commands = creations(excerpt.tables, database);
        self.job.meta.catalog().with(&Command::All(commands.clone()))?;
        // New rows must not get the ids of these.
        let sessions = Excerpt { last_row_session: excerpt.last_row_session, ..Excerpt::default() };
        let tenant = self.job.meta.catalog().database_by_id(database).map(|one| one.tenant);
        commands.extend(
            tenant.map(|id| Command::Restore { into: Some(id), excerpt: Box::new(sessions) }),
        );

        self.staging.note_table(StagedTable::Ordinary(database, id)).await?;
        self.put(database, vec![(fence_key(id), Some(fence_value(table.epoch)))]).await?;
        let Some(image) = image else { return Ok(commands) };
        let map = Arc::new(self.open(image).await?.row_snapshot().0);
        self.copy_keys(&map, old.id, (database, &ids), &|space| table.keeps(space.space)).await?;
        self.copy_keys(&map, CONTROL_TABLE, (database, &ids), &|_| true).await?;
        Ok(commands)
    }

    /// Returns the definition of the copy of a hypertable, under a provisional name.
    pub(super) async fn define_hypertable(
        &self,
        old: &Table,
        new: &NewTable,
        notices: &mut Vec<String>,
    ) -> Result<SeriesCopy> {
        let mut excerpt =
            definitions(self.backup, &self.with_callable_triggers(old, new, notices), &new.name);
        let mut ids = reserve(self.job, &mut excerpt, false).await?.unwrap_or_default();
        excerpt.renumber(&ids).map_err(|error| Error::damaged(&self.backup.list.name, error))?;
        let Table { id, relation, .. } = excerpt.tables.remove(0);
        let whole = relation.ok_or_else(|| Error::internal("a hypertable is defined"))?;
        // The sequences enter the catalog with the name of the table, so the copy cannot use them.
        let mut relation = whole.clone();
        for column in relation.definition_mut().into_iter().flat_map(|table| &mut table.columns) {
            column.default.take_if(|default| default.sequence().is_some());
        }
        ids.retain(|_, id| excerpt.tables.iter().any(|sequence| sequence.id == *id));
        let mut completion = creations(excerpt.tables, new.database);
        if whole != relation {
            completion.push(Command::AlterTable { table: id, change: AlterTable::Define(whole) });
        }
        let name = self.job.cluster.copy_name(id);
        let create = Command::CreateRelation { id, database: new.database, name, relation };
        Ok(SeriesCopy { id, create, sequences: ids, completion })
    }

    /// Copies the last numbers of sequences, which lie in the table set of their database.
    pub(super) async fn copy_sequences(
        &self,
        old: &Table,
        into: DatabaseId,
        sequences: &TableIds,
    ) -> Result<()> {
        let contents = &self.backup.contents;
        let bucket = contents
            .catalog
            .buckets
            .iter()
            .find(|one| one.database == old.database && one.holds_tables());
        let Some(set) =
            bucket.and_then(|one| one.replica_sets.first()).filter(|_| !sequences.is_empty())
        else {
            return Ok(());
        };
        let map = Arc::new(self.open(&contents.sets[&set.id]).await?.row_snapshot().0);
        self.copy_keys(&map, CONTROL_TABLE, (into, sequences), &|_| true).await
    }

    /// Returns a table without the triggers whose functions its new database lacks.
    fn with_callable_triggers(
        &self,
        old: &Table,
        new: &NewTable,
        notices: &mut Vec<String>,
    ) -> Table {
        let (mut table, catalog) = (old.clone(), self.job.meta.catalog());

        if let Some(defined) = table.relation.as_deref_mut().and_then(Relation::definition_mut) {
            for lost in defined
                .triggers
                .extract_if(.., |one| catalog.trigger_function(new.database, one).is_none())
            {
                notices.push(format!(
                    "trigger \"{}\" is not restored: its function is missing",
                    lost.name
                ));
            }
        }
        table
    }

    /// Copies those keys of a table that belong to one of `ids`.
    async fn copy_keys(
        &self,
        map: &Arc<RowSnapshot>,
        table: TableId,
        (database, ids): (DatabaseId, &TableIds),
        keeps: &(dyn Fn(KeySpace) -> bool + Sync),
    ) -> Result<()> {
        let mut range = KeyRange::prefix(&table.0.to_be_bytes());
        loop {
            let (map, rest) = (Arc::clone(map), range.clone());
            let page = blocking(move || map.scan(&rest, KEYS_AT_ONCE)).await??;
            let last = page.entries.last().filter(|_| !page.is_last).map(|(key, _)| key.clone());
            let kept = page.entries.into_iter().filter(|(key, _)| keeps(KeySpace::of(key)));
            let writes = kept
                .filter_map(|(key, value)| Some((renumbered_key(&key, ids)?.into(), Some(value))));
            let writes = writes.collect();
            self.put(database, writes).await?;
            let Some(last) = last else { return Ok(()) };
            range = range.after(&last);
        }
    }

    async fn put(&self, database: DatabaseId, writes: Vec<(Bytes, Option<Bytes>)>) -> Result<()> {
        let rows = vec![(database, RowChanges { writes, ..RowChanges::default() })];
        Ok(self.job.cluster.commit(Transaction { rows, ..Transaction::default() }).await?)
    }
}

fn creations(relations: Vec<Table>, database: DatabaseId) -> Vec<Command> {
    let create = |Table { id, name, relation, .. }| {
        Some(Command::CreateRelation { id, database, name, relation: relation? })
    };
    relations.into_iter().filter_map(create).collect()
}

/// Returns the table, then its sequences, under their new names and old ids.
fn definitions(backup: &Backup, old: &Table, name: &str) -> Excerpt {
    let renamed = |own: &str| match own.strip_prefix(&old.name).filter(|rest| rest.starts_with('_'))
    {
        Some(rest) => format!("{name}{rest}"),
        None => format!("{name}_{own}"),
    };
    let mut table = old.definition().cloned().unwrap_or_default();
    // The statement adds them once the table has its name.
    table.foreign_keys.clear();
    table.indexes.retain(|index| index.kind != IndexKind::Hidden);
    table.indexes.iter_mut().for_each(|index| index.name = renamed(&index.name));
    let catalog = &backup.contents.catalog;
    let sequence_of = |found: &Table| {
        let is_filled = |column: &&model::ordinary::OrdinaryColumn| {
            column.default.as_ref().and_then(|default| default.sequence()) == Some(found.id)
        };
        let owner = Some((old.id, table.columns.iter().find(is_filled)?.id));
        let sequence = model::ordinary::Sequence { owner, ..found.sequence()?.clone() };
        let relation = Some(Box::new(Relation::Sequence(sequence)));
        Some(Table { name: renamed(&found.name), relation, ..found.clone() })
    };
    let mut tables: Vec<Table> = catalog.tables.iter().filter_map(sequence_of).collect();
    let relation = Some(Box::new(match old.hypertable() {
        // Its policy would drop the very rows that are restored.
        Some(old) => {
            Relation::Hypertable(Hypertable { definition: table, drop_after: None, ..old.clone() })
        }
        None => Relation::Table(table),
    }));
    tables.insert(0, Table { name: name.to_owned(), relation, ..old.clone() });
    Excerpt { tables, last_row_session: catalog.last_row_session, ..Excerpt::default() }
}
