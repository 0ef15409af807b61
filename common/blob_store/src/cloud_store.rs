//! A store of a cloud, whose listings have no folder markers.
//!
//! Consoles store a folder as an empty object whose name ends in a slash. object_store drops that
//! slash, and lists a file that does not exist.

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use crate::keys::{ends_with_placeholder, without_placeholders};
use crate::s3::Bucket;

/// A store of object_store, with what it lacks.
#[derive(Debug)]
pub(crate) struct CloudStore {
    store: Arc<dyn ObjectStore>,
    s3: Option<Arc<Bucket>>,
}

impl CloudStore {
    pub(crate) fn new(store: impl ObjectStore, s3: Option<Bucket>) -> Self {
        Self { store: Arc::new(store), s3: s3.map(Arc::new) }
    }
}

impl std::fmt::Display for CloudStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.store, f)
    }
}

/// Returns whether an empty object of a listing is a folder. `next` is the object after it.
async fn is_marker(store: &dyn ObjectStore, empty: &Path, next: Option<&Path>) -> Result<bool> {
    // Hadoop writes its markers with this ending.
    if empty.as_ref().ends_with("_$folder$")
        || ends_with_placeholder(empty)
        || next.is_some_and(|next| next.prefix_matches(empty))
    {
        return Ok(true);
    }
    match store.head(&without_placeholders(empty)?).await {
        Ok(_) => Ok(false),
        Err(Error::NotFound { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

#[async_trait]
impl ObjectStore for CloudStore {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        let path = &without_placeholders(path)?;
        match &self.s3 {
            Some(bucket) => bucket.put(&*self.store, path, payload, options).await,
            None => self.store.put_opts(path, payload, options).await,
        }
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(&without_placeholders(path)?, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let mut result = self.store.get_opts(&without_placeholders(path)?, options).await?;
        result.meta.location = path.clone();
        Ok(result)
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let paths = paths.map(|path| without_placeholders(&path?)).boxed();
        let Some(bucket) = self.s3.clone() else { return self.store.delete_stream(paths) };
        let delete = move |path: Path| {
            let bucket = Arc::clone(&bucket);
            async move { bucket.delete(&path).await.map(|()| path) }
        };
        paths.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        // Users may be allowed to read what is below a prefix, but not to ask for the prefix itself.
        let own = prefix.cloned().unwrap_or_default();
        let below = move |object: &ObjectMeta| futures::future::ready(object.location != own);
        let prefix = match prefix.map(without_placeholders).transpose() {
            Ok(prefix) => prefix,
            Err(error) => return futures::stream::iter([Err(error)]).boxed(),
        };
        let listed = Box::pin(self.store.list(prefix.as_ref()).try_filter(below).peekable());
        let start = (listed, Arc::clone(&self.store));
        let files = futures::stream::try_unfold(start, |(mut listed, store)| async move {
            while let Some(object) = listed.try_next().await? {
                if object.size == 0 {
                    let next = listed.as_mut().peek().await;
                    let next = next.and_then(|next| Some(next.as_ref().ok()?.location.clone()));
                    if is_marker(&*store, &object.location, next.as_ref()).await? {
                        continue;
                    }
                }
                return Ok(Some((object, (listed, store))));
            }
            Ok(None)
        });
        files.boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        // The markers of the folders below are among the common prefixes.
        let requested = prefix.map(without_placeholders).transpose()?;
        let mut listed = self.store.list_with_delimiter(requested.as_ref()).await?;
        listed.objects.retain(|object| Some(&object.location) != prefix);
        Ok(listed)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let (from, to) = (without_placeholders(from)?, without_placeholders(to)?);
        self.store.copy_opts(&from, &to, options).await
    }
}
