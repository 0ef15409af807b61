//! Columns of users' types: which type a name means, and what a domain gives its columns.

use meta::Formats;
use model::DatabaseId;
use model::ordinary::{Check, ColumnDefault, ColumnType, OrdinaryColumn, OrdinaryTable};
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use model::user_type::UserType;
use sql::marks::marked;
use values::error::{Error, Result};
use values::quoting;

use super::draft::{Draft, Table};
use super::expressions::renamed;

impl Draft<'_> {
    /// Returns the user's type that a written one names; `None` if it names none.
    fn user_type(
        &self,
        home: DatabaseId,
        named: &UserType,
        schema: Option<&String>,
    ) -> Result<Option<UserType>> {
        let catalog = self.scope.catalog;
        let of = |id: DatabaseId| {
            let database = catalog.database_by_id(id)?;
            let found = database.enums.iter().find(|one| one.name == named.name)?.clone();
            Some(UserType { database: (id != home).then(|| database.name.clone()), ..found })
        };
        let path: Vec<_> =
            schema.or(named.database.as_ref()).into_iter().chain([&named.name]).cloned().collect();
        let is_copy = of(home).as_ref() == Some(named);
        if is_copy {
            return Ok(of(home));
        }
        Ok((self.scope.resolve_type)(&path)?.and_then(of).or_else(|| of(home)))
    }

    /// Gives a column its written type, if that is a user's or an array of one. Returns whether it is.
    pub(super) fn with_user_type(
        &self,
        table: &Table,
        column: &mut OrdinaryColumn,
        schema: Option<&String>,
    ) -> Result<bool> {
        let Some(named) = column.column_type.enum_type() else { return Ok(false) };
        let Some(found) = self.user_type(table.database, named, schema)? else { return Ok(false) };
        let dimensions = column.column_type.dimensions();
        let Some((value, _)) = found.domain() else {
            let own = ColumnType::Enum(Box::new(found));
            column.column_type = own.with_dimensions(dimensions);
            return Ok(true);
        };
        if dimensions > 0 {
            self.check_array_of(&found, value)?;
        }
        let base = value.column_type.clone().with_dimensions(dimensions);
        column.column_type = match self.get(table.id)?.hypertable() {
            Some(_) => self.field_type(table.id, &base)?,
            None => base,
        };
        column.user_types_mut().for_each(|base| base.database.clone_from(&found.database));
        column.second_digits = value.second_digits;
        column.not_null |= value.not_null && dimensions == 0;
        column.domain = Some(Box::new(found));
        Ok(true)
    }

    /// Refuses an array of a domain with this column `value`, if no column can be one.
    fn check_array_of(&self, domain: &UserType, value: &OrdinaryColumn) -> Result<()> {
        if value.column_type.dimensions() > 0 {
            return Err(Error::unsupported(format!(
                "an array of the array domain {}",
                domain.name
            )));
        }
        if !self.scope.catalog.uses_formats(Formats::CHANGING_TYPES) {
            let message = "an array of a domain needs all nodes to run this version";
            return Err(
                Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("upgrade all nodes")
            );
        }
        Ok(())
    }

    /// Returns the check of a column that is an array of a domain. Its cast tests each element.
    fn check_of_elements(&mut self, table: &Table, column: &OrdinaryColumn) -> Check {
        let (mut declared, catalog) = (column.declared_type(), self.scope.catalog);
        if let Some(own) = declared.enum_type_mut().filter(|own| own.database.is_none())
            && table.database != DatabaseId::TEMPORARY
        {
            own.database = catalog.database_by_id(table.database).map(|home| home.name.clone());
        }
        let (name, declared) = (quoting::name(&column.name), declared.sql());
        Check {
            id: self.new_id(),
            name: format!("{}_elements_check", column.name),
            condition: marked(&format!("cardinality(CAST({name} AS {declared})) >= 0")),
            domain_column: Some(column.id),
            is_unvalidated: false,
        }
    }

    /// Gives a table the checks of a column's domain, instead of those of an earlier one.
    pub(super) fn renew_domain_checks(
        &mut self,
        table: &mut Table,
        column: &OrdinaryColumn,
    ) -> Result<()> {
        table.definition.checks.retain(|check| check.domain_column != Some(column.id));
        let Some((value, domain)) = column.domain.as_ref().and_then(|own| own.domain()) else {
            return Ok(());
        };
        if column.domain_value().is_none() {
            if value.not_null || !domain.checks.is_empty() {
                let check = self.check_of_elements(table, column);
                table.definition.checks.push(check);
            }
            return Ok(());
        }
        for check in &domain.checks {
            let condition = renamed(&check.condition, &value.name, &column.name)?;
            table.definition.checks.push(Check {
                id: self.new_id(),
                condition,
                domain_column: Some(column.id),
                ..check.clone()
            });
        }
        Ok(())
    }
}

/// Returns what fills a column that has no default of its own.
pub(super) fn domain_default(column: &OrdinaryColumn) -> Option<ColumnDefault> {
    column.domain_value()?.default.clone()
}

/// Refuses the composite columns of a hypertable that a query would not give back as they are stored,
/// because a change of series finds its old rows by a query.
///
/// # Errors
/// 0A000 for such a column.
pub fn check_series_fields(table: &OrdinaryTable) -> Result<()> {
    let mut columns = table.columns.iter();
    columns.try_for_each(|column| check_one_dimension(&column.name, &column.column_type))?;
    let mut fields = table.user_types().filter_map(UserType::fields).flatten();
    let Some(field) = fields.find(|one| is_shown_otherwise(&one.column_type)) else {
        return Ok(());
    };
    let what =
        format!("the field \"{}\" of type {} in a hypertable", field.name, field.column_type.sql());
    Err(Error::unsupported(what).hint("make it a column of its own"))
}

/// Refuses arrays of several dimensions where values are stored as their texts.
///
/// # Errors
/// 0A000 for such a column.
pub fn check_one_dimension(column: &str, column_type: &ColumnType) -> Result<()> {
    if column_type.dimensions() < 2 {
        return Ok(());
    }
    let what =
        format!("the type {} of \"{column}\" outside of an ordinary table", column_type.sql());
    Err(Error::unsupported(what).hint("use an array of one dimension, or jsonb"))
}

fn is_shown_otherwise(field: &ColumnType) -> bool {
    match field.narrow() {
        ColumnType::Array(element) => is_shown_otherwise(&element),
        ColumnType::Enum(own) => {
            own.fields().into_iter().flatten().any(|one| is_shown_otherwise(&one.column_type))
        }
        ColumnType::Extension(own) => own.has_instants(),
        other => matches!(
            other,
            ColumnType::TimestampTz
                | ColumnType::Interval
                | ColumnType::Bytes
                | ColumnType::Char(_)
        ),
    }
}
