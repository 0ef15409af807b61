//! The types, help texts and units of metrics, which remote write sends. They are rows of the table `metric_metadata`.
//!
//! Senders repeat them all the time. A node writes each once an hour, so that they outlive a TTL and cost no other writes.

use std::collections::HashSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use foldhash::fast::FixedState;
use model::time::HOUR_NS;
use model::{RowBatch, TagSet};
use query::{Fragment, Session};
use tokio::sync::Mutex;

use crate::failure::Failure;
use crate::sql::texts;

const TABLE: &str = "metric_metadata";
const FIELDS: [&str; 3] = ["type", "help", "unit"];
/// The names of the types, by their numbers in both versions of remote write.
const TYPES: [&str; 8] =
    ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];
/// The most descriptions that a node remembers having written.
const REMEMBERED_MAX: usize = 200_000;

/// A metric, and its values of [`FIELDS`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Description([String; 4]);

/// The hashes of what was written lately.
#[derive(Default)]
pub(crate) struct Described(Mutex<HashSet<u64>>);

impl Description {
    /// Returns `None` if nothing is said about the metric. Version 2 describes series, so `_bucket` and the like are removed.
    pub(crate) fn new(metric: &str, kind: i32, [help, unit]: [&str; 2]) -> Option<Self> {
        let kind = usize::try_from(kind).ok().and_then(|kind| TYPES.get(kind)).unwrap_or(&TYPES[0]);
        let has_parts = ["histogram", "gaugehistogram", "summary"].contains(kind);
        let family =
            ["_bucket", "_sum", "_count"].iter().find_map(|part| metric.strip_suffix(part));
        let metric = family.filter(|_| has_parts).unwrap_or(metric);
        let says_something = *kind != TYPES[0] || !help.is_empty() || !unit.is_empty();
        (says_something && !metric.is_empty())
            .then(|| Self([metric, kind, help, unit].map(str::to_owned)))
    }
}

impl Described {
    /// Stores the descriptions that are new. A failure is only logged: the samples of the request are stored.
    pub(crate) async fn store(&self, session: &Arc<Session>, mut all: Vec<Description>) {
        if all.is_empty() {
            return;
        }
        let now_ns = session.now_ns();
        let place =
            (session.tenant_name(), session.database_name(), session.user_name(), now_ns / HOUR_NS);
        let hash =
            |description: &Description| FixedState::default().hash_one((&place, description));
        {
            let mut written = self.0.lock().await;
            if written.len() + all.len() > REMEMBERED_MAX {
                written.clear();
            }
            all.truncate(REMEMBERED_MAX);
            all.retain(|description| written.insert(hash(description)));
        }
        if all.is_empty() {
            return;
        }
        let failure = match query::write_batches(session, None, &[batch(&all, now_ns)]).await {
            Ok(written) => written.refused.into_iter().next().map(|(_, error)| error),
            Err(error) => Some(error),
        };
        if let Some(error) = failure {
            tracing::warn!(%error, "metadata of metrics is not stored; it is tried again in an hour");
        }
    }
}

fn batch(all: &[Description], now_ns: i64) -> RowBatch {
    let (mut series, mut rows) = (Vec::new(), Vec::new());
    let mut seen = HashSet::new();
    for description in all.iter().filter(|description| seen.insert(&description.0[0])) {
        series.push(TagSet::new(&[("metric", description.0[0].as_str())]));
        rows.push(&description.0);
    }
    let field = |(at, name): (usize, &&str)| {
        let texts = StringArray::from_iter_values(rows.iter().map(|row| &row[at + 1]));
        ((*name).to_owned(), Arc::new(texts) as ArrayRef)
    };
    RowBatch {
        table: TABLE.to_owned(),
        row_series: (0..rows.len() as u32).collect(),
        times: vec![now_ns; rows.len()],
        fields: FIELDS.iter().enumerate().map(field).collect(),
        series,
    }
}

/// Returns the name, type, help text and unit of one metric or of all, by name. Without the right to read there are none.
pub(super) async fn read(
    session: &Arc<Session>,
    metric: Option<&str>,
) -> Result<Vec<[String; 4]>, Failure> {
    let wanted = metric
        .map_or(Fragment::sql("IS NOT NULL"), |metric| Fragment::text(metric).clause("= {0}"));
    let fields =
        FIELDS.map(|field| Fragment::name(field).clause("coalesce(last(time, {0})::text, '')"));
    let sql = Fragment::fill(
        "SELECT metric::text, {0} FROM {1} WHERE metric {2} GROUP BY metric ORDER BY metric",
        &[&Fragment::join(", ", fields), &Fragment::name(TABLE), &wanted],
    );
    match texts(session, &sql).await {
        Err(failure) if failure.is_denied() || failure.is_missing_table() => Ok(Vec::new()),
        other => other,
    }
}
