//! The catalog with the changes that a statement has made so far, and the steps that these come down to.

use std::collections::{BTreeMap, BTreeSet};

use meta::{AlterTable, Command};
use model::hypertable::Hypertable;
use model::ordinary::{ForeignKey, OrdinaryColumn, OrdinaryTable, Relation, Sequence};
use model::{DatabaseId, TableId, TableSchema};
use sql::statement::ordinary::{ObjectKind, enum_of_other_schema, unknown_type};
use values::error::{Error, Result};

use super::{Plan, RowsChange, Scope, Step};

/// A statement while it is planned.
pub(super) struct Draft<'a> {
    pub(super) scope: &'a Scope<'a>,
    /// All but the steps of relations, which [`Draft::finish`] adds.
    pub(super) plan: Plan,
    first_id: TableId,
    /// `None`: dropped.
    changed: BTreeMap<TableId, Option<TableSchema>>,
    pub(super) rewritten: BTreeMap<TableId, RowsChange>,
    /// What changes a column of a plain series table.
    pub(super) column_change: Option<AlterTable>,
}

/// A copy of the definition of a table, to be changed and saved.
#[derive(Clone)]
pub(super) struct Table {
    pub(super) id: TableId,
    pub(super) database: DatabaseId,
    pub(super) name: String,
    pub(super) definition: OrdinaryTable,
}

impl Table {
    /// Returns the position and the column of a name.
    pub(super) fn column(&self, name: &str) -> Result<(usize, &OrdinaryColumn)> {
        self.definition.column(name).ok_or_else(|| {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", self.name);
            Error::new("42703", message)
        })
    }

    fn of(schema: &TableSchema) -> Option<Self> {
        let (name, definition) = (schema.name.clone(), schema.as_defined()?.into_owned());
        Some(Self { id: schema.id, database: schema.database, name, definition })
    }
}

impl<'a> Draft<'a> {
    pub(super) fn new(scope: &'a Scope<'a>, first_id: TableId) -> Self {
        let (changed, rewritten) = (BTreeMap::new(), BTreeMap::new());
        Self { scope, plan: Plan::default(), first_id, changed, rewritten, column_change: None }
    }

    pub(super) fn new_id(&mut self) -> TableId {
        self.plan.ids_count += 1;
        TableId(self.first_id.0 + self.plan.ids_count - 1)
    }

    pub(super) fn notice(&mut self, message: String) {
        self.plan.notices.push(message);
    }

    pub(super) fn get(&self, id: TableId) -> Result<&TableSchema> {
        let found = match self.changed.get(&id) {
            Some(changed) => changed.as_ref(),
            None => self.scope.catalog.table_by_id(id).map(AsRef::as_ref),
        };
        found.ok_or_else(|| Error::new("42P01", format!("relation {id} does not exist")))
    }

    pub(super) fn relations(&self, database: DatabaseId) -> impl Iterator<Item = &TableSchema> {
        let stored = self.scope.catalog.relations(database).map(AsRef::as_ref);
        let stored = stored.filter(|table: &&TableSchema| !self.changed.contains_key(&table.id));
        stored.chain(self.changed.values().flatten().filter(move |one| one.database == database))
    }

    pub(super) fn table(&self, id: TableId) -> Result<Table> {
        let schema = self.get(id)?;
        Table::of(schema).ok_or_else(|| wrong_kind(&schema.name, ObjectKind::Table))
    }

    /// Returns the ordinary tables and hypertables of a database that meet a condition.
    pub(super) fn tables_where(
        &self,
        database: DatabaseId,
        wanted: impl Fn(&OrdinaryTable) -> bool,
    ) -> Vec<Table> {
        let found = self.relations(database).filter(|one| one.definition().is_some_and(&wanted));
        found.filter_map(Table::of).collect()
    }

    /// Returns the tables with a foreign key into a database that meets a condition.
    pub(super) fn tables_referring(
        &self,
        database: DatabaseId,
        wanted: impl Fn(&ForeignKey) -> bool,
    ) -> Vec<Table> {
        let refers = |table: &OrdinaryTable| table.foreign_keys.iter().any(&wanted);
        let databases = self.scope.catalog.referring_databases(database);
        databases.flat_map(|one| self.tables_where(one, refers)).collect()
    }

    pub(super) fn sequence(&self, id: TableId) -> Result<Sequence> {
        let schema = self.get(id)?;
        schema.sequence().cloned().ok_or_else(|| wrong_kind(&schema.name, ObjectKind::Sequence))
    }

    /// Returns whether a table, a sequence, an index or a view has a name.
    pub(super) fn is_taken(&self, database: DatabaseId, name: &str) -> bool {
        let has_it = |one: &TableSchema| one.name == name || one.index_names().any(|at| at == name);
        self.relations(database).any(has_it) || self.scope.catalog.view(database, name).is_some()
    }

    pub(super) fn check_free(&self, database: DatabaseId, name: &str) -> Result<()> {
        if self.is_taken(database, name) {
            return Err(Error::new("42P07", format!("relation \"{name}\" already exists")));
        }
        Ok(())
    }

