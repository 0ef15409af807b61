//! The labels of a data point: its attributes, and those that its resource and scope give it.

use std::borrow::Cow;
use std::collections::HashSet;

use model::labels::tag_of;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};

use crate::otlp::attributes::{find, text_of, without_nul};
use crate::otlp::names::label_name;

/// The attributes of a resource that become `job` and `instance`.
pub(super) const IDENTIFYING: [&str; 3] =
    ["service.namespace", "service.name", "service.instance.id"];

/// The name of a tag, and its value.
pub(super) type Label<'a> = (Cow<'a, str>, Cow<'a, str>);

/// Which attributes of resources become labels.
pub(super) struct Promotion<'a> {
    /// Those that the option `promote` names.
    pub(super) keys: Vec<&'a str>,
    /// The places of the resources whose names and ids do too.
    pub(super) named_resources: HashSet<usize>,
}

impl Promotion<'_> {
    pub(super) fn takes(&self, resource: usize, key: &str) -> bool {
        let is_name = || {
            matches!(key.rsplit('.').next(), Some("name" | "id" | "uid" | "pid"))
                && !key.starts_with("telemetry.")
                && !IDENTIFYING.contains(&key)
        };
        self.keys.contains(&key) || (self.named_resources.contains(&resource) && is_name())
    }
}

pub(super) fn attributes_of(resource: &ResourceMetrics) -> &[KeyValue] {
    resource.resource.as_ref().map_or(&[], |own| &own.attributes)
}

/// Returns whether a resource says which instance of its service it is.
pub(super) fn has_instance(attributes: &[KeyValue]) -> bool {
    let [_, _, instance] = IDENTIFYING;
    !find(attributes, instance).is_empty()
}

/// The labels that many points share.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct SharedLabels<'a> {
    /// An attribute of the same name gets the prefix `exported_`, as in a scrape. Sorted by name.
    fixed: Vec<Label<'a>>,
    /// An attribute of the same name replaces these.
    promoted: Vec<Label<'a>>,
}

impl<'a> SharedLabels<'a> {
    /// Returns `job` and `instance`, and the attributes that are promoted.
    pub(super) fn of_resource(
        attributes: &'a [KeyValue],
        is_promoted: impl Fn(&str) -> bool,
    ) -> Self {
        let [namespace, name, instance] = IDENTIFYING.map(|key| find(attributes, key));
        let job = if namespace.is_empty() { name } else { format!("{namespace}/{name}").into() };
        let mut fixed = vec![("instance".into(), instance), ("job".into(), job)];
        fixed.retain(|(_, value)| !value.is_empty());
        let promoted = attributes.iter().filter(|pair| is_promoted(&pair.key));
        Self { promoted: labels_of(promoted, |name| has(&fixed, name), 0), fixed }
    }

    /// Adds the labels that tell apart the metrics of two libraries.
    pub(super) fn with_scope(&'a self, scope: &'a ScopeMetrics) -> Self {
        let mut own = vec![("schema_url".into(), without_nul(&scope.schema_url))];
        if let Some(scope) = &scope.scope {
            own.insert(0, ("name".into(), without_nul(&scope.name)));
            own.push(("version".into(), without_nul(&scope.version)));
            own.extend(labels_of(scope.attributes.iter(), |name| has(&own, name), 0));
        }
        let own = own.into_iter().filter(|(_, value)| !value.is_empty());
        let own = own.map(|(name, value)| (format!("otel_scope_{name}").into(), value));
        let mut fixed: Vec<_> = self.fixed.iter().map(borrowed).chain(own).collect();
        fixed.sort_unstable();
        let promoted = self.promoted.iter().filter(|(name, _)| !has(&fixed, name));
        Self { promoted: promoted.map(borrowed).collect(), fixed }
    }

    /// Returns whether the resource has `job` or `instance`.
    pub(super) fn identifies(&self) -> bool {
        !self.fixed.is_empty()
    }

    /// Returns all labels of a point. `reserved` is the label that its type adds, or is empty.
    pub(super) fn of_point(
        &'a self,
        attributes: impl Iterator<Item = &'a KeyValue>,
        reserved: &str,
    ) -> Vec<Label<'a>> {
        let is_taken = |name: &str| name == reserved || has(&self.fixed, name);
        let mut labels = labels_of(attributes, is_taken, self.fixed.len() + self.promoted.len());
        let own_count = labels.len();
        for label in &self.promoted {
            if label.0 != reserved && !has(&labels[..own_count], &label.0) {
                labels.push(borrowed(label));
            }
        }
        labels.extend(self.fixed.iter().map(borrowed));
        labels
    }
}

/// Translates attributes, sorted by name. Those of one name are joined in the order of their keys.
fn labels_of<'a>(
    attributes: impl Iterator<Item = &'a KeyValue>,
    is_taken: impl Fn(&str) -> bool,
    spare_count: usize,
) -> Vec<Label<'a>> {
    let name_of = |pair: &'a KeyValue| match label_name(&pair.key) {
        name if is_taken(&name) => (format!("exported_{name}").into(), pair),
        name => (tag_of(name), pair),
    };
    let mut named: Vec<(Cow<'a, str>, _)> = attributes.map(name_of).collect();
    named.sort_by(|one, other| (&one.0, &one.1.key).cmp(&(&other.0, &other.1.key)));
    let mut labels: Vec<Label<'a>> = Vec::with_capacity(named.len() + spare_count);
    for (name, pair) in named {
        let value = text_of(pair.value.as_ref());
        match labels.last_mut() {
            _ if value.is_empty() => {}
            Some((last, joined)) if *last == name => joined.to_mut().extend([";", &value]),
            _ => labels.push((name, value)),
        }
    }
    labels
}

fn has(sorted: &[Label<'_>], name: &str) -> bool {
    sorted.binary_search_by(|(other, _)| other.as_ref().cmp(name)).is_ok()
}

fn borrowed<'a>((name, value): &'a Label<'_>) -> Label<'a> {
    (Cow::Borrowed(name), Cow::Borrowed(value))
}
