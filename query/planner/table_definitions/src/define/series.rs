//! ALTER TABLE of a plain series table, where it differs from that of the other kinds.
//!
//! The catalog changes such a table column by column, because line protocol adds columns meanwhile.

use datafusion::sql::sqlparser::ast::{DataType, Expr};
use meta::{AlterTable, Catalog, Command};
use model::ordinary::ColumnType;
use model::sqlstate::{DUPLICATE_OBJECT, DUPLICATE_TABLE, INVALID_TABLE_DEFINITION};
use model::{Column, ColumnId, ColumnKind, DatabaseId, TableSchema};
use sql::ast::{cast_to, quoted};
use sql::marks::read_marked;
use sql::statement::ordinary::{
    ColumnAction, Constraint, NewColumn, Rule, Spelling, TableAction, TypeChange,
};
use sql::statement::routines::TriggerAction;
use values::error::{Error, Result};

use super::declared_series::names_series;
use super::draft::Draft;
use super::expressions::{names_column, renamed};
use super::series_columns::{
    apply_key, fit_codec, not_of_series, second_key, series_column, widening,
};
use super::{RowsChange, adds_bare_column, alter_definition};

/// New columns of a series table. They have no ids yet.
#[derive(Debug, Default)]
pub struct Additions {
    pub columns: Vec<Column>,
    pub notices: Vec<String>,
}

/// Returns the columns of an ALTER TABLE that only adds some to a series table, and needs no rows.
///
/// # Errors
/// A column that series tables cannot have.
pub fn bare_additions(table: &TableSchema, actions: &[TableAction]) -> Result<Option<Additions>> {
    (table.is_plain_series() && actions.iter().all(adds_bare_column))
        .then(|| additions(table, actions))
        .transpose()
}

fn additions(table: &TableSchema, actions: &[TableAction]) -> Result<Additions> {
    let mut all = Additions::default();
    for action in actions {
        let TableAction::AddColumn { column, or_tag, if_not_exists, .. } = action else { continue };
        let new = or_tag.clone().map_or_else(|| NewColumn::clone(column), NewColumn::tag);
        if *if_not_exists && table.column(&new.name).is_some() {
            all.notices.push(format!("column \"{}\" already exists, skipping", new.name));
        } else {
            all.columns.push(series_column(&new)?);
            all.notices.extend(widening(&new));
        }
    }
    Ok(all)
}

/// Returns the name to store for a key: none for the default, which follows the table's name.
///
/// # Errors
/// 42P07 for a name that another key was given.
pub fn key_name(
    catalog: &Catalog,
    database: DatabaseId,
    table: &str,
    given: Option<&String>,
) -> Result<Option<String>> {
    let Some(name) = given.filter(|name| name.strip_suffix("_pkey") != Some(table)) else {
        return Ok(None);
    };
    if catalog.tables(database).any(|other| other.key_name.as_ref() == Some(name)) {
        let error = Error::new(DUPLICATE_TABLE, format!("relation \"{name}\" already exists"));
        return Err(error.hint("give the key another name"));
    }
    Ok(Some(name.clone()))
}

