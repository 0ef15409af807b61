//! Catalog changes that wait for COMMIT, and the private catalog in which their session sees them.

use std::sync::Arc;

use execution::storage_error::storage_error;
use meta::{Catalog, Command};
use parking_lot::Mutex;
use values::error::{Error, Result};

/// The most catalog commands of a transaction; the catalog takes no more at once.
const COMMANDS_MAX: usize = 10_000;

/// The deferred commands of a transaction. Adding one makes a new value, so a savepoint just keeps the old one.
#[derive(Debug)]
pub struct Deferred {
    commands: Vec<Arc<Command>>,
    /// A version of the shared catalog, and that catalog with the commands applied.
    private: Mutex<(u64, Arc<Catalog>)>,
}

impl Deferred {
    /// Adds commands to the earlier ones.
    ///
    /// # Errors
    /// What the catalog would say to them.
    pub fn extended(
        earlier: Option<&Self>,
        shared: &Arc<Catalog>,
        new: Vec<Command>,
    ) -> Result<Self> {
        let mut commands = earlier.map(|earlier| earlier.commands.clone()).unwrap_or_default();
        commands.extend(new.iter().cloned().map(Arc::new));
        if commands.len() > COMMANDS_MAX {
            let message = format!("more than {COMMANDS_MAX} catalog changes in a transaction");
            return Err(Error::new("54000", message).hint("commit more often"));
        }
        let before =
            earlier.map_or_else(|| Ok(Arc::clone(shared)), |one| one.applied_to(shared))?;
        let private = before.with(&Command::All(new)).map_err(storage_error)?;
        Ok(Self { commands, private: Mutex::new((shared.version(), Arc::new(private))) })
    }

    pub fn commands_count(&self) -> usize {
        self.commands.len()
    }

    pub fn commands(&self) -> Vec<Command> {
        self.commands.iter().map(|command| Command::clone(command)).collect()
    }

    /// Returns the shared catalog with the commands applied.
    ///
    /// # Errors
    /// 40001 if they conflict with what others have changed.
    pub fn applied_to(&self, shared: &Catalog) -> Result<Arc<Catalog>> {
        let mut private = self.private.lock();
        if private.0 != shared.version() {
            let applied = shared.with(&Command::All(self.commands())).map_err(catalog_conflict)?;
            *private = (shared.version(), Arc::new(applied));
        }
        Ok(Arc::clone(&private.1))
    }
}

/// Returns the error of a transaction whose objects were changed by another session.
pub fn catalog_conflict(reason: impl std::fmt::Display) -> Error {
    let message =
        format!("could not serialize access due to a concurrent catalog change: {reason}");
    Error::new("40001", message).hint("run the transaction again")
}
