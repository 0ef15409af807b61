//! Rewrites a file that does not fit on the disk twice: the live rows of its last row groups become
//! a new file, and the old one is truncated and gets a new number.
//!
//! This is the only change to a file of a version. A journal with the new footer is durable before
//! the version edit, and the file is touched only after it, so a start can repeat the change.
//! Invariant: no scan, image or backup holds the file when it is truncated.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use model::wire::{Decoded, Write};

use super::Step;
use crate::disk::{Disk, parent, read_file, write_new_file};
use crate::error::{Context, Error, Result};
use crate::sealed;
use crate::summary::{self, FileEntry, Summary, VersionEdit};
use crate::version::{Version, VersionFile, file_path};
use crate::vnode::Vnode;

const MAGIC: &[u8; 8] = b"CNOSEND\0";
const VERSION: u32 = 1;
const EXTENSION: &str = "ending";
/// Readers of the old file get so many pauses to finish. Flushes wait meanwhile.
const READER_PAUSES_MAX: u32 = 100;
const READER_PAUSE: Duration = Duration::from_millis(10);

// FORMAT: docs/formats/tsm.md, journal v1
struct Journal<'a> {
    old_number: u64,
    offset: u64,
    ending: &'a [u8],
}

/// Completes or discards a change that a crash has interrupted.
pub(crate) fn finish(disk: &Arc<dyn Disk>, folder: &Path) -> Result<()> {
    let files = folder.join("tsm");
    let names = match disk.list(&files) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        other => other.context("list", &files)?,
    };
    for journal in
        names.iter().filter(|name| name.ends_with(EXTENSION)).map(|name| files.join(name))
    {
        let mut summary = Summary::open(Arc::clone(disk), &folder.join(summary::NAME))?;
        summary.confirm()?;
        let path = journal.with_extension("tsm");
        if summary.whole().files.iter().any(|entry| file_path(folder, entry.number) == path) {
            let bytes = read_file(&**disk, &journal).context("read", &journal)?;
            let found =
                Journal::decode(&bytes).map_err(|error| Error::corrupt(&journal, 0, error))?;
            found.apply(&**disk, folder, &path).context("shorten", &path)?;
        }
        remove_durably(&**disk, &journal)?;
    }
    Ok(())
}

/// Moves the live rows from the row group `first` on out of the file at a position.
pub(super) fn split(
    vnode: &Vnode,
    version: Arc<Version>,
    position: usize,
    first: usize,
    stop: &AtomicBool,
) -> Result<Step> {
    let old = version.files[position].clone();
    let entry = vnode.merged_entry(&version, position..position + 1);
    let tail = VersionFile { entry: old.entry, file: Arc::new(old.file.tail(first)) };
    let pinned = Version { files: vec![tail], ..Arc::unwrap_or_clone(version) };
    let head_entry = FileEntry { number: vnode.file_number(), ..old.entry };
    let path = file_path(&vnode.folder, head_entry.number);
    let journal_path = path.with_extension(EXTENSION);
    let discard = || {
        vnode.discard(&file_path(&vnode.folder, entry.number));
        vnode.discard(&journal_path);
    };
    let Some(tail) = vnode.write_merged(pinned, entry, stop).inspect_err(|_| discard())? else {
        discard();
        return Ok(Step::Done);
    };
    let (head, ending) = old.file.head(first, path.clone()).inspect_err(|_| discard())?;
    let offset = head.bytes() - ending.len() as u64;
    let journal = Journal { old_number: old.entry.number, offset, ending: &ending };
    let written = write_new_file(&*vnode.disk, &journal_path, &journal.encode());
    written.inspect_err(|_| discard()).context("write", &journal_path)?;

    let tail_bytes = tail.as_ref().map_or(0, |one| one.file.bytes());
    let mut parts = vec![VersionFile { entry: head_entry, file: Arc::new(head) }];
    parts.extend(tail);
    let mut summary = vnode.summary.lock();
    if !take_from_readers(vnode, position, &old, &parts) {
        discard();
        return Ok(Step::InUse);
    }
    let (removed, files) = (vec![old.entry.number], parts.iter().map(|one| one.entry).collect());
    let edit = VersionEdit { removed, files, ..vnode.edit_without_progress(summary.whole()) };
    let changed = summary.append(edit).and_then(|()| {
        journal.apply(&*vnode.disk, &vnode.folder, &path).context("shorten", &path)?;
        remove_durably(&*vnode.disk, &journal_path)
    });
    // The next flush fails then, and the vnode is opened again.
    changed.inspect_err(|_| vnode.state.lock().is_halfway = true)?;
    vnode.totals.compacted(tail_bytes);
    Ok(Step::Made)
}

/// Gives new readers the parts, which have the same rows, and waits for the readers of the old
/// file. Returns false, with the old file back in place, if they take too long.
fn take_from_readers(
    vnode: &Vnode,
    position: usize,
    old: &VersionFile,
    parts: &[VersionFile],
) -> bool {
    let replace = |count: usize, files: &[VersionFile]| {
        let mut state = vnode.state.lock();
        Arc::make_mut(&mut state.version)
            .files
            .splice(position..position + count, files.iter().cloned());
    };
    if vnode.state.lock().is_halfway {
        return false;
    }
    replace(1, parts);
    for _ in 0..READER_PAUSES_MAX {
        // Only the old file and its new head may share the descriptor.
        if Arc::strong_count(&old.file) == 1
            && Arc::strong_count(&old.file.content.file) == 2
            && vnode.state.lock().version.lineage.is_alone()
        {
            return true;
        }
        #[allow(clippy::disallowed_methods, reason = "a compaction has a thread of its own")]
        std::thread::sleep(READER_PAUSE);
    }
    replace(parts.len(), std::slice::from_ref(old));
    false
}

/// A journal that came back after a power cut could meet another file with its number.
fn remove_durably(disk: &dyn Disk, path: &Path) -> Result<()> {
    disk.remove(path).and_then(|()| disk.sync_folder(parent(path))).context("remove", path)
}

impl<'a> Journal<'a> {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = sealed::begin(MAGIC, VERSION);
        bytes.put_u64(self.old_number);
        bytes.put_u64(self.offset);
        bytes.put_bytes(self.ending);
        sealed::seal(bytes)
    }

    fn decode(bytes: &'a [u8]) -> Decoded<Self> {
        let mut reader = sealed::open(bytes, MAGIC, VERSION)?;
        let journal =
            Self { old_number: reader.u64()?, offset: reader.u64()?, ending: reader.bytes()? };
        reader.finish().map(|()| journal)
    }

    /// Makes the old file the one at `path`. Repeating it does no harm.
    fn apply(&self, disk: &dyn Disk, folder: &Path, path: &Path) -> std::io::Result<()> {
        match disk.rename(&file_path(folder, self.old_number), path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let file = disk.open(path)?;
        file.set_len(self.offset.saturating_add(self.ending.len() as u64))?;
        file.write_at(self.offset, self.ending)?;
        file.sync()?;
        disk.sync_folder(parent(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_journal_of_version_1_is_read_and_written_unchanged() {
        let stored = include_bytes!("../../tests/fixtures/one.ending");
        let journal = Journal::decode(stored).unwrap();
        assert_eq!((journal.old_number, journal.offset, journal.ending), (7, 4096, &b"footer"[..]));
        assert_eq!(journal.encode(), stored);
    }
}
