//! Sequences: their options, their owners, and the defaults that use them.

use meta::Command;
use model::ordinary::{ColumnDefault, ColumnType, OrdinaryColumn, Relation, Sequence};
use model::{ColumnId, TableId};
use sql::statement::ordinary::{ObjectKind, SequenceOptions};
use values::error::{Error, Result};

use super::Step;
use super::draft::{Draft, Table, has_dependents};
use super::names::choose_name;

impl Draft<'_> {
    pub(super) fn create_sequence(
        &mut self,
        name: &[String],
        if_not_exists: bool,
        options: &SequenceOptions,
    ) -> Result<()> {
        let (database, name) = (self.scope.resolve)(name)?;
        (self.scope.allow)(database, None)?;
        if if_not_exists && self.skips(database, &name) {
            return Ok(());
        }
        let id = self.create(database, name, Relation::Sequence(with_options(None, options)?))?;
        self.alter_sequence(id, options).map(drop)
    }

    /// Creates the sequence of a serial or an identity column.
    pub(super) fn column_sequence(
        &mut self,
        table: &Table,
        column: &OrdinaryColumn,
        options: &SequenceOptions,
    ) -> Result<TableId> {
        if options.column_type.is_some() || options.owner.is_some() {
            return Err(Error::syntax("conflicting or redundant options"));
        }
        let name = match &options.name {
            Some(name) if name.len() > 1 && (self.scope.resolve)(name)?.0 != table.database => {
                return Err(other_database());
            }
            Some(name) => name.last().cloned().unwrap_or_default(),
            None => choose_name(&table.name, std::slice::from_ref(&column.name), "seq", |name| {
                self.is_taken(table.database, name)
            }),
        };
        let column_type = Some(column.column_type.clone());
        let sequence = with_options(None, &SequenceOptions { column_type, ..options.clone() })?;
        let sequence = Sequence { owner: Some((table.id, column.id)), ..sequence };
        let id = self.create(table.database, name, Relation::Sequence(sequence))?;
        self.plan.restarts.extend(options.restart.flatten().map(|first| (id, first)));
        Ok(id)
    }

    /// Finds the sequence of a `DEFAULT nextval(…)`.
    pub(super) fn sequence_for(&mut self, table: &Table, name: &[String]) -> Result<TableId> {
        let found = self.find(ObjectKind::Sequence, name)?;
        if found.database != table.database {
            return Err(other_database());
        }
        // It takes no privilege here, because each writer needs one on the sequence.
        let id = found.id;
        self.touch(id).map(|_| id)
    }

    /// Returns the id that the sequence has afterwards.
    pub(super) fn alter_sequence(
        &mut self,
        id: TableId,
        options: &SequenceOptions,
    ) -> Result<TableId> {
        let mut sequence = with_options(Some(&self.sequence(id)?), options)?;
        if let Some(owner) = &options.owner {
            if self.users(id)?.iter().any(|table| is_identity_of(table, id)) {
                return Err(Error::new("0A000", "cannot change ownership of identity sequence"));
            }
            let owner = owner.as_ref().map(|(table, column)| self.owner(id, table, column));
            sequence.owner = owner.transpose()?;
        }
        self.define(id, Relation::Sequence(sequence))?;
        options.restart.map_or(Ok(id), |first| self.restart_sequence(id, first))
    }

    fn owner(
        &mut self,
        id: TableId,
        table: &[String],
        column: &str,
    ) -> Result<(TableId, ColumnId)> {
        let table = self.table(self.allowed_table(table)?)?;
        if table.database != self.get(id)?.database {
            let message = "sequence must be in same schema as table it is linked to";
            return Err(Error::new("55000", message));
        }
        self.touch(table.id)?;
        Ok((table.id, table.column(column)?.1.id))
    }

    /// Replaces a sequence by a new one, and returns its id. Numbers are stored outside of transactions, so only this
    /// can be rolled back; and no node has a block of the new one's numbers.
    pub(super) fn restart_sequence(&mut self, old: TableId, first: Option<i64>) -> Result<TableId> {
        let (sequence, users) = (self.sequence(old)?, self.users(old)?);
        let (database, name) = self.get(old).map(|one| (one.database, one.name.clone()))?;
        self.remove(old);
        // It must learn of a concurrent DROP TABLE, and that of the new sequence.
        if let Some((owner, _)) = sequence.owner {
            self.touch(owner)?;
        }
        let new = self.create(database, name, Relation::Sequence(sequence))?;
        let replaced = self.scope.catalog.table_by_id(old).filter(|_| !old.is_temporary());
        let first_id = replaced.map(|sequence| sequence.object_id());
        self.touch(new)?.first_id = first_id;
        let commands = vec![Command::CopyGrants { from: old, to: new }];
        self.plan.steps.push(Step { commands, ..Step::default() });
        self.plan.restarts.extend(first.map(|first| (new, first)));
        for mut table in users {
            for column in &mut table.definition.columns {
                if let Some(
                    ColumnDefault::Serial(id) | ColumnDefault::Identity { sequence: id, .. },
                ) = &mut column.default
                    && *id == old
                {
                    *id = new;
                }
            }
            self.save(table)?;
        }
        Ok(new)
    }

    pub(super) fn drop_sequence(&mut self, id: TableId, cascade: bool) -> Result<()> {
        let dropped = format!("sequence {}", self.get(id)?.name);
        for mut table in self.users(id)? {
            if is_identity_of(&table, id) {
                let message =
                    format!("cannot drop {dropped} because table {} requires it", table.name);
                return Err(Error::new("2BP01", message).hint("use ALTER COLUMN … DROP IDENTITY"));
            }
            for column in table.definition.columns.iter_mut().filter(|column| uses(column, id)) {
                let dependent =
                    format!("default value for column {} of table {}", column.name, table.name);
                if !cascade {
                    return Err(has_dependents(&dropped, &dependent));
                }
                self.notice(format!("drop cascades to {dependent}"));
                column.default = None;
            }
            self.save(table)?;
        }
        self.remove(id);
        Ok(())
    }

    /// Returns the sequences that a table owns, or one of its columns.
    pub(super) fn owned_sequences(&self, table: &Table, column: Option<ColumnId>) -> Vec<TableId> {
        let is_owner =
            |(id, of): (TableId, ColumnId)| id == table.id && column.is_none_or(|one| one == of);
        let owned = self.relations(table.database).filter(|relation| {
            relation.sequence().and_then(|sequence| sequence.owner).is_some_and(is_owner)
        });
        owned.map(|sequence| sequence.id).collect()
    }

    /// Returns the tables whose columns a sequence fills.
    fn users(&self, id: TableId) -> Result<Vec<Table>> {
        let database = self.get(id)?.database;
        Ok(self.tables_where(database, |table| table.columns.iter().any(|column| uses(column, id))))
    }
}

