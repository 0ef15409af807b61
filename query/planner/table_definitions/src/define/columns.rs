//! Adds, changes, renames and drops columns.

use std::mem::discriminant;

use datafusion::sql::sqlparser::ast::Expr;
use model::ordinary::{ColumnDefault, ColumnType, Index, IndexKey, OrdinaryColumn};
use model::{ColumnId, DatabaseId, TableId};
use sql::marks::{Mark, always_marked, read_marked, read_stored, unmarked};
use sql::statement::ordinary::{
    ColumnAction, NewColumn, NewDefault, ObjectKind, SequenceOptions, TypeChange, only_of_series,
};
use values::error::{Error, Result};

use super::RowsChange;
use super::conversions::{is_assignable, is_wider, keeps_values};
use super::draft::{Draft, Table};
use super::expressions::{Place, names_column, renamed, sequence_of};
use super::triggers::{follow_rename, needs};
use super::user_types::domain_default;

impl Draft<'_> {
    pub(super) fn add_column(&mut self, id: TableId, column: &NewColumn) -> Result<()> {
        self.add_columns(id, std::slice::from_ref(column))
    }

    pub(super) fn add_columns(&mut self, id: TableId, columns: &[NewColumn]) -> Result<()> {
        let mut table = self.table(id)?;
        for new in columns {
            new.refusal().map_or(Ok(()), Err)?;
            check_new_name(&table, &new.name)?;
            let mut column = bare_column(ColumnId(table.definition.next_column), new);
            if !self.with_user_type(&table, &mut column, new.type_schema.as_ref())? {
                column.column_type = self.in_table(id, &new.column_type, new.type_mark)?;
                column.second_digits = new.second_digits;
            }
            column.collation = kept_collation(&column, new.collation.as_deref());
            let is_temporary = table.database == DatabaseId::TEMPORARY;
            if matches!(new.column_type, ColumnType::Native(_)) && !is_temporary {
                return Err(sql::statement::ordinary::unknown_type(new.column_type.sql()));
            }
            column.default = match &new.default {
                None if new.has_null_default => {
                    domain_default(&column).and(Some(ColumnDefault::Expression("NULL".to_owned())))
                }
                None => domain_default(&column),
                Some(NewDefault::Generated(_)) => Some(ColumnDefault::Generated(String::new())),
                Some(NewDefault::Expression(text)) => Some(self.default(&table, &column, text)?),
                Some(NewDefault::Serial) => {
                    let options = SequenceOptions::default();
                    Some(ColumnDefault::Serial(self.column_sequence(&table, &column, &options)?))
                }
                Some(NewDefault::Identity { is_always, options }) => {
                    let sequence = self.column_sequence(&table, &column, options)?;
                    Some(ColumnDefault::Identity { sequence, is_always: *is_always })
                }
            };
            self.renew_domain_checks(&mut table, &column)?;
            table.definition.next_column += 1;
            table.definition.columns.push(column);
        }
        // An expression may name later columns.
        for new in columns {
            let Some(NewDefault::Generated(expression)) = &new.default else { continue };
            let (at, column) = table.column(&new.name)?;
            let text = self.expression(&table, expression, Place::Generated(column.clone()))?;
            let mut generated =
                table.definition.columns.iter().filter(|one| one.generated().is_some());
            if let Some(other) = generated.find(|one| names_column(&text, &one.name)) {
                let message = format!(
                    "cannot use generated column \"{}\" in column generation expression",
                    other.name
                );
                return Err(Error::new(model::sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            table.definition.columns[at].default = Some(ColumnDefault::Generated(text));
        }
        self.save(table)
    }

    /// Does [`stored_type`] for a column of a table.
    fn in_table(
        &self,
        id: TableId,
        written: &ColumnType,
        mark: Option<Mark>,
    ) -> Result<ColumnType> {
        let database = self.scope.catalog.database_by_id(self.get(id)?.database);
        let written =
            &super::conversions::built_in(written, database.map_or(&[], |own| &own.enums));
        // An old dump marks no timestamp, and the wide form holds all values of the narrow one.
        let is_numeric = *written.element() == ColumnType::Numeric(None);
        let meant = stored_type(written, mark.or(is_numeric.then_some(self.scope.unmarked)));
        Ok(if self.get(id)?.hypertable().is_some() { self.field_type(id, &meant)? } else { meant })
    }

    fn default(
        &mut self,
        table: &Table,
        column: &OrdinaryColumn,
        text: &str,
    ) -> Result<ColumnDefault> {
        let mut expression = read_marked(text)?;
        (self.scope.bind)(&mut expression)?;
        if let Some(name) = sequence_of(&expression) {
            if table.database == DatabaseId::TEMPORARY
                && self.find(ObjectKind::Sequence, &name)?.database != table.database
            {
                // A shared sequence cannot know of this table. Each call checks the privilege.
                return Ok(ColumnDefault::Expression(unmarked(text).to_owned()));
            }
            let sequence = self.sequence_for(table, &name)?;
            if !is_assignable(&ColumnType::I64, &column.column_type) {
                return Err(super::expressions::default_mismatch(column, &ColumnType::I64));
            }
            return Ok(ColumnDefault::Serial(sequence));
        }
        self.expression(table, &expression, Place::Default(column.clone()))
            .map(ColumnDefault::Expression)
    }

    pub(super) fn alter_column(
        &mut self,
        id: TableId,
        name: &str,
        action: &ColumnAction,
    ) -> Result<()> {
        let mut table = self.table(id)?;
        let (at, column) = table.column(name)?;
        let mut column = column.clone();
        let identity = match column.default {
            Some(ColumnDefault::Identity { sequence, is_always }) => Some((sequence, is_always)),
            _ => None,
        };
        let error = |sqlstate, what: &str| {
            Error::new(sqlstate, format!("column \"{name}\" of relation \"{}\" {what}", table.name))
        };
        let is_in_key = |key: &Index| key.leading_columns().any(|id| id == column.id);
        match (action, identity) {
            (ColumnAction::Codec(_), _) => return Err(only_of_series(name)),
            (ColumnAction::Type(change), _) => {
                change.written.refusal.clone().map_or(Ok(()), Err)?;
                return self.change_type(table, at, change);
            }
            (ColumnAction::Default(_) | ColumnAction::NotNull(false), Some(_)) => {
                return Err(error("42601", "is an identity column").hint("DROP IDENTITY first"));
            }
            (ColumnAction::Default(_), _) if column.generated().is_some() => {
                return Err(error("42601", "is a generated column"));
            }
            (ColumnAction::Default(text), None) => {
                let default = text.as_ref().map(|text| self.default(&table, &column, text));
                column.default = default.transpose()?.or_else(|| domain_default(&column));
            }
            (ColumnAction::NotNull(false), _)
                if table.definition.primary_key().is_some_and(is_in_key) =>
            {
                return Err(error("42P16", "is in a primary key"));
            }
            (ColumnAction::DropExpression { .. }, _) if column.generated().is_some() => {
                column.default = None
            }
            (ColumnAction::DropExpression { if_exists: true }, _) => {}
            (ColumnAction::DropExpression { .. }, _) => {
                return Err(error("55000", "is not a stored generated column"));
            }
            (ColumnAction::NotNull(not_null), _) => {
                self.forget_nullable_time(id, column.id)?;
                column.not_null = *not_null || column.domain_value().is_some_and(|own| own.not_null)
            }
            (ColumnAction::AddIdentity { is_always, options }, _) => {
                let sequence = self.column_sequence(&table, &column, options)?;
                if column.default.is_some() || !column.not_null {
                    return Err(error("55000", "must be NOT NULL and have no default"));
                }
                column.default = Some(ColumnDefault::Identity { sequence, is_always: *is_always });
            }
            (ColumnAction::SetIdentity { is_always, options }, Some((sequence, was_always))) => {
                let sequence = self.alter_sequence(sequence, options)?;
                let is_always = is_always.unwrap_or(was_always);
                column.default = Some(ColumnDefault::Identity { sequence, is_always });
            }
            (ColumnAction::DropIdentity { .. }, Some((sequence, _))) => {
                table.definition.columns[at].default = None;
                self.save(table)?;
                return self.drop_sequence(sequence, false);
            }
            (ColumnAction::DropIdentity { if_exists: true }, None) => {
                self.notice(format!("column \"{name}\" is not an identity column, skipping"));
                return Ok(());
            }
            (ColumnAction::SetIdentity { .. } | ColumnAction::DropIdentity { .. }, None) => {
                return Err(error("55000", "is not an identity column"));
            }
        }
        table.definition.columns[at] = column;
        self.save(table)
    }

    fn change_type(&mut self, mut table: Table, at: usize, change: &TypeChange) -> Result<()> {
        let (id, old) = (table.id, table.definition.columns[at].clone());
        let mut column = OrdinaryColumn {
            column_type: change.column_type.clone(),
            domain: None,
            second_digits: change.second_digits,
            ..old.clone()
        };
        if !self.with_user_type(&table, &mut column, change.type_schema.as_ref())? {
            column.column_type = self.in_table(id, &change.column_type, None)?;
        }
        column.collation = kept_collation(&column, change.collation.as_deref());
        self.renew_domain_checks(&mut table, &column)?;
        let (to, using) = (&column.column_type.clone(), change.using.as_deref());
        if let Some(other) = generated_from(&table, &old.name) {
            return Err(Error::unsupported(format!(
                "another type for a column that the generated column \"{other}\" uses"
            )));
        }
        let using = self.conversion(&table, &old, to, using)?;

        let rounds = column.rounds(&old);
        match old.own_default() {
            Some(ColumnDefault::Expression(text)) => {
                column.default = Some(self.default(&table, &column, &always_marked(text))?);
            }
            Some(ColumnDefault::Identity { sequence, .. }) => {
                let column_type = Some(to.clone());
                let options = SequenceOptions { column_type, ..SequenceOptions::default() };
                self.alter_sequence(*sequence, &options)?;
            }
            Some(ColumnDefault::Serial(_)) if !is_assignable(&ColumnType::I64, to) => {
                return Err(super::expressions::default_mismatch(&column, &ColumnType::I64));
            }
            Some(ColumnDefault::Generated(text)) => {
                self.expression(&table, &read_stored(text)?, Place::Generated(column.clone()))?;
            }
            Some(ColumnDefault::Serial(_)) => {}
            None => column.default = domain_default(&column),
        }
        table.definition.columns[at] = column;
        self.recheck_expressions(&table, &old.name)?;
        // An expression may compute something else in another type, even of text.
        let is_read =
            expressions_of(&mut table).into_iter().any(|(text, _)| names_column(text, &old.name));
        let widens = is_wider(&old.column_type, to) && !is_read;
        let stays = !rounds
            && keeps_values(&old.column_type, to)
            && (discriminant(&old.column_type) == discriminant(to) || !is_read);
        self.save(table)?;
        self.check_key_types(id)?;
        match using {
            None if widens || stays => Ok(()),
            None => self.rewrite(id, RowsChange::Keep(Vec::new())),
            Some(using) => self.rewrite(id, RowsChange::Keep(vec![(old.id, read_marked(&using)?)])),
        }
    }

    /// Checks how a column gets another type. Returns the text of USING.
    pub(super) fn conversion(
        &mut self,
        table: &Table,
        old: &OrdinaryColumn,
        to: &ColumnType,
        using: Option<&Expr>,
    ) -> Result<Option<String>> {
        if using.is_none() && !is_assignable(&old.column_type, to) {
            let (name, to) = (&old.name, to.sql());
            let message = format!("column \"{name}\" cannot be cast automatically to type {to}");
            return Err(Error::new("42804", message).hint(format!("add USING {name}::{to}")));
        }
        using.map(|using| self.expression(table, using, Place::Using)).transpose()
    }

    /// Checks the expressions that name a column whose type has changed.
    pub(super) fn recheck_expressions(&mut self, table: &Table, column: &str) -> Result<()> {
        for (text, place) in expressions_of(&mut table.clone()) {
            if names_column(text, column) {
                self.expression(table, &read_stored(text)?, place)?;
            }
        }
        Ok(())
    }

    pub(super) fn rename_column(&mut self, id: TableId, from: &str, to: &str) -> Result<()> {
        let mut table = self.table(id)?;
        let (at, _) = table.column(from)?;
        check_new_name(&table, to)?;
        to.clone_into(&mut table.definition.columns[at].name);
        for (text, _) in expressions_of(&mut table) {
            *text = renamed(text, from, to)?;
        }
        table.definition.triggers.iter_mut().try_for_each(|one| follow_rename(one, from, to))?;
        self.save(table)
    }

    pub(super) fn drop_column(
        &mut self,
        id: TableId,
        name: &str,
        (if_exists, cascade): (bool, bool),
    ) -> Result<()> {
        let mut table = self.table(id)?;
        if if_exists && table.definition.column(name).is_none() {
            self.notice(format!("column \"{name}\" does not exist, skipping"));
            return Ok(());
        }
        while let Some(other) = generated_from(&table, name) {
            if !cascade {
                return Err(super::draft::has_dependents(
                    &format!("column {name} of table {}", table.name),
                    &format!("column {other}"),
                ));
            }
            self.drop_column(id, &other, (false, cascade))?;
            table = self.table(id)?;
        }
        let (at, _) = table.column(name)?;
        let dropped = table.definition.columns.remove(at);
        if let Some(trigger) =
            table.definition.triggers.iter().find(|one| !cascade && needs(one, &dropped))
        {
            return Err(super::draft::has_dependents(
                &format!("column {name}"),
                &format!("trigger {}", trigger.name),
            ));
        }
        table.definition.triggers.retain(|one| !needs(one, &dropped));
        let column = dropped.id;
        let uses_column = |index: &mut Index| {
            index.predicate.as_ref().is_some_and(|text| names_column(text, name))
                || index.included.contains(&column)
                || index.keys.iter().any(|key| match key {
                    IndexKey::Column(id, _) => *id == column,
                    IndexKey::Expression(text) => names_column(text, name),
                })
        };
        let indexes = table.definition.indexes.extract_if(.., uses_column);
        let indexes: Vec<TableId> = indexes.map(|index| index.id).collect();
        table.definition.checks.retain(|check| {
            check.domain_column != Some(column) && !names_column(&check.condition, name)
        });
        table.definition.foreign_keys.retain(|key| !key.columns.contains(&column));
        let (database, what) = (table.database, format!("column {name} of table {}", table.name));
        let sequences = self.owned_sequences(&table, Some(column));
        self.save(table)?;
        self.drop_references(
            database,
            |key| indexes.contains(&key.parent_index),
            (&what, cascade),
        )?;
        sequences.into_iter().try_for_each(|sequence| self.drop_sequence(sequence, cascade))
    }
}

/// Returns the type that a written one means: `numeric` keeps every digit, and timestamps are wide.
/// The old mark asks for the fixed and narrow forms instead.
pub(super) fn stored_type(written: &ColumnType, mark: Option<Mark>) -> ColumnType {
    match written {
        _ if mark == Some(Mark::Old) => written.clone(),
        ColumnType::Timestamp => ColumnType::WideTimestamp,
        ColumnType::TimestampTz => ColumnType::WideTimestampTz,
        ColumnType::Numeric(None) => ColumnType::FreeNumeric(None),
        ColumnType::Array(element) => ColumnType::Array(Box::new(stored_type(element, mark))),
        other => other.clone(),
    }
}

/// Returns what is kept of a written collation. It changes no answer here, but may where a dump is restored.
fn kept_collation(column: &OrdinaryColumn, written: Option<&str>) -> Option<String> {
    let is_kept = super::conversions::is_text(column.column_type.element());
    written.filter(|name| is_kept && *name != "default").map(str::to_owned)
}

/// Returns a column without its default.
fn bare_column(id: ColumnId, new: &NewColumn) -> OrdinaryColumn {
    let (name, column_type) = (new.name.clone(), new.column_type.clone());
    OrdinaryColumn {
        id,
        name,
        column_type,
        not_null: new.not_null,
        default: None,
        missing: None,
        domain: None,
        second_digits: None,
        collation: None,
    }
}

/// Returns a generated column that is computed from another.
fn generated_from(table: &Table, name: &str) -> Option<String> {
    let uses = |one: &&OrdinaryColumn| one.generated().is_some_and(|text| names_column(text, name));
    table.definition.columns.iter().find(uses).map(|one| one.name.clone())
}

fn check_new_name(table: &Table, name: &str) -> Result<()> {
    if table.definition.column(name).is_some() || [sql::ast::STORED, sql::ast::CTID].contains(&name)
    {
        let message = format!("column \"{name}\" of relation \"{}\" already exists", table.name);
        return Err(Error::new("42701", message));
    }
    Ok(())
}

/// Returns the SQL texts of a table that may name its columns.
fn expressions_of(table: &mut Table) -> Vec<(&mut String, Place)> {
    let checks = table.definition.checks.iter_mut();
    let mut all: Vec<_> = checks.map(|check| (&mut check.condition, Place::Check)).collect();
    for column in &mut table.definition.columns {
        let place = Place::Generated(column.clone());
        if let Some(ColumnDefault::Generated(text)) = &mut column.default {
            all.push((text, place));
        }
    }
    for index in &mut table.definition.indexes {
        all.extend(index.predicate.as_mut().map(|text| (text, Place::Predicate)));
        for key in &mut index.keys {
            if let IndexKey::Expression(text) = key {
                all.push((text, Place::IndexKey));
            }
        }
    }
    all
}
