//! A disk that keeps few files open: one that was opened for reading is closed once others were opened
//! after it, and opened again when it is read.
//!
//! Invariant: who opened a file reads that file, whatever happens to its name: a file is open, and stays
//! so, before its name goes.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{Disk, DiskFile};

/// A disk of which at most so many files that were opened are open at once. Files that were created stay
/// open, and so do those whose names are gone.
pub struct FewOpen {
    disk: Arc<dyn Disk>,
    pool: Arc<Pool>,
}

struct Pool {
    max: usize,
    known: Mutex<OpenFiles>,
}

#[derive(Default)]
struct OpenFiles {
    /// A file may be opened more than once.
    by_path: BTreeMap<PathBuf, Vec<Weak<Slot>>>,
    /// Those that are open, the one opened longest ago first.
    open: VecDeque<Weak<Slot>>,
}

/// A file that may be closed.
struct Slot {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    pool: Arc<Pool>,
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    file: Option<Arc<dyn DiskFile>>,
    /// Its name is gone: it could not be opened again.
    is_held: bool,
    /// The descriptor of the writes that are not synced yet. Another one might not report their errors.
    unsynced: Option<Arc<dyn DiskFile>>,
}

impl FewOpen {
    /// Keeps at most `max` files of `disk` open.
    pub fn new(disk: Arc<dyn Disk>, max: usize) -> Self {
        Self { disk, pool: Arc::new(Pool { max: max.max(1), known: Mutex::default() }) }
    }

    /// Runs a change that takes away names: of files, or of all below directories. These stay open.
    fn unlink(&self, paths: &[&Path], change: impl FnOnce() -> Result<()>) -> Result<()> {
        let slots = || paths.iter().flat_map(|path| self.pool.slots_below(path));
        slots().try_for_each(|slot| slot.hold())?;
        let outcome = change();
        // Other threads may have opened them meanwhile.
        slots().for_each(|slot| slot.state.lock().is_held = true);
        outcome
    }
}

impl Pool {
    fn slots_below(&self, path: &Path) -> Vec<Arc<Slot>> {
        let known = self.known.lock();
        let from_path = known.by_path.range(path.to_path_buf()..);
        let below = from_path.take_while(|(other, _)| other.starts_with(path));
        below.flat_map(|(_, slots)| slots).filter_map(Weak::upgrade).collect()
    }

    /// Notes that a file was opened, and closes what is too much.
    fn opened(&self, slot: &Arc<Slot>) {
        let closed: Vec<Arc<Slot>> = {
            let mut known = self.known.lock();
            known.open.push_back(Arc::downgrade(slot));
            let over = known.open.len().saturating_sub(self.max);
            known.open.drain(..over).filter_map(|one| one.upgrade()).collect()
        };
        for slot in closed {
            let mut state = slot.state.lock();
            if !state.is_held {
                state.file = None;
            }
        }
    }
}

impl Slot {
    fn file(self: &Arc<Self>) -> Result<Arc<dyn DiskFile>> {
        let file = {
            let mut state = self.state.lock();
            if let Some(file) = state.unsynced.as_ref().or(state.file.as_ref()) {
                return Ok(Arc::clone(file));
            }
            Arc::clone(state.file.insert(self.disk.open(&self.path)?))
        };
        self.pool.opened(self);
        Ok(file)
    }

    fn file_to_write(self: &Arc<Self>) -> Result<Arc<dyn DiskFile>> {
        let file = self.file()?;
        Ok(Arc::clone(self.state.lock().unsynced.get_or_insert(file)))
    }

    fn hold(&self) -> Result<()> {
        let mut state = self.state.lock();
        if state.file.is_none() {
            match self.disk.open(&self.path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                opened => state.file = Some(opened?),
            }
        }
        state.is_held = true;
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut known = self.pool.known.lock();
        if let Some(slots) = known.by_path.get_mut(&self.path) {
            slots.retain(|slot| slot.strong_count() > 0);
            if slots.is_empty() {
                known.by_path.remove(&self.path);
            }
        }
    }
}

