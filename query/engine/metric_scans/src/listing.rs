//! Lists series, label names and label values.
//!
//! The catalog answers for names unless a matcher is about a tag. Otherwise the last row of each series is read, without fields.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use promql::{Budget, Labels, Matcher, Summary};
use values::error::Result;

use crate::cursor::{Cursor, Key};
use crate::metrics::Selected;
use crate::scans::{OPENED_AT_ONCE, Opened, is_pushed};
use crate::{Scope, error};

/// What to list.
#[derive(Clone, Debug)]
pub struct Listed {
    /// A series counts if it passes all matchers of one of these. No matchers select all series.
    pub selectors: Vec<Vec<Matcher>>,
    /// A series counts if it has a row in these times.
    pub times_ms: RangeInclusive<i64>,
    /// Reading stops once more items than this are found.
    pub limit: usize,
}

/// The distinct items found so far.
struct Found<T> {
    items: BTreeSet<T>,
    limit: usize,
    /// Returns the items of a series, each with its size in bytes.
    items_of: Arc<dyn Fn(Labels) -> Vec<(T, usize)> + Send + Sync>,
}

impl Scope {
    /// Returns the labels of the series.
    pub fn series<'a>(&'a self, listed: &'a Listed) -> BoxFuture<'a, Result<BTreeSet<Labels>>> {
        let sized = |labels: Labels| {
            let size_bytes = labels.size_bytes();
            vec![(labels, size_bytes)]
        };
        Box::pin(async move {
            let found =
                Found { items: BTreeSet::new(), limit: listed.limit, items_of: Arc::new(sized) };
            self.scan_series(self.select_listed(listed)?, listed, found).await
        })
    }

    /// Returns the names of the labels of the series.
    pub fn label_names<'a>(
        &'a self,
        listed: &'a Listed,
    ) -> BoxFuture<'a, Result<BTreeSet<String>>> {
        Box::pin(async move {
            let (whole, filtered): (Vec<_>, Vec<_>) =
                self.select_listed(listed)?.into_iter().partition(|it| it.matchers.is_empty());
            let items = whole.iter().flat_map(Selected::label_names).map(str::to_owned).collect();
            let names = |labels: Labels| labels.iter().map(|(name, _)| sized(name)).collect();
            let found = Found { items, limit: listed.limit, items_of: Arc::new(names) };
            self.scan_series(filtered, listed, found).await
        })
    }

    /// Returns the values that a label has in the series.
    pub fn label_values<'a>(
        &'a self,
        label: &'a str,
        listed: &'a Listed,
    ) -> BoxFuture<'a, Result<BTreeSet<String>>> {
        Box::pin(async move {
            let (mut items, mut tables) = (BTreeSet::new(), Vec::new());
            for mut selected in self.select_listed(listed)? {
                let is_tag = selected.tags.iter().any(|(_, name)| **name == *label);
                if !is_tag && selected.matchers.is_empty() {
                    let pairs = selected.metrics.iter().flat_map(|metric| &metric.labels);
                    items.extend(pairs.filter(|it| *it.0 == *label).map(|it| String::from(&*it.1)));
                } else if selected.label_names().any(|name| name == label) {
                    let matchers = &selected.matchers;
                    let is_tested =
                        |tag| matchers.iter().any(|it| it.0 == tag && !is_pushed(&it.1));
                    selected.tags.retain(|(tag, name)| **name == *label || is_tested(*tag));
                    selected.metrics.truncate(if is_tag { 1 } else { usize::MAX });
                    tables.push(selected);
                }
            }
            let label = label.to_owned();
            let values = move |labels: Labels| {
                labels.iter().filter(|(name, _)| *name == label).map(|(_, it)| sized(it)).collect()
            };
            let found = Found { items, limit: listed.limit, items_of: Arc::new(values) };
            self.scan_series(tables, listed, found).await
        })
    }

    fn select_listed(&self, listed: &Listed) -> Result<Vec<Selected>> {
        let mut all = Vec::new();
        for matchers in &listed.selectors {
            all.append(&mut self.select(matchers)?);
        }
        Ok(all)
    }

    async fn scan_series<T: Ord + Send + 'static>(
        &self,
        tables: Vec<Selected>,
        listed: &Listed,
        mut found: Found<T>,
    ) -> Result<BTreeSet<T>> {
        let memory = self.memory();
        let mut tables = tables.into_iter().peekable();
        while tables.peek().is_some() && found.items.len() <= found.limit {
            // The view is never confirmed: a list need not see each transaction as a whole.
            let view = self.instance.cluster().pinning_view().into();
            let context = execution::table::context::ScanContext { view, ..self.scan_context() };
            let mut opening = Vec::new();
            for table in tables.by_ref().take(OPENED_AT_ONCE) {
                opening.push(self.open((Arc::new(table), false), &listed.times_ms, &context));
            }
            let opened: Vec<Opened> =
                stream::iter(opening).buffered(OPENED_AT_ONCE).try_collect().await?;
            if opened.iter().flat_map(|table| &table.history).any(|one| one.step_ns.is_none()) {
                let warning = "series older than the TTL are downsampled, and are left out: what is kept of them lacks labels";
                self.notices.add_late(warning.to_owned());
            }
            let read = move |budget: &Budget| {
                opened.into_iter().try_for_each(|table| found.read(table, budget))?;
                Ok(found)
            };
            found = self.blocking(&memory, read).await?;
        }
        Ok(found.items)
    }
}

fn sized(text: &str) -> (String, usize) {
    (text.to_owned(), size_of::<String>() + text.len())
}

impl<T: Ord> Found<T> {
    fn read(&mut self, Opened { selected, scans, history }: Opened, budget: &Budget) -> Result<()> {
        let of_rows = scans.into_iter().map(|(scan, _)| (scan.only_last_rows(), None));
        let of_states =
            history.iter().filter_map(|one| Some((one.of_series()?, Some(Summary::Count))));
        for (scan, summary) in of_rows.chain(of_states) {
            let mut rows = Cursor::new(scan, summary, selected.tags.len(), budget)?;
            while let Some(key) = rows.key().filter(|_| self.items.len() <= self.limit) {
                self.add(&selected, key, budget)?;
                rows.skip_equal_rows()?;
            }
        }
        Ok(())
    }

    fn add(&mut self, selected: &Selected, key: &Key, budget: &Budget) -> Result<()> {
        for metric in selected.metrics.iter().filter(|_| selected.keeps(key)) {
            for (item, size_bytes) in (self.items_of)(selected.labels(metric, key)) {
                if self.items.insert(item) {
                    budget.take(size_bytes).map_err(error)?;
                }
            }
        }
        Ok(())
    }
}
