//! The store of a tenant's files, without the contents of backups and archived logs.
//!
//! These may hold other tenants and password verifiers: 0.5.0 wrote `BACKUP ALL` into a tenant's
//! folder, an operator may copy one there to restore it, and a named store may lie there.
//! Invariant: only the statements of backups read or replace such an object.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::ready;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

#[derive(Debug)]
pub(super) struct WithoutBackups(pub(super) Arc<dyn ObjectStore>);

/// Returns whether a path is that of a chunk, of a draft, or of an object of a log.
// FORMAT: docs/formats/backup.md, v1
// FORMAT: docs/formats/log.md, v1
fn is_of_backup(path: &Path) -> bool {
    let is_hex = |name: &str, digits: usize| {
        name.len() == digits && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    // Some file systems ignore the case of names.
    let path = path.as_ref().to_ascii_lowercase();
    let mut parts = path.rsplit('/');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), Some("chunks"), _) => is_hex(name, 64),
        (Some(name), Some("incoming"), _) => is_hex(name.trim_end_matches(".log"), 32),
        (_, Some(history), Some("log")) => is_hex(history, 16),
        _ => false,
    }
}

fn check(path: &Path) -> Result<()> {
    if !is_of_backup(path) {
        return Ok(());
    }
    let source = "it belongs to a backup, which only RESTORE reads".into();
    Err(Error::PermissionDenied { path: path.to_string(), source })
}

impl std::fmt::Display for WithoutBackups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.0, f)
    }
}

#[async_trait]
impl ObjectStore for WithoutBackups {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        check(path)?;
        self.0.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        check(path)?;
        self.0.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        check(path)?;
        self.0.get_opts(path, options).await
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        check(path)?;
        self.0.get_ranges(path, ranges).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.0.delete_stream(paths.and_then(|path| ready(check(&path).map(|()| path))).boxed())
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.0.list(prefix).try_filter(|object| ready(!is_of_backup(&object.location))).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut listed = self.0.list_with_delimiter(prefix).await?;
        listed.objects.retain(|object| !is_of_backup(&object.location));
        Ok(listed)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        check(from).and(check(to))?;
        self.0.copy_opts(from, to, options).await
    }
}
