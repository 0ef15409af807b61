//! The last slow statements of this node.
//!
//! Invariant: no constant of a statement reaches the disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::Cluster;
use model::{TenantId, UserId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::database::running::Running;
use crate::database::statistics::normalize::Language;

const FILE: &str = "history/statements";
/// So many statements are kept.
const STATEMENTS_MAX: usize = 1_000;
/// A statement with one of these words loses its constants in memory too.
const SECRET_WORDS: [&str; 11] = [
    "auth",
    "credential",
    "crypt",
    "digest",
    "hmac",
    "key",
    "pass",
    "pwd",
    "secret",
    "set_config",
    "token",
];

/// A statement that has ended.
// FORMAT: docs/formats/history.md, v1
#[derive(Debug, Serialize, Deserialize)]
pub struct SlowStatement {
    pub id: u64,
    pub kind: String,
    pub language: Language,
    pub tenant_id: TenantId,
    pub user_id: UserId,
    pub tenant: String,
    pub user: String,
    pub database: String,
    /// `done`, `failed` or `canceled`.
    pub state: String,
    pub start_ns: i64,
    pub seconds: f64,
    pub rows: u64,
    normalized: String,
    #[serde(skip)]
    original: Option<String>,
}

impl SlowStatement {
    /// Returns its text, with the constants if they are still known.
    pub fn text(&self) -> &str {
        self.original.as_ref().unwrap_or(&self.normalized)
    }
}

/// The slow statements, in the order in which they ended.
#[derive(Debug, Default)]
pub struct SlowStatements {
    statements: Mutex<VecDeque<Arc<SlowStatement>>>,
    is_unsaved: AtomicBool,
}

impl SlowStatements {
    /// Returns all of them.
    pub fn all(&self) -> Vec<Arc<SlowStatement>> {
        self.statements.lock().iter().cloned().collect()
    }

    pub(crate) fn record(&self, run: &Running, normalized: String, duration: Duration) {
        let lower = run.text.shown.to_ascii_lowercase();
        let may_have_secret = SECRET_WORDS.iter().any(|word| lower.contains(word));
        let state = match (run.token.is_cancelled(), run.outcome.has_failed()) {
            (true, _) => "canceled",
            (_, true) => "failed",
            _ => "done",
        };
        let statement = Arc::new(SlowStatement {
            id: run.id,
            kind: run.kind.to_owned(),
            language: Language::of_kind(run.kind),
            tenant_id: run.who.tenant,
            user_id: run.who.user,
            tenant: run.client.tenant.clone(),
            user: run.client.user.clone(),
            database: run.client.database.clone(),
            state: state.to_owned(),
            start_ns: run.start_ns,
            seconds: duration.as_secs_f64(),
            rows: run.outcome.rows(),
            normalized,
            original: (!may_have_secret).then(|| run.text.shown.to_string()),
        });
        let mut statements = self.statements.lock();
        statements.push_back(statement);
        shorten(&mut statements);
        self.is_unsaved.store(true, Ordering::Relaxed);
    }

    /// Adds the statements of the node's earlier runs.
    pub(crate) async fn load(&self, cluster: &Cluster) {
        let earlier: Vec<SlowStatement> = super::read(cluster, FILE).await.unwrap_or_default();
        let mut statements = self.statements.lock();
        earlier.into_iter().rev().for_each(|one| statements.push_front(Arc::new(one)));
        shorten(&mut statements);
    }

    /// Writes the file, if a statement was added.
    pub(crate) async fn save(&self, cluster: &Cluster) {
        if self.is_unsaved.swap(false, Ordering::Relaxed) {
            let all = self.all();
            let all: Vec<&SlowStatement> = all.iter().map(Arc::as_ref).collect();
            self.is_unsaved.fetch_or(!super::write(cluster, FILE, &all).await, Ordering::Relaxed);
        }
    }
}

/// The user with the most statements loses the oldest, so that nobody pushes out those of others.
fn shorten(statements: &mut VecDeque<Arc<SlowStatement>>) {
    while statements.len() > STATEMENTS_MAX {
        let mut users = BTreeMap::new();
        for (at, one) in statements.iter().enumerate() {
            users.entry((one.tenant_id, one.user_id)).or_insert((0, Reverse(at))).0 += 1;
        }
        statements.remove(users.into_values().max().map_or(0, |(_, Reverse(oldest))| oldest));
    }
}
