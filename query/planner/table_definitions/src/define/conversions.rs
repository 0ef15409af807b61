//! Which types can be assigned to or compared with which, and the column types that hold the result of a query.

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use model::extension_type::ExtensionType;
use model::ordinary::ColumnType;
use model::user_type::UserType;
use sql::statement::ordinary::NewColumn;
use typing::{CastContext, find_cast};
use values::column_types::arrow_type;
use values::error::{Error, Result};
use values::pg_type::type_oid;
use values::sql_type::{SqlType, TypeModifier};

/// Returns the column that CREATE TABLE AS makes in a database with some enums.
///
/// # Errors
/// 0A000 for a type that no column can have.
pub fn column_of_query(field: &Field, enums: &[UserType]) -> Result<NewColumn> {
    let ty = SqlType::of_field(field);
    if ty.dimensions() > 1 && !ty.has_vectors() {
        let flat = field.clone().with_data_type(ty.element().array().form);
        let column = column_of_query(&flat, enums)?;
        let column_type = column.column_type.clone().with_dimensions(ty.dimensions() - 1);
        return Ok(NewColumn { column_type, ..column });
    }
    let mut column = NewColumn::new(field.name().clone(), type_of(field)?);
    if let Some(own) = values::column_types::composite_of(field) {
        let is_same = |one: &&UserType| (&one.name, &one.body) == (&own.name, &own.body);
        let element = enums.iter().find(is_same).cloned().map(Box::new).ok_or_else(|| {
            Error::unsupported(format!("a new column of the type {} of another schema", own.name))
                .hint("create the table first and insert the rows, or select the fields")
        })?;
        column.column_type = ColumnType::Enum(element).with_dimensions(ty.dimensions());
    } else if !ty.element().is_object() {
        column.column_type = ty.stored(enums).unwrap_or(column.column_type);
        if let TypeModifier::SecondDigits(digits) = ty.modifier {
            column.second_digits = digits.try_into().ok();
        }
    }
    Ok(column)
}

/// Returns the type in which a temporary table holds a column of a query.
pub fn temporary_type(field: &Field) -> ColumnType {
    let form = field.data_type();
    match (type_of(field), form) {
        (_, DataType::Null) => ColumnType::Text,
        // The arrays within them may differ in length.
        (Ok(own), _) if own.dimensions() > 1 && own.extension_type().is_none() => {
            ColumnType::Native(form.clone())
        }
        (Ok(own), _) if own.is_address() || own.extension_type().is_some() => own,
        (_, DataType::Int32) => ColumnType::I32,
        (_, DataType::Timestamp(TimeUnit::Microsecond, None)) => ColumnType::WideTimestamp,
        (_, DataType::Timestamp(TimeUnit::Microsecond, Some(_))) => ColumnType::WideTimestampTz,
        (Ok(usual), _) => usual,
        _ => ColumnType::Native(form.clone()),
    }
}

/// Returns the type of a column for the form of a field: the digits are those of that form, and
/// arrays and enums hold plain strings.
pub(super) fn type_of(field: &Field) -> Result<ColumnType> {
    let form = field.data_type();
    let exact = SqlType::of_field(field);
    let stored = if values::pg_type::is_always_told(exact.base) {
        exact.stored(&[])
    } else if let DataType::List(item) | DataType::LargeList(item) = form {
        Some(type_of(item)?.with_dimensions(1))
    } else {
        let is_usual = *form == arrow_type(&ColumnType::Numeric(None));
        let modifier = if is_usual { TypeModifier::None } else { TypeModifier::of_form(form) };
        let told = SqlType { base: type_oid(field), modifier, ..exact };
        told.stored(&[]).filter(|_| !told.is_array())
    };
    stored.as_ref().map(ColumnType::narrow).ok_or_else(|| {
        let what = format!("column \"{}\" of type {form}", field.name());
        Error::unsupported(what).hint("cast it to text")
    })
}

/// Resolves the built-in types whose names are no keywords. An enum of such a name goes first, as in casts.
pub(super) fn built_in(written: &ColumnType, enums: &[UserType]) -> ColumnType {
    match written {
        ColumnType::Array(element) => ColumnType::Array(Box::new(built_in(element, enums))),
        ColumnType::Enum(named) if enums.iter().all(|own| own.name != named.name) => {
            let all = [ColumnType::Inet, ColumnType::Cidr, ColumnType::Macaddr, ColumnType::Oid];
            all.into_iter()
                .find(|one| one.sql() == named.name)
                .or(ExtensionType::named(&named.name).map(ColumnType::Extension))
                .unwrap_or_else(|| written.clone())
        }
        other => other.clone(),
    }
}

pub(super) fn is_text(of: &ColumnType) -> bool {
    matches!(of, ColumnType::Text | ColumnType::Varchar(_) | ColumnType::Char(_))
}

/// Returns whether there is an assignment cast. Only their names tell users' types apart.
pub(super) fn is_assignable(from: &ColumnType, to: &ColumnType) -> bool {
    use ColumnType::{Array, Enum, Extension, Native};
    match (from, to) {
        (Array(from), Array(to)) => is_assignable(from, to),
        (Native(_), _) | (_, Native(_)) => true,
        (Enum(from), Enum(to)) => (&from.database, &from.name) == (&to.database, &to.name),
        (Enum(_), _) | (_, Enum(_)) => is_text(to),
        // All types of one extension can be assigned to each other.
        (Extension(from), Extension(to))
            if !from.is_built_in() && from.extension() == to.extension() =>
        {
            true
        }
        _ => {
            let [from, to] = [from, to].map(|stored| SqlType::of_stored(stored).oid());
            find_cast(from, to, CastContext::Assignment).is_some()
        }
    }
}

/// Returns whether all stored values of one type are values of another as they are.
pub(super) fn keeps_values(from: &ColumnType, to: &ColumnType) -> bool {
    match (from, to) {
        (ColumnType::Varchar(Some(from)), ColumnType::Varchar(Some(to))) => from <= to,
        (_, ColumnType::Text | ColumnType::Varchar(None)) => is_text(from),
        _ => from == to,
    }
}

/// Returns whether the cells and index keys of one type of number or time can be read as those of another.
pub(super) fn is_wider(from: &ColumnType, to: &ColumnType) -> bool {
    use ColumnType::{F32, F64, I16, I32, I64, Numeric};
    match (from, to) {
        (Numeric(Some((digits, scale))), Numeric(Some((more, same)))) => {
            digits <= more && scale == same
        }
        _ => {
            matches!((from, to), (I16, I32 | I64) | (I32, I64) | (F32, F64))
                || (from != to && *from == to.narrow())
        }
    }
}

/// Returns whether what a hypertable stores for one type can be read as another.
pub fn keeps_fields(from: &ColumnType, to: &ColumnType) -> bool {
    let counts_microseconds =
        |one: &ColumnType| matches!(one, ColumnType::WideTimestamp | ColumnType::WideTimestampTz);
    (keeps_values(from, to) || is_wider(from, to))
        && from.stored() == to.stored()
        && counts_microseconds(from) == counts_microseconds(to)
}

/// Returns whether equal values of two types have equal bytes in an index.
pub(super) fn have_same_keys(one: &ColumnType, other: &ColumnType) -> bool {
    match (one, other) {
        (ColumnType::FreeNumeric(_), ColumnType::FreeNumeric(_)) => true,
        (ColumnType::Numeric(_), ColumnType::Numeric(_)) => arrow_type(one) == arrow_type(other),
        _ => {
            one.narrow() == other.narrow()
                || (one.is_integer() && other.is_integer())
                || (is_text(one) && is_text(other))
        }
    }
}
