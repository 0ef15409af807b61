//! External tables made and dropped.

use std::sync::Arc;

use catalog::external::ExternalParts;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::sql::sqlparser::ast;
use meta::Command;
use serde_json::json;
use sql::statement::definition::NewExternal;
use values::column_types::NUMERIC_DIGITS;
use values::error::{Error, Result};
use values::numeric::arrays::has_free;
use values::types::with_element_type;

use crate::ddl::skip;
use crate::output::Output;
use crate::views;
use runtime::access::Need;
use session::Session;

/// Runs CREATE EXTERNAL TABLE.
pub(crate) async fn create_external(session: &Session, new: &NewExternal) -> Result<Output> {
    let (database, name) = session.split_table(&new.name)?;
    let database = session.user_database(&database)?.id;
    session.check(Need::own_schema(database))?;
    let there = session.catalog().view(database, name).is_some();
    if new.if_not_exists && there {
        return Ok(skip(session, "relation", name, "already exists", "CREATE EXTERNAL TABLE"));
    }
    let mut parts = ExternalParts {
        url: new.url.clone(),
        format: new.format.clone(),
        partitions: new.partitions.clone(),
        options: new.options.clone(),
    };
    let listed = if new.columns.is_empty() {
        None
    } else {
        Some(defined_columns(session, &new.columns).await?)
    };
    let (columns, report) = Box::pin(session.examine_files(&mut parts, listed)).await?;
    session.tell_of(report, &mut Vec::new());
    let named = columns.fields().iter();
    let named = named.map(|field| (field.name().clone(), field.data_type().to_string()));
    let definition = json!({
        "location": new.url,
        "format": parts.format,
        "partitions": new.partitions,
        "options": new.options,
    });
    let command = Command::CreateView {
        database,
        name: name.to_owned(),
        columns: named.collect(),
        definition: definition.to_string(),
        replace: false,
        external: true,
    };
    session.submit_all(vec![command]).await?;
    Ok(Output::Done("CREATE EXTERNAL TABLE"))
}

/// Returns what drops an external table, if there is one.
pub(crate) fn drop_external(session: &Session, name: &[String]) -> Result<Option<Command>> {
    let Some((database, view)) = session.external(name) else { return Ok(None) };
    session.check_drop(Need::own_view(&view), database.id)?;
    Ok(Some(Command::DropView { view: view.id }))
}

/// Returns the columns that definitions with SQL's types make. Files are read into fixed numerics.
async fn defined_columns(session: &Session, columns: &[ast::ColumnDef]) -> Result<Arc<Schema>> {
    let types =
        views::fields_of(session, columns.iter().map(|column| column.data_type.clone()).collect())
            .await?;
    let mut fields: Vec<Field> = Vec::new();
    for (column, typed) in columns.iter().zip(types.fields()) {
        let name = sql::parser::fold(&column.name);
        if fields.iter().any(|other| *other.name() == name) {
            return Err(Error::new("42701", format!("column \"{name}\" specified more than once")));
        }
        let (precision, scale) = NUMERIC_DIGITS;
        let form = match typed.data_type() {
            free if has_free(free) => {
                with_element_type(free, DataType::Decimal128(precision, scale))
            }
            other => other.clone(),
        };
        fields.push(Field::new(name, form, true));
    }
    Ok(Arc::new(Schema::new(fields)))
}

/// Returns the SQL type that values are cast to; `None` where a cast of SQL could not name it.
pub(crate) fn sql_type_of(data_type: &DataType) -> Option<ast::DataType> {
    use ast::DataType as Sql;
    if let Some(known) = values::types::sql_type(data_type) {
        return Some(known);
    }
    Some(match data_type {
        DataType::UInt64 => Sql::BigIntUnsigned(None),
        DataType::Date32 => Sql::Date,
        DataType::Timestamp(_, None) => Sql::Timestamp(None, ast::TimezoneInfo::None),
        DataType::Timestamp(_, Some(_)) => Sql::Timestamp(None, ast::TimezoneInfo::Tz),
        DataType::Time64(_) => Sql::Time(None, ast::TimezoneInfo::None),
        DataType::Interval(_) => Sql::Interval { fields: None, precision: None },
        DataType::Binary => Sql::Bytea,
        _ => return None,
    })
}
