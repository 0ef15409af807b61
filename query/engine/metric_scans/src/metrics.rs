//! Finds the metrics that a selector means.
//!
//! The field `value` of the table `t` is the metric `t`, and any other field `f` that is not text is the metric `t_f`. A
//! selector with a matcher on `__field__` names the table by `__name__` and the field by that label. Native histograms
//! are in a text field beside `value`, and belong to its metric.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::labels::{HISTOGRAM, HISTOGRAM_BESIDE_TAG, VALUE, label_of};
use model::{ColumnId, DatabaseId, TableSchema, ValueType};
use promql::{Matcher, NAME, Test};
use runtime::access::{Need, Object, check};
use values::error::{Error, Result};

use crate::Scope;

/// The label that names a field.
const FIELD: &str = "__field__";
/// The longest prefix of a metric's name that is tried as the name of a table.
const TABLE_NAME_BYTES_MAX: usize = 255;

/// The part of a table that a selector means.
#[derive(Debug)]
pub(super) struct Selected {
    pub(super) table: Arc<TableSchema>,
    pub(super) metrics: Vec<Metric>,
    /// The field of native histograms, and the index of their metric.
    pub(super) native: Option<(ColumnId, usize)>,
    /// The tags to read, and their labels.
    pub(super) tags: Vec<(ColumnId, Arc<str>)>,
    /// The matchers on tags.
    pub(super) matchers: Vec<(ColumnId, Matcher)>,
    /// Whether two stored series may have the same labels, even if all their tags have values.
    pub(super) is_ambiguous: bool,
}

/// A field as a metric.
#[derive(Debug)]
pub(super) struct Metric {
    pub(super) field: ColumnId,
    pub(super) value_type: ValueType,
    /// `__name__`, and perhaps `__field__`.
    pub(super) labels: Vec<(Arc<str>, Arc<str>)>,
}

impl Scope {
    pub(super) fn database(&self) -> Result<&Arc<meta::Database>> {
        check(&self.catalog, self.identity, Need::See)?;
        let name = &self.database_name;
        let found = self.catalog.database(self.identity.tenant, name);
        found.ok_or_else(|| Error::new("3F000", format!("database \"{name}\" does not exist")))
    }

    /// Returns what a selector means, by the names of the tables.
    ///
    /// A table that may not be read is an error if the metric is named, and is left out if a pattern finds it.
    pub(super) fn select(&self, matchers: &[Matcher]) -> Result<Vec<Selected>> {
        let database = self.database()?.id;
        let is_named = matchers.iter().any(|it| it.name == NAME && it.equal_to().is_some());
        let mut all = Vec::new();
        for table in self.candidates(database, matchers) {
            let metrics = metrics_of(table, matchers);
            if metrics.is_empty() || (table.has_integer_time() && !is_named) {
                continue;
            }
            values::declared::check_instants(table, "PromQL")?;
            match check(&self.catalog, self.identity, Need::Read(Object::table(database, table.id)))
            {
                Ok(()) => all.extend(Selected::new(table, metrics, matchers)),
                Err(error) if is_named => return Err(error),
                Err(_) => {}
            }
        }
        // The table `a_b` and the field `b` of the table `a` are one metric.
        let mut counts = BTreeMap::new();
        for metric in all.iter().flat_map(|selected| &selected.metrics) {
            *counts.entry(metric.labels.clone()).or_insert(0) += 1;
        }
        for selected in &mut all {
            selected.is_ambiguous |= selected.metrics.iter().any(|it| counts[&it.labels] > 1);
        }
        Ok(all)
    }

