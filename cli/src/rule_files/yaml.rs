//! Reads a rule file. Scalars stay as they are written, so the label `quantile: 0.50` is "0.50".

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::names::Kind;

/// The longest file. The library limits depth and aliases.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Labels or annotations. A null is an empty string.
type Pairs = Option<BTreeMap<String, Option<String>>>;
/// The members that nobody asked for. They are refused by name.
type Unknown = BTreeMap<String, IgnoredAny>;

/// A rule file, or a PrometheusRule of Kubernetes with one as its `spec`, or a list of those.
#[derive(Deserialize)]
struct Document {
    groups: Option<Vec<Group>>,
    kind: Option<String>,
    spec: Option<Box<Document>>,
    items: Option<Vec<Document>>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) interval: Option<String>,
    pub(super) query_offset: Option<String>,
    pub(super) limit: Option<u32>,
    labels: Pairs,
    pub(super) rules: Option<Vec<Rule>>,
    /// Thanos' choice when a store is away. A query here reads all its rows, or fails.
    #[serde(rename = "partial_response_strategy")]
    _partial_response_strategy: Option<String>,
    #[serde(flatten)]
    pub(super) unknown: Unknown,
}

#[derive(Deserialize)]
pub(super) struct Rule {
    alert: Option<String>,
    record: Option<String>,
    pub(super) expr: Option<String>,
    #[serde(rename = "for")]
    pub(super) wait: Option<String>,
    pub(super) keep_firing_for: Option<String>,
    labels: Pairs,
    annotations: Pairs,
    #[serde(flatten)]
    pub(super) unknown: Unknown,
}

/// Returns the groups of all documents in a file.
pub(super) fn read(path: &Path) -> Result<Vec<Group>, String> {
    let mut text = String::new();
    let read =
        File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err(format!("a rule file has at most {FILE_BYTES_MAX} bytes"));
    }
    let mut options = serde_saphyr::Options::default();
    if let Some(budget) = &mut options.budget {
        // Hundreds of rules may share the labels of one anchor.
        budget.enforce_alias_anchor_ratio = false;
    }
    let documents: Vec<Document> =
        serde_saphyr::from_multiple_with_options(&text, options).map_err(|it| it.to_string())?;
    let mut groups = Vec::new();
    documents.into_iter().try_for_each(|document| document.collect(&mut groups))?;
    Ok(groups)
}

pub(super) fn check_known(unknown: &Unknown, owner: &str) -> Result<(), String> {
    let refuse = |name| Err(format!("the field \"{name}\" of {owner} is not supported"));
    unknown.keys().next().map_or(Ok(()), refuse)
}

impl Document {
    fn collect(self, groups: &mut Vec<Group>) -> Result<(), String> {
        match (self.kind.as_deref(), self.spec, self.items, self.groups) {
            (None, None, None, own) => {
                groups.extend(own.unwrap_or_default());
                check_known(&self.unknown, "a rule file")
            }
            (Some("PrometheusRule"), Some(spec), None, None) => spec.collect(groups),
            (Some("List" | "PrometheusRuleList"), None, Some(items), None) => {
                items.into_iter().try_for_each(|item| item.collect(groups))
            }
            _ => Err("it is neither a rule file nor a PrometheusRule".to_owned()),
        }
    }
}

impl Rule {
    /// Returns nothing unless it has exactly one of `alert` and `record`.
    pub(super) fn kind_and_name(&self) -> Option<(Kind, &str)> {
        match (self.alert.as_deref().unwrap_or(""), self.record.as_deref().unwrap_or("")) {
            ("", "") => None,
            (name, "") => Some((Kind::Alert, name)),
            ("", name) => Some((Kind::Rule, name)),
            _ => None,
        }
    }

    /// Returns the labels of its group, overridden by its own.
    pub(super) fn labels_in<'a>(&'a self, group: &'a Group) -> BTreeMap<&'a str, &'a str> {
        let mut all: BTreeMap<_, _> = pairs(&group.labels).collect();
        all.extend(pairs(&self.labels));
        all
    }

    pub(super) fn annotations(&self) -> BTreeMap<&str, &str> {
        pairs(&self.annotations).collect()
    }
}

fn pairs(pairs: &Pairs) -> impl Iterator<Item = (&str, &str)> {
    pairs.iter().flatten().map(|(name, value)| (name.as_str(), value.as_deref().unwrap_or("")))
}
