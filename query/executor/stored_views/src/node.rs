//! What the sessions of a node share about materialized views.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::prelude::SessionConfig;
use model::generations::Generations;
use model::{TableId, TimeRange};
use parking_lot::Mutex;
use values::error::Error;

use crate::window::Window;

/// Each cache has at most twice so many entries.
const ENTRIES_MAX: usize = 256;

/// An extension of the configuration of all sessions.
pub struct NodeViews {
    windows: Mutex<Generations<WindowKey, Option<Window>>>,
    /// The digest of a side, by the version of its table.
    pub(crate) digests: Mutex<Generations<(u128, usize, u128), u128>>,
    /// For each view, the times whose windows queries had to compute.
    computed: Mutex<BTreeMap<TableId, TimeRange>>,
    /// How many written rows a view has left out, because their windows were sealed.
    pub late_rows_count: AtomicU64,
}

/// A group key, the time column that it reads, and the zone of the session.
type WindowKey = Arc<(Expr, FieldRef, Option<String>)>;

impl Default for NodeViews {
    fn default() -> Self {
        Self {
            windows: Mutex::new(Generations::new(ENTRIES_MAX)),
            digests: Mutex::new(Generations::new(ENTRIES_MAX)),
            computed: Mutex::default(),
            late_rows_count: AtomicU64::new(0),
        }
    }
}

impl NodeViews {
    /// Returns that of a session.
    ///
    /// # Errors
    /// None that is known.
    pub fn of(config: &SessionConfig) -> Result<Arc<Self>> {
        extension(config)
    }

    pub(crate) fn window(
        &self,
        key: Expr,
        time: &FieldRef,
        state: &SessionState,
    ) -> Option<Window> {
        let zone = state.config_options().execution.time_zone.clone();
        let asked = Arc::new((key, Arc::clone(time), zone));
        let known = self.windows.lock().get(&asked);
        known.unwrap_or_else(|| {
            let found = Window::of(asked.0.clone(), time, state);
            self.windows.lock().put(asked, found.clone(), 1);
            found
        })
    }

    pub(crate) fn note_computed(&self, view: TableId, times: TimeRange) {
        self.computed.lock().entry(view).and_modify(|all| *all = all.hull(&times)).or_insert(times);
    }

    /// Returns the views whose stores queries have found behind since the last call, and at which times.
    pub fn take_computed(&self) -> BTreeMap<TableId, TimeRange> {
        std::mem::take(&mut self.computed.lock())
    }
}

pub(crate) fn extension<T: Send + Sync + 'static>(config: &SessionConfig) -> Result<Arc<T>> {
    let missing = || Error::internal(format!("a session lacks {}", std::any::type_name::<T>()));
    Ok(config.get_extension().ok_or_else(missing)?)
}
