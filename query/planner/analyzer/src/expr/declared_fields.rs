//! The lengths, digits and domains that a table or a composite type declares for its fields.
//!
//! They apply where a record gets that type by a cast or from JSON, and never in a comparison.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::sql::sqlparser::ast;
use expressions::functions::characters::FITTED;
use model::ordinary::{ColumnType, OrdinaryColumn};
use sql::statement::routines::read_type;
use typing::SqlType;
use values::error::Result;
use values::pg_type::TEXT;

use super::type_names::Modifier;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The columns of the record types in a statement. Types with the same fields may differ in their
/// domains, so the key is the address of [`SqlType::fields`], which each entry keeps alive.
#[derive(Default)]
pub(crate) struct DeclaredFields(HashMap<usize, (SqlType, Arc<[OrdinaryColumn]>)>);

impl DeclaredFields {
    pub(super) fn add(&mut self, ty: &SqlType, columns: &[OrdinaryColumn]) {
        if let Some(fields) = ty.fields.as_ref().filter(|all| all.len() == columns.len())
            && columns.iter().any(is_restricted)
        {
            self.0.insert(fields.as_ptr().addr(), (ty.clone(), columns.into()));
        }
    }
}

impl Analyzer<'_> {
    /// Returns the columns of a record type; none if they ask for no more than their types.
    pub(crate) fn declared_fields(&self, ty: &SqlType) -> Arc<[OrdinaryColumn]> {
        let known = self.declared_fields.borrow();
        let found = ty.fields.as_ref().and_then(|all| known.0.get(&all.as_ptr().addr()));
        found.map(|(_, columns)| Arc::clone(columns)).unwrap_or_default()
    }

    /// Notes that a type is the row of a table.
    pub(super) fn note_row_type(&self, ty: &SqlType, path: &[String]) {
        if let Some(row_type) = ty.fields.clone().zip(self.catalog.row_type_oid(path)) {
            self.row_types.borrow_mut().push(row_type);
        }
        self.declared_fields.borrow_mut().add(ty, &self.catalog.columns(path));
    }

    /// Names the table in a column that has the texts of its rows.
    pub(crate) fn with_row_type(&self, column: Field, ty: &SqlType) -> Field {
        let Some(fields) = &ty.fields else { return column };
        match self.row_types.borrow().iter().find(|(known, _)| Arc::ptr_eq(known, fields)) {
            Some((_, oid)) => values::wire_type::with_row_type(column, *oid),
            None => column,
        }
    }

    /// Gives a value the type of a field, with the length or the digits of its column.
    pub(super) fn as_field(
        &mut self,
        mut value: Typed,
        ty: &SqlType,
        column: Option<&OrdinaryColumn>,
    ) -> Result<Typed> {
        match column.filter(|_| !value.is_null()) {
            Some(_) if ty.fields.is_some() => value = self.cast_as(value, ty.clone())?,
            Some(column) if has_modifier(column) => {
                value = self.convert(value, ty)?;
                value = self.cast(value, &read_type(&column.type_sql())?)?;
            }
            _ => {}
        }
        self.convert_exactly(value, ty)
    }

    /// Does [`Self::as_field`] for the text of a field, which is refused instead of cut.
    pub(super) fn field_input(
        &mut self,
        mut text: Typed,
        ty: &SqlType,
        column: Option<&OrdinaryColumn>,
    ) -> Result<Typed> {
        if let Some(column) = column.filter(|one| has_modifier(one)) {
            text = self.within_length(text, &read_type(&column.type_sql())?)?;
        }
        self.as_field(text, ty, column)
    }

    /// Checks a value against the domain of its column, if there is one.
    pub(crate) fn within_column(
        &mut self,
        value: Typed,
        column: Option<&OrdinaryColumn>,
    ) -> Result<Typed> {
        match column.and_then(|one| one.domain.as_deref()) {
            Some(domain) => self.checked_once(self.as_operand(&value), domain),
            None => Ok(value),
        }
    }

    /// Casts as an assignment does, which refuses a string that is too long.
    pub(crate) fn assigned(&mut self, value: Typed, to: &ast::DataType) -> Result<Typed> {
        if let Some(result) = self.result_to_domain(&value, to)? {
            return Ok(result);
        }
        let of_base =
            |own: &mut Self, base: &ast::DataType| own.assigned(own.as_operand(&value), base);
        if let Some(checked) = self.cast_to_domain(to, &of_base)? {
            return Ok(checked);
        }
        let value = self.within_length(value, to)?;
        self.cast(value, to)
    }

    fn within_length(&mut self, value: Typed, written: &ast::DataType) -> Result<Typed> {
        let target = self.target(written)?;
        let (Modifier::Length(most), false) = (target.modifier, value.is_null()) else {
            return Ok(value);
        };
        let (text, name) = (self.usual(TEXT), target.ty.element().name());
        let texts = self.convert(value, &if target.ty.is_array() { text.array() } else { text })?;
        self.each_element(texts, &|own, one| {
            let length = Typed::literal(most.cast_signed());
            own.implementation(FITTED, vec![one, length, Typed::literal(name.as_str())])
        })
    }
}

fn has_modifier(column: &OrdinaryColumn) -> bool {
    use ColumnType::{Array, Char, FreeNumeric, Varchar};
    let element = match &column.column_type {
        Array(element) => element,
        other => other,
    };
    column.second_digits.is_some()
        || matches!(element, Char(_) | Varchar(Some(_)) | FreeNumeric(Some(_)))
}

pub(crate) fn is_restricted(column: &OrdinaryColumn) -> bool {
    has_modifier(column) || column.user_types().any(|own| own.body.is_some())
}
