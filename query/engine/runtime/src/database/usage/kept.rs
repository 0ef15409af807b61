//! The counters of usage in a file of the node, written every few seconds and at the end: what a bill is
//! made from outlives the process. A crash loses what was counted since the file was written last.
//!
//! The format is docs/formats/usage.md.

use std::sync::Arc;
use std::time::Duration;

use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::series_key::hash_bytes;
use model::{DatabaseId, TenantId, UserId};
use serde_json::{Map, Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use values::error::Result;

use crate::database::usage::daily::{DailyUsage, SharedDailyUsage};
use crate::database::usage::{COUNTED, Usage, UsageKey};
use crate::database::{QueryRuntime, history};

/// The file, in the node's folder.
const FILE: &str = "usage";
/// What is kept of one that cannot be read.
const DAMAGED: &str = "usage.damaged";
/// How its first line begins: name and version.
const HEAD: &str = "cnosdb-usage 1 ";
/// Stands for users that are gone.
const NOBODY: UserId = UserId(0);
/// How often it is written, where something was counted.
const INTERVAL: Duration = Duration::from_secs(10);
/// A file waits one interval longer for so many bytes, because all its tenants pay for one that works.
const BYTES_PER_INTERVAL: usize = 256 << 10;
/// It waits for at most so many further intervals.
const SKIPPED_INTERVALS_MAX: usize = 5;

/// Writes the counters and the history down while the node runs.
#[derive(Debug)]
pub struct UsageKeeper {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl UsageKeeper {
    /// Writes the counters a last time.
    pub async fn close(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the counters of usage are not written");
        }
    }
}

impl QueryRuntime {
    /// Goes on from the counters that the node wrote down when it ran last, and writes them down from now
    /// on. A damaged file is put aside: counting begins anew.
    ///
    /// # Errors
    /// What the disk says.
    pub fn keep_usage(self: &Arc<Self>) -> BoxFuture<'_, Result<UsageKeeper>> {
        Box::pin(async move {
            let file = self.cluster().read_own_file(FILE).await.map_err(storage_error)?;
            if let Some(bytes) = file
                && let Err(reason) = decode(&bytes, self.usage())
            {
                tracing::error!(reason, "the counters of usage start from zero, see {DAMAGED}");
                self.cluster().replace_own_file(DAMAGED, bytes).await.map_err(storage_error)?;
            }
            let (stop, daily) = (CancellationToken::new(), DailyUsage::open(self).await);
            self.running().slow.load(self.cluster()).await;
            let (runtime, stopped) = (Arc::clone(self), stop.clone());
            let task = tokio::spawn(async move {
                tokio::join!(
                    keep(&runtime, &daily, &stopped),
                    history::metrics::keep(&runtime, &stopped)
                );
            });
            Ok(UsageKeeper { stop, task })
        })
    }
}

async fn keep(database: &QueryRuntime, daily: &SharedDailyUsage, stop: &CancellationToken) {
    let (mut additions_count, mut version) = (database.usage().additions_count(), None);
    let mut statements_count = 0_u64;
    let (mut is_changed, mut intervals_to_skip) = (false, 0_usize);
    loop {
        let last = tokio::time::timeout(INTERVAL, stop.cancelled()).await.is_ok();
        database.running().slow.save(database.cluster()).await;
        let ended_count = database.running().ended().values().map(|ended| ended.count).sum();
        if std::mem::replace(&mut statements_count, ended_count) != ended_count {
            database.statistics.keep_within_memory();
        }
        let earlier = std::mem::replace(&mut additions_count, database.usage().additions_count());
        is_changed |= additions_count != earlier;
        let may_write = last || intervals_to_skip == 0;
        {
            // The day gets the last counts of a dropped tenant, and sees no counter that is being moved.
            let mut daily = daily.lock().await;
            let catalog = database.catalog();
            daily.keep(database, last).await;
            if version.replace(catalog.version()) != Some(catalog.version())
                || (is_changed && may_write)
            {
                is_changed |= forget_dropped(database, &catalog);
            }
        }
        if is_changed && may_write {
            let bytes = encode(database.usage());
            intervals_to_skip = (bytes.len() / BYTES_PER_INTERVAL).min(SKIPPED_INTERVALS_MAX);
            match database.cluster().replace_own_file(FILE, bytes).await {
                Ok(()) => is_changed = false,
                Err(error) => {
                    tracing::warn!(?error, "the counters of usage are not written")
                }
            }
        } else {
            intervals_to_skip = intervals_to_skip.saturating_sub(1);
        }
        if last {
            return;
        }
    }
}

