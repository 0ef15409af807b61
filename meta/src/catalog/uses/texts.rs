//! The places at which rows of the catalog store SQL that names other objects. It is not parsed here.
//!
//! The bodies of functions are not among them: as in PostgreSQL, their names are looked up at each call.
// FORMAT: docs/formats/meta.md, version 6

use model::hypertable::INTEGER_NOW;
use model::ordinary::{ColumnDefault, IndexKey, OrdinaryTable, Relation};
use model::routine::Routine;
use model::{DatabaseId, TableSchema, TenantId};
use serde_json::Value;

use super::{Dependent, Part};
use crate::catalog::{
    Acl, Catalog, Change, Entity, Key, ScheduleDefinition, ScheduleKind, Securable, View,
};
use crate::excerpt::Excerpt;

/// How a stored text is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextForm {
    /// A query.
    Query,
    /// An expression.
    Expression,
    /// A type in the signature of a function.
    Type,
    /// The bare name of a table of the same database.
    Table,
    /// The bare name of a function without inputs of the same database.
    Function,
    /// The database in a view's note on the renamed relation of this name.
    DatabaseOf(String),
    /// The database of the function of this name, which a trigger calls.
    DatabaseOfFunction(String),
    /// The database of the type of this name, which a column has.
    DatabaseOfType(String),
}

/// A text of a dependent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredText {
    /// What it defines.
    pub part: Part,
    /// How it is read.
    pub form: TextForm,
    /// The text, with its mark.
    pub text: String,
}

type Visit<'a> = &'a mut dyn FnMut(Part, TextForm, &mut String);

impl Catalog {
    /// Returns the definitions of a tenant that have texts.
    pub fn definitions(&self, tenant: TenantId) -> impl Iterator<Item = Dependent> {
        let databases =
            move || self.named_databases(tenant).chain(self.database_by_id(DatabaseId::TEMPORARY));
        let tables = databases().flat_map(|one| self.relations(one.id)).map(|one| one.id);
        let tables = tables.filter(|id| self.snapshot(*id).is_none());
        let relations = tables.chain(self.views_of_tenant(tenant).map(|one| one.id));
        let schedules = self.schedules_of(tenant);
        relations
            .map(Dependent::Relation)
            .chain(databases().map(|one| Dependent::Functions(one.id)))
            .chain(schedules.map(|one| Dependent::Schedule(one.id)))
            .chain(self.relations_with_policies(tenant).map(Dependent::Policies))
            .filter(|one| self.uses(*one).is_some() || !self.texts(*one).is_empty())
    }

    /// Returns the texts of a dependent.
    pub fn texts(&self, dependent: Dependent) -> Vec<StoredText> {
        let mut all = Vec::new();
        self.with_texts(dependent, &mut |part, form, text| {
            all.push(StoredText { part, form, text: text.clone() });
        });
        all
    }

    /// Returns the rows of a dependent after a visit of each of its texts. A snapshot may have two.
    pub(crate) fn with_texts(&self, dependent: Dependent, visit: Visit<'_>) -> Vec<Entity> {
        let keys = match dependent {
            Dependent::Relation(id) => [
                self.table_by_id(id).filter(|table| has_texts(table)).map(|_| Key::Table(id)),
                Some(Key::View(id)),
            ],
            Dependent::Functions(id) => [Some(Key::Database(id)), None],
            Dependent::Schedule(id) => [Some(Key::Schedule(id)), None],
            Dependent::Policies(id) => [Some(Key::Acl(Securable::Relation(id))), None],
        };
        keys.into_iter().flatten().filter_map(|key| self.row_with_texts(key, visit)).collect()
    }

    fn row_with_texts(&self, key: Key, visit: Visit<'_>) -> Option<Entity> {
        let Change::Put(mut row) = self.row(key).0 else { return None };
        match row.as_mut() {
            Entity::Table(table) => of_table(table, visit),
            Entity::View(view) => of_view(view, visit),
            Entity::Acl(_, acl) => of_policies(acl, visit),
            Entity::Database(database) => of_functions(&mut database.routines, visit),
            Entity::Schedule(schedule) => of_schedule(&mut schedule.definition, visit),
            _ => {}
        }
        Some(*row)
    }
}

impl Excerpt {
    /// Visits the texts of its tables, views and functions, to change them.
    pub fn each_text(&mut self, visit: Visit<'_>) {
        self.tables.iter_mut().for_each(|table| of_table(table, visit));
        self.views.iter_mut().for_each(|view| of_view(view, visit));
        self.acls.iter_mut().for_each(|(_, acl)| of_policies(acl, visit));
        self.databases.iter_mut().for_each(|one| of_functions(&mut one.routines, visit));
    }
}

