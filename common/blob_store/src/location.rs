//! Where objects are: a URL, checked against what the node's configuration names, and the store behind it.

use std::collections::BTreeMap;
use std::path::{Component, Path as FilePath, PathBuf};
use std::sync::Arc;

use futures::TryStreamExt;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};

use crate::connection::{Connection, Source};
use crate::error::{Cause, Error, Result};
use crate::keys::{key_of, with_placeholders};
use crate::{clouds, s3};

/// The most files that are read by one statement.
const FILES_MAX: usize = 10_000;
/// The shortest key for backups. Keys are not stretched, so they must be random.
const KEY_BYTES_MIN: usize = 32;

/// What of the outside the node lets its users use.
#[derive(Clone, Debug, Default)]
pub struct FilesConfig {
    /// The folder of files; each tenant has one of its name in it.
    pub folder: PathBuf,
    /// How URLs of objects may begin, such as `s3://bucket/reports/`.
    pub urls: Vec<String>,
    /// Hosts other than the clouds' own that may be called, such as `http://127.0.0.1:9000`.
    pub endpoints: Vec<String>,
    /// The stores of backups, by name.
    pub stores: BTreeMap<String, NamedStore>,
}

/// Returns the options of CONNECTION as they are now, or why they cannot be read. It may block.
pub type ConnectionReader =
    Arc<dyn Fn() -> std::result::Result<Vec<(String, String)>, String> + Send + Sync>;

/// A store that the node's settings name, with the keys that reach it.
#[derive(Clone)]
pub struct NamedStore {
    /// Its URL, or the absolute path of a folder.
    pub url: String,
    /// Called for each statement, because temporary keys are replaced while the node runs.
    pub connection: ConnectionReader,
    /// The file of the keys that encrypt its backups, one a line.
    pub key_file: Option<PathBuf>,
}

impl std::fmt::Debug for NamedStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NamedStore").field("url", &self.url).finish_non_exhaustive()
    }
}

impl NamedStore {
    /// Reads the key file, which may block. The result is empty only if there is no such setting.
    ///
    /// # Errors
    /// Why the file cannot be used. No error quotes a key.
    pub fn encryption_keys(&self) -> std::result::Result<Vec<String>, String> {
        let Some(file) = &self.key_file else { return Ok(Vec::new()) };
        let at = |why: &dyn std::fmt::Display| format!("key_file {}: {why}", file.display());
        let text = std::fs::read_to_string(file).map_err(|error| at(&error))?;
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let keys: Vec<String> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
        let problem = if keys.is_empty() {
            "it holds no key".to_owned()
        } else if keys.iter().any(|key| key.len() < KEY_BYTES_MIN) {
            format!("a line is shorter than {KEY_BYTES_MIN} bytes")
        } else {
            return Ok(keys);
        };
        Err(at(&format_args!("{problem}; make a key with \"openssl rand -base64 32\"")))
    }

    /// Returns its place. The settings name it, so no other setting has to allow it.
    ///
    /// # Errors
    /// A URL or options that make no sense; a folder that cannot be created.
    pub async fn locate(&self) -> Result<Location> {
        let (scheme, rest) = self.url.split_once("://").unwrap_or(("file", &self.url));
        if scheme == "file" {
            let root = PathBuf::from(rest);
            return blocking(move || local(&root, ("", ""))).await;
        }
        let read = Arc::clone(&self.connection);
        let options = blocking(move || read().map_err(|why| Error::new(Cause::Store, why))).await?;
        in_cloud(&self.url, &Connection { options: &options, source: Source::Settings }, None)
    }
}

/// A place in a store.
#[derive(Clone, Debug)]
pub struct Location {
    /// What holds it.
    pub store: Arc<dyn ObjectStore>,
    /// Where in the store.
    pub path: Path,
    /// The folder that paths are below, where the store is this machine's disk.
    pub folder: Option<PathBuf>,
}

/// Returns the place that a URL means to who has `own_folder` among the files of this machine. `connection` has the
/// options by which a cloud is reached.
///
/// # Errors
/// What the configuration does not name, and options that make no sense.
pub async fn locate(
    config: &FilesConfig,
    own_folder: &str,
    url: &str,
    connection: &[(String, String)],
) -> Result<Location> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("file", url));
    if scheme == "file" {
        let root = config.folder.join(own_folder);
        let (url, rest) = (url.to_owned(), rest.to_owned());
        return blocking(move || local(&root, (&url, &rest))).await;
    }
    let source = Source::Statement { endpoints: &config.endpoints };
    in_cloud(url, &Connection { options: connection, source }, Some(&config.urls))
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::new(Cause::Internal, format!("internal error: {error}")))?
}