/// Counts what dropped databases and users of a tenant used under no name, so that keys do not pile up;
/// forgets what dropped tenants did. Returns whether there were any.
fn forget_dropped(database: &QueryRuntime, billed: &meta::Catalog) -> bool {
    let catalog = database.catalog();
    database.usage().rename(|key| {
        catalog.tenant_by_id(key.tenant).or(billed.tenant_by_id(key.tenant))?;
        let known = |id: &DatabaseId| catalog.database_by_id(*id).is_some();
        let user = catalog.user_by_id(key.user).map_or(NOBODY, |user| user.id);
        Some(UsageKey { database: key.database.filter(known), user, ..key.clone() })
    })
}

fn encode(usage: &Usage) -> Vec<u8> {
    let keys = usage.all().into_iter().map(|(key, counters)| {
        let counts = COUNTED.into_iter().map(|what| (what, counters.get(what)));
        let counts = counts.filter(|(_, count)| *count > 0);
        let counts: Map<String, Value> =
            counts.map(|(what, count)| (what.name().to_owned(), count.into())).collect();
        json!({
            "tenant": key.tenant.0,
            "database": key.database.map(|id| id.0),
            "user": key.user.0,
            "route": key.route.as_deref(),
            "counts": counts,
        })
    });
    with_head(HEAD, &Value::Array(keys.collect()).to_string())
}

/// Puts a line with a name and a hash before the body of a file.
pub(crate) fn with_head(name: &str, body: &str) -> Vec<u8> {
    format!("{name}{:016x}\n{body}\n", hash_bytes(body.as_bytes())).into_bytes()
}

/// Returns the body of a file, if its first line fits.
pub(crate) fn checked_body<'a>(
    name: &str,
    bytes: &'a [u8],
) -> std::result::Result<&'a str, &'static str> {
    let text = std::str::from_utf8(bytes).map_err(|_| "it is not text")?;
    let (head, body) = text.split_once('\n').ok_or("its first line does not end")?;
    let hash = head.strip_prefix(name).ok_or("it is none, or of another version")?;
    let body = body.strip_suffix('\n').ok_or("its last line does not end")?;
    if u64::from_str_radix(hash, 16) != Ok(hash_bytes(body.as_bytes())) {
        return Err("its hash is another");
    }
    Ok(body)
}

/// Adds what a file holds to the counters; what it says in part is not added.
fn decode(bytes: &[u8], usage: &Usage) -> std::result::Result<(), &'static str> {
    let body = checked_body(HEAD, bytes)?;
    let keys: Vec<Value> = serde_json::from_str(body).map_err(|_| "it is no JSON")?;
    let read = keys.iter().map(key_and_counts).collect::<Option<Vec<_>>>();
    for (key, counts) in read.ok_or("a key is not as it should be")? {
        let counters = usage.of(key);
        for what in COUNTED {
            counters.add(what, counts.get(what.name()).and_then(Value::as_u64).unwrap_or(0));
        }
    }
    Ok(())
}

fn key_and_counts(value: &Value) -> Option<(UsageKey, &Map<String, Value>)> {
    let id = |name: &str| value.get(name)?.as_u64().and_then(|id| u32::try_from(id).ok());
    let key = UsageKey {
        tenant: TenantId(id("tenant")?),
        database: id("database").map(DatabaseId),
        user: UserId(id("user")?),
        route: value.get("route")?.as_str().map(Arc::from),
    };
    Some((key, value.get("counts")?.as_object()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::usage::Counted;

    fn used() -> Usage {
        let usage = Usage::default();
        let key = |route: Option<&str>| UsageKey {
            tenant: TenantId(1),
            database: route.is_none().then_some(DatabaseId(7)),
            user: UserId(3),
            route: route.map(Arc::from),
        };
        usage.of(key(None)).add(Counted::RowsIn, u64::MAX);
        usage.of(key(Some("/api/v1/write"))).add(Counted::HttpBytesOut, 12);
        usage
    }

    #[test]
    fn counters_that_are_written_down_are_read_as_they_were() {
        let written = encode(&used());
        let read = Usage::default();
        decode(&written, &read).expect("it is whole");
        assert_eq!(encode(&read), written);
    }

    #[test]
    fn a_byte_that_changed_or_is_missing_is_noticed() {
        let written = encode(&used());
        for at in 0..written.len() {
            let mut changed = written.clone();
            changed[at] ^= 0x01;
            assert!(decode(&changed, &Usage::default()).is_err(), "byte {at}");
            assert!(decode(&written[..at], &Usage::default()).is_err(), "length {at}");
        }
    }
}
