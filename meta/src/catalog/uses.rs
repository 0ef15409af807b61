//! What each stored definition uses, by id, and the reverse index of that.
//!
//! Invariant: a record names only objects that exist. A definition without one is *unbound*: its
//! reader resolves the names in its texts.
// FORMAT: docs/formats/meta.md, version 6

pub(crate) mod texts;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::ordinary::Relation;
use model::routine::Routine;
use model::series_key::hash_bytes;
use model::user_type::UserType;
use model::{ColumnId, DatabaseId, ScheduleId, TableId, TableSchema, TenantId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Database, Key};
use crate::command::{AlterTable, Command};

/// A definition that names other objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dependent {
    /// A table or a view.
    Relation(TableId),
    /// The functions of a database.
    Functions(DatabaseId),
    /// An alert, a source or a subscription.
    Schedule(ScheduleId),
    /// The policies of a relation. They never have a record.
    Policies(TableId),
}

/// The part of a dependent that CASCADE drops.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// The view or the schedule.
    Whole,
    /// The default of a column.
    Default(String),
    /// A generated column, or one whose type is in another database.
    Generated(String),
    /// A CHECK constraint.
    Check(String),
    /// An index.
    Index(String),
    /// A trigger.
    Trigger(String),
    /// An option of a hypertable. CASCADE does not reset it.
    Option(String),
    /// The function with a number.
    Function(u16),
    /// A policy.
    Policy(String),
}

/// An object that is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Used {
    /// A table, a view or a sequence whose rows are read.
    Rows(TableId),
    /// One that is named as a `regclass` or as a type.
    Relation(TableId),
    /// A column of a table.
    Column(TableId, ColumnId),
    /// The primary key of a table, which a query groups by.
    Key(TableId),
    /// The enum with a number.
    Enum(DatabaseId, u16),
    /// The function with a number.
    Function(DatabaseId, u16),
}

/// What a dependent uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses {
    /// Each object, after the part that uses it.
    pub objects: BTreeSet<(Part, Used)>,
    /// Whether it takes whatever has the names, so that any change of these objects unbinds it.
    pub is_by_name: bool,
}

/// The records of a catalog.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct UseIndex {
    pub(crate) records: OrdMap<Dependent, Arc<Uses>>,
    /// The dependents of the objects in each row.
    reverse: OrdSet<(Key, Dependent)>,
}

impl Used {
    /// Returns the table, view or sequence that it is or belongs to.
    pub fn relation(self) -> Option<TableId> {
        if let Key::Table(id) = self.row() { Some(id) } else { None }
    }

    /// Views count as tables here, because they share their ids.
    pub(crate) fn row(self) -> Key {
        match self {
            Self::Rows(id) | Self::Relation(id) | Self::Column(id, _) | Self::Key(id) => {
                Key::Table(id)
            }
            Self::Enum(database, _) | Self::Function(database, _) => Key::Database(database),
        }
    }

    /// Returns both uses of a whole relation.
    pub fn whole(id: TableId) -> [Self; 2] {
        [Self::Rows(id), Self::Relation(id)]
    }

    /// Returns a column of a table.
    pub fn column(table: &TableSchema, name: &str) -> Option<Self> {
        let id = match table.definition() {
            Some(defined) => defined.column(name)?.1.id,
            None => table.column(name)?.id,
        };
        Some(Self::Column(table.id, id))
    }
}

impl Dependent {
    /// Returns whether it belongs to one session.
    pub fn is_temporary(self) -> bool {
        matches!(self, Self::Relation(id) if id.is_temporary())
            || self == Self::Functions(DatabaseId::TEMPORARY)
    }
}

impl Uses {
    /// Returns whether it has one of some objects.
    pub fn has_any(&self, objects: &[Used]) -> bool {
        self.objects.iter().any(|(_, object)| objects.contains(object))
    }

    /// Returns the relations whose rows are read.
    pub fn relations_read(&self) -> Vec<TableId> {
        let read = self.objects.iter().filter(|(_, object)| matches!(object, Used::Rows(_)));
        read.filter_map(|(_, object)| object.relation()).collect()
    }
}