/// What is given to who opens a file.
struct Reopened(Arc<Slot>);

impl fmt::Debug for Reopened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reopened").field("path", &self.0.path).finish_non_exhaustive()
    }
}

impl fmt::Debug for FewOpen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FewOpen").field("max", &self.pool.max).finish_non_exhaustive()
    }
}

impl DiskFile for Reopened {
    fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.0.file()?.read_at(offset, len)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.0.file_to_write()?.write_at(offset, bytes)
    }

    fn size(&self) -> Result<u64> {
        self.0.file()?.size()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.file_to_write()?.set_len(len)
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.0.file_to_write()?.allocate(len)
    }

    fn sync(&self) -> Result<()> {
        let unsynced = self.0.state.lock().unsynced.take();
        unsynced.map_or_else(|| self.0.file(), Ok)?.sync()
    }
}

impl Disk for FewOpen {
    fn create(&self, path: &Path) -> Result<Arc<dyn DiskFile>> {
        self.disk.create(path)
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn DiskFile>> {
        let slot = Arc::new(Slot {
            path: path.to_path_buf(),
            disk: Arc::clone(&self.disk),
            pool: Arc::clone(&self.pool),
            state: Mutex::default(),
        });
        // It is listed first, so that a removal after the opening finds it.
        let mut known = self.pool.known.lock();
        known.by_path.entry(path.to_path_buf()).or_default().push(Arc::downgrade(&slot));
        drop(known);
        slot.file()?;
        Ok(Arc::new(Reopened(slot)))
    }

    fn list(&self, folder: &Path) -> Result<Vec<String>> {
        self.disk.list(folder)
    }

    fn make_folders(&self, folder: &Path) -> Result<()> {
        self.disk.make_folders(folder)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.unlink(&[from, to], || self.disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.unlink(&[path], || self.disk.remove(path))
    }

    fn remove_folder(&self, folder: &Path) -> Result<()> {
        self.unlink(&[folder], || self.disk.remove_folder(folder))
    }

    fn sync_folder(&self, folder: &Path) -> Result<()> {
        self.disk.sync_folder(folder)
    }

    fn space(&self, folder: &Path) -> Option<(u64, u64)> {
        self.disk.space(folder)
    }

    fn blocks(&self) -> bool {
        self.disk.blocks()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{OsDisk, write_new_file};
    use super::*;

    /// Returns how many files of the process lie in a folder.
    fn open_below(folder: &Path) -> usize {
        let all = std::fs::read_dir("/proc/self/fd").expect("linux");
        let paths = all.filter_map(|one| std::fs::read_link(one.ok()?.path()).ok());
        paths.filter(|path| path.starts_with(folder)).count()
    }

    #[test]
    fn few_files_are_open_and_all_are_read() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FewOpen::new(Arc::new(OsDisk), 3);
        let path = |at: u8| folder.path().join(format!("{at}"));
        let files: Vec<_> = (0..10)
            .map(|at| {
                write_new_file(&disk, &path(at), &[at; 4]).unwrap();
                disk.open(&path(at)).unwrap()
            })
            .collect();
        let read = |at: u8| files[usize::from(at)].read_at(1, 2).unwrap();
        for at in (0..10).chain([5, 0, 9, 0]) {
            assert_eq!(read(at), [at; 2]);
            assert!(open_below(folder.path()) <= 3);
        }
        // One whose name is gone, or another's, is read on; so is one that was opened again meanwhile.
        drop(disk.open(&path(4)).unwrap());
        disk.remove(&path(4)).unwrap();
        disk.rename(&path(5), &path(6)).unwrap();
        for at in (0..10).chain(0..10) {
            assert_eq!(read(at), [at; 2]);
        }
        drop(files);
        assert_eq!(open_below(folder.path()), 0);
    }
}