    /// Returns the tables that may hold the metrics: all of them, unless the names are listed.
    fn candidates(&self, database: DatabaseId, matchers: &[Matcher]) -> Vec<&Arc<TableSchema>> {
        let listed = matchers.iter().find_map(|matcher| match &matcher.test {
            Test::OneOf(names) if matcher.name == NAME && !matcher.is_negated => Some(names),
            _ => None,
        });
        let Some(listed) = listed else { return self.catalog.tables(database).collect() };
        let mut names = BTreeSet::new();
        for name in listed {
            let ends = name.match_indices('_').map(|(at, _)| at).chain([name.len()]);
            names.extend(
                ends.take_while(|end| *end <= TABLE_NAME_BYTES_MAX).map(|end| &name[..end]),
            );
        }
        names.into_iter().filter_map(|name| self.catalog.table(database, name)).collect()
    }
}

/// Returns the fields of a table that pass the matchers on `__name__` and `__field__`.
fn metrics_of(table: &TableSchema, matchers: &[Matcher]) -> Vec<Metric> {
    let passes = |label: &str, value: &str| {
        matchers.iter().filter(|it| it.name == label).all(|it| it.matches(value))
    };
    let names_fields = matchers.iter().any(|matcher| matcher.name == FIELD);
    let mut metrics = Vec::new();
    let numbers =
        table.fields().filter(|(column, it)| *it != ValueType::Str && column.stores_its_values());
    for (column, value_type) in numbers {
        let field = column.name.strip_suffix("::field").unwrap_or(&column.name);
        let name = match names_fields || field == VALUE {
            true => table.name.clone(),
            false => format!("{}_{field}", table.name),
        };
        if passes(NAME, &name) && passes(FIELD, field) {
            let mut labels = vec![(NAME.into(), name.into())];
            labels.extend(names_fields.then(|| (FIELD.into(), field.into())));
            metrics.push(Metric { field: column.id, value_type, labels });
        }
    }
    metrics
}

fn histogram_field(table: &TableSchema) -> Option<ColumnId> {
    let texts =
        table.fields().filter(|(column, it)| *it == ValueType::Str && column.stores_its_values());
    let mut columns = texts.map(|(column, _)| column);
    let found = columns.find(|it| [HISTOGRAM, HISTOGRAM_BESIDE_TAG].contains(&it.name.as_str()));
    found.map(|column| column.id)
}

impl Selected {
    /// Returns `None` if a matcher needs a label that the table does not have.
    fn new(table: &Arc<TableSchema>, metrics: Vec<Metric>, matchers: &[Matcher]) -> Option<Self> {
        let mut tags: Vec<(ColumnId, Arc<str>)> = Vec::new();
        let mut is_ambiguous = false;
        for tag in table.tags() {
            let label = label_of(tag.name.strip_suffix("::tag").unwrap_or(&tag.name));
            if [NAME, FIELD].contains(&label) || tags.iter().any(|(_, other)| **other == *label) {
                is_ambiguous = true;
            } else {
                tags.push((tag.id, label.into()));
            }
        }
        let mut on_tags = Vec::new();
        for matcher in matchers.iter().filter(|it| it.name != NAME && it.name != FIELD) {
            match tags.iter().find(|(_, label)| **label == matcher.name) {
                Some((tag, _)) => on_tags.push((*tag, matcher.clone())),
                None if matcher.matches("") => {}
                None => return None,
            }
        }
        let value = table.column(VALUE).map(|column| column.id);
        let native =
            histogram_field(table).zip(metrics.iter().position(|it| Some(it.field) == value));
        Some(Self {
            table: Arc::clone(table),
            metrics,
            native,
            tags,
            matchers: on_tags,
            is_ambiguous,
        })
    }

    /// Returns whether a row without a value is a staleness marker. Beside other fields it is no sample.
    pub(super) fn has_markers(&self) -> bool {
        self.table.fields().nth(1 + usize::from(self.native.is_some())).is_none()
    }

    /// Returns the labels that its series can have.
    pub(super) fn label_names(&self) -> impl Iterator<Item = &str> {
        let own = self.metrics.iter().take(1).flat_map(|metric| &metric.labels);
        own.map(|(name, _)| &**name).chain(self.tags.iter().map(|(_, label)| &**label))
    }
}
