//! `ALTER TYPE … RENAME VALUE`, `RENAME ATTRIBUTE` and `ADD ATTRIBUTE`.
//!
//! Rows and stored SQL hold the values of these types as texts. So [`texts`] rewrites the SQL, and
//! [`tables`] the rows.
//!
//! Invariant: one transaction changes the type and all of these. It fails if a text cannot follow,
//! or if another table gets the type meanwhile.

mod editor;
mod tables;
mod texts;

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::deferred::catalog_conflict;
use meta::{Catalog, Command, Database, Formats, UsesCommand};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable};
use model::routine::Language;
use model::user_type::UserType;
use model::{ColumnId, DatabaseId, TableSchema, sqlstate};
use session::Session;
use sql::statement::definition::TypeAlteration;
use sql::statement::ordinary::{NewColumn, NewTable};
use values::enums;
use values::error::{Error, Result};
use values::value_rewrite::ValueRewrite;

use crate::ddl::enums::body_of;
use crate::nodes::require_formats;

/// A type before and after a statement.
struct TypeChange {
    /// The catalog before it.
    before: Arc<Catalog>,
    database: Arc<Database>,
    old: UserType,
    new: UserType,
}

/// Changes a type in the open transaction. The caller checks privileges.
pub(super) async fn alter(
    session: &Arc<Session>,
    database: DatabaseId,
    name: &str,
    alteration: &TypeAlteration,
) -> Result<()> {
    require_formats(session, Formats::CHANGING_TYPES, "this form of ALTER TYPE").await?;
    let (before, gone) = (session.catalog(), || catalog_conflict("the type was dropped"));
    let database = Arc::clone(before.database_by_id(database).ok_or_else(gone)?);
    let old = database.enums.iter().find(|own| own.name == name).ok_or_else(gone)?.clone();
    let new = match alteration {
        TypeAlteration::RenameValue { from, to } => {
            let new = with_label(&old, from, to)?;
            check_bodies(&before, &database, from).map(|()| new)?
        }
        TypeAlteration::RenameAttribute { from, to } => with_field_name(&old, from, to)?,
        TypeAlteration::AddAttributes(fields) => {
            Box::pin(with_fields(session, &database, &old, fields)).await?
        }
    };
    let change = TypeChange { before, database, old, new };
    let tables = change.tables();
    Box::pin(tables::lock(session, &change, &tables)).await?;
    let mut texts = Box::pin(texts::Texts::find(session, &change, &tables)).await?;
    let shared = tables.iter().map(|table| table.id).filter(|id| !id.is_temporary()).collect();
    let expect = UsesCommand::ExpectTypes(change.database.id, change.types(), shared);
    session
        .submit_all(vec![Command::Uses(expect), change.define(&change.old, &change.new)])
        .await?;
    Box::pin(texts.rewrite(session, &change)).await?;
    Box::pin(tables::convert(session, &change, &texts.dependents())).await?;
    Box::pin(texts.bind(session)).await
}

impl TypeChange {
    /// Returns the type, and those of its database that contain it.
    fn types(&self) -> Vec<UserType> {
        self.database.enums.iter().filter(|own| own.contains(&self.old.name)).cloned().collect()
    }

    /// Returns the tables with a column of one of [`Self::types`].
    fn tables(&self) -> Vec<Arc<TableSchema>> {
        let schemas = self.before.schemas(self.database.tenant);
        let tables = schemas.flat_map(|schema| self.before.relations(schema.id));
        tables.filter(|table| self.columns(table).next().is_some()).cloned().collect()
    }

    /// Returns those columns of a table.
    fn columns<'t>(&'t self, table: &'t TableSchema) -> impl Iterator<Item = &'t OrdinaryColumn> {
        // Temporary tables borrow the types of one database.
        let home = self.before.database_by_id(table.database);
        let is_at_home = table.database == self.database.id
            || (table.id.is_temporary() && home.is_some_and(|it| it.enums == self.database.enums));
        let is_changed = move |own: &UserType| {
            own.database.as_ref().map_or(is_at_home, |name| *name == self.database.name)
                && own.contains(&self.old.name)
        };
        let columns = table.definition().into_iter().flat_map(|table| &table.columns);
        columns.filter(move |column| column.user_types().any(is_changed))
    }

    /// Returns the old and the new name of a renamed field.
    fn renamed_field(&self) -> Option<(&str, &str)> {
        let mut pairs = self.old.fields()?.iter().zip(self.new.fields()?);
        pairs.find(|(old, new)| old.name != new.name).map(|(old, new)| (&*old.name, &*new.name))
    }

