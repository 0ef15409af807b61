//! Group commit on the client's node: the statements that arrive while one write is under way share the next.
//!
//! There is no timer before a write, so a lone client waits for nothing, and is not handed to another task.

use std::collections::HashMap;
use std::hash::Hash;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;

/// The most statements that wait in one queue. Others run alone.
const MEMBERS_MAX: usize = 512;
/// After so long, the next group starts although the last is still under way. It may be stuck, or travel far.
const PATIENCE: Duration = Duration::from_millis(10);

/// The members that wait. A queue exists for as long as one of its writes is under way.
#[derive(Debug)]
pub struct Queues<K, M>(Mutex<HashMap<K, Vec<M>>>);

/// Writes the groups of some queues.
pub trait GroupWriter: Clone + Send + Sync + 'static {
    /// Names a queue.
    type Key: Copy + Eq + Hash + Send + Sync;
    /// A statement's rows, and the way back to it.
    type Member: Send;

    /// Returns its queues.
    fn queues(&self) -> &Queues<Self::Key, Self::Member>;
    /// Writes a group, and tells each member its outcome.
    fn write(&self, members: Vec<Self::Member>) -> impl Future<Output = ()> + Send;
}

/// Where a statement stands after [`join`].
pub enum Place<W: GroupWriter> {
    /// It writes by itself. Those that come meanwhile wait for its lead, if it has got that.
    Alone(Option<Lead<W>>, W::Member),
    /// It is a member of the next group.
    Queued,
}

/// Keeps a queue waiting. Dropping it starts the next group.
pub struct Lead<W: GroupWriter> {
    writer: W,
    key: W::Key,
}

impl<K, M> Default for Queues<K, M> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

/// Adds a member to a queue, unless no write of that is under way, or it is full.
pub fn join<W: GroupWriter>(writer: &W, key: W::Key, member: W::Member) -> Place<W> {
    let mut queues = writer.queues().0.lock();
    match queues.get_mut(&key) {
        Some(queue) if queue.len() >= MEMBERS_MAX => Place::Alone(None, member),
        Some(queue) => {
            queue.push(member);
            Place::Queued
        }
        None => {
            queues.insert(key, Vec::new());
            Place::Alone(Some(Lead { writer: writer.clone(), key }), member)
        }
    }
}

/// Waits for the outcome of a queued member. If that takes long, it starts the group that waits.
pub async fn outcome<W: GroupWriter, T>(
    writer: &W,
    key: W::Key,
    told: impl Future<Output = T>,
) -> T {
    let mut told = pin!(told);
    if let Ok(outcome) = tokio::time::timeout(PATIENCE, &mut told).await {
        return outcome;
    }
    let waiting = writer.queues().0.lock().get_mut(&key).map(std::mem::take);
    if let Some(members) = waiting.filter(|members| !members.is_empty()) {
        let writer = writer.clone();
        tokio::spawn(async move { writer.write(members).await });
    }
    told.await
}

impl<W: GroupWriter> Lead<W> {
    /// Writes a group in a task of its own, which outlives the members that are cancelled.
    pub fn spawn(self, members: Vec<W::Member>) {
        tokio::spawn(async move {
            self.writer.write(members).await;
            drop(self);
        });
    }
}

impl<W: GroupWriter> Drop for Lead<W> {
    fn drop(&mut self) {
        let mut queues = self.writer.queues().0.lock();
        let members = queues.get_mut(&self.key).map(std::mem::take).unwrap_or_default();
        if members.is_empty() {
            queues.remove(&self.key);
            return;
        }
        drop(queues);
        Self { writer: self.writer.clone(), key: self.key }.spawn(members);
    }
}
