//! A session as its connection sees it among others: its process id, its termination, the locks it released.

use runtime::access::{Identity, acts_as_superuser};
use values::error::{Error, Result};

use crate::state::Session;

impl Session {
    /// Lists the session among the connections, and returns its process id. Its settings must be in place.
    ///
    /// # Errors
    /// 53300 if there is no free one, or its role or database has too many connections.
    pub fn register(&self) -> Result<i32> {
        self.warn_dump();
        let pid = self
            .database
            .backends()
            .register(&self.actor.backend, self.database.cluster().node())?;
        self.check_connection_limits().map(|()| pid)
    }

    fn check_connection_limits(&self) -> Result<()> {
        let (catalog, own) = (self.catalog(), self.identity);
        let Some(instance) =
            catalog.instance(own.tenant).filter(|_| !acts_as_superuser(&catalog, own))
        else {
            return Ok(());
        };
        let exceeds = |most: Option<u32>, counts: &dyn Fn(Identity) -> bool| {
            most.is_some_and(|most| {
                self.database.backends().all().iter().filter(|one| counts(one.who)).count()
                    > most as usize
            })
        };
        let of_role = instance.roles.get(&own.user).and_then(|role| role.connections_max);
        let (what, name) = if exceeds(of_role, &|who| who.user == own.user) {
            ("role", &self.user)
        } else if exceeds(instance.mode.connections_max, &|who| who.tenant == own.tenant) {
            ("database", &self.tenant)
        } else {
            return Ok(());
        };
        Err(Error::new(
            model::sqlstate::TOO_MANY_CONNECTIONS,
            format!("too many connections for {what} \"{name}\""),
        )
        .hint("close some, or raise its CONNECTION LIMIT"))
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

    /// Waits until the locks that the session released are free on all nodes.
    pub async fn flush_released_locks(&self) {
        self.actor.owner.flush().await;
        self.actor.rows.flush().await;
    }
}
