//! The type that a cast names.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast;
use model::extension_type::{ExtensionType, ShapeModifier};
use model::ordinary::ColumnType;
use model::sqlstate::UNDEFINED_OBJECT;
use sql::ast::{element_type, parts};
use sql::statement::ordinary::{WIDE_TIMESTAMP, WIDE_TIMESTAMPTZ};
use typing::{BPCHAR, SqlType, TypeModifier};
use values::bits::checked_length;
use values::column_types::{self, LENGTH_MAX};
use values::error::{Error, Result};
use values::extension_types;
use values::moment::wide_form;
use values::pg_type as pg;
use values::types::short_name;

use crate::analyzer::Analyzer;

/// Types of PostgreSQL's catalog that are plain texts here.
const TEXTS: [&str; 3] = ["aclitem", "jsonpath", "pg_node_tree"];

/// A type as it is written.
pub(super) struct Target {
    pub(super) ty: SqlType,
    pub(super) modifier: Modifier,
}

/// What stands in parentheses behind the name of a type, or the fields of an interval.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Modifier {
    None,
    /// The most characters.
    Length(u64),
    /// The length of a bit string.
    Bits(u32),
    /// Those of a `numeric`, which its form has.
    Digits,
    /// Those of a `numeric` in the free form.
    FreeDigits(u16, i16),
    /// The digits of a fraction of a second.
    Precision(u64),
    Interval(Option<ast::IntervalFields>, Option<u64>),
    /// None, but the text is a `jsonpath`, which is checked and spelled anew.
    Path,
    /// None, but the text is a `pg_lsn`.
    LogPosition,
    Shape(ShapeModifier),
}

impl Target {
    /// Returns the modifier of the cast's result, if a column could have it.
    pub(super) fn declared(&self) -> TypeModifier {
        match self.modifier {
            Modifier::Length(most) if (1..=LENGTH_MAX.into()).contains(&most) => {
                TypeModifier::Length(most as i32)
            }
            Modifier::Digits => TypeModifier::of_form(&self.ty.element().form),
            Modifier::FreeDigits(precision, scale) => {
                TypeModifier::Digits(precision.into(), scale.into())
            }
            Modifier::Precision(digits @ ..=6) => TypeModifier::SecondDigits(digits as i32),
            Modifier::Bits(length) => TypeModifier::Bits(length),
            Modifier::Shape(shape) => TypeModifier::Shape(shape),
            _ => TypeModifier::None,
        }
    }
}

fn length(length: Option<&ast::CharacterLength>, otherwise: Modifier) -> Modifier {
    match length {
        Some(ast::CharacterLength::IntegerLength { length, unit: _ }) => Modifier::Length(*length),
        Some(ast::CharacterLength::Max) | None => otherwise,
    }
}

