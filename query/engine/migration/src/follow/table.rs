//! A followed table: which changes it still needs, and how its columns follow the publisher's.

use std::sync::Arc;

use model::sqlstate::{OUT_OF_MEMORY, PROGRAM_LIMIT_EXCEEDED};
use values::error::Result;
use values::quoting::{name, text};

use crate::copy::needs_copy;
use crate::follow::changes::Changes;
use crate::follow::chunks::Chunks;
use crate::ledger::Ledger;
use crate::load::is_of_value;
use crate::options::Options;
use crate::plan::{ColumnTypes, Table};
use crate::postgres::pgoutput::{Change, Lsn, Relation};
use crate::postgres::revision::Revision;
use crate::target::Target;

pub(super) struct FollowedTable {
    target: Arc<dyn Target>,
    /// As the publisher had it when the stream started.
    pub(super) published: Table,
    /// Its copy has the transactions that committed before this.
    pub(super) from: Lsn,
    types: ColumnTypes,
    pub(super) revision: Revision,
    pub(super) chunks: Chunks,
    changes: Option<Changes>,
    projection: Option<Projection>,
}

/// A relation as it was last sent, and without its generated columns.
struct Projection {
    sent: Arc<Relation>,
    stored: Arc<Relation>,
    /// The places of those columns, each after the removal of the earlier ones.
    removed: Vec<usize>,
}

impl FollowedTable {
    pub(super) async fn open(
        target: &Arc<dyn Target>,
        published: Table,
        options: &Options,
    ) -> Result<Self> {
        let entry = Ledger(target.as_ref()).entry(&published.name).await?;
        let entry =
            entry.ok_or_else(|| needs_copy(&published.name, "cnosdb_copies lacks its row"))?;
        Ok(Self {
            target: Arc::clone(target),
            chunks: Chunks::open(target, &published, options).await?,
            published,
            from: entry.follows.from,
            types: entry.types,
            revision: entry.revision,
            changes: None,
            projection: None,
        })
    }

    /// Returns whether changes have a column that the publisher did not have at the start.
    pub(super) fn lacks_definition(&self, relation: &Arc<Relation>) -> bool {
        let is_known = |column| {
            self.types.contains_key(column)
                || self.published.types.contains_key(column)
                || self.published.sent_generated.contains(column)
        };
        !self.is_set_up_for(relation) && !relation.names.iter().all(is_known)
    }

    pub(super) fn has_columns_of(&self, table: &Table) -> bool {
        self.published.types == table.types && self.published.sent_generated == table.sent_generated
    }

    /// Notes the publisher's present revision in the open transaction, unless rows may have changed unseen.
    pub(super) async fn revise(&mut self, now: Revision) -> Result<()> {
        let table = &self.published.name;
        let now = self.revision.advanced(now).map_err(|reason| needs_copy(table, &reason))?;
        if now != self.revision {
            Ledger(self.target.as_ref()).set_revision(table, &now).await?;
            self.revision = now;
        }
        Ok(())
    }

    /// Takes a change of the table, or of the chunk with an OID. Returns about how many bytes of memory it needs.
    pub(super) async fn add(
        &mut self,
        oid: u32,
        relation: &Arc<Relation>,
        commit: Lsn,
        mut change: Change,
    ) -> Result<usize> {
        let relation = &self.without_generated(relation, &mut change)?;
        if !self.is_set_up_for(relation) {
            self.flush().await?;
            self.changes = None;
            self.alter(relation, commit).await?;
        }
        let Table { name, key, .. } = &self.published;
        let fresh =
            || Changes::new(Arc::clone(&self.target), name.clone(), Arc::clone(relation), key);
        let changes = self.changes.get_or_insert_with(fresh);
        let Some(change) = self.chunks.uncopied(&self.published, relation, commit, change) else {
            return Ok(0);
        };
        if let Change::Insert(row) = &change {
            self.chunks.note_row(&self.published, oid, relation, row);
        }
        changes.add(change).await
    }

