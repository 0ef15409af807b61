//! How many connections the ports for agents keep open, unless the settings say so.

use rustix::process::{Resource, getrlimit};

use crate::config::Config;

/// The memory budget that allows one connection. An idle one takes a tenth to a third of it.
const BUDGET_BYTES_PER_CONNECTION: usize = 256 << 10;
const HTTP_CONNECTIONS_MIN: usize = 512;
const OPENTSDB_CONNECTIONS_MIN: usize = 64;

/// Fills in the limits that are 0. The ports share half of the open files; vnodes need the rest.
pub(crate) fn derive_limits(config: &mut Config, budget_bytes: usize) {
    let files = getrlimit(Resource::Nofile).current.and_then(|count| usize::try_from(count).ok());
    let total = (files.unwrap_or(usize::MAX) / 2).min(budget_bytes / BUDGET_BYTES_PER_CONNECTION);
    let share = if config.opentsdb.addr.is_empty() { total } else { total / 2 };
    let (http, opentsdb) = (&mut config.http.connections_max, &mut config.opentsdb.connections_max);
    if *http == 0 {
        *http = share.max(HTTP_CONNECTIONS_MIN);
    }
    if *opentsdb == 0 {
        *opentsdb = share.min(total.saturating_sub(*http)).max(OPENTSDB_CONNECTIONS_MIN);
    }
    tracing::info!(http = *http, opentsdb = *opentsdb, "limits of connections");
}
