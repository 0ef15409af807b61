//! Makes a file a base: a row in the catalog first, then its chunks and its stub, each read back.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use cluster::Result;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Base, BaseContents, BaseState, ColdCommand, Command, MetaClient};
use model::{BaseId, NodeId, ReplicaSetId, VnodeId};
use ring::digest::{SHA256, digest};
use tskv::TableIds;
use tskv::cold::{BLOCK_BYTES, BaseFile, BaseMap, CHUNK_BYTES};

use crate::cache::ScratchFile;
use crate::replica::Request;
use crate::store::{
    StoreError, check_marker, check_sealing, chunk_name, marker_directory, stub_name,
};
use crate::{ColdTier, blocking, unavailable};

const CHUNKS_AT_ONCE: usize = 2;

/// A base whose objects are written. It is given up when this is dropped, unless it is finished.
#[derive(Debug)]
pub struct SentBase {
    pub(crate) id: BaseId,
    pub(crate) contents: BaseContents,
    meta: MetaClient,
    begun_ns: i64,
    stub: Option<Arc<ScratchFile>>,
}

/// The checksums of a chunk and of its blocks.
#[derive(Clone, Debug)]
pub(crate) struct ChunkSums {
    pub(crate) sha256: [u8; 32],
    blocks: Vec<u32>,
}

impl ChunkSums {
    pub(crate) fn of(chunk: &[u8]) -> Self {
        let mut sha256 = [0; 32];
        sha256.copy_from_slice(digest(&SHA256, chunk).as_ref());
        Self { sha256, blocks: chunk.chunks(BLOCK_BYTES as usize).map(crc32fast::hash).collect() }
    }
}

impl SentBase {
    /// Returns the command that makes it the base of a vnode's replica set.
    pub fn finish(&self, vnode: VnodeId) -> Command {
        Command::Cold(ColdCommand::Finish {
            base: self.id,
            vnode,
            contents: self.contents,
            now: self.begun_ns,
        })
    }

    /// Returns the pieces of its stub with their offsets, once.
    pub fn take_stub(&mut self) -> stream::BoxStream<'static, Result<(u64, Bytes)>> {
        let Some(stub) = self.stub.take() else { return stream::empty().boxed() };
        let read = move |(_, range): (u64, Range<u64>)| {
            let stub = Arc::clone(&stub);
            blocking(move || Ok((range.start, stub.read(range)?.into())))
        };
        stream::iter(chunks(self.contents.stub_bytes)).then(read).boxed()
    }
}

impl Drop for SentBase {
    fn drop(&mut self) {
        if !is_sending(&self.meta, self.id) {
            return;
        }
        let (meta, base) = (self.meta.clone(), self.id);
        let retire =
            ColdCommand::Advance { base, step: 0, to: BaseState::Retired, now: self.begun_ns };
        tokio::spawn(async move {
            if let Err(error) = meta.submit(&Command::Cold(retire)).await {
                tracing::debug!(%base, %error, "an unfinished base will be retired later");
            }
        });
    }
}

impl ColdTier {
    /// Returns an empty file for [`Self::send_restored`].
    pub async fn scratch_file(&self) -> Result<Arc<ScratchFile>> {
        self.bases.cache.scratch_file().await
    }

    /// Sends a TSM file of a backup, under other ids of tables if they are given. Returns `None` if
    /// no table is left.
    pub fn send_restored<'a>(
        &'a self,
        store: &'a str,
        file: Arc<ScratchFile>,
        ids: Option<TableIds>,
    ) -> BoxFuture<'a, Result<Option<SentBase>>> {
        Box::pin(async move {
            match blocking(move || BaseFile::restored(&*file.disk, &file.path, ids.as_ref()))
                .await?
            {
                Some(file) => send(self, store, None, file).await.map(Some),
                None => Ok(None),
            }
        })
    }
}

pub(crate) async fn send(
    tier: &ColdTier,
    store: &str,
    set: Option<ReplicaSetId>,
    file: BaseFile,
) -> Result<SentBase> {
    let (base, sent) = begin(tier, store, set).await?;
    let file = Arc::new(file);
    let sending = stream::iter(chunks(file.bytes()))
        .map(|(number, range)| send_chunk(tier, &base, Arc::clone(&file), number, range));
    let sums = sending.buffered(CHUNKS_AT_ONCE).try_collect().await?;
    send_stub(tier, base, sent, file, sums).await
}

/// Adds the row of a new base to the catalog.
pub(crate) async fn begin(
    tier: &ColdTier,
    store: &str,
    set: Option<ReplicaSetId>,
) -> Result<(Arc<Base>, SentBase)> {
    let prefix = new_prefix(tier, &set.map_or("restored".to_owned(), |set| set.to_string()));
    let now = tier.cluster.old_by_ns();
    tier.submit(ColdCommand::Begin { set, store: store.to_owned(), prefix: prefix.clone(), now })
        .await?;
    let base = tier.meta.catalog().bases().find(|base| base.prefix == prefix).cloned();
    let base = base.ok_or_else(|| unavailable("the new cold base was given up"))?;
    let contents = BaseContents { bytes: 0, stub_bytes: 0, indexes: None };
    let sent =
        SentBase { id: base.id, contents, meta: tier.meta.clone(), begun_ns: now, stub: None };
    Ok((base, sent))
}

