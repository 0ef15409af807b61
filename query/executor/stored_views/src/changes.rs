//! Finds the windows of a view that have changed since they were stored.
//!
//! Invariant: it asks the snapshots from which the statement reads its rows, and what it does not know has changed.

use cluster::Positions;
use datafusion::common::Result;
use model::TimeRange;
use values::token;

use crate::node::NodeViews;
use crate::ranges::Ranges;
use crate::rows::ViewRows;
use crate::scan::Reading;
use crate::sides::Content;
use crate::store::{Head, Store};

/// With more changed ranges, the windows between the nearest count as changed too.
pub(crate) const RANGES_MAX: usize = 256;

/// The depth of the series table.
pub(crate) const BOTTOM: usize = usize::MAX;

pub(crate) struct Changes {
    /// All among those that were asked for, and perhaps others.
    pub(crate) windows: Ranges,
    pub(crate) positions: Positions,
    /// The sides that have changed, by their number.
    pub(crate) sides: Vec<(usize, Content)>,
}

impl ViewRows {
    /// Returns how the view differs from its store. A store of another definition counts as empty.
    pub(crate) async fn changes(
        &self,
        store: &Store,
        wanted: TimeRange,
        reading: &Reading<'_>,
    ) -> Result<Changes> {
        let (definition, window) = self.storable()?;
        let (empty, is_own) = (Head::default(), store.head.fingerprint == definition.fingerprint);
        let head = if is_own { &store.head } else { &empty };
        let times = self.below(BOTTOM, wanted);
        let written =
            definition.table.changes_since(times, &head.positions, &reading.options).await?;
        let of_rows = written.times.into_iter().map(|times| self.above(BOTTOM, times));
        let mut windows = head.pending.with(of_rows);
        let sides = self.changed_sides(head, reading).await?;
        let joined = sides.iter().filter(|(at, _)| definition.sides[*at].is_joined()).count();
        for (at, content) in &sides {
            let side = &definition.sides[*at];
            let old = match (is_own, side.is_joined()) {
                (false, true) => continue,
                (false, false) => Some(Vec::new()),
                (true, true) if joined > 1 => None,
                (true, _) => store.side(*at).await?,
            };
            let mut changed = Ranges::from_iter([TimeRange::ALL]);
            if let Some(copies) = old.as_deref().zip(content.copy.as_deref()) {
                let (level, wanted) = (self.level(side.depth), self.below(side.depth, wanted));
                let level = (&level.aggregation, level.storable()?.1);
                // A condition may fail for a row that is gone.
                let found = side.changed_windows(level, copies, wanted, reading.state()?);
                changed = Box::pin(found).await.unwrap_or(changed);
                token::check()?;
            }
            windows = windows.with(changed.iter().map(|range| self.above(side.depth, range)));
        }
        let windows = windows.bridged(window.width).at_most(RANGES_MAX);
        Ok(Changes { windows, positions: written.now, sides })
    }

    async fn changed_sides(
        &self,
        head: &Head,
        reading: &Reading<'_>,
    ) -> Result<Vec<(usize, Content)>> {
        let (definition, node, mut changed) =
            (self.storable()?.0, NodeViews::of(reading.config)?, Vec::new());
        for (at, side) in definition.sides.iter().enumerate() {
            let stored = head.sides.get(at).map(|(digest, _)| *digest);
            let version =
                side.rows.version(&reading.rows, reading.options.context.as_deref()).await?;
            let key = version.map(|version| (definition.fingerprint, at, version));
            if stored.is_some() && key.and_then(|key| node.digests.lock().get(&key)) == stored {
                continue;
            }
            let content = Box::pin(side.read(reading.state()?)).await?;
            if let Some(key) = key {
                node.digests.lock().put(key, content.digest, 1);
            }
            if stored != Some(content.digest) {
                changed.push((at, content));
            }
        }
        Ok(changed)
    }

    /// Returns this view and those below it, from the top.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |view| view.lower.as_deref())
    }

    fn level(&self, depth: usize) -> &Self {
        self.levels().nth(depth).unwrap_or(self)
    }

    /// Returns what some windows are made of so many levels down. Below all views these are times.
    pub(crate) fn below(&self, depth: usize, windows: TimeRange) -> TimeRange {
        let all = self.levels().take(depth).filter_map(|view| view.aggregation.store_window());
        all.fold(windows, |range, window| window.times_of(range))
    }

    /// Returns the windows that depend on a range so many levels down.
    pub(crate) fn above(&self, depth: usize, range: TimeRange) -> TimeRange {
        let all = self.levels().take(depth).filter_map(|view| view.aggregation.store_window());
        Vec::from_iter(all).into_iter().rfold(range, |range, window| window.keys_of(range))
    }
}
