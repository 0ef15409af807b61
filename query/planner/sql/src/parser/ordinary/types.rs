//! Reads the types of columns.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, TimezoneInfo,
};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token};
use model::extension_type::ExtensionType;
use model::ordinary::{ColumnType, SECOND_DIGITS_MAX};
use model::user_type::UserType;
use values::array::DIMENSIONS_MAX;
use values::column_types::LENGTH_MAX;
use values::error::{Error, Result};

use crate::parser::{Parsed, fold, take, word};
use crate::statement::ordinary::{
    FREE_NUMERIC, WIDE_TIMESTAMP, WIDE_TIMESTAMPTZ, WrittenType, is_series_geometry, unknown_type,
};

/// Returns the type of the `serial` or one of its kin that comes next, without reading it.
pub(in crate::parser) fn serial(p: &Parser<'_>) -> Option<ColumnType> {
    match word(p, 0).as_str() {
        _ if p.peek_nth_token_ref(1).token == Token::LBracket => None,
        "SMALLSERIAL" | "SERIAL2" => Some(ColumnType::I16),
        "SERIAL" | "SERIAL4" => Some(ColumnType::I32),
        "BIGSERIAL" | "SERIAL8" => Some(ColumnType::I64),
        _ => None,
    }
}

/// Returns the `p` of a `timestamp(p)` or `time(p)` that comes next, without reading it.
pub(in crate::parser) fn second_digits(p: &Parser<'_>) -> Option<u8> {
    let name = word(p, 0).to_lowercase();
    let is_time = matches!(
        name.as_str(),
        "time" | "timestamp" | "timestamptz" | WIDE_TIMESTAMP | WIDE_TIMESTAMPTZ
    );
    match p.peek_tokens() {
        [_, Token::LParen, Token::Number(digits, _)] if is_time => {
            Some(digits.parse().unwrap_or(u8::MAX).min(SECOND_DIGITS_MAX))
        }
        _ => None,
    }
}

/// Returns the schema of a qualified type that comes next, without reading it.
pub(super) fn schema(p: &Parser<'_>) -> Option<String> {
    match p.peek_tokens() {
        [_, Token::Period, Token::Word(schema), Token::Period]
        | [Token::Word(schema), Token::Period, ..] => Some(fold(&schema.into_ident(Span::empty()))),
        _ => None,
    }
}

pub(super) fn column_type(p: &mut Parser<'_>) -> Parsed<ColumnType> {
    Ok(converted(&p.parse_data_type()?)?)
}

/// Reads the type of a column of any kind of table.
pub(in crate::parser) fn any_type(p: &mut Parser<'_>) -> Parsed<(ColumnType, Box<WrittenType>)> {
    let mut sql = p.parse_data_type()?;
    if take(p, "ARRAY") {
        if p.consume_token(&Token::LBracket) {
            p.parse_literal_uint()?;
            p.expect_token(&Token::RBracket)?;
        }
        sql = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(sql), None));
    }
    let (column_type, refusal) = match converted(&sql) {
        Err(refusal) if !matches!(sql, DataType::Array(_)) => (ColumnType::Text, Some(refusal)),
        known => (known?, None),
    };
    Ok((column_type, Box::new(WrittenType { sql, refusal })))
}