    pub(super) async fn truncate(&mut self) -> Result<()> {
        self.changes = None;
        self.chunks.clear().await?;
        self.target.define(&format!("TRUNCATE {}", name(&self.published.name))).await
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        let Some(changes) = &mut self.changes else { return Ok(()) };
        changes.flush().await.map_err(|error| match error.sqlstate {
            PROGRAM_LIMIT_EXCEEDED | OUT_OF_MEMORY => {
                needs_copy(&self.published.name, &error.message)
            }
            _ if is_of_value(&error) => {
                error.hint("if this stays, change the column's type here to text")
            }
            code if code.starts_with("23") => error.hint("drop the constraint here, or the table"),
            _ => error,
        })
    }

    fn without_generated(
        &mut self,
        sent: &Arc<Relation>,
        change: &mut Change,
    ) -> Result<Arc<Relation>> {
        let known = self.projection.take().filter(|known| Arc::ptr_eq(&known.sent, sent));
        let projection = known.map_or_else(|| self.project(sent), Ok)?;
        projection.removed.iter().try_for_each(|at| change.remove(*at))?;
        Ok(Arc::clone(&self.projection.insert(projection).stored))
    }

    fn project(&self, sent: &Arc<Relation>) -> Result<Projection> {
        let (mut relation, mut removed) = (Arc::clone(sent), Vec::new());
        for column in &self.published.sent_generated {
            let Some(at) = relation.names.iter().position(|one| one == column) else { continue };
            if relation.identity.contains(&at) && !relation.is_identity_full {
                let reason = format!("the generated column {} identifies its rows", name(column));
                return Err(needs_copy(&self.published.name, &reason)
                    .hint("give it REPLICA IDENTITY FULL in PostgreSQL, and copy it again"));
            }
            Arc::make_mut(&mut relation).remove(at);
            removed.push(at);
        }
        Ok(Projection { sent: Arc::clone(sent), stored: relation, removed })
    }

    fn is_set_up_for(&self, relation: &Arc<Relation>) -> bool {
        self.changes.as_ref().is_some_and(|changes| {
            Arc::ptr_eq(&changes.relation, relation) || changes.relation == *relation
        })
    }

    /// Adds and drops columns, within the open transaction.
    async fn alter(&mut self, relation: &Relation, commit: Lsn) -> Result<()> {
        // The stream lacks the numbers of columns.
        let numbered = |(column, (oid, modifier)): (&String, &(u32, i32))| {
            let known = self.types.get(column).or(self.published.types.get(column));
            (column.clone(), (*oid, *modifier, known.map_or(0, |(_, _, number)| *number)))
        };
        let types: ColumnTypes = relation.names.iter().zip(&relation.types).map(numbered).collect();
        let table = &self.published.name;
        let numbers = relation.names.iter().map(|column| types[column].2);
        if !numbers.filter(|number| *number > 0).is_sorted() {
            return Err(needs_copy(table, "in PostgreSQL, a column was replaced by another one"));
        }
        if types == self.types {
            return Ok(());
        }
        for action in self.actions(&types).map_err(|reason| needs_copy(table, &reason))? {
            self.target.define(&format!("ALTER TABLE {} {action}", name(table))).await?;
        }
        Ledger(self.target.as_ref()).set_types(table, &types).await?;
        self.types = types;
        self.chunks.repeat_ahead(commit).await
    }

    fn actions(&self, types: &ColumnTypes) -> std::result::Result<Vec<String>, String> {
        let dropped: Vec<_> =
            self.types.keys().filter(|column| !types.contains_key(*column)).collect();
        for (column, sent) in types {
            let problem = match self.types.get(column) {
                Some(known) if known == sent => continue,
                Some(_) => "has changed its type",
                None if !dropped.is_empty() => "may have been renamed",
                None if self.published.types.get(column) != Some(sent) => {
                    "was added and changed again"
                }
                None => continue,
            };
            return Err(format!("column {} {problem}", name(column)));
        }
        let mut actions: Vec<_> = dropped
            .iter()
            .map(|column| format!("DROP COLUMN IF EXISTS {}", name(column)))
            .collect();
        for column in &self.published.columns {
            if types.contains_key(&column.name) && !self.types.contains_key(&column.name) {
                let quoted = name(&column.name);
                let revisions = [&self.revision, &self.published.revision];
                let value = revisions.into_iter().find_map(|one| one.older_rows(&column.name));
                let value = value.map_or_else(|| "NULL".to_owned(), text);
                actions.push(format!("ADD COLUMN {quoted} {} DEFAULT {value}", column.type_sql));
            }
        }
        Ok(actions)
    }
}
