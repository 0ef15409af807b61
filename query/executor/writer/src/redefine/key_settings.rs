//! Finds the settings with which the writers of 0.3.0 computed the entries of an index.
//!
//! Candidates are tried in order: each style of dates and intervals in UTC, then other zones. A page
//! of rows that refutes one is a *counterexample*, which later ones must pass before the table is read.
//! Invariant: it writes nothing, and reads one snapshot.

use bytes::Bytes;
use cluster::KeyRange;
use futures::future::BoxFuture;
use model::TableSchema;
use model::ordinary::{Index, KeyRules, KeySettings};
use ordinary_tables::key::space_prefix;
use values::error::Result;

use super::{all_rows, next_rows};
use crate::rows::{Found, Writer};
use crate::{Context, Table};

const DATE_ORDERS: [&str; 3] = ["MDY", "DMY", "YMD"];
const INTERVAL_STYLES: [&str; 4] = ["postgres", "iso_8601", "sql_standard", "postgres_verbose"];
/// A key that follows the zone differs between these two, which never share a date.
const FAR_ZONES: [&str; 2] = ["+14:00", "-11:43"];
/// How often the table is read for one index.
const SCANS_MAX: usize = 24;

/// The entry of each row of a page, unless the index leaves it out. `None` if a value is refused.
type Entries = Option<Vec<Option<Bytes>>>;

struct SettingsSearch<'a> {
    reader: Writer<'a>,
    table: Table<'a>,
    index: &'a Index,
    counterexamples: Vec<Found>,
    scans_count: usize,
}

impl<'a> Context<'a> {
    /// Returns the settings to rebuild an index with: those that give its stored entries, or else the
    /// defaults. Returns `None` if none give them and a wrong order of dates would refuse its writers.
    ///
    /// # Errors
    /// What the cluster says.
    pub fn settings_of_entries(
        &'a self,
        table: &'a TableSchema,
        index: &'a Index,
    ) -> BoxFuture<'a, Result<Option<KeySettings>>> {
        Box::pin(async move {
            let reader = Writer::open(self, table.database).await?.unchecked();
            reader.access.enter(table).await?;
            let table = Table::of(table)?;
            SettingsSearch { reader, table, index, counterexamples: Vec::new(), scans_count: 0 }
                .run()
                .await
        })
    }
}

fn styled(date_order: &str, interval_style: &str) -> KeySettings {
    KeySettings {
        date_order: date_order.to_owned(),
        interval_style: interval_style.to_owned(),
        ..KeySettings::default()
    }
}

impl SettingsSearch<'_> {
    async fn run(&mut self) -> Result<Option<KeySettings>> {
        let styles = INTERVAL_STYLES.map(|style| DATE_ORDERS.map(|order| styled(order, style)));
        for style in styles.as_flattened() {
            if self.reproduces(style).await? {
                return Ok(Some(style.clone()));
            }
        }
        // Zones are many, so they are tried only if they matter, and once for styles that agree.
        let mut tried = Vec::new();
        for style in styles.as_flattened() {
            let in_zone = |zone: &str| KeySettings { time_zone: zone.to_owned(), ..style.clone() };
            let east = self.sample(&in_zone(FAR_ZONES[0])).await?;
            if tried.contains(&east) || east == self.sample(&in_zone(FAR_ZONES[1])).await? {
                continue;
            }
            tried.push(east);
            for zone in values::zone_rules::shown_at(0) {
                let settings = in_zone(&zone.name);
                if self.reproduces(&settings).await? {
                    return Ok(Some(settings));
                }
            }
        }
        let [month_first, day_first, _] = &styles[0];
        let follows_order = self.sample(month_first).await? != self.sample(day_first).await?;
        Ok((!follows_order).then(KeySettings::default))
    }

    /// Returns whether some settings give each row its stored entry.
    async fn reproduces(&mut self, settings: &KeySettings) -> Result<bool> {
        if self.scans_count == SCANS_MAX {
            return Ok(false);
        }
        for page in &self.counterexamples {
            if self.stored_count(settings, page).await?.is_none() {
                return Ok(false);
            }
        }
        self.scans_count += 1;
        let (mut pages, mut found_count) = (all_rows(&self.reader, &self.table), 0);
        while let Some(page) = next_rows(&mut pages, &self.table).await? {
            let Some(count) = self.stored_count(settings, &page).await? else {
                self.counterexamples.push(page);
                return Ok(false);
            };
            found_count += count;
        }
        // A predicate must not have selected further rows.
        Ok(self.index.predicate.is_none() || found_count == self.entries_count().await?)
    }

    /// Returns how many entries some settings give a page, if all of them are stored for their rows.
    async fn stored_count(&self, settings: &KeySettings, page: &Found) -> Result<Option<usize>> {
        let Some(entries) = self.entries(settings, page).await? else { return Ok(None) };
        let (keys, ids): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .zip(&page.ids)
            .filter_map(|(key, id)| Some((key?, Some(Bytes::copy_from_slice(id.bytes())))))
            .unzip();
        Ok((self.reader.access.get(&keys).await? == ids).then_some(keys.len()))
    }

    async fn entries_count(&self) -> Result<usize> {
        let space = KeyRange::prefix(&space_prefix(self.table.schema.id, self.index.space));
        let (mut cursor, mut count) = (self.reader.access.cursor(&space), 0);
        while let Some(entries) = cursor.next_page().await? {
            count += entries.len();
        }
        Ok(count)
    }

    /// Returns the entries that some settings give the counterexamples.
    async fn sample(&self, settings: &KeySettings) -> Result<Vec<Entries>> {
        let mut all = Vec::new();
        for page in &self.counterexamples {
            all.push(self.entries(settings, page).await?);
        }
        Ok(all)
    }

    async fn entries(&self, settings: &KeySettings, page: &Found) -> Result<Entries> {
        let rules = KeyRules {
            version: KeyRules::VERSION,
            settings: settings.clone(),
            has_duplicates: false,
        };
        let index = Index { key_rules: Some(Box::new(rules)), ..self.index.clone() };
        self.reader.ctx.host.pause().await?;
        match Box::pin(self.reader.ctx.keys(&self.table, &index, &page.rows)).await {
            Ok(keys) => Ok(Some(
                page.ids.iter().enumerate().map(|(row, id)| keys.entry(&index, row, *id)).collect(),
            )),
            Err(error) if error.is_transient() => Err(error),
            Err(_) => Ok(None),
        }
    }
}
