//! The statements without a name that a client sends again and again, by their texts.
//!
//! Such a statement keeps its syntax tree, and thereby its plan, as one with a name does.
//! Invariant: an entry serves only the statement context in which it was prepared.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use model::generations::Generations;
use parking_lot::Mutex;
use runtime::database::session_memory::Lease;

use crate::state::Session;
use crate::state::context::{ContextCell, StatementContext};

/// The longest text that is remembered.
pub const TEXT_BYTES_MAX: usize = 2 << 10;
/// The most bytes of all texts of a session. Their trees are leased apart.
const TEXTS_BYTES_MAX: usize = 32 << 10;
/// What an entry takes beside its text.
const ENTRY_BYTES: usize = 128;
/// How often a text must come again before it is stored. Most texts never do.
const MISSES_BEFORE_STORE: u32 = 4;

/// A cache whose values a higher crate defines.
pub struct RecentStatements(Mutex<Generations<Box<str>, Arc<Entry>>>);

/// The outcome of a lookup.
pub enum Lookup<T> {
    Hit(Arc<T>),
    /// The text repeats, so its prepared form is worth storing.
    Repeated(Vacancy),
    Miss,
}

/// The place for the prepared form of a text.
pub struct Vacancy {
    entry: Arc<Entry>,
    context: Arc<StatementContext>,
}

#[derive(Default)]
struct Entry {
    misses_count: AtomicU32,
    stored: ContextCell<(Arc<dyn Any + Send + Sync>, Arc<Lease>)>,
}

impl Default for RecentStatements {
    fn default() -> Self {
        Self(Mutex::new(Generations::new(TEXTS_BYTES_MAX / 2)))
    }
}

impl RecentStatements {
    /// Looks for the prepared form of a text, and counts a miss.
    pub fn find<T: Any + Send + Sync>(&self, session: &Session, text: &str) -> Lookup<T> {
        if text.len() > TEXT_BYTES_MAX {
            return Lookup::Miss;
        }
        let known = self.0.lock().get(text);
        let Some(entry) = known else {
            self.0.lock().put(text.into(), Arc::default(), ENTRY_BYTES + text.len());
            return Lookup::Miss;
        };
        let context = session.statement_context();
        if let Some(value) = entry.stored.get(&context).and_then(|(value, _)| value.downcast().ok())
        {
            return Lookup::Hit(value);
        }
        let misses_count = entry.misses_count.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        // Attempts that store nothing become rare.
        match misses_count >= MISSES_BEFORE_STORE
            && misses_count.is_power_of_two()
            && context.plan_scope.is_some()
        {
            true => Lookup::Repeated(Vacancy { entry, context }),
            false => Lookup::Miss,
        }
    }

    /// Forgets all texts, and frees their memory.
    pub fn clear(&self) {
        *self.0.lock() = Self::default().0.into_inner();
    }
}

impl Vacancy {
    /// Stores a value of some size, if the session has memory to spare.
    pub fn fill<T: Any + Send + Sync>(self, session: &Session, value: Arc<T>, size_bytes: usize) {
        if let Some(memory) = session.system.memory.lease_spare(size_bytes) {
            self.entry.stored.set(&self.context, (value, Arc::new(memory)));
            self.entry.misses_count.store(0, Ordering::Relaxed);
        }
    }
}
