//! What the expressions of an index are computed with, and REINDEX.
//!
//! Invariant: the rules of an index change only together with its space, so all its entries follow them.

use model::ordinary::{ColumnType, Index, KeyRules, KeySettings};
use sql::marks::{is_old, unmarked};
use sql::statement::ordinary::{ObjectKind, ReindexCause};
use values::error::Result;

use super::draft::{Draft, Table};
use super::expressions::columns_named;

/// The names of all types and functions that make or read a time contain one of these.
const WORDS_OF_TIMES: [&str; 4] = ["date", "time", "interval", "to_"];

impl Draft<'_> {
    /// Returns the rules for an index that is built now. It has none without expressions.
    /// Unless settings are `given`, it takes those of the session.
    pub(super) fn key_rules(
        &self,
        table: &Table,
        index: &Index,
        given: Option<KeySettings>,
    ) -> Option<Box<KeyRules>> {
        index.expressions().next()?;
        let is_affected = index.expressions().any(|text| may_follow_settings(table, text));
        let settings = given.or_else(|| is_affected.then(|| self.scope.settings.clone()));
        let settings = settings.unwrap_or_default();
        Some(Box::new(KeyRules { version: KeyRules::VERSION, settings, has_duplicates: false }))
    }

    /// Gives an index, or all of a table, a new space. Only ordinary tables have entries to compute.
    pub(super) fn reindex(
        &mut self,
        kind: ObjectKind,
        name: &[String],
        cause: ReindexCause,
    ) -> Result<()> {
        let Some(id) = self.find_allowed(kind, name, false)? else { return Ok(()) };
        if self.get(id)?.ordinary().is_none() {
            return Ok(());
        }
        let is_meant = |index: &Index| {
            (kind == ObjectKind::Table || Some(&index.name) == name.last())
                && (cause == ReindexCause::Statement || index.is_outdated())
        };
        let old = self.table(id)?;
        let mut table = old.clone();
        for (at, index) in old.definition.indexes.iter().enumerate().filter(|(_, it)| is_meant(it))
        {
            let kept = index.key_rules.as_ref().map(|rules| rules.settings.clone());
            if kept.is_none()
                && cause != ReindexCause::Statement
                && index.expressions().any(|text| may_follow_settings(&old, text))
            {
                let KeySettings { time_zone, date_order, interval_style } = self.scope.settings;
                let zone = if time_zone == model::schema::TIME_ZONE { "UTC" } else { time_zone };
                self.notice(format!(
                    "index \"{}\" now computes its keys in {zone}, with DateStyle {date_order} and IntervalStyle \
                     {interval_style}. If its writers use other settings, create it again with the zone or format \
                     in its expression",
                    index.name
                ));
            }
            let mut key_rules = self.key_rules(&old, index, kept);
            if let Some(rules) = &mut key_rules {
                rules.has_duplicates = cause == ReindexCause::UpgradeWithDuplicates;
            }
            let space = table.definition.new_space();
            table.definition.indexes[at] = Index { space, key_rules, ..index.clone() };
        }
        if table.definition == old.definition { Ok(()) } else { self.save(table) }
    }
}

/// Returns whether settings may change the value of an expression, as only the old rules allow. An
/// index that is misjudged here stays consistent: it only has the default settings.
fn may_follow_settings(table: &Table, stored: &str) -> bool {
    use ColumnType::{Array, Date, Interval, Time, Timestamp, TimestampTz};
    let text = unmarked(stored);
    let is_temporal = |name: &String| {
        table.definition.column(name).is_some_and(|(_, column)| {
            let element = match column.column_type.narrow() {
                Array(element) => *element,
                other => other,
            };
            matches!(element, Date | Time | Timestamp | TimestampTz | Interval)
        })
    };
    let lower = text.to_ascii_lowercase();
    is_old(stored)
        && (WORDS_OF_TIMES.iter().any(|word| lower.contains(word))
            || columns_named(text).iter().any(is_temporal))
}
