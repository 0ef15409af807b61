//! Lists the Iceberg copies in a named store, as far as a session may read their source tables.

use lake::Version;
use model::{DatabaseId, TableId, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use values::error::{Error, Result};

use super::{is_copy_of, lake_error, tenant_directory};

/// Returns the databases that have copies.
pub async fn databases(session: &Session, store: &str) -> Result<Vec<String>> {
    session.check(Need::See)?;
    let catalog = session.catalog();
    let names = catalog.databases(session.identity().tenant).map(|one| one.name.clone()).collect();
    tenant_directory(session, store).await?.existing(names).await.map_err(lake_error)
}

/// Returns the tables of a database that have a copy.
pub async fn tables(session: &Session, store: &str, database: &str) -> Result<Vec<String>> {
    session.check(Need::See)?;
    let (database, catalog) = (session.user_database(database)?, session.catalog());
    let may_read = |id| session.check(Need::Read(Object::table(database.id, id))).is_ok();
    let names = copyable(&catalog, database.id)
        .filter(|(id, _)| may_read(*id))
        .map(|(_, name)| name.clone())
        .collect();
    let directory = tenant_directory(session, store).await?.child(&database.name);
    directory.existing(names).await.map_err(lake_error)
}

/// Returns the newest version of a table's copy.
pub async fn table(session: &Session, store: &str, database: &str, name: &str) -> Result<Version> {
    session.check(Need::See)?;
    let (database, catalog) = (session.user_database(database)?, session.catalog());
    let missing = || {
        let message =
            format!("store \"{store}\" has no copy of table \"{}.{name}\"", database.name);
        Error::new(sqlstate::UNDEFINED_TABLE, message)
    };
    let (id, _) =
        copyable(&catalog, database.id).find(|(_, own)| *own == name).ok_or_else(missing)?;
    session.check(Need::Read(Object::table(database.id, id)))?;
    let directory = tenant_directory(session, store).await?.child(&database.name).child(name);
    let version = directory.newest().await.map_err(lake_error)?;
    let version = version.ok_or_else(missing)?;
    let is_own = is_copy_of(session, &database, version.origin().ok_or_else(missing)?).await?;
    is_own.then_some(version).ok_or_else(missing)
}

/// Returns the ids and names of the tables and continuous views of a database.
fn copyable(
    catalog: &meta::Catalog,
    database: DatabaseId,
) -> impl Iterator<Item = (TableId, &String)> {
    let views = catalog.views(database).filter(|view| view.materialized.is_some());
    let tables = catalog.relations(database).map(|table| (table.id, &table.name));
    tables.chain(views.map(|view| (view.id, &view.name)))
}
