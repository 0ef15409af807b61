//! A session as its connection sees it among others: its process id, its termination, the locks it released.

use values::error::Result;

use crate::state::Session;

impl Session {
    /// Lists the session among the connections, and returns its process id. Its settings must be in place.
    ///
    /// # Errors
    /// 53300 if there is no free one.
    pub fn register(&self) -> Result<i32> {
        self.warn_dump();
        self.database.backends().register(&self.actor.backend, self.database.cluster().node())
    }

    /// Returns the number by which clients know the session.
    pub fn pid(&self) -> i32 {
        self.actor.backend.pid()
    }

    /// Checks that the connection may go on.
    ///
    /// # Errors
    /// Why the session was terminated.
    pub fn check_not_terminated(&self) -> Result<()> {
        self.actor.backend.check()
    }

    /// Waits until the session is terminated.
    pub async fn terminated(&self) {
        self.actor.backend.terminated().await;
    }

    /// Returns whether a statement is changing rows, and so must run to its end.
    pub fn applies(&self) -> bool {
        self.running_now().upgrade().is_some_and(|running| running.applies())
    }

    /// Waits until the advisory locks that the session released are free on all nodes.
    pub async fn flush_released_locks(&self) {
        self.actor.owner.flush().await;
    }
}