    /// Returns whether IF NOT EXISTS applies to a name, and notes so.
    pub(super) fn skips(&mut self, database: DatabaseId, name: &str) -> bool {
        let is_taken = self.is_taken(database, name);
        if is_taken {
            self.notice(format!("relation \"{name}\" already exists, skipping"));
        }
        is_taken
    }

    /// Finds a table of either kind, a sequence, or the table of an index, if the user may change it. Returns `None`
    /// only with `if_exists`.
    pub(super) fn find_allowed(
        &mut self,
        kind: ObjectKind,
        name: &[String],
        if_exists: bool,
    ) -> Result<Option<TableId>> {
        match self.find(kind, name) {
            Ok(found) => {
                (self.scope.allow)(found.database, Some(found.id)).map(|()| Some(found.id))
            }
            Err(error) if if_exists && error.names_unknown() => {
                let message = format!("{} \"{}\" does not exist", kind.name(), name.join("."));
                self.notice(format!("{message}, skipping"));
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn find(&self, kind: ObjectKind, dotted: &[String]) -> Result<&TableSchema> {
        let (database, name) = (self.scope.resolve)(dotted)?;
        let found = self.relations(database).find(|one| match kind {
            ObjectKind::Table => one.name == name && one.sequence().is_none(),
            ObjectKind::Sequence => one.name == name && one.sequence().is_some(),
            ObjectKind::Index => one.index_names().any(|index| index == name),
        });
        found.ok_or_else(|| match kind {
            _ if self.is_taken(database, &name) => wrong_kind(&name, kind),
            ObjectKind::Index => Error::new("42704", format!("index \"{name}\" does not exist")),
            _ => Error::new("42P01", format!("relation \"{}\" does not exist", dotted.join("."))),
        })
    }

    /// Finds an ordinary table or a hypertable that the user may change.
    pub(super) fn allowed_table(&self, name: &[String]) -> Result<TableId> {
        let found = self.find(ObjectKind::Table, name)?;
        (self.scope.allow)(found.database, Some(found.id))?;
        Self::id_if_defined(found)
    }

    /// Finds one that the user's foreign keys may refer to.
    pub(super) fn referenced_table(&self, name: &[String]) -> Result<TableId> {
        let found = self.find(ObjectKind::Table, name)?;
        (self.scope.allow_reference)(found.database, found.id, &[])?;
        Self::id_if_defined(found)
    }

    fn id_if_defined(found: &TableSchema) -> Result<TableId> {
        if found.definition().is_none() {
            let message = format!(
                "\"{}\" is a series table without unique indexes, sequences or foreign keys",
                found.name
            );
            let hint = "create_hypertable gives it these; CREATE TABLE … USING heap makes an ordinary table";
            return Err(Error::new("0A000", message).hint(hint));
        }
        Ok(found.id)
    }

    pub(super) fn create(
        &mut self,
        database: DatabaseId,
        name: String,
        relation: Relation,
    ) -> Result<TableId> {
        self.check_free(database, &name)?;
        let id = self.new_id();
        let schema = TableSchema {
            id,
            database,
            name,
            version: 1,
            next_column: 1,
            columns: Vec::new(),
            keyless: false,
            relation: Some(Box::new(relation)),
            key_name: None,
            placed_as: None,
            first_id: None,
            rules: Default::default(),
            comments: Vec::new(),
        };
        self.changed.insert(id, Some(schema));
        Ok(id)
    }

    pub(super) fn save(&mut self, mut table: Table) -> Result<()> {
        if self.get(table.id)?.is_plain_series() {
            return self.touch(table.id).map(|new| new.rules.checks = table.definition.checks);
        }
        let database = self.scope.catalog.database_by_id(table.database);
        let enums = database.map_or(&[][..], |database| &database.enums);
        table.definition.resolve_types(None, enums).map_err(|name| {
            let mut all = database.iter().flat_map(|own| self.scope.catalog.databases(own.tenant));
            let is_elsewhere = all.any(|other| other.enums.iter().any(|one| one.name == name));
            if is_elsewhere {
                return enum_of_other_schema(&name);
            }
            if name == "xml" {
                return unknown_type(&name).hint("keep XML as text, or use jsonb");
            }
            let hint = unknown_type(&name).hint.unwrap_or_default();
            Error::new("42704", format!("type \"{name}\" does not exist")).hint(hint)
        })?;
        let relation = match self.get(table.id)?.hypertable() {
            Some(old) => {
                Relation::Hypertable(Hypertable { definition: table.definition, ..old.clone() })
            }
            None => Relation::Table(table.definition),
        };
        self.define(table.id, relation)
    }

    pub(super) fn define(&mut self, id: TableId, relation: Relation) -> Result<()> {
        self.touch(id).map(|schema| schema.define(relation))
    }

    pub(super) fn rename(&mut self, id: TableId, to: &str) -> Result<()> {
        self.check_free(self.get(id)?.database, to)?;
        self.touch(id).map(|schema| to.clone_into(&mut schema.name))
    }

    /// Makes a relation one that the statement changes.
    pub(super) fn touch(&mut self, id: TableId) -> Result<&mut TableSchema> {
        let schema = self.get(id)?.clone();
        Ok(self.changed.entry(id).or_default().insert(schema))
    }

    pub(super) fn remove(&mut self, id: TableId) {
        self.changed.insert(id, None);
    }

    /// Gives the rows and all indexes of a table new spaces.
    pub(super) fn rewrite(&mut self, id: TableId, rows: RowsChange) -> Result<()> {
        let mut table = self.table(id)?;
        table.definition.leave_spaces();
        self.rewritten.insert(id, rows);
        self.save(table)
    }

    pub(super) fn finish(mut self) -> Result<Plan> {
        for id in self.changed.keys().copied().collect::<Vec<_>>() {
            if self.get(id).is_ok_and(|one| one.definition().is_some()) {
                self.index_foreign_keys(id)?;
                self.check_compared_keys(id)?;
            }
            self.settle_hypertable(id)?;
            self.touch_parents(id)?;
        }
        let changed = std::mem::take(&mut self.changed);
        let mut steps: Vec<Step> =
            changed.into_iter().map(|(id, new)| self.step(id, new)).collect();
        // Tables need their new sequences, which may take the names of dropped ones. The rewrite
        // of a hypertable redefines its children, which would outdate their own steps.
        let is_parent = |table: &TableSchema| self.scope.catalog.is_referenced_hypertable(table);
        steps.sort_by_cached_key(|step| {
            let relation = step.new.as_ref().or(step.old.as_deref());
            match (relation.is_some_and(|one| one.sequence().is_some()), step.new.is_some()) {
                (true, false) => 0,
                (true, true) => 1,
                (false, true) if step.old.as_deref().is_some_and(is_parent) => 3,
                (false, true) => 2,
                (false, false) => 4,
            }
        });
        self.plan.steps.extend(steps);
        Ok(self.plan)
    }

    /// Redefines the tables that gain or lose a reference: their writers must know who refers to them.
    fn touch_parents(&mut self, id: TableId) -> Result<()> {
        let references = |schema: Option<&TableSchema>| -> BTreeSet<(TableId, TableId)> {
            let keys = schema.and_then(TableSchema::definition).map(|table| &table.foreign_keys);
            keys.into_iter().flatten().map(|key| (key.id, key.parent)).collect()
        };
        let old = references(self.scope.catalog.table_by_id(id).map(AsRef::as_ref));
        let new = references(self.get(id).ok());
        for (_, parent) in old.symmetric_difference(&new) {
            if self.get(*parent).is_ok() {
                self.touch(*parent)?;
            }
        }
        Ok(())
    }

    fn step(&self, id: TableId, mut new: Option<TableSchema>) -> Step {
        let old = self.scope.catalog.table_by_id(id).cloned();
        if let Some(Relation::Table(table)) =
            new.as_mut().and_then(|new| new.relation.as_deref_mut())
        {
            table.epoch += 1;
        }
        let expect = |old: &TableSchema| Command::ExpectTable { table: id, version: old.version };
        let alter = |change| Command::AlterTable { table: id, change };
        let mut commands = Vec::from_iter(old.as_deref().map(expect));
        match (&old, &mut new) {
            (Some(old), Some(new)) => {
                let mut changes = Vec::from_iter(match new.is_plain_series() {
                    true => self.column_change.clone(),
                    false => new.relation.clone().map(AlterTable::Define),
                });
                if new.is_plain_series() && new.rules != old.rules {
                    changes.push(AlterTable::Rules(new.rules.clone()));
                }
                if new.name != old.name {
                    changes.push(AlterTable::Rename(new.name.clone()));
                }
                new.version += changes.len() as u32;
                commands.extend(changes.into_iter().map(alter));
            }
            (None, Some(new)) => {
                commands.extend(new.relation.clone().map(|relation| {
                    let (database, name) = (new.database, new.name.clone());
                    Command::CreateRelation { id, database, name, relation }
                }));
                let keep = |object_id| Command::KeepObjectId { table: id, object_id };
                commands.extend(new.first_id.map(keep));
            }
            (Some(_), None) => commands.push(Command::DropTable { table: id }),
            (None, None) => {}
        }
        let is_stored = new.as_ref().map_or(old.is_some(), |new| new.sequence().is_none());
        let rows = self.rewritten.get(&id).cloned().unwrap_or(RowsChange::Keep(Vec::new()));
        Step { old, new, rows: is_stored.then_some(rows), commands, keeps_references: false }
    }
}

fn wrong_kind(name: &str, wanted: ObjectKind) -> Error {
    let article = if wanted == ObjectKind::Index { "an" } else { "a" };
    Error::new("42809", format!("\"{name}\" is not {article} {}", wanted.name()))
}

/// Returns the error of a DROP without CASCADE.
pub fn has_dependents(dropped: &str, dependent: &str) -> Error {
    Error::new("2BP01", format!("cannot drop {dropped} because other objects depend on it"))
        .detail(format!("{dependent} depends on {dropped}"))
        .hint("use DROP … CASCADE to drop the dependent objects too")
}