fn uses(column: &OrdinaryColumn, sequence: TableId) -> bool {
    column.default.as_ref().and_then(ColumnDefault::sequence) == Some(sequence)
}

fn is_identity_of(table: &Table, id: TableId) -> bool {
    table.definition.columns.iter().any(|column| {
        matches!(column.default, Some(ColumnDefault::Identity { sequence, .. }) if sequence == id)
    })
}

fn other_database() -> Error {
    Error::unsupported("a column whose sequence is in another database")
        .hint("create the sequence in the database of the table")
}

/// Returns the lowest and the highest number of a type.
fn limits(column_type: &ColumnType) -> Result<(i64, i64)> {
    match column_type {
        ColumnType::I16 => Ok((i16::MIN.into(), i16::MAX.into())),
        ColumnType::I32 => Ok((i32::MIN.into(), i32::MAX.into())),
        ColumnType::I64 => Ok((i64::MIN, i64::MAX)),
        _ => Err(Error::new("22023", "sequence type must be smallint, integer, or bigint")),
    }
}

/// Applies options to a sequence, or to the defaults of a new one.
fn with_options(old: Option<&Sequence>, options: &SequenceOptions) -> Result<Sequence> {
    let column_type = options.column_type.as_ref().or(old.map(|old| &old.column_type));
    let column_type = column_type.cloned().unwrap_or(ColumnType::I64);
    let (lowest, highest) = limits(&column_type)?;
    let increment = options.increment.or(old.map(|old| old.increment)).unwrap_or(1);
    // A bound that is the limit of the old type follows the type.
    let (old_min, old_max) = match old {
        Some(old) => {
            let (was_lowest, was_highest) = limits(&old.column_type)?;
            let min = if old.min == was_lowest { lowest } else { old.min };
            (Some(min), Some(if old.max == was_highest { highest } else { old.max }))
        }
        None => (None, None),
    };
    let min = options.min.unwrap_or(old_min).unwrap_or(if increment > 0 { 1 } else { lowest });
    let max = options.max.unwrap_or(old_max).unwrap_or(if increment > 0 { highest } else { -1 });
    let start = options.start.or(old.map(|old| old.start));
    let start = start.unwrap_or(if increment > 0 { min } else { max });
    let invalid = |message: String| Err(Error::new("22023", message));
    if increment == 0 {
        return invalid("INCREMENT must not be zero".to_owned());
    }
    if min < lowest || max > highest {
        let name = column_type.sql();
        return invalid(format!("MINVALUE ({min}) or MAXVALUE ({max}) is out of range for {name}"));
    }
    if min >= max {
        return invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})"));
    }
    for (what, number) in
        [("START", start), ("RESTART", options.restart.flatten().unwrap_or(start))]
    {
        if !(min..=max).contains(&number) {
            return invalid(format!("{what} value ({number}) must be between {min} and {max}"));
        }
    }
    let cycles = options.cycles.or(old.map(|old| old.cycles)).unwrap_or(false);
    let owner = old.and_then(|old| old.owner);
    Ok(Sequence { column_type, start, increment, min, max, cycles, owner })
}