/// Spares most tables a copy.
fn has_texts(table: &TableSchema) -> bool {
    let defined = table.definition().or(table.declared());
    table.columns.iter().any(|column| column.default.is_some())
        || table.has_integer_time()
        || !table.checks().is_empty()
        || defined.is_some_and(|one| one.user_types().any(|own| own.database.is_some()))
        || defined.is_some_and(|one| one.expressions().next().is_some() || !one.triggers.is_empty())
}

fn of_policies(acl: &mut Acl, visit: Visit<'_>) {
    for policy in &mut acl.rows.policies {
        for text in policy.using.iter_mut().chain(&mut policy.check) {
            visit(Part::Policy(policy.name.clone()), TextForm::Query, text);
        }
    }
}

fn of_view(view: &mut View, visit: Visit<'_>) {
    if !view.external {
        visit(Part::Whole, TextForm::Query, &mut view.definition);
    }
    for note in &mut view.renamed {
        visit(Part::Whole, TextForm::DatabaseOf(note.old.clone()), &mut note.database);
    }
}

fn of_table(table: &mut TableSchema, visit: Visit<'_>) {
    match table.relation.as_deref_mut() {
        Some(Relation::Hypertable(hypertable)) => {
            of_definition(&mut hypertable.definition, visit);
            if let Some(function) = hypertable.options.get_mut(INTEGER_NOW) {
                visit(Part::Option(INTEGER_NOW.to_owned()), TextForm::Function, function);
            }
            table.columns = hypertable.columns();
            return;
        }
        Some(Relation::Table(defined) | Relation::Undecided(defined)) => {
            of_definition(defined, visit);
        }
        Some(Relation::Sequence(_)) | None => {}
    }
    for check in &mut table.rules.checks {
        visit(Part::Check(check.name.clone()), TextForm::Expression, &mut check.condition);
    }
    for column in &mut table.columns {
        if let Some(text) = &mut column.default {
            visit(Part::Default(column.name.clone()), TextForm::Expression, text);
        }
    }
}

fn of_definition(table: &mut OrdinaryTable, visit: Visit<'_>) {
    for column in &mut table.columns {
        let part = Part::Generated(column.name.clone());
        for own in column.user_types_mut() {
            if let Some(database) = &mut own.database {
                visit(part.clone(), TextForm::DatabaseOfType(own.name.clone()), database);
            }
        }
        let (part, text) = match &mut column.default {
            Some(ColumnDefault::Expression(text)) => (Part::Default(column.name.clone()), text),
            Some(ColumnDefault::Generated(text)) => (Part::Generated(column.name.clone()), text),
            _ => continue,
        };
        visit(part, TextForm::Expression, text);
    }
    for check in &mut table.checks {
        visit(Part::Check(check.name.clone()), TextForm::Expression, &mut check.condition);
    }
    for index in &mut table.indexes {
        let keys = index.keys.iter_mut().filter_map(|key| match key {
            IndexKey::Expression(text) => Some(text),
            IndexKey::Column(..) => None,
        });
        for text in keys.chain(&mut index.predicate) {
            visit(Part::Index(index.name.clone()), TextForm::Expression, text);
        }
    }
    for trigger in &mut table.triggers {
        let (form, text) = match &mut trigger.function_database {
            Some(database) => (TextForm::DatabaseOfFunction(trigger.function.clone()), database),
            None => (TextForm::Function, &mut trigger.function),
        };
        visit(Part::Trigger(trigger.name.clone()), form, text);
        if let Some(text) = &mut trigger.condition {
            visit(Part::Trigger(trigger.name.clone()), TextForm::Expression, text);
        }
    }
}

fn of_functions(functions: &mut [Routine], visit: Visit<'_>) {
    for Routine { number, arguments, returns, .. } in functions {
        for text in arguments.iter_mut().flat_map(|one| &mut one.default) {
            visit(Part::Function(*number), TextForm::Expression, text);
        }
        let types = arguments.iter_mut().map(|one| &mut one.type_name).chain([returns]);
        // Only the names of users' types are quoted.
        for text in types.filter(|text| text.starts_with('"')) {
            visit(Part::Function(*number), TextForm::Type, text);
        }
    }
}

fn of_schedule(schedule: &mut ScheduleDefinition, visit: Visit<'_>) {
    let (member, form) = match schedule.kind {
        ScheduleKind::Alert => ("/condition/sql", TextForm::Query),
        ScheduleKind::Source | ScheduleKind::Subscription => ("/table", TextForm::Table),
        _ => return,
    };
    if let Ok(mut json) = serde_json::from_str::<Value>(&schedule.text)
        && let Some(Value::String(text)) = json.pointer_mut(member)
    {
        visit(Part::Whole, form, text);
        schedule.text = json.to_string();
    }
}