impl UseIndex {
    pub(crate) fn put(&mut self, dependent: Dependent, uses: Uses) {
        self.reverse.extend(uses.objects.iter().map(|(_, object)| (object.row(), dependent)));
        self.records.insert(dependent, Arc::new(uses));
    }

    pub(crate) fn delete(&mut self, dependent: Dependent) {
        for (_, object) in self.records.remove(&dependent).iter().flat_map(|old| &old.objects) {
            self.reverse.remove(&(object.row(), dependent));
        }
    }

    pub(crate) fn of_row(&self, row: Key) -> impl Iterator<Item = Dependent> {
        let from = self.reverse.range((row, Dependent::Relation(TableId(0)))..);
        from.take_while(move |(of, _)| *of == row).map(|(_, dependent)| *dependent)
    }
}

impl Catalog {
    /// Returns the record of a dependent, unless it is unbound.
    pub fn uses(&self, dependent: Dependent) -> Option<&Arc<Uses>> {
        self.uses.records.get(&dependent)
    }

    /// Returns the dependents whose records have one of some objects.
    pub fn dependents(&self, objects: &[Used]) -> BTreeSet<Dependent> {
        let near = objects.iter().flat_map(|object| self.uses.of_row(object.row()));
        near.filter(|one| self.uses(*one).is_some_and(|uses| uses.has_any(objects))).collect()
    }

    /// Returns the definitions of a tenant that have texts but no record.
    pub fn unbound(&self, tenant: TenantId) -> impl Iterator<Item = Dependent> {
        self.definitions(tenant).filter(|one| self.uses(*one).is_none())
    }

    /// Returns the database of a dependent.
    pub fn home_of(&self, dependent: Dependent) -> Option<&Arc<Database>> {
        self.database_by_id(match dependent {
            Dependent::Relation(id) | Dependent::Policies(id) => self.relation_name(id)?.0,
            Dependent::Functions(id) => id,
            Dependent::Schedule(id) => self.schedule_by_id(id)?.definition.database?,
        })
    }

    /// Returns the database of an object.
    pub fn database_of(&self, object: Used) -> Option<&Arc<Database>> {
        match object.row() {
            Key::Database(id) => self.database_by_id(id),
            _ => self.home_of(Dependent::Relation(object.relation()?)),
        }
    }

    /// Returns a function by its number.
    pub fn function(&self, database: DatabaseId, number: u16) -> Option<&Routine> {
        self.database_by_id(database)?.routines.iter().find(|one| one.number == number)
    }

    /// Returns an enum by its number.
    pub fn enum_type(&self, database: DatabaseId, number: u16) -> Option<&UserType> {
        self.database_by_id(database)?.enums.iter().find(|one| one.number == number)
    }

    /// Returns the name of a column.
    pub fn column_name(&self, table: TableId, id: ColumnId) -> Option<&str> {
        let table = self.table_by_id(table)?;
        Some(match table.definition() {
            Some(defined) => &defined.columns[defined.position(id)?].name,
            None => &table.columns.iter().find(|one| one.id == id)?.name,
        })
    }

    /// Returns an object in PostgreSQL's words, if it exists.
    pub fn describe(&self, object: Used) -> Option<String> {
        let whole = |id| self.describe(Used::Rows(id));
        Some(match object {
            Used::Rows(id) | Used::Relation(id) => {
                let kind = match self.view_by_id(id) {
                    Some(view) if view.materialized.is_some() || view.snapshot.is_some() => {
                        "materialized view"
                    }
                    Some(view) if !view.external => "view",
                    None if self.table_by_id(id)?.sequence().is_some() => "sequence",
                    _ => "table",
                };
                format!("{kind} {}", self.relation_name(id)?.1)
            }
            Used::Column(table, id) => {
                format!("column {} of {}", self.column_name(table, id)?, whole(table)?)
            }
            Used::Key(table) => {
                let key = self.table_by_id(table)?.definition()?.primary_key()?;
                format!("constraint {} on {}", key.name, whole(table)?)
            }
            Used::Enum(of, number) => format!("type {}", self.enum_type(of, number)?.name),
            Used::Function(of, number) => {
                let function = self.function(of, number)?;
                format!("function {}({})", function.name, function.input_types().join(", "))
            }
        })
    }

