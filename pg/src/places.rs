//! How many sessions may be open: in all, for each tenant, and beyond those for administrators.

use std::sync::Arc;

use model::sqlstate::TOO_MANY_CONNECTIONS;
use query::{Error, Session, TenantPlaces};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::PgConfig;

/// The free places for sessions.
pub(crate) struct Places {
    all: Arc<Semaphore>,
    admins: Arc<Semaphore>,
    tenants: TenantPlaces,
}

/// The place of one session, until it is dropped.
pub(crate) struct Place {
    _shared: OwnedSemaphorePermit,
    _of_tenant: Option<OwnedSemaphorePermit>,
}

impl Places {
    pub(crate) fn new(config: &PgConfig) -> Self {
        Self {
            all: Arc::new(Semaphore::new(config.sessions_max)),
            admins: Arc::new(Semaphore::new(config.admin_sessions)),
            tenants: TenantPlaces::new(config.tenant_sessions_max),
        }
    }

    /// Takes a place, or fails with 53300.
    pub(crate) fn take(&self, session: &Session) -> Result<Place, Error> {
        let (who, catalog) = (session.identity(), session.catalog());
        let is_admin = catalog.user_by_id(who.user).is_some_and(|user| user.admin);
        let take = |places: &Arc<Semaphore>| Arc::clone(places).try_acquire_owned().ok();
        let shared = take(&self.all).or_else(|| is_admin.then(|| take(&self.admins))?);
        let Some(shared) = shared else {
            session.database().cluster().health.note_refused_client();
            return Err(Error::new(TOO_MANY_CONNECTIONS, "sorry, too many clients already"));
        };
        if is_admin {
            return Ok(Place { _shared: shared, _of_tenant: None });
        }
        let Some(of_tenant) = take(&self.tenants.of(session.quota_id())) else {
            let message = format!("too many connections for tenant \"{}\"", session.tenant_name());
            let hint = "close some, or raise [pg] tenant_connections_max";
            return Err(Error::new(TOO_MANY_CONNECTIONS, message).hint(hint));
        };
        Ok(Place { _shared: shared, _of_tenant: Some(of_tenant) })
    }
}