impl Draft<'_> {
    pub(super) fn alter_series(&mut self, old: &TableSchema, action: &TableAction) -> Result<()> {
        let is_check = |constraint: &Constraint| matches!(constraint.rule, Rule::Check(_));
        match action {
            TableAction::AddColumn { constraints, .. } => {
                let mut added = additions(old, std::slice::from_ref(action))?;
                self.plan.notices.append(&mut added.notices);
                let Some(column) = added.columns.pop() else { return Ok(()) };
                if !constraints.iter().all(is_check) {
                    return Err(not_of_series("a key of a column that is added"));
                }
                self.column_change = Some(AlterTable::Add(column.clone().into()));
                let id = ColumnId(old.next_column);
                self.touch(old.id)?.columns.push(Column { id, ..column });
                self.add_constraints(old.id, constraints)?;
            }
            TableAction::DropColumn { name, if_exists, .. }
                if !if_exists || old.column(name).is_some() =>
            {
                if old.rules.series.iter().flatten().any(|column| column == name) {
                    return Err(names_series(&old.name, name));
                }
                let new = self.change_column(old, AlterTable::Drop(name.clone()))?;
                new.rules.checks.retain(|check| !names_column(&check.condition, name));
            }
            TableAction::RenameColumn(from, to) => {
                let change = AlterTable::RenameColumn { from: from.clone(), to: to.clone() };
                let rules = &mut self.change_column(old, change)?.rules;
                for check in &mut rules.checks {
                    check.condition = renamed(&check.condition, from, to)?;
                }
                for column in rules.series.iter_mut().flatten().filter(|one| *one == from) {
                    column.clone_from(to);
                }
            }
            TableAction::AlterColumn(column, action) => {
                self.alter_series_column(old, column.clone(), action)?
            }
            TableAction::AddConstraint(Constraint {
                name, rule: Rule::PrimaryKey(key), ..
            }) => {
                self.add_series_key(old, name.as_ref(), key)?;
            }
            TableAction::AddConstraint(constraint) if !is_check(constraint) => {
                return Err(not_of_series("UNIQUE or REFERENCES"));
            }
            // `pg_dump --clean` drops the whole table next.
            TableAction::DropConstraint { name, .. }
                if old.is_key_named(name) && self.scope.is_restoring =>
            {
                let key = format!("constraint \"{name}\" of relation \"{}\"", old.name);
                self.notice(format!("{key} stays until the table is dropped"));
            }
            TableAction::DropConstraint { name, .. } | TableAction::RenameConstraint(name, _)
                if old.is_key_named(name) =>
            {
                let hint = "a table keeps its key: CREATE TABLE … AS makes a copy without one";
                return Err(Error::unsupported(action).hint(hint));
            }
            TableAction::Trigger(TriggerAction::Create { .. }) => {
                return Err(not_of_series("a trigger"));
            }
            _ => alter_definition(self, old.id, action)?,
        }
        let new = self.get(old.id)?;
        let Some(check) = new.checks().iter().find(|check| new.is_key_named(&check.name)) else {
            return Ok(());
        };
        let message =
            format!("constraint \"{}\" for relation \"{}\" already exists", check.name, old.name);
        Err(Error::new(DUPLICATE_OBJECT, message))
    }

    /// Returns the table as the catalog will have it after a change.
    fn change_column(&mut self, old: &TableSchema, change: AlterTable) -> Result<&mut TableSchema> {
        let command = Command::AlterTable { table: old.id, change: change.clone() };
        let after = self.scope.catalog.with(&command).map_err(self.scope.refusal)?;
        let after = after.table_by_id(old.id).ok_or_else(|| Error::internal("the table stays"))?;
        self.column_change = Some(change);
        let new = self.touch(old.id)?;
        new.columns.clone_from(&after.columns);
        Ok(new)
    }

    fn alter_series_column(
        &mut self,
        old: &TableSchema,
        column: String,
        action: &ColumnAction,
    ) -> Result<()> {
        let change = match action {
            ColumnAction::Type(change) => return self.convert_column(old, column, change),
            ColumnAction::NotNull(false) if column == old.time_name() => {
                let message = format!("column \"{column}\" is in a primary key");
                return Err(Error::new(INVALID_TABLE_DEFINITION, message));
            }
            ColumnAction::NotNull(not_null) => AlterTable::NotNull { column, not_null: *not_null },
            ColumnAction::Default(default) => {
                AlterTable::Default { column, default: default.clone() }
            }
            ColumnAction::Codec(codec) => AlterTable::Codec { column, codec: *codec },
            ColumnAction::AddIdentity { .. } => return Err(not_of_series("an identity column")),
            _ => return self.alter_column(old.id, &column, action),
        };
        self.change_column(old, change).map(drop)
    }

    fn add_series_key(
        &mut self,
        old: &TableSchema,
        name: Option<&String>,
        key: &[String],
    ) -> Result<()> {
        if !old.keyless {
            // The note in a dump's CREATE TABLE has given it this key.
            let own = old.columns.iter().filter(|one| !matches!(one.kind, ColumnKind::Field(_)));
            let is_repeated = self.scope.is_restoring && own.map(|one| &one.name).eq(key);
            return if is_repeated { Ok(()) } else { Err(second_key(&old.name)) };
        }
        let name = key_name(self.scope.catalog, old.database, &old.name, name)?;
        let new = self.touch(old.id)?;
        (new.keyless, new.key_name, new.relation) = (false, name, None);
        apply_key(&mut new.columns, key)?;
        new.columns.iter_mut().for_each(fit_codec);
        if !key.iter().any(|name| name == "time") {
            return Err(
                Error::unsupported("a primary key without \"time\"").hint("add time to the key")
            );
        }
        if new.fields().next().is_none() {
            return Err(Error::unsupported("a primary key of all columns")
                .hint("a table needs one field: add a column"));
        }
        Ok(())
    }

    fn convert_column(
        &mut self,
        old: &TableSchema,
        name: String,
        change: &TypeChange,
    ) -> Result<()> {
        let table = self.table(old.id)?;
        let (at, defined) = table.column(&name)?;
        let before = &old.columns[at];
        if before.kind == ColumnKind::Time && change.using.is_some() {
            return Err(not_of_series("USING for the time").hint("change it with UPDATE"));
        }
        let spelling = if before.kind == ColumnKind::Tag { Spelling::Tag } else { Spelling::Field };
        let written = Some(change.written.clone());
        let asked =
            NewColumn { written, spelling, ..NewColumn::new(name, change.column_type.clone()) };
        let Column { kind, shape, declared, exact_type, name, .. } = series_column(&asked)?;
        let mut column = Column { kind, shape, declared, exact_type, ..before.clone() };
        fit_codec(&mut column);
        self.plan.notices.extend(widening(&asked));
        let to = column.as_defined().column_type;
        let using = self.conversion(&table, defined, &to, change.using.as_deref())?;
        let new = self.touch(old.id)?;
        if using.is_none() && column == *before {
            return Ok(());
        }
        (new.columns[at], new.relation) = (column, None);
        let value =
            using.map_or_else(|| Ok(Expr::Identifier(quoted(&name))), |text| read_marked(&text))?;
        // A series table would spell numbers and times as Arrow does.
        let value = if to == ColumnType::Text { cast_to(value, DataType::Text) } else { value };
        self.rewritten.insert(old.id, RowsChange::Keep(vec![(before.id, value)]));
        self.recheck_in_copy(old, &name)
    }

    /// Leaves probes for the checks of a converted column. Only a copy can have its new type.
    fn recheck_in_copy(&mut self, old: &TableSchema, column: &str) -> Result<()> {
        let TableSchema { database, name, columns, keyless, .. } = self.get(old.id)?.clone();
        let (id, columns) = (self.new_id(), columns.into_iter().map(Into::into).collect());
        let create = Command::CreateTable { database, name, columns, keyless, key_name: None };
        self.plan.only_previewed = vec![
            Command::AlterTable {
                table: old.id,
                change: AlterTable::Rename(format!("__replaced_{id}")),
            },
            Command::WithId { id, create: Box::new(create) },
        ];
        self.recheck_expressions(&self.table(old.id)?, column)
    }
}
