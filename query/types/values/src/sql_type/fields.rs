//! A type as an Arrow field, and back.
//!
//! The keys of `pg_type` hold what clients are told. The key here holds the rest. Invariant: a field
//! gives back the base, the form, the modifier, the labels and the detail of every type that is no
//! record.

use datafusion::arrow::datatypes::Field;

use super::{Detail, NUMERIC_FORM, SqlType, TypeModifier, UNKNOWN, innermost, is_vector};
use crate::enums;
use crate::export::element_of;
use crate::pg_type::{self as pg, ArrayOids, pg_metadata, type_oid};

/// The key that holds the base, the modifier and the detail.
const EXACT: &str = "pg.exact";

impl SqlType {
    /// Returns the type of a field.
    pub fn of_field(field: &Field) -> Self {
        let told = Self::as_told(field);
        field.metadata().get(EXACT).and_then(|note| told.with_note(note)).unwrap_or(told)
    }

    /// Returns the type of a table's column, which has the digits of its form.
    pub fn of_column(field: &Field) -> Self {
        let mut ty = Self::of_field(field);
        if ty.modifier == TypeModifier::None {
            ty.modifier = ty.implied_modifier();
        }
        ty
    }

    /// Returns a field of this type.
    pub fn field(&self, name: &str) -> Field {
        self.noted(self.told_field(name))
    }

    /// Returns a field with only what clients are told of this type.
    pub fn told_field(&self, name: &str) -> Field {
        let (mut field, oid) = (Field::new(name, self.form.clone(), true), self.oid());
        if let Some(definition) = self.labels.as_deref() {
            field.set_metadata(enums::metadata(definition.to_owned()));
        } else if ![UNKNOWN, type_oid(&field)].contains(&oid) && pg::is_held_in(oid, &self.form) {
            field.set_metadata(pg_metadata(oid));
        }
        field
    }

    /// Returns the OIDs of an array whose form does not tell the type of its elements.
    pub fn array_oids(&self) -> Option<ArrayOids> {
        pg::is_array_of(&self.form, self.base).then(|| ArrayOids::of_element(self.base))?
    }

    /// Returns the field of a table's column, which [`Self::of_column`] reads.
    pub(crate) fn column_field(mut self, name: &str) -> Field {
        if self.modifier == self.implied_modifier() {
            self.modifier = TypeModifier::None;
        }
        // Of most arrays, only the note has the type of the elements.
        let is_told = !self.is_array()
            || self.labels.is_some()
            || self.base == pg::TID
            || pg::is_always_told(self.base);
        self.noted(if is_told {
            self.told_field(name)
        } else {
            Field::new(name, self.form.clone(), true)
        })
    }

    fn implied_modifier(&self) -> TypeModifier {
        match innermost(&self.form) {
            form if form.is_decimal() && *form != NUMERIC_FORM => TypeModifier::of_form(form),
            _ => TypeModifier::None,
        }
    }

    fn as_told(field: &Field) -> Self {
        let plain = Self::of_form(field.data_type().clone());
        if let Some(definition) = enums::definition_of(field) {
            return Self { form: plain.form, ..Self::of_enum(definition) };
        }
        if !field.metadata().contains_key(pg::PG_TYPE) {
            return plain;
        }
        let oid = type_oid(field);
        let base = element_of(oid).filter(|_| !is_vector(oid)).unwrap_or(oid);
        let detail = if base == pg::PG_LSN { Detail::LogPosition } else { Detail::None };
        if base == plain.base { plain } else { Self { base, detail, ..plain } }
    }

    fn noted(&self, mut field: Field) -> Field {
        let is_plain = self.modifier == TypeModifier::None
            && (!self.is_array() || self.base == Self::as_told(&field).base);
        let detail = match self.detail {
            Detail::None if is_plain => return field,
            Detail::None => String::new(),
            Detail::Width(width) => width.to_string(),
            Detail::FromZero => "zero".to_owned(),
            Detail::LogPosition => "lsn".to_owned(),
        };
        let note = format!("{} {} {detail}", self.base, self.modifier.number());
        field.metadata_mut().insert(EXACT.to_owned(), note);
        match self.detail {
            // Its values get their blanks by this length when they are sent.
            Detail::Width(width) if !self.is_array() => {
                pg::with_modifier(field, TypeModifier::Length(width.cast_signed()))
            }
            _ => field,
        }
    }

    fn with_note(&self, note: &str) -> Option<Self> {
        let mut parts = note.split(' ');
        let base = parts.next()?.parse().ok()?;
        let modifier = TypeModifier::of_number(base, parts.next()?.parse().ok()?);
        let detail = match parts.next()? {
            "zero" => Detail::FromZero,
            "lsn" => Detail::LogPosition,
            width => width.parse().map_or(Detail::None, Detail::Width),
        };
        // A cast keeps the metadata of what it casts.
        let holds = base == self.base || pg::is_array_of(&self.form, base);
        holds.then(|| Self { base, modifier, detail, ..self.clone() })
    }
}