    /// Does the same for a part of a dependent.
    pub fn describe_part(&self, dependent: Dependent, part: &Part) -> Option<String> {
        let whole = match (dependent, part) {
            (Dependent::Relation(id) | Dependent::Policies(id), _) => {
                self.describe(Used::Rows(id))?
            }
            (Dependent::Functions(of), Part::Function(number)) => {
                self.describe(Used::Function(of, *number))?
            }
            (Dependent::Functions(of), _) => {
                format!("a function of {}", self.database_by_id(of)?.name)
            }
            (Dependent::Schedule(id), _) => {
                let schedule = &self.schedule_by_id(id)?.definition;
                format!("{} {}", schedule.kind.name(), schedule.name)
            }
        };
        Some(match part {
            Part::Whole | Part::Function(_) => whole,
            Part::Default(name) => format!("default value for column {name} of {whole}"),
            Part::Generated(name) => format!("column {name} of {whole}"),
            Part::Check(name) => format!("constraint {name} on {whole}"),
            Part::Option(name) => format!("option {name} of {whole}"),
            Part::Index(name) => format!("index {name}"),
            Part::Policy(name) => format!("policy {name} on {whole}"),
            Part::Trigger(name) => format!("trigger {name} on {whole}"),
        })
    }

    /// Returns the objects that a command removes.
    pub fn dropped_by(&self, command: &Command) -> Vec<Used> {
        match command {
            Command::DropTable { table: id } | Command::DropView { view: id } => {
                Used::whole(*id).to_vec()
            }
            Command::DropDatabase { database } => {
                self.database_by_id(*database).map(|one| self.objects_in(one)).unwrap_or_default()
            }
            Command::DefineRoutine { database, old: Some(old), new: None } => {
                vec![Used::Function(*database, old.number)]
            }
            Command::DefineEnum { database, name, new: None, .. } => {
                let all = self.database_by_id(*database).into_iter().flat_map(|one| &one.enums);
                let named = all.filter(|one| one.name == *name);
                named.map(|one| Used::Enum(*database, one.number)).collect()
            }
            Command::AlterTable { table, change } => {
                self.table_by_id(*table).and_then(|old| parts_lost(old, change)).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the relations, enums and functions of a database and of its retention policies.
    pub fn objects_in(&self, database: &Database) -> Vec<Used> {
        let mut all = Vec::new();
        for Database { id, enums, routines, .. } in
            self.policy_databases(database).map(AsRef::as_ref).chain([database])
        {
            all.extend(self.relations(*id).flat_map(|one| Used::whole(one.id)));
            all.extend(self.views(*id).flat_map(|one| Used::whole(one.id)));
            all.extend(enums.iter().map(|one| Used::Enum(*id, one.number)));
            all.extend(routines.iter().map(|one| Used::Function(*id, one.number)));
        }
        all
    }

    /// Returns a hash of the texts of a dependent and of the names of what it uses. It tells whether
    /// a record that was found in one catalog holds in another.
    pub fn stamp(&self, dependent: Dependent, uses: &Uses) -> u64 {
        let texts = self.texts(dependent).into_iter().map(|one| one.text);
        let names = uses.objects.iter().flat_map(|(part, object)| {
            let database = self.database_of(*object).map(|one| one.name.clone());
            [self.describe_part(dependent, part), database, self.describe(*object)]
        });
        hash_bytes(texts.chain(names.flatten()).collect::<Vec<_>>().join("\0").as_bytes())
    }
}

fn parts_lost(table: &TableSchema, change: &AlterTable) -> Option<Vec<Used>> {
    let new = match change {
        AlterTable::Drop(name) => return Some(vec![Used::column(table, name)?]),
        AlterTable::Define(new) => match new.as_ref() {
            Relation::Table(new) => new,
            Relation::Hypertable(new) => &new.definition,
            Relation::Sequence(_) | Relation::Undecided(_) => return None,
        },
        _ => return None,
    };
    let old = table.definition()?;
    let columns = old.columns.iter().filter(|one| new.position(one.id).is_none());
    let key = old.primary_key().filter(|_| new.primary_key().is_none());
    let columns = columns.map(|one| Used::Column(table.id, one.id));
    Some(columns.chain(key.map(|_| Used::Key(table.id))).collect())
}
