//! Users' functions. Invariant: no two of a database have the same name and inputs.

use model::routine::{Routine, TRIGGER, Trigger};
use model::{DatabaseId, ErrorKind};

use super::databases::database_of;
use super::{Changes, check_name};
use crate::catalog::{Catalog, Database, Entity};
use crate::error::{Error, Result};

/// The most functions of a database.
const ROUTINES_MAX: u16 = 1_000;
/// The most bytes of their definitions. Each change of the database logs them.
const DATABASE_BYTES_MAX: usize = 1 << 20;

pub(super) fn define_routine(
    catalog: &Catalog,
    database: DatabaseId,
    old: Option<&Routine>,
    new: Option<Box<Routine>>,
    changes: &mut Changes,
) -> Result<()> {
    let Some(named) = old.or(new.as_deref()) else { return Ok(()) };
    check_name("function", &named.name)?;
    let mut database = database_of(catalog, database)?.clone();
    let is_same =
        |one: &mut Routine| one.name == named.name && one.input_types() == named.input_types();
    let found = database.routines.extract_if(.., is_same).next();
    let is_called = || {
        let tables = catalog.relations(database.id).filter_map(|table| table.definition());
        tables.flat_map(|table| &table.triggers).any(|trigger| named.serves(trigger))
    };
    if found.as_ref() != old || (new.is_none() && is_called()) {
        let message = format!("function \"{}\" was changed or put to use meanwhile", named.name);
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    let full = || {
        let message = format!("a database has at most {ROUTINES_MAX} functions, of 1 MiB in all");
        Error::refused(ErrorKind::LimitReached, message)
    };
    if let Some(new) = new {
        let is_free = |number: &u16| database.routines.iter().all(|one| one.number != *number);
        let number = found.map(|found| found.number).or_else(|| (0..ROUTINES_MAX).find(is_free));
        database.routines.push(Routine { number: number.ok_or_else(full)?, ..*new });
    }
    if database.routines.iter().map(bytes_of).sum::<usize>() > DATABASE_BYTES_MAX {
        return Err(full());
    }
    changes.put(Entity::Database(database));
    Ok(())
}

fn bytes_of(routine: &Routine) -> usize {
    let arguments = routine
        .arguments
        .iter()
        .flat_map(|one| one.default.iter().chain([&one.name, &one.type_name]));
    let settings = routine.settings.iter().flat_map(|(name, value)| [name, value]);
    arguments
        .chain([&routine.body, &routine.returns])
        .chain(settings)
        .chain(&routine.comment)
        .map(String::len)
        .sum()
}

impl Catalog {
    /// Finds the function that a trigger of a table in `database` calls.
    #[must_use]
    pub fn trigger_function(
        &self,
        database: DatabaseId,
        trigger: &Trigger,
    ) -> Option<(&Database, &Routine)> {
        let mut database = self.database_by_id(database)?;
        if let Some(other) = &trigger.function_database {
            database = self.database(database.tenant, other)?;
        }
        let is_meant = |one: &&Routine| one.returns == TRIGGER && one.name == trigger.function;
        Some((database, database.routines.iter().find(is_meant)?))
    }
}
