//! The metadata commands of Flight SQL. A catalog is a tenant, and a schema is a database.
//!
//! The listings come from `information_schema`, so they show what the user may see.

mod keys;
mod server;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use arrow_flight::error::FlightError;
use arrow_flight::sql::{Command, CommandGetTables};
use query::{Error, Fragment, Session};

use super::types::plain_schema;
use super::unsupported;
use crate::failure::Failure;
use crate::sql::texts;
use keys::TableName;

const TABLE: &str = "TABLE";
const VIEW: &str = "VIEW";
const SYSTEM_SCHEMAS: &str =
    "('pg_catalog', 'pg_toast', 'information_schema', 'usage_schema', 'cluster_schema')";

impl From<FlightError> for Failure {
    fn from(error: FlightError) -> Self {
        Error::internal(error).into()
    }
}

/// Returns the columns that the specification gives a command.
pub(super) fn schema(command: Command) -> Result<SchemaRef, Failure> {
    Ok(match command {
        Command::CommandGetSqlInfo(_) => server::properties()?.schema(),
        Command::CommandGetXdbcTypeInfo(_) => server::types()?.schema(),
        Command::CommandGetCatalogs(command) => command.into_builder().schema(),
        Command::CommandGetDbSchemas(command) => command.into_builder().schema(),
        Command::CommandGetTables(command) => command.into_builder().schema(),
        Command::CommandGetTableTypes(command) => command.into_builder().schema(),
        Command::CommandGetPrimaryKeys(_) => keys::primary_schema(),
        Command::CommandGetImportedKeys(_)
        | Command::CommandGetExportedKeys(_)
        | Command::CommandGetCrossReference(_) => keys::foreign_schema(),
        other => return Err(unsupported(&other)),
    })
}

pub(super) async fn rows(session: &Arc<Session>, command: Command) -> Result<RecordBatch, Failure> {
    session.database().confirm_login(session.user_name()).await?;
    let name = |catalog, schema, table| TableName { catalog, schema, table };
    Ok(match command {
        Command::CommandGetSqlInfo(it) => it.into_builder(&server::properties()?).build()?,
        Command::CommandGetXdbcTypeInfo(it) => it.into_builder(&server::types()?).build()?,
        Command::CommandGetCatalogs(it) => {
            let mut rows = it.into_builder();
            rows.append(session.tenant_name());
            rows.build()?
        }
        Command::CommandGetDbSchemas(it) => {
            let sql = Fragment::sql(SYSTEM_SCHEMAS).clause(
                "SELECT schema_name::text FROM information_schema.schemata WHERE schema_name NOT IN {0}",
            );
            let (names, mut rows) = (texts(session, &sql).await?, it.into_builder());
            names.into_iter().for_each(|[name]| rows.append(session.tenant_name(), name));
            rows.build()?
        }
        Command::CommandGetTables(it) => tables(session, it).await?,
        Command::CommandGetTableTypes(it) => {
            let mut rows = it.into_builder();
            [TABLE, VIEW].into_iter().for_each(|kind| rows.append(kind));
            rows.build()?
        }
        Command::CommandGetPrimaryKeys(it) => {
            keys::primary(session, name(it.catalog, it.db_schema, it.table)).await?
        }
        Command::CommandGetImportedKeys(it) => {
            keys::foreign(session, None, Some(name(it.catalog, it.db_schema, it.table))).await?
        }
        Command::CommandGetExportedKeys(it) => {
            keys::foreign(session, Some(name(it.catalog, it.db_schema, it.table)), None).await?
        }
        Command::CommandGetCrossReference(it) => {
            let parent = name(it.pk_catalog, it.pk_db_schema, it.pk_table);
            let child = name(it.fk_catalog, it.fk_db_schema, it.fk_table);
            keys::foreign(session, Some(parent), Some(child)).await?
        }
        other => return Err(unsupported(&other)),
    })
}

async fn tables(session: &Arc<Session>, command: CommandGetTables) -> Result<RecordBatch, Failure> {
    let pattern = |given: &Option<String>| Fragment::text(given.as_deref().unwrap_or("%"));
    let sql = Fragment::fill(
        "SELECT table_schema::text, table_name::text, table_type::text FROM information_schema.tables \
         WHERE table_schema NOT IN {0} AND table_schema LIKE {1} AND table_name LIKE {2}",
        &[
            &Fragment::sql(SYSTEM_SCHEMAS),
            &pattern(&command.db_schema_filter_pattern),
            &pattern(&command.table_name_filter_pattern),
        ],
    );
    let mut rows = command.into_builder();
    for [database, table, kind] in texts(session, &sql).await? {
        let (name, mut columns) = ([database, table], Schema::empty());
        if rows.include_schema() {
            match query::relation_columns(session, &name).await {
                Ok(found) => columns = described(&found),
                // A view of a table that is gone must not hide all other tables.
                Err(error) => tracing::debug!(%error, "a relation is listed without columns"),
            }
        }
        let kind = if kind.ends_with(VIEW) { VIEW } else { TABLE };
        rows.append(session.tenant_name(), &name[0], &name[1], kind, &columns)?;
    }
    Ok(rows.build()?)
}

/// Returns the columns of a table as a query gives them, but with NOT NULL and the name of the type.
fn described(columns: &SchemaRef) -> Schema {
    let field = |(plain, own): (&FieldRef, &FieldRef)| {
        let mut field = plain.as_ref().clone().with_nullable(own.is_nullable());
        let name = query::pg_name(plain.data_type()).to_owned();
        field.metadata_mut().insert("ARROW:FLIGHT:SQL:TYPE_NAME".to_owned(), name);
        field
    };
    let plain = plain_schema(columns);
    Schema::new(plain.fields().iter().zip(columns.fields()).map(field).collect::<Vec<_>>())
}
