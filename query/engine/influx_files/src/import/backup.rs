//! Reads a folder that `influxd backup -portable` wrote.
//!
//! A shard's files are read at random places, so one shard at a time is unpacked into a spill file.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufWriter, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use blob_store::Location;
use bytes::{Buf, Bytes};
use datafusion::datasource::file_format::file_compression_type::FileCompressionType;
use datafusion::execution::DiskManager;
use futures::TryStreamExt;
use intake::influx::{
    Database, File, Manifest, Remarks, Shard, read_backup_meta, shards, unpack_shard,
};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};
use runtime::database::running::CopyProgress;
use runtime::files::location::files_error;
use runtime::files::text::{FileBytes, in_file};
use session::Session;
use tokio::runtime::Handle;
use values::error::{Error, Result};

use super::folder::{plan, read_rows};
use super::{Outbox, Reader, Request};

/// The largest manifest or meta file.
const DESCRIPTION_BYTES_MAX: u64 = 64 << 20;
const WRITE_BYTES: usize = 256 << 10;

/// The backups in one folder. As in `influxd restore`, the newest archive of each shard counts.
pub(super) struct Backup {
    location: Location,
    databases: Vec<Database>,
    /// By the id of the shard, each with its archive.
    shards: BTreeMap<u64, (Shard, Path)>,
    /// How many archives have a newer one.
    outdated: usize,
}

impl Backup {
    /// Reads manifests, whose names begin with their time.
    pub(super) async fn open(location: Location, mut manifests: Vec<Path>) -> Result<Self> {
        manifests.sort();
        let folder =
            |path: &Path| path.as_ref().rsplit_once('/').map(|(folder, _)| folder.to_owned());
        if manifests.windows(2).any(|pair| folder(&pair[0]) != folder(&pair[1])) {
            let error = Error::new("22023", "the location has backups in several folders");
            return Err(error.hint("name the folder of one"));
        }
        let (mut shards, mut outdated, mut meta) = (BTreeMap::new(), 0, None);
        for path in &manifests {
            let bytes = read_whole(&location, path).await?;
            let manifest = Manifest::read(&bytes).map_err(|error| in_file(error.into(), path))?;
            for (shard, name) in manifest.archives {
                outdated +=
                    usize::from(shards.insert(shard.id, (shard, beside(path, &name))).is_some());
            }
            meta = Some(beside(path, &manifest.meta));
        }
        let meta = meta.ok_or_else(|| Error::internal("a backup has a manifest"))?;
        let mut databases = read_backup_meta(meta.as_ref(), &read_whole(&location, &meta).await?)?;
        // The meta file also describes the databases that were not backed up.
        if !shards.is_empty() {
            databases.retain(|one| shards.values().any(|(shard, _)| shard.database == one.name));
        }
        Ok(Self { location, databases, shards, outdated })
    }

    pub(super) async fn reader(
        self,
        session: &Session,
        request: &Request,
    ) -> Result<(Reader, Arc<CopyProgress>)> {
        let names = self.databases.iter().map(|database| database.name.as_str());
        let wanted = request.choose(names)?;
        // A missing archive is found before anything is created.
        let mut archives = HashMap::new();
        for (shard, path) in self.shards.values().filter(|(shard, _)| shard.database == wanted) {
            archives.insert(shard.id, find(&self.location, path).await?);
        }
        let progress = session
            .begin_copy(("COPY FROM", "FILE"), archives.values().map(|file| file.size).sum());
        let unpacker = Unpacker {
            location: self.location.clone(),
            disk: Arc::clone(&session.runtime().disk_manager),
            runtime: Handle::current(),
            progress: Arc::clone(&progress),
        };
        let request = Request { database: Some(wanted), ..request.clone() };
        let read = move |outbox: &Outbox| {
            if self.outdated > 0 {
                outbox.warn(format!(
                    "{} archives are ignored, because a newer backup in the folder has their shards; \
                     load backups of parts of shards from a folder each",
                    self.outdated
                ))?;
            }
            let shards = self.shards.into_values().map(|(shard, _)| shard).collect();
            let mut remarks = Remarks::default();
            for shard in plan(&request, shards, Some(&self.databases), outbox)? {
                let archive = &archives[&shard.id];
                let read = unpacker.read(archive, &shard.policy, remarks, outbox);
                remarks = read.map_err(|error| in_file(error, &archive.location))?;
            }
            Ok(outbox.tell(&remarks)?)
        };
        Ok((Box::new(read), progress))
    }
}