/// Returns a place in a cloud, which must be below one of the `allowed` URLs if these are given.
fn in_cloud(
    url: &str,
    connection: &Connection<'_>,
    allowed: Option<&[String]>,
) -> Result<Location> {
    let invalid = || Error::invalid(format!("\"{url}\" is no location of files"));
    let (scheme, rest) = url.split_once("://").ok_or_else(invalid)?;
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if bucket.is_empty() || !bucket.bytes().all(is_plain) {
        return Err(invalid());
    }
    // Of a path as it is taken, not as it is written: `a/../b` is none.
    let path = Path::parse(with_placeholders(path.trim_end_matches('/'))).map_err(|_| invalid())?;
    let account = match scheme {
        // Containers are an account's, and names of accounts are known to all.
        "az" | "azblob" => format!("{}/", connection.account()?),
        _ => String::new(),
    };
    let named = format!("{scheme}://{account}{bucket}/{path}");
    if allowed.is_some_and(|urls| !urls.iter().any(|allowed| is_below(&named, allowed))) {
        let shown = format!("{scheme}://{account}{bucket}/{}", key_of(&path));
        return Err(Error::outside(&shown, "files.urls"));
    }
    let store = match scheme {
        "s3" => s3::s3(bucket, connection)?,
        "gs" | "gcs" => clouds::gcs(bucket, connection)?,
        "az" | "azblob" => clouds::azure(bucket, connection)?,
        _ => {
            let error = Error::unsupported(format!("files by {scheme}://"));
            return Err(error.hint("file://, s3://, gcs://, azblob://"));
        }
    };
    Ok(Location { store: Arc::new(store), path, folder: None })
}

impl Location {
    /// Returns the objects there are: one of this name, else those below it.
    ///
    /// # Errors
    /// What the store says, and too many objects.
    pub async fn objects(&self) -> Result<Vec<ObjectMeta>> {
        if self.path.parts().next().is_some() {
            match self.store.head(&self.path).await {
                Ok(one) => return Ok(vec![one]),
                Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let mut found = Vec::new();
        let mut listed = self.store.list(Some(&self.path));
        while let Some(object) = listed.try_next().await? {
            if is_hidden(&self.path, &object.location) {
                continue;
            }
            if found.len() == FILES_MAX {
                return Err(Error::new(
                    Cause::TooLarge,
                    format!("there are more than {FILES_MAX} files"),
                ));
            }
            found.push(object);
        }
        found.sort_by(|a, b| a.location.cmp(&b.location));
        Ok(found)
    }
}

/// Returns whether a file below a place is what others keep for themselves, as `_SUCCESS` and `.crc` files.
pub(crate) fn is_hidden(place: &Path, file: &Path) -> bool {
    let below = file.parts().skip(place.parts().count());
    below.into_iter().any(|part| part.as_ref().starts_with(['_', '.']))
}

/// Returns whether a URL is one that is allowed, or below it.
fn is_below(url: &str, allowed: &str) -> bool {
    let allowed = allowed.trim_end_matches('/');
    url.strip_prefix(allowed).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns a place below a folder, which is made where it is not there.
fn local(root: &FilePath, (url, path): (&str, &str)) -> Result<Location> {
    let outside = || Error::outside(url, "files.folder");
    let at =
        |error: std::io::Error| Error::new(Cause::Store, format!("{}: {error}", root.display()));
    std::fs::create_dir_all(root).map_err(at)?;
    let root = root.canonicalize().map_err(at)?;
    let path = FilePath::new(path);
    let below =
        if path.is_absolute() { path.strip_prefix(&root).map_err(|_| outside())? } else { path };
    let mut parts = Vec::new();
    for part in below.components() {
        match part {
            Component::Normal(part) => parts.push(part.to_str().ok_or_else(outside)?),
            Component::CurDir => {}
            _ => return Err(outside()),
        }
    }
    let store = LocalFileSystem::new_with_prefix(&root)?;
    let path = Path::parse(parts.join("/")).map_err(|_| outside())?;
    Ok(Location { store: Arc::new(store), path, folder: Some(root) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_below_its_tenants_folder_or_refused() {
        let folder = std::env::temp_dir().join(format!("cnosdb-files-{}", std::process::id()));
        let place = |path: &str| local(&folder.join("t"), (path, path)).map(|found| found.path);
        assert_eq!(place("a/b.csv").unwrap().as_ref(), "a/b.csv");
        let absolute = format!("{}/t/x", folder.canonicalize().unwrap().display());
        assert_eq!(place(&absolute).unwrap().as_ref(), "x");
        for outside in ["../u/x", "a/../../x", "/etc/passwd"] {
            assert_eq!(place(outside).unwrap_err().cause, Cause::Denied, "{outside}");
        }
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_url_is_allowed_by_whole_parts() {
        assert!(is_below("s3://bucket/a/b", "s3://bucket/a/"));
        assert!(is_below("s3://bucket/a", "s3://bucket"));
        assert!(!is_below("s3://bucket2/a", "s3://bucket"));
        assert!(!is_below("s3://bucket/ab", "s3://bucket/a"));
    }
}