    /// Returns how the values of a type of its database change, if they do.
    fn value_rewrite(&self, column_type: &ColumnType) -> Option<ValueRewrite> {
        let own = match column_type {
            ColumnType::Enum(own) => own,
            ColumnType::Array(_) => {
                let element = self.value_rewrite(column_type.element())?;
                return Some(ValueRewrite::Elements(Box::new(element)));
            }
            _ => return None,
        };
        if let Some((value, _)) = own.domain() {
            return self.value_rewrite(&value.column_type);
        }
        if own.name != self.old.name {
            let fields = own.fields()?.iter().map(|field| self.value_rewrite(&field.column_type));
            let fields: Vec<_> = fields.collect();
            return fields.iter().any(Option::is_some).then_some(ValueRewrite::Fields(fields));
        }
        if let Some((old, new)) = self.old.fields().zip(self.new.fields()) {
            return (old.len() != new.len()).then(|| ValueRewrite::Fields(vec![None; new.len()]));
        }
        let (from, to) =
            self.old.labels.iter().zip(&self.new.labels).find(|(old, new)| old != new)?;
        Some(ValueRewrite::Label { from: from.clone(), to: to.clone() })
    }

    /// Does [`Self::value_rewrite`] for the type of a name, or for its arrays.
    fn rewrite_of_name(&self, name: &str, is_array: bool) -> Option<ValueRewrite> {
        let own = self.database.enums.iter().find(|own| own.name == name)?.clone();
        self.value_rewrite(&ColumnType::Enum(Box::new(own)).with_dimensions(usize::from(is_array)))
    }

    /// Returns the name of the type of its database that has a [definition](enums::definition).
    fn name_of_definition<'d>(&self, definition: &'d str) -> Option<&'d str> {
        let name = enums::name(definition);
        let own = self.database.enums.iter().find(|own| own.name == name)?;
        (enums::definition(own) == definition).then_some(name)
    }

    /// Returns the command that gives a type of its database another definition.
    fn define(&self, old: &UserType, new: &UserType) -> Command {
        Command::DefineEnum {
            database: self.database.id,
            name: old.name.clone(),
            old: Some(old.labels.clone()),
            new: Some(new.labels.clone()),
            body: new.body.clone(),
        }
    }
}

/// Refuses to rename a label that an SQL function may mean. In PostgreSQL a body after `RETURN` follows, but
/// one without names is stored like any other.
fn check_bodies(catalog: &Catalog, database: &Database, label: &str) -> Result<()> {
    let constant = values::quoting::text(label);
    let mut all = catalog.databases(database.tenant).flat_map(|schema| &schema.routines);
    let found = all.find(|one| one.language == Language::Sql && one.body.contains(&constant));
    let Some(function) = found else { return Ok(()) };
    let message = format!("function {} cannot follow the label \"{label}\"", function.name);
    Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .hint("replace it by one without that string first, and restore it afterwards"))
}

fn with_label(old: &UserType, from: &str, to: &str) -> Result<UserType> {
    if old.body.is_some() {
        return Err(Error::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("{} is not an enum", old.name),
        ));
    }
    let Some(position) = old.labels.iter().position(|label| label == from) else {
        let message = format!("\"{from}\" is not an existing enum label");
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    };
    if old.labels.iter().any(|label| label == to) {
        let message = format!("enum label \"{to}\" already exists");
        return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    let mut new = old.clone();
    to.clone_into(&mut new.labels[position]);
    Ok(new)
}

/// Returns the table that has the fields of a composite type.
fn fields_of(own: &mut UserType) -> Result<&mut OrdinaryTable> {
    let body = own.body.as_mut().filter(|body| !body.is_domain);
    body.map(|body| &mut body.table).ok_or_else(|| {
        Error::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", own.name))
            .hint("only a composite type has attributes")
    })
}

fn duplicate_field(own: &UserType, field: &str) -> Error {
    let message = format!("column \"{field}\" of relation \"{}\" already exists", own.name);
    Error::new(sqlstate::DUPLICATE_COLUMN, message)
}

fn with_field_name(old: &UserType, from: &str, to: &str) -> Result<UserType> {
    let mut new = old.clone();
    let table = fields_of(&mut new)?;
    let (position, _) = table.column(from).ok_or_else(|| {
        Error::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{from}\" does not exist"))
    })?;
    if table.column(to).is_some() {
        return Err(duplicate_field(old, to));
    }
    to.clone_into(&mut table.columns[position].name);
    Ok(new)
}

async fn with_fields(
    session: &Arc<Session>,
    database: &Database,
    old: &UserType,
    fields: &[NewColumn],
) -> Result<UserType> {
    let mut new = old.clone();
    let table = fields_of(&mut new)?;
    let mut names: BTreeSet<_> = table.columns.iter().map(|field| field.name.clone()).collect();
    if let Some(field) = fields.iter().find(|field| !names.insert(field.name.clone())) {
        return Err(duplicate_field(old, &field.name));
    }
    let written = NewTable {
        name: vec![database.name.clone(), old.name.clone()],
        if_not_exists: false,
        columns: fields.to_vec(),
        constraints: Vec::new(),
    };
    let added = body_of(session, &written, false).await?.table;
    if added.user_types().any(|own| own.contains(&old.name)) {
        let message = format!("composite type {} cannot be made a member of itself", old.name);
        return Err(Error::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    for field in added.columns {
        table.columns.push(OrdinaryColumn { id: ColumnId(table.next_column), ..field });
        table.next_column += 1;
    }
    Ok(new)
}
