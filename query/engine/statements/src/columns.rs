//! Describes columns for front ends whose clients do not read `pg_catalog`.

use std::sync::Arc;

use catalog::pg_catalog::objects::table_oid;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use futures::future::BoxFuture;
use model::ColumnKind;
use session::Session;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};
use values::pg_type::origin;
use values::{column_types, declared};

/// Returns the columns of a table or a view. The caller has checked that the user may see it.
///
/// # Errors
/// Those of a query of the view.
pub fn relation_columns<'a>(
    session: &'a Session,
    name: &'a [String],
) -> BoxFuture<'a, Result<SchemaRef>> {
    Box::pin(async move {
        if let Some(table) = session.relation_named(name) {
            let Some(definition) = table.definition() else { return Ok(declared::schema(&table)) };
            let columns = definition.columns.iter();
            let fields = columns.map(|one| column_types::field(one).with_nullable(!one.not_null));
            return Ok(Arc::new(Schema::new(fields.collect::<Vec<_>>())));
        }
        match Fragment::dotted(name).clause("SELECT * FROM {0}").statement()? {
            Statement::Query(query) => Ok(session.describe(&query, &[]).await?.columns),
            _ => Err(Error::internal("a generated statement is not a query")),
        }
    })
}

/// Returns the names of a prepared query's columns that are tags of a table in the session's database.
pub fn tag_columns(session: &Session, columns: &Schema) -> Vec<String> {
    let Ok(database) = session.user_database(&session.database_name()) else { return Vec::new() };
    let catalog = session.catalog();
    let is_tag = |(oid, number): (i32, i16)| {
        let table = catalog.relations(database.id).find(|table| table_oid(table) == oid);
        let column = table.and_then(|table| table.columns.get(usize::try_from(number - 1).ok()?));
        column.is_some_and(|column| column.kind == ColumnKind::Tag)
    };
    let tags = columns.fields().iter().filter(|field| origin(field).is_some_and(is_tag));
    tags.map(|field| field.name().clone()).collect()
}
