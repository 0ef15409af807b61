//! A database, as a schema: its tables, views and external tables.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::TableType;
use execution::table::TskvTable;
use futures::future::BoxFuture;
use model::schema::TIME_ZONE;
use model::{TableSchema, UserId};
use ordinary_tables::read::sequence::SequenceRow;
use ordinary_tables::read::{OrdinaryRows, Selection};
use values::time_zone::Zone;

use crate::external::ExternalTable;
use crate::information_schema::InformationSchema;
use crate::system_schemas::ClusterSchema;
use crate::views::ViewShape;
use crate::{SessionCatalogs, downsampled, postgis};
use runtime::access::{Identity, Need, Object, check, check_sequence};

/// A database, as a schema.
#[derive(Debug)]
pub(crate) struct DatabaseSchema {
    pub(super) catalogs: SessionCatalogs,
    pub(super) database: Arc<meta::Database>,
}

impl DatabaseSchema {
    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let catalog = self.catalogs.system.catalog();
            let found = self.catalogs.system.readable(&catalog, self.database.id, name);
            if let Some(table) = found.filter(|table| table.is_series()) {
                let object = Object::table(self.database.id, table.id);
                check(&catalog, self.catalogs.identity, Need::Read(object))?;
                let schema = in_zone(&values::declared::schema(table), &self.catalogs.zone);
                let cluster = Arc::clone(self.catalogs.database.cluster());
                let rows = TskvTable::new(
                    (Arc::clone(&self.database), Arc::clone(table)),
                    schema,
                    cluster,
                    self.catalogs.bound.clone(),
                );
                let outlives_ttl = cluster::history_age(&catalog, table).is_some();
                let rows = if outlives_ttl { rows.with_hidden_rows() } else { rows };
                return Ok(Some(Arc::new(rows) as Arc<dyn TableProvider>));
            }
            if let Some(relation) = found {
                if let Some(rows) = ordinary_rows(&self.catalogs, relation)? {
                    if catalog.is_unpopulated(relation.id) {
                        return Ok(Some(Arc::new(ViewShape::unpopulated(name, rows.schema()))));
                    }
                    return Ok(Some(Arc::new(rows)));
                }
                let database = &self.catalogs.database;
                return Ok(Some(Arc::new(SequenceRow {
                    sequence: Arc::clone(relation),
                    sequences: Arc::clone(self.catalogs.system.sequences(relation)),
                    cluster: Arc::clone(database.cluster()),
                })));
            }
            if let Some(view) = catalog.view(self.database.id, name) {
                if view.external {
                    let object = Object::table(self.database.id, view.id);
                    check(&catalog, self.catalogs.identity, Need::Read(object))?;
                    let (database, who) = (&self.catalogs.database, self.catalogs.identity);
                    let table = ExternalTable::of(database, who, view, &self.catalogs.zone)?;
                    return Ok(Some(Arc::new(table)));
                }
                return Ok(Some(Arc::new(ViewShape::of(view))));
            }
            if let Some(table) = downsampled::table_of(&catalog, self.database.id, name) {
                return downsampled_rows(&self.catalogs, table).map(Some);
            }
            if postgis::has_table(&self.catalogs, name) {
                return postgis::table(&self.catalogs, name).map(Some);
            }
            if name.starts_with("pg_") {
                // As PostgreSQL does: pg_catalog is searched, whatever the search path says.
                return self.catalogs.pg_catalog().table(name).await;
            }
            Ok(None)
        })
    }

    fn find_type<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<TableType>>> {
        Box::pin(async move {
            let catalog = self.catalogs.system.catalog();
            if catalog.view(self.database.id, name).is_some_and(|view| !view.external) {
                return Ok(Some(TableType::View));
            }
            Ok(self.table_exist(name).then_some(TableType::Base))
        })
    }
}

impl SchemaProvider for DatabaseSchema {
    fn table_names(&self) -> Vec<String> {
        let catalog = self.catalogs.system.catalog();
        let tables = catalog.relations(self.database.id).map(|table| table.name.clone());
        let views = catalog.views(self.database.id).map(|view| view.name.clone());
        tables.chain(views).collect()
    }

    execution::table_by!(find_table);

    execution::forward_async! {
        fn table_type<'a>(&self, name: &'a str) -> Option<TableType> => find_type
    }

    fn table_exist(&self, name: &str) -> bool {
        let catalog = self.catalogs.system.catalog();
        self.catalogs.system.readable(&catalog, self.database.id, name).is_some()
            || catalog.view(self.database.id, name).is_some()
            || downsampled::table_of(&catalog, self.database.id, name).is_some()
            || postgis::has_table(&self.catalogs, name)
            || (name.starts_with("pg_") && self.catalogs.pg_catalog().table_exist(name))
    }
}

