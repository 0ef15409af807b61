//! Counts long settings as memory that their session keeps.

use std::sync::Arc;

use parking_lot::Mutex;
use runtime::database::session_memory::Lease;
use values::error::Result;

use super::Settings;

/// Shorter settings are bounded by their number.
const LONG_BYTES: usize = 512;

/// The memory of the settings, once one of them has been long.
#[derive(Clone, Debug, Default)]
pub(super) struct Counted(Option<Arc<Mutex<Lease>>>);

impl Settings {
    /// Returns the bytes that a copy of the settings takes, or 0 if none has been long.
    pub fn counted_bytes(&self) -> usize {
        if self.memory.0.is_none() {
            return 0;
        }
        let local = self.block.iter().flat_map(|block| &block.local).chain(&self.statement_local);
        let replaced = local.filter_map(|(name, value)| Some((name, value.as_ref()?)));
        self.changed.iter().chain(replaced).map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Reserves the memory of a setting that is about to be changed.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<()> {
        let Some(system) = self.system.upgrade().filter(|_| bytes >= LONG_BYTES) else {
            return Ok(());
        };
        let lease = match &self.memory.0 {
            Some(lease) => Arc::clone(lease),
            None => Arc::clone(self.memory.0.insert(Arc::new(system.memory.lease(0)?.into()))),
        };
        system.memory.resize(&mut lease.lock(), self.counted_bytes() + bytes)
    }

    /// Gives back the memory of values that were replaced.
    pub(super) fn release(&self) {
        if let Some(lease) = &self.memory.0
            && let Some(system) = self.system.upgrade()
            && let Err(error) = system.memory.resize(&mut lease.lock(), self.counted_bytes())
        {
            tracing::debug!(%error, "settings that a rollback has restored are not counted");
        }
    }
}