/// Completes a base whose chunks are in the store.
pub(crate) async fn send_stub(
    tier: &ColdTier,
    base: Arc<Base>,
    mut sent: SentBase,
    file: Arc<BaseFile>,
    sums: Vec<ChunkSums>,
) -> Result<SentBase> {
    sent.contents.bytes = file.bytes();
    let map = BaseMap {
        id: base.id,
        store: base.store.clone(),
        prefix: base.prefix.clone(),
        bytes: file.bytes(),
        chunks: sums.iter().map(|chunk| chunk.sha256).collect(),
        blocks: sums.into_iter().flat_map(|chunk| chunk.blocks).collect(),
    };
    let stub = tier.scratch_file().await?;
    let to = Arc::clone(&stub);
    sent.contents.stub_bytes = blocking(move || file.write_stub(&map, &*to.open()?)).await?;
    sent.stub = Some(Arc::clone(&stub));
    let mut pieces = sent.take_stub();
    while let Some((offset, bytes)) = pieces.try_next().await? {
        put_checked(tier, &base, &stub_name(&base.prefix, offset / CHUNK_BYTES), bytes).await?;
    }
    check_marker(&*tier.bases.cache.stores, &base.store, &base.prefix).await?;
    sent.stub = Some(stub);
    Ok(sent)
}

/// Writes the marker of a store, unless the store should have it already because it holds bases.
pub(crate) async fn mark(tier: &ColdTier, store: &str) -> Result<()> {
    let (stores, directory) = (&tier.bases.cache.stores, marker_directory(&new_prefix(tier, "")));
    let is_new = tier.meta.catalog().bases().all(|base| base.store != store);
    if is_new && stores.list(store, &directory).await?.is_empty() {
        stores.put(store, &format!("{directory}/marker"), Bytes::from_static(b"1\n")).await?;
    }
    Ok(())
}

/// Writes a small object, has some nodes find it, and removes it.
pub(crate) async fn probe(tier: &ColdTier, store: &str, readers: Vec<NodeId>) -> Result<()> {
    let (stores, prefix) = (&tier.bases.cache.stores, new_prefix(tier, "probe"));
    check_marker(&**stores, store, &prefix).await?;
    let catalog = tier.meta.catalog();
    let stored =
        catalog.bases().find(|base| base.store == store && base.state == BaseState::Current);
    if let Some(base) = stored {
        check_sealing(&**stores, store, &base.prefix).await?;
    }
    let name = format!("{prefix}/probe");
    stores.put(store, &name, Bytes::from_static(b"probe")).await?;
    let found = async {
        for node in readers {
            if !tier
                .ask::<bool>(
                    node,
                    Request::Finds { store: store.to_owned(), prefix: prefix.clone() },
                )
                .await?
            {
                let reason = format!(
                    "node {node} does not see what node {} writes there",
                    tier.cluster.node()
                );
                return Err(StoreError::unavailable(store, reason).into());
            }
        }
        Ok(())
    };
    let found = found.await;
    stores.remove(store, &name).await?;
    found
}

/// Returns the number and the range of each chunk of a file.
pub(crate) fn chunks(bytes: u64) -> impl Iterator<Item = (u64, Range<u64>)> {
    (0..bytes.div_ceil(CHUNK_BYTES))
        .map(move |at| (at, at * CHUNK_BYTES..bytes.min((at + 1) * CHUNK_BYTES)))
}

/// The random part keeps a copy of a cluster, or an older catalog, from using a name again.
fn new_prefix(tier: &ColdTier, label: &str) -> String {
    format!("cold/{:016x}/{label}-{:016x}", tier.meta.catalog().cluster(), rand::random::<u64>())
}

async fn send_chunk(
    tier: &ColdTier,
    base: &Base,
    file: Arc<BaseFile>,
    number: u64,
    range: Range<u64>,
) -> Result<ChunkSums> {
    let (sums, bytes) = blocking(move || {
        let bytes = file.read(range.start, (range.end - range.start) as usize)?;
        Ok((ChunkSums::of(&bytes), bytes))
    })
    .await?;
    put_checked(tier, base, &chunk_name(&base.prefix, number, &sums.sha256), bytes.into()).await?;
    Ok(sums)
}

pub(crate) async fn put_checked(
    tier: &ColdTier,
    base: &Base,
    name: &str,
    bytes: Bytes,
) -> Result<()> {
    if !is_sending(&tier.meta, base.id) {
        return Err(unavailable(format!("cold base {} was given up meanwhile", base.id)));
    }
    let stores = &tier.bases.cache.stores;
    stores.put(&base.store, name, bytes.clone()).await?;
    if stores.get(&base.store, name, 0..bytes.len() as u64).await? != bytes {
        return Err(StoreError::damaged(
            &base.store,
            format_args!("{name} is not what was written"),
        )
        .into());
    }
    Ok(())
}

fn is_sending(meta: &MetaClient, base: BaseId) -> bool {
    meta.catalog().base(base).is_some_and(|base| base.state == BaseState::Sending)
}