/// Returns a database whose tables are read with the rights of another user. System tables keep those of the session.
pub fn read_by(schema: Arc<dyn SchemaProvider>, reader: Option<UserId>) -> Arc<dyn SchemaProvider> {
    let Some(user) = reader else { return schema };
    let lend = |own: &SessionCatalogs| SessionCatalogs {
        identity: Identity::of_view(user, own.identity.tenant),
        ..own.clone()
    };
    if let Some(DatabaseSchema { catalogs, database }) = schema.downcast_ref() {
        Arc::new(DatabaseSchema { catalogs: lend(catalogs), database: Arc::clone(database) })
    } else if let Some(StoredSchema(own)) = schema.downcast_ref() {
        Arc::new(StoredSchema(lend(own)))
    } else {
        schema
    }
}

/// Returns a schema as a view reads it: without what only administrators see.
pub fn confined(schema: Arc<dyn SchemaProvider>) -> Arc<dyn SchemaProvider> {
    let confine = |own: &SessionCatalogs| SessionCatalogs {
        identity: Identity { is_confined: true, ..own.identity },
        ..own.clone()
    };
    if let Some(ClusterSchema(own)) = schema.downcast_ref() {
        Arc::new(ClusterSchema(confine(own)))
    } else if let Some(InformationSchema(own)) = schema.downcast_ref() {
        Arc::new(InformationSchema(confine(own)))
    } else {
        schema
    }
}

/// The ordinary tables of a tenant by their ids, with their rows as they are stored. UPDATE, DELETE and SKIP LOCKED read these.
#[derive(Debug)]
pub(crate) struct StoredSchema(pub(super) SessionCatalogs);

impl StoredSchema {
    fn find(&self, name: &str) -> Option<(Arc<TableSchema>, Selection)> {
        let (catalog, (id, selection)) = (self.0.system.catalog(), Selection::parse(name)?);
        let table = catalog.table_by_id(id)?;
        let is_own = catalog.database_by_id(table.database)?.tenant == self.0.identity.tenant;
        is_own.then(|| (Arc::clone(table), selection))
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let Some((table, selection)) = self.find(name) else { return Ok(None) };
            writer::partitions::refuse_partition(&table, "SKIP LOCKED")?;
            Ok(ordinary_rows(&self.0, &table)?
                .map(|rows| Arc::new(rows.selected(selection)) as Arc<dyn TableProvider>))
        })
    }
}

impl SchemaProvider for StoredSchema {
    fn table_names(&self) -> Vec<String> {
        Vec::new()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        self.find(name).is_some()
    }
}

/// Checks the right to read a series table, and returns its history.
fn downsampled_rows(
    catalogs: &SessionCatalogs,
    table: &TableSchema,
) -> Result<Arc<dyn TableProvider>> {
    let (catalog, who) = (catalogs.system.catalog(), catalogs.identity);
    check(&catalog, who, Need::Read(Object::table(table.database, table.id)))?;
    let gets_hidden_rows = catalogs.system.settings.is_dumping()
        && crate::uses::relations_with_needed_rows(&catalog, table.database).contains(&table.id);
    let dump_start = catalogs.system.transaction.lock().dump_start.clone();
    Ok(downsampled::provider(catalogs.database.cluster(), table.id, !gets_hidden_rows, dump_start)?)
}

/// Checks the right to read a relation. Returns its rows if it is an ordinary table.
fn ordinary_rows(
    catalogs: &SessionCatalogs,
    relation: &Arc<TableSchema>,
) -> Result<Option<OrdinaryRows>> {
    let (catalog, who) = (catalogs.system.catalog(), catalogs.identity);
    match relation.sequence() {
        Some(_) => check_sequence(&catalog, who, relation, meta::Privileges::SELECT)?,
        None => check(&catalog, who, Need::Read(Object::table(relation.database, relation.id)))?,
    }
    crate::uses::check_sources(&catalog, who, relation)?;
    Ok(relation.ordinary().map(|table| {
        let schema = in_zone(&values::column_types::schema(table), &catalogs.zone);
        let cluster = Arc::clone(catalogs.database.cluster());
        OrdinaryRows::new(Arc::clone(relation), schema, cluster, catalogs.bound.clone())
            .or_temporary(&catalogs.temporary_rows)
    }))
}

/// Returns a schema whose times are given in a zone.
pub fn in_zone(schema: &SchemaRef, zone: &Zone) -> SchemaRef {
    if zone.arrow() == TIME_ZONE {
        return Arc::clone(schema);
    }
    let fields = schema.fields().iter().map(|field| match field.data_type() {
        DataType::Timestamp(unit, Some(_)) => {
            let zoned = DataType::Timestamp(*unit, Some(zone.arrow().into()));
            Arc::new(field.as_ref().clone().with_data_type(zoned))
        }
        _ => Arc::clone(field),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}
