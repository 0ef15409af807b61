//! The commands that record and check what definitions use, and the removal of outdated records.

use std::collections::BTreeSet;
use std::mem::discriminant;

use model::user_type::UserType;
use model::{DatabaseId, ErrorKind, TableId};
use serde::{Deserialize, Serialize};

use super::Changes;
use crate::catalog::uses::texts::TextForm;
use crate::catalog::uses::{Dependent, Part, Used, Uses};
use crate::catalog::{Catalog, Entity, Key};
use crate::error::{Error, Result};

/// A command about what definitions use.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UsesCommand {
    /// Stores a record, unless its [stamp](Catalog::stamp) is another by now. Then it is refused
    /// for a relation that does not go by names, and for functions whose objects are gone.
    Bind(Dependent, Uses, u64),
    /// Changes nothing; refused if some objects have dependents other than these.
    Expect(Vec<Used>, BTreeSet<Dependent>),
    /// Changes nothing; refused if something keeps an object from moving to a database.
    ExpectMovable(Used, DatabaseId),
    /// Changes nothing; refused unless these are all the types of a database that contain the
    /// innermost of them, and only these tables have one. Needs [`crate::Formats::CHANGING_TYPES`].
    ExpectTypes(DatabaseId, Vec<UserType>, BTreeSet<TableId>),
    /// Gives a dependent other texts with the same meaning, so that its record stays.
    Rewrite {
        /// Which.
        dependent: Dependent,
        /// What [`Catalog::texts`] must still give.
        old: Vec<String>,
        /// What each becomes.
        new: Vec<String>,
    },
}

pub(super) fn apply(catalog: &Catalog, command: UsesCommand, changes: &mut Changes) -> Result<()> {
    match command {
        UsesCommand::Bind(dependent, uses, stamp) => {
            let is_gone = |(_, object): &(_, Used)| catalog.describe(*object).is_none();
            if !uses.is_by_name && uses.objects.iter().any(is_gone) {
                return Err(conflict(catalog, dependent, "uses an object that was dropped"));
            }
            if catalog.stamp(dependent, &uses) == stamp {
                changes.put(Entity::Uses(dependent, uses));
            } else if !uses.is_by_name && matches!(dependent, Dependent::Relation(_)) {
                return Err(conflict(catalog, dependent, "or an object that it uses was changed"));
            }
        }
        UsesCommand::Expect(objects, known) => {
            let holds = |one: &&Dependent| catalog.uses(**one).is_some_and(|it| !it.is_by_name);
            if let Some(new) = catalog.dependents(&objects).difference(&known).find(holds) {
                return Err(conflict(catalog, *new, "has begun to use the object"));
            }
        }
        UsesCommand::ExpectMovable(object, to) => super::moves::check_move(catalog, object, to)?,
        UsesCommand::ExpectTypes(database, types, tables) => {
            super::enums::expect(catalog, database, &types, &tables)?;
        }
        UsesCommand::Rewrite { dependent, old, new } => {
            let (mut found, mut new) = (Vec::new(), new.into_iter());
            let rows = catalog.with_texts(dependent, &mut |_, _, text| {
                found.push(std::mem::replace(text, new.next().unwrap_or_default()));
            });
            if rows.is_empty() || found != old {
                return Err(conflict(catalog, dependent, "was changed"));
            }
            for mut row in rows {
                if let Entity::Table(table) = &mut row {
                    // Rows stay valid, so the epoch stays and writers go on.
                    table.version += 1;
                }
                changes.put(row);
            }
        }
    }
    Ok(())
}

/// Removes the records that the changes of a command outdate.
pub(super) fn unbind(before: &Catalog, changes: &mut Changes) {
    let (mut changed, mut doubted) = (BTreeSet::new(), BTreeSet::new());
    for change in &changes.list {
        let (own, row) = match change.key() {
            Key::Table(id) | Key::View(id) => (Dependent::Relation(id), Key::Table(id)),
            row @ Key::Database(id) => (Dependent::Functions(id), row),
            row @ Key::Schedule(id) => (Dependent::Schedule(id), row),
            _ => continue,
        };
        changed.extend(before.uses(own).map(|_| own));
        doubted.extend(before.uses.of_row(row));
    }
    if changed.is_empty() && doubted.is_empty() {
        return;
    }
    let after = changes.applied_to(before);
    for &dependent in changed.union(&doubted) {
        let Some(uses) = before.uses(dependent) else { continue };
        let texts = |catalog: &Catalog| {
            let mut all = catalog.texts(dependent);
            all.retain(|one| uses.is_by_name || !matches!(one.form, TextForm::DatabaseOf(_)));
            all
        };
        let holds = |(_, object): &(_, Used)| {
            stays(before, &after, *object) && (!uses.is_by_name || is_same(before, &after, *object))
        };
        if !uses.objects.iter().all(holds)
            || (changed.contains(&dependent) && texts(before) != texts(&after))
        {
            changes.delete(Key::Uses(dependent));
        }
    }
}

/// A table that changes its kind numbers its columns again.
fn stays(before: &Catalog, after: &Catalog, object: Used) -> bool {
    let kind = |catalog: &Catalog| {
        catalog.table_by_id(object.relation()?)?.relation.as_deref().map(discriminant)
    };
    after.describe(object).is_some() && kind(before) == kind(after)
}

/// Returns whether the name of an object surely means it still.
fn is_same(before: &Catalog, after: &Catalog, object: Used) -> bool {
    let state = |catalog: &Catalog| {
        let rivals = match object {
            Used::Function(id, _) => catalog.database_by_id(id).map(|one| one.routines.len()),
            Used::Rows(id) => catalog.table_by_id(id).map(|one| one.version as usize),
            _ => None,
        };
        (catalog.describe(object), rivals)
    };
    state(before) == state(after)
}

fn conflict(catalog: &Catalog, dependent: Dependent, what: &str) -> Error {
    let name = catalog.describe_part(dependent, &Part::Whole);
    let name = name.as_deref().unwrap_or("a dependent object");
    Error::refused(ErrorKind::Conflict, format!("{name} {what} meanwhile: run the statement again"))
}