impl Analyzer<'_> {
    pub(super) fn target(&mut self, written: &ast::DataType) -> Result<Target> {
        use ast::DataType as Sql;
        use ast::TimezoneInfo::{Tz, WithTimeZone};
        let of_form = |form| Ok(Target { ty: SqlType::of_form(form), modifier: Modifier::None });
        let precision = |digits: &Option<u64>| digits.map_or(Modifier::None, Modifier::Precision);
        let (oid, modifier) = match written {
            Sql::TinyInt(_) => return of_form(DataType::Int8),
            Sql::TinyIntUnsigned(_) => return of_form(DataType::UInt8),
            Sql::SmallIntUnsigned(_) | Sql::Int2Unsigned(_) => return of_form(DataType::UInt16),
            Sql::IntUnsigned(_) | Sql::IntegerUnsigned(_) | Sql::Int4Unsigned(_) => {
                return of_form(DataType::UInt32);
            }
            Sql::BigIntUnsigned(_) | Sql::Int8Unsigned(_) => return of_form(DataType::UInt64),
            Sql::SmallInt(_) | Sql::Int2(_) => (pg::INT2, Modifier::None),
            Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => (pg::INT4, Modifier::None),
            Sql::BigInt(_) | Sql::Int8(_) => (pg::INT8, Modifier::None),
            Sql::Float(ast::ExactNumberInfo::Precision(bits)) if *bits <= 24 => {
                (pg::FLOAT4, Modifier::None)
            }
            Sql::Float(_) => (pg::FLOAT8, Modifier::None),
            Sql::Numeric(written) | Sql::Decimal(written) | Sql::Dec(written) => {
                return self.numeric_target(written);
            }
            Sql::Bit(None) | Sql::VarBit(None)
                if let path = [written.to_string().to_lowercase()]
                    && self.catalog.user_type(&path).is_some() =>
            {
                return self.named_type(&path, false);
            }
            Sql::Bit(length) => (pg::BIT, Modifier::Bits(checked_length(length.unwrap_or(1))?)),
            Sql::BitVarying(most) | Sql::VarBit(most) => {
                let most = most.map(checked_length).transpose()?;
                (pg::VARBIT, most.map_or(Modifier::None, Modifier::Bits))
            }
            Sql::String(_) => (pg::TEXT, Modifier::None),
            Sql::Char(most) | Sql::Character(most) => {
                (BPCHAR, length(most.as_ref(), Modifier::Length(1)))
            }
            Sql::Varchar(most) | Sql::CharacterVarying(most) | Sql::CharVarying(most) => {
                (pg::VARCHAR, length(most.as_ref(), Modifier::None))
            }
            Sql::Timestamp(digits, Tz | WithTimeZone) => (pg::TIMESTAMPTZ, precision(digits)),
            Sql::Timestamp(digits, _without_zone) => (pg::TIMESTAMP, precision(digits)),
            Sql::Time(digits, Tz | WithTimeZone) => (pg::TIMETZ, precision(digits)),
            Sql::Time(digits, _without_zone) => (pg::TIME, precision(digits)),
            Sql::Interval { fields: None, precision: None } => (pg::INTERVAL, Modifier::None),
            Sql::Interval { fields, precision } => {
                (pg::INTERVAL, Modifier::Interval(*fields, *precision))
            }
            Sql::Array(of) => {
                let element = element_type(of)
                    .ok_or_else(|| Error::syntax("an array needs the type of its elements"))?;
                let Target { ty, modifier } = self.target(element)?;
                return Ok(Target { ty: ty.array(), modifier });
            }
            Sql::Custom(name, arguments) => return self.custom_type(&parts(name)?, arguments),
            other => {
                let written = other.to_string().to_lowercase();
                let (name, has_arguments) =
                    written.split_once('(').map_or((&*written, false), |(name, _)| (name, true));
                return self.named_type(&[short_name(name.trim()).to_owned()], has_arguments);
            }
        };
        Ok(Target { ty: self.usual(oid), modifier })
    }

    fn numeric_target(&self, digits: &ast::ExactNumberInfo) -> Result<Target> {
        let declared = match *digits {
            ast::ExactNumberInfo::None => {
                return Ok(Target { ty: self.usual(pg::NUMERIC), modifier: Modifier::None });
            }
            ast::ExactNumberInfo::Precision(precision) => column_types::numeric(precision, 0)?,
            ast::ExactNumberInfo::PrecisionAndScale(precision, scale) => {
                column_types::numeric(precision, scale)?
            }
        };
        let (form, modifier) = match declared {
            ColumnType::FreeNumeric(Some((precision, scale))) => {
                (column_types::arrow_type(&declared), Modifier::FreeDigits(precision, scale))
            }
            _ => (column_types::arrow_type(&declared), Modifier::Digits),
        };
        Ok(Target { ty: SqlType::of_form(form), modifier })
    }

    /// The users' enums and tables go before the types of extensions.
    fn custom_type(&mut self, path: &[String], arguments: &[String]) -> Result<Target> {
        let named = self.named_type(path, !arguments.is_empty());
        let (Err(_), Some(ty)) = (&named, path.last().and_then(|name| ExtensionType::named(name)))
        else {
            return named;
        };
        let shape = extension_types::with_arguments(ty, arguments)?.modifier();
        let modifier = shape.map_or(Modifier::None, Modifier::Shape);
        Ok(Target { ty: self.usual(extension_types::oid(ty)), modifier })
    }

    fn named_type(&mut self, path: &[String], has_arguments: bool) -> Result<Target> {
        let name = path.last().map_or("", String::as_str);
        let own = typing::type_named(name);
        let ty = match (self.catalog.user_type(path), own) {
            (Some(definition), _) => {
                self.is_specific = true;
                Some(self.of_user_type(&definition)?)
            }
            (None, Some(_)) if name == "jsonpath" => {
                return Ok(Target { ty: self.usual(pg::TEXT), modifier: Modifier::Path });
            }
            (None, Some(_)) if name == "pg_lsn" => {
                return Ok(Target { ty: self.usual(pg::TEXT), modifier: Modifier::LogPosition });
            }
            (None, Some(_)) if TEXTS.contains(&name) => Some(self.usual(pg::TEXT)),
            (None, Some(oid @ (pg::INT2VECTOR | pg::OIDVECTOR))) => Some(self.usual(oid)),
            (None, Some(_)) if name == "sql_identifier" => Some(self.usual(pg::NAME)),
            (None, Some(_)) if name == "character_data" => Some(self.usual(pg::VARCHAR)),
            (None, Some(oid)) => self.supported(oid),
            (None, None) if name == sql::statement::ordinary::FREE_NUMERIC => {
                Some(SqlType::of_form(values::numeric::arrays::free_form()))
            }
            (None, None) if [WIDE_TIMESTAMP, WIDE_TIMESTAMPTZ].contains(&name) => {
                let oid = if name == WIDE_TIMESTAMP { pg::TIMESTAMP } else { pg::TIMESTAMPTZ };
                Some(SqlType::of_form(wide_form(&self.usual(oid).form)))
            }
            (None, None) => Some(self.row_type(path).ok_or_else(|| {
                Error::new(UNDEFINED_OBJECT, format!("type \"{}\" does not exist", path.join(".")))
            })?),
        };
        match ty {
            Some(ty) if !has_arguments => Ok(Target { ty, modifier: Modifier::None }),
            Some(_) => Err(Error::unsupported(format!("a modifier of type {name}"))),
            None => Err(Error::unsupported(format!("type {name}"))),
        }
    }
}