pub(in crate::parser) fn converted(written: &DataType) -> Result<ColumnType> {
    use DataType as Sql;
    Ok(match written {
        Sql::Bool | Sql::Boolean => ColumnType::Bool,
        Sql::SmallInt(None) | Sql::Int2(None) => ColumnType::I16,
        Sql::Int(None) | Sql::Integer(None) | Sql::Int4(None) => ColumnType::I32,
        Sql::BigInt(None) | Sql::Int8(None) => ColumnType::I64,
        Sql::Real | Sql::Float4 | Sql::Float(ExactNumberInfo::Precision(1..=24)) => ColumnType::F32,
        Sql::Double(_) | Sql::DoublePrecision | Sql::Float8 | Sql::Float(_) => ColumnType::F64,
        Sql::Numeric(digits) | Sql::Decimal(digits) | Sql::Dec(digits) => numeric(digits)?,
        Sql::Text | Sql::String(None) => ColumnType::Text,
        Sql::Varchar(most) | Sql::CharacterVarying(most) | Sql::CharVarying(most) => {
            ColumnType::Varchar(most.as_ref().map(length).transpose()?)
        }
        Sql::Char(most) | Sql::Character(most) => {
            ColumnType::Char(most.as_ref().map_or(Ok(1), length)?)
        }
        Sql::Bytea => ColumnType::Bytes,
        Sql::Date => ColumnType::Date,
        Sql::Time(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => ColumnType::Time,
        Sql::Timestamp(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            ColumnType::Timestamp
        }
        Sql::Time(None | Some(6), _) => ColumnType::Extension(ExtensionType::TimeTz),
        Sql::Timestamp(..) => ColumnType::TimestampTz,
        Sql::Interval { fields: None, .. } => ColumnType::Interval,
        Sql::TsVector => ColumnType::Extension(ExtensionType::TsVector),
        Sql::TsQuery => ColumnType::Extension(ExtensionType::TsQuery),
        Sql::Bit(length) => ColumnType::Extension(ExtensionType::Bit(bits(length.or(Some(1)))?)),
        Sql::BitVarying(most) | Sql::VarBit(most) => {
            ColumnType::Extension(ExtensionType::VarBit(bits(*most)?))
        }
        Sql::Uuid => ColumnType::Uuid,
        Sql::JSON => ColumnType::Json,
        Sql::JSONB => ColumnType::Jsonb,
        Sql::Array(ArrayElemTypeDef::SquareBracket(element, _)) => array_of(element)?,
        Sql::Custom(name, _) if crate::ast::parts(name)? == [WIDE_TIMESTAMP] => {
            ColumnType::WideTimestamp
        }
        Sql::Custom(name, _) if crate::ast::parts(name)? == [WIDE_TIMESTAMPTZ] => {
            ColumnType::WideTimestampTz
        }
        Sql::Custom(name, arguments) if arguments.is_empty() => {
            let mut parts = crate::ast::parts(name)?;
            let name = parts.pop().unwrap_or_default();
            match (name.as_str(), parts.is_empty()) {
                (FREE_NUMERIC, _) => ColumnType::FreeNumeric(None),
                // They are no keywords of PostgreSQL, so pg_dump may quote them.
                ("bytea", true) => ColumnType::Bytes,
                ("date", true) => ColumnType::Date,
                ("json", true) => ColumnType::Json,
                ("jsonb", true) => ColumnType::Jsonb,
                ("text", true) => ColumnType::Text,
                ("uuid", true) => ColumnType::Uuid,
                _ => ColumnType::Enum(Box::new(UserType { name, ..UserType::default() })),
            }
        }
        Sql::Custom(name, arguments) if !is_series_geometry(written) => {
            let bare = crate::ast::parts(name)?.pop().and_then(|name| ExtensionType::named(&name));
            let bare = bare.ok_or_else(|| unknown_type(written))?;
            ColumnType::Extension(values::extension_types::with_arguments(bare, arguments)?)
        }
        other => return Err(unknown_type(other)),
    })
}

fn array_of(item: &DataType) -> Result<ColumnType> {
    let array = converted(item)?.with_dimensions(1);
    if array.dimensions() > DIMENSIONS_MAX {
        let message = format!("an array can have at most {DIMENSIONS_MAX} dimensions");
        return Err(Error::new("54000", message));
    }
    Ok(array)
}

fn bits(length: Option<u64>) -> Result<Option<u32>> {
    length.map(values::bits::checked_length).transpose()
}

fn numeric(digits: &ExactNumberInfo) -> Result<ColumnType> {
    let (precision, scale) = match *digits {
        ExactNumberInfo::None => return Ok(ColumnType::Numeric(None)),
        ExactNumberInfo::Precision(precision) => (precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (precision, scale),
    };
    values::column_types::numeric(precision, scale)
}

fn length(written: &CharacterLength) -> Result<u32> {
    let length = match written {
        CharacterLength::IntegerLength { length, .. } => u32::try_from(*length).ok(),
        CharacterLength::Max => None,
    };
    let message = || format!("the length of a text type must be between 1 and {LENGTH_MAX}");
    let length = length.filter(|length| (1..=LENGTH_MAX).contains(length));
    length.ok_or_else(|| Error::new("22023", message()))
}
