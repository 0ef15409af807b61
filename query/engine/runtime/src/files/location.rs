//! Where the files of a tenant are, and errors of stores as PostgreSQL reports them.

use std::sync::Arc;

use blob_store::{Cause, Location, NamedStore};
use model::sqlstate;
use sql::statement::FileOptions;
use values::error::{Error, Result};

use super::without_backups::WithoutBackups;
use crate::access::Identity;
use crate::database::QueryRuntime;
use crate::database::tenant_folders::folder_of;

/// Holds the backups of the whole cluster that name a folder. No tenant's folder has such a name.
// FORMAT: docs/formats/backup.md, v1
const CLUSTER_FOLDER: &str = "_cluster";

/// Returns the error of a statement that a store refused.
pub fn files_error(error: impl Into<blob_store::Error>) -> Error {
    let blob_store::Error { cause, message, hint } = error.into();
    let sqlstate = match cause {
        Cause::Invalid => "22023",
        Cause::Unsupported => "0A000",
        Cause::NotFound => "58P01",
        Cause::Denied => "42501",
        Cause::TooLarge => "54000",
        Cause::Store => "58030",
        Cause::Internal => "XX000",
    };
    let is_read_only = message.contains("Read-only file system");
    let error = Error::new(sqlstate, message);
    match hint {
        None if is_read_only => error.hint(
            "the systemd service writes only below /var/lib/cnosdb: run systemctl edit cnosdb, \
             and add ReadWritePaths=FOLDER under [Service]",
        ),
        Some(hint) => error.hint(hint),
        None => error,
    }
}

/// Returns the place that a URL means to somebody. The contents of backups cannot be read there.
pub async fn locate(
    database: &QueryRuntime,
    who: Identity,
    url: &str,
    connection: &FileOptions,
) -> Result<Location> {
    let location = locate_backups(database, who, url, connection).await?;
    Ok(Location { store: Arc::new(WithoutBackups(location.store)), ..location })
}

/// Returns where the backups of the whole cluster go instead of a place in a tenant's folder.
/// Returns `None` for a place in a cloud.
pub async fn locate_cluster_backups(
    database: &QueryRuntime,
    instead_of: &Location,
) -> Result<Option<Location>> {
    if instead_of.folder.is_none() {
        return Ok(None);
    }
    let path = instead_of.path.as_ref();
    let located = blob_store::locate(database.files(), CLUSTER_FOLDER, path, &[]).await;
    located.map(Some).map_err(files_error)
}

/// Returns the place that a URL means to somebody in a statement of backups.
pub async fn locate_backups(
    database: &QueryRuntime,
    who: Identity,
    url: &str,
    connection: &FileOptions,
) -> Result<Location> {
    let folder = database.catalog().tenant_by_id(who.tenant).map(|tenant| folder_of(tenant));
    let dropped = || Error::new("3D000", "the tenant of this session was dropped");
    let folder = folder.ok_or_else(dropped)?;
    let located = blob_store::locate(database.files(), &folder, url, connection).await;
    located.map_err(files_error)
}

/// Returns a store of the settings.
pub fn named_store<'a>(database: &'a QueryRuntime, store: &str) -> Result<&'a NamedStore> {
    database.files().stores.get(store).ok_or_else(|| {
        let node = database.cluster().node();
        Error::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("store \"{store}\" does not exist on node {node}"),
        )
        .hint("name it in the settings of each node, as [stores.NAME]")
    })
}

/// Returns one for objects that its `key_file` would not protect.
pub fn unencrypted_store<'a>(database: &'a QueryRuntime, store: &str) -> Result<&'a NamedStore> {
    let named = named_store(database, store)?;
    if named.key_file.is_some() {
        let message = format!(
            "store \"{store}\" has a key_file, but only backups and cold rows are encrypted"
        );
        return Err(
            Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint("use another store")
        );
    }
    Ok(named)
}