/// Returns the path of a file that a manifest names. A slash in the name leads to no other folder.
fn beside(manifest: &Path, name: &str) -> Path {
    let folders = manifest.parts().count().saturating_sub(1);
    manifest.parts().take(folders).chain([name.into()]).collect()
}

async fn find(location: &Location, path: &Path) -> Result<ObjectMeta> {
    location.store.head(path).await.map_err(|error| {
        in_file(files_error(error), path).hint("copy all files of the backup into one folder")
    })
}

async fn read_whole(location: &Location, path: &Path) -> Result<Bytes> {
    let size = find(location, path).await?.size;
    if size > DESCRIPTION_BYTES_MAX {
        return Err(in_file(Error::new("54000", "it has more than 64 MiB"), path));
    }
    let read = async { location.store.get(path).await?.bytes().await };
    read.await.map_err(|error| in_file(files_error(error), path))
}

/// Reads archives, on a blocking thread.
struct Unpacker {
    location: Location,
    disk: Arc<DiskManager>,
    runtime: Handle,
    progress: Arc<CopyProgress>,
}

impl Unpacker {
    fn read(
        &self,
        archive: &ObjectMeta,
        policy: &str,
        mut remarks: Remarks,
        outbox: &Outbox,
    ) -> Result<Remarks> {
        let progress = Some(Arc::clone(&self.progress));
        let opened = FileBytes::open_compressed(
            &self.location,
            archive,
            FileCompressionType::GZIP,
            progress,
        );
        let bytes = self.runtime.block_on(opened)?;
        let mut tar =
            Unzipped { bytes, piece: Bytes::new(), runtime: &self.runtime, outbox, failure: None };
        let spill = self.disk.create_tmp_file("unpacking a shard")?;
        let files = unpack_shard(
            &mut tar,
            &mut BufWriter::with_capacity(WRITE_BYTES, spill.open_writer()?),
        );
        let files = files
            .map_err(|error| tar.failure.take().unwrap_or_else(|| unpacking_failed(&error)))?;
        let path = spill.path().ok_or_else(|| Error::internal("a spill file has a path"))?;
        let unpacked = std::fs::File::open(path).map_err(|error| unpacking_failed(&error))?;
        let offsets: HashMap<String, u64> =
            files.iter().map(|(file, at)| (file.path.clone(), *at)).collect();
        let source = |file: &File, range: Range<u64>| {
            outbox.check_open()?;
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let read = unpacked.read_exact_at(&mut bytes, offsets[&file.path] + range.start);
            read.map(|()| bytes).map_err(|error| intake::Error::new("58030", error.to_string()))
        };
        for shard in shards(files.into_iter().map(|(file, _)| file).collect())? {
            remarks =
                read_rows(&source, &Shard { policy: policy.to_owned(), ..shard }, remarks, outbox)?;
        }
        Ok(remarks)
    }
}

fn unpacking_failed(error: &io::Error) -> Error {
    // DataFusion tells of its limit only in words.
    let is_full = error.to_string().contains("max_temp_directory_size");
    if is_full || error.kind() == io::ErrorKind::StorageFull {
        let error = Error::new("53100", "there is no room to unpack the shard");
        return error
            .hint("raise the setting query.spill_bytes, or free space in the data directory");
    }
    Error::new("22P04", format!("the archive cannot be unpacked: {error}"))
}

/// The bytes of an archive after gzip.
struct Unzipped<'a> {
    bytes: FileBytes,
    piece: Bytes,
    runtime: &'a Handle,
    outbox: &'a Outbox,
    /// Why reading failed, with its SQLSTATE.
    failure: Option<Error>,
}

impl Unzipped<'_> {
    fn next_piece(&mut self) -> Result<Option<Bytes>> {
        self.outbox.check_open()?;
        Ok(self.runtime.block_on(self.bytes.0.try_next())?)
    }
}

impl Read for Unzipped<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.next_piece() {
                Ok(Some(piece)) => self.piece = piece,
                Ok(None) => return Ok(0),
                Err(error) => {
                    self.failure = Some(error);
                    return Err(io::ErrorKind::Other.into());
                }
            }
        }
        let len = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}
