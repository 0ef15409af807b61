//! What the columns and the key of a statement mean in a series table, whose types are wider.

use datafusion::sql::sqlparser::ast::{DataType, ExactNumberInfo};
use model::ordinary::ColumnType;
use model::sqlstate::{DATATYPE_MISMATCH, INVALID_TABLE_DEFINITION, UNDEFINED_COLUMN};
use model::{Codec, Column, ColumnId, ColumnKind, DeclaredType, Shape, ValueType};
use sql::marks::Mark;
use sql::statement::ordinary::{NewColumn, NewDefault, Spelling, is_series_geometry};
use values::error::{Error, Result};
use values::types::no_tag_type;

/// Returns the column of a series table. It has no id yet.
pub(super) fn series_column(new: &NewColumn) -> Result<Column> {
    let default = match &new.default {
        None => None,
        Some(NewDefault::Expression(text)) => Some(text.clone()),
        Some(_) => {
            return Err(not_of_series(format!("the serial or generated column \"{}\"", new.name)));
        }
    };
    let mut column = Column {
        id: ColumnId(u32::MAX),
        name: new.name.clone(),
        kind: ColumnKind::Field(ValueType::Str),
        not_null: new.not_null,
        codec: new.codec,
        shape: None,
        declared: None,
        exact_type: None,
        default,
    };
    let Some(written) = &new.written else { return into_tag(column) };
    super::check_one_dimension(&new.name, &new.column_type)?;
    let built_in = super::conversions::built_in(&new.column_type, &[]);
    match (&written.sql, own_type(&written.sql)) {
        (DataType::Timestamp(..), _) if new.name == "time" => {
            (column.kind, column.not_null) = (ColumnKind::Time, true);
        }
        _ if new.name == "time" => {
            return Err(Error::new(DATATYPE_MISMATCH, "column \"time\" must be a TIMESTAMP"));
        }
        (_, Some((own, _))) => column.kind = ColumnKind::Field(own),
        (DataType::Date, _) => column.declared = Some(DeclaredType::Date),
        (DataType::Uuid, _) => column.declared = Some(DeclaredType::Uuid),
        (DataType::Custom(_, arguments), _) if is_series_geometry(&written.sql) => {
            column.shape = Shape::named(&arguments[0]);
        }
        _ if built_in.extension_type().is_some() => column.exact_type = Some(built_in),
        (other, _) if written.refusal.is_some() || new.column_type.enum_type().is_some() => {
            // The error of a wrong modifier says more.
            let refusal = written
                .refusal
                .clone()
                .filter(|_| other.to_string().to_lowercase().starts_with("geo"));
            refusal.map_or(Ok(()), Err)?;
            let hint =
                "use BIGINT, BIGINT UNSIGNED, DOUBLE, BOOLEAN, STRING, DATE, UUID or GEOMETRY";
            return Err(Error::unsupported(format!("type {other}")).hint(hint));
        }
        _ => {
            let exact = exact_type(&new.column_type, new.type_mark);
            column.kind = ColumnKind::Field(exact.stored());
            column.exact_type = Some(exact);
        }
    }
    if new.spelling == Spelling::Tag { into_tag(column) } else { Ok(column) }
}

/// Returns the notice for a field whose type is held in a wider one.
pub(super) fn widening(new: &NewColumn) -> Option<String> {
    let (own, is_wider) = own_type(&new.written.as_ref()?.sql)?;
    (is_wider && new.spelling != Spelling::Tag)
        .then(|| format!("column \"{}\" is held as {}", new.name, own.sql()))
}

/// Returns the type of a field that keeps PostgreSQL's type. Its timestamps are narrow, as `time` is.
fn exact_type(written: &ColumnType, mark: Option<Mark>) -> ColumnType {
    match written.element() {
        ColumnType::Numeric(None) => super::columns::stored_type(written, mark),
        _ => written.clone(),
    }
}

/// Makes tags of the columns that a primary key names besides `time`.
pub(super) fn apply_key(columns: &mut [Column], key: &[String]) -> Result<()> {
    for name in key.iter().filter(|name| *name != "time") {
        let Some(column) = columns.iter_mut().find(|column| column.name == *name) else {
            let message = format!("column \"{name}\" named in key does not exist");
            return Err(Error::new(UNDEFINED_COLUMN, message));
        };
        *column = into_tag(column.clone())?;
    }
    Ok(())
}

/// Returns a tag as a field of the same type.
pub(super) fn into_field(tag: Column) -> Column {
    match tag.declared {
        Some(DeclaredType::Integer) => {
            Column { kind: ColumnKind::Field(ValueType::I64), declared: None, ..tag }
        }
        _ => Column { kind: ColumnKind::Field(ValueType::Str), ..tag },
    }
}

/// Gives a column the default codec if its own does not suit it.
pub(super) fn fit_codec(column: &mut Column) {
    if !column.codec.fits(column.kind) || (column.exact_type.is_some() && column.codec.is_lossy()) {
        column.codec = Codec::Default;
    }
}

/// Returns the error of what only hypertables and ordinary tables have.
pub(super) fn not_of_series(what: impl std::fmt::Display) -> Error {
    Error::unsupported(format!("{what} in a series table")).hint(
        "write a hypertable, with a column time and without TAGS, CODEC or USING series; or call create_hypertable",
    )
}

pub(super) fn second_key(table: &str) -> Error {
    let message = format!("multiple primary keys for table \"{table}\" are not allowed");
    Error::new(INVALID_TABLE_DEFINITION, message)
}

fn into_tag(column: Column) -> Result<Column> {
    let declared = match (column.kind, &column.exact_type, column.shape) {
        (ColumnKind::Tag | ColumnKind::Field(ValueType::Str), None, None) => column.declared,
        (ColumnKind::Field(ValueType::I64), None, _) => Some(DeclaredType::Integer),
        _ => return Err(no_tag_type(&column.name)),
    };
    Ok(Column { kind: ColumnKind::Tag, declared, ..column })
}

/// Returns the type of storage that a written one stands for, and whether it is wider.
fn own_type(written: &DataType) -> Option<(ValueType, bool)> {
    use DataType as Sql;
    Some(match written {
        Sql::BigInt(_) | Sql::Int8(_) => (ValueType::I64, false),
        Sql::BigIntUnsigned(_) => (ValueType::U64, false),
        // How pg_catalog, and so a dump, writes BIGINT UNSIGNED.
        Sql::Numeric(ExactNumberInfo::PrecisionAndScale(20, 0)) => (ValueType::U64, true),
        Sql::SmallInt(_) | Sql::Int2(_) | Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => {
            (ValueType::I64, true)
        }
        Sql::Double(_) | Sql::DoublePrecision | Sql::Float8 | Sql::Float(_) => {
            (ValueType::F64, false)
        }
        Sql::Real | Sql::Float4 => (ValueType::F64, true),
        Sql::Boolean | Sql::Bool => (ValueType::Bool, false),
        Sql::String(_) | Sql::Text | Sql::Varchar(None) | Sql::CharacterVarying(None) => {
            (ValueType::Str, false)
        }
        Sql::Varchar(_) | Sql::CharacterVarying(_) | Sql::Char(_) | Sql::Character(_) => {
            (ValueType::Str, true)
        }
        _ => return None,
    })
}
