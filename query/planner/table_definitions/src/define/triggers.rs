//! Creates, drops, enables and disables triggers.

use datafusion::sql::sqlparser::ast::Expr;
use model::ordinary::OrdinaryColumn;
use model::routine::Trigger;
use model::{TableId, sqlstate};
use sql::ast::quoted;
use sql::parser::fold;
use sql::statement::routines::TriggerAction;
use sql::visit::change_expressions;
use sql::written::{read_expression, written_expression};
use values::error::{Error, Result};

use super::draft::{Draft, Table};

/// The most triggers of a table.
const TRIGGERS_MAX: usize = 64;

impl Draft<'_> {
    pub(super) fn change_triggers(&mut self, id: TableId, action: &TriggerAction) -> Result<()> {
        let mut table = self.table(id)?;
        let exists = |name: &str| table.definition.triggers.iter().any(|one| one.name == name);
        let about = |name: &str, what: &str| {
            format!("trigger \"{name}\" for table \"{}\" {what}", table.name)
        };
        match action {
            TriggerAction::Create { trigger, may_replace: false, .. } if exists(&trigger.name) => {
                return Err(Error::new(
                    sqlstate::DUPLICATE_OBJECT,
                    about(&trigger.name, "already exists"),
                ));
            }
            TriggerAction::Drop { name, if_exists: true } if !exists(name) => {
                self.notice(about(name, "does not exist, skipping"))
            }
            TriggerAction::Drop { name, .. } | TriggerAction::Enable { name: Some(name), .. }
                if !exists(name) =>
            {
                return Err(Error::new(sqlstate::UNDEFINED_OBJECT, about(name, "does not exist")));
            }
            TriggerAction::Drop { name, .. } => {
                table.definition.triggers.retain(|one| one.name != *name)
            }
            TriggerAction::Enable { name, is_enabled, with_foreign_keys } => {
                if *with_foreign_keys {
                    table.definition.skips_foreign_keys = !is_enabled;
                }
                let named = table
                    .definition
                    .triggers
                    .iter_mut()
                    .filter(|one| name.as_ref().is_none_or(|name| *name == one.name));
                named.for_each(|one| one.is_enabled = *is_enabled);
            }
            TriggerAction::Create { trigger, columns, function, .. } => {
                let new = self.resolved(&table, trigger, columns, function)?;
                let all = &mut table.definition.triggers;
                all.retain(|one| one.name != new.name);
                all.insert(all.partition_point(|one| one.name < new.name), new);
                if all.len() > TRIGGERS_MAX {
                    return Err(Error::new(
                        sqlstate::PROGRAM_LIMIT_EXCEEDED,
                        format!("a table has at most {TRIGGERS_MAX} triggers"),
                    ));
                }
            }
        }
        self.save(table)
    }

    fn resolved(
        &self,
        table: &Table,
        trigger: &Trigger,
        columns: &[String],
        function: &[String],
    ) -> Result<Trigger> {
        let (database, function) = (self.scope.resolve_function)(function)?;
        let named = |id| {
            self.scope.catalog.database_by_id(id)?.routines.iter().find(|one| one.name == function)
        };
        // Temporary tables borrow the functions of one database.
        if table.id.is_temporary() && named(database) != named(table.database) {
            return Err(Error::unsupported(
                "triggers of temporary tables with functions of several databases",
            ));
        }
        let is_elsewhere = database != table.database && !table.id.is_temporary();
        if is_elsewhere && database == model::DatabaseId::TEMPORARY {
            return Err(Error::unsupported(
                "a temporary function in the trigger of a lasting table",
            ));
        }
        let other = self.scope.catalog.database_by_id(database).filter(|_| is_elsewhere);
        let function_database = other.map(|other| other.name.clone());
        let columns =
            columns.iter().map(|name| Ok(table.column(name)?.1.id)).collect::<Result<_>>()?;
        let new = Trigger { columns, function, function_database, ..trigger.clone() };
        if new.is_for_statement && !fields_named(&new).is_empty() {
            return Err(Error::new("42P17", "WHEN of a statement trigger cannot read columns"));
        }
        fields_named(&new).iter().try_for_each(|name| table.column(name).map(drop))?;
        if self.scope.catalog.trigger_function(database, &new).is_some() {
            return Ok(new);
        }
        Err(Error::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("there is no function {}() that returns trigger", new.function),
        ))
    }
}

/// Returns the columns that WHEN reads of OLD and NEW.
fn fields_named(trigger: &Trigger) -> Vec<String> {
    let mut names = Vec::new();
    if let Some(Ok(mut condition)) = trigger.condition.as_deref().map(read_expression) {
        change_expressions(&mut condition, &mut |part| {
            if let Expr::CompoundIdentifier(parts) = part {
                names.extend(parts.last().map(fold));
            }
        });
    }
    names
}

/// Returns whether WHEN or UPDATE OF names a column.
pub(super) fn needs(trigger: &Trigger, column: &OrdinaryColumn) -> bool {
    trigger.columns.contains(&column.id) || fields_named(trigger).contains(&column.name)
}

pub(super) fn follow_rename(trigger: &mut Trigger, from: &str, to: &str) -> Result<()> {
    let Some(text) = &mut trigger.condition else { return Ok(()) };
    let mut condition = read_expression(text)?;
    change_expressions(&mut condition, &mut |part| {
        if let Expr::CompoundIdentifier(parts) = part
            && let [_, name] = parts.as_mut_slice()
            && fold(name) == from
        {
            *name = quoted(to);
        }
    });
    *text = written_expression(&condition)?;
    Ok(())
}
