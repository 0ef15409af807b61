//! The definition of an alert. Its name and its interval are those of its schedule.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::template::Template;

/// The label that names the alert of an instance.
pub const ALERT_NAME: &str = "alertname";
/// The label of the metric `ALERTS` that says `pending` or `firing`.
pub const ALERT_STATE: &str = "alertstate";
/// Labels that an alert takes neither from its definition nor from its results.
pub(crate) const RESERVED: [&str; 3] = [ALERT_NAME, ALERT_STATE, "__name__"];

/// Names and values of labels or annotations.
pub type Labels = BTreeMap<String, String>;

/// The definition of an alert.
// FORMAT: docs/formats/alerts.md, v2
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The query, each of whose results is an instance.
    pub condition: Condition,
    /// How long an instance is pending before it fires.
    pub for_ns: i64,
    /// Templates of labels, which replace those of a result.
    pub labels: Labels,
    /// Templates of annotations.
    pub annotations: Labels,
    /// The names of its receivers.
    pub receivers: BTreeSet<String>,
    /// When it was created, not counting replacements. Earlier states are those of a dropped alert of its name.
    pub created_ns: i64,
    /// Stored only if one is set.
    #[serde(default, skip_serializing_if = "AlertOptions::is_unset")]
    pub options: AlertOptions,
}

/// What version 2 of the definition adds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertOptions {
    /// The label `alertname`, if that is not the name of the schedule.
    pub alert_name: Option<String>,
    /// How long an instance goes on firing after the first run that lacks it.
    pub keep_firing_ns: i64,
    /// A run with more results than this fails.
    pub limit: Option<u32>,
    /// Whether templates print a million as `1e+06`, and labels may depend on the value.
    pub is_like_prometheus: bool,
    /// `$externalLabels`. An instance also gets those that it lacks.
    pub external_labels: Labels,
    /// `$externalURL`.
    pub external_url: String,
}

impl AlertOptions {
    fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

/// The query of an alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// A SELECT, as a view stores it.
    Sql(String),
    /// An expression that gives an instant vector or a scalar.
    Promql(String),
}

impl Alert {
    /// Reads the text of a schedule.
    ///
    /// # Errors
    /// It is not the text of an alert.
    pub fn decode(text: &str) -> Result<Self, Error> {
        serde_json::from_str(text)
            .map_err(|error| Error::Invalid(format!("invalid definition of an alert: {error}")))
    }

    /// Returns the text of its schedule.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    /// Returns the label `alertname` of its instances.
    pub fn name<'a>(&'a self, schedule_name: &'a str) -> &'a str {
        self.options.alert_name.as_deref().unwrap_or(schedule_name)
    }

    /// Checks the templates, and returns the labels of a result that they refer to.
    ///
    /// # Errors
    /// A template is malformed, or a label is reserved or depends on the value.
    pub fn check_templates(&self) -> Result<BTreeSet<&str>, Error> {
        let mut names = self.labels.keys().chain(self.options.external_labels.keys());
        if let Some(name) = names.find(|name| RESERVED.contains(&name.as_str())) {
            return Err(Error::Invalid(format!("the label \"{name}\" is reserved")));
        }
        for (name, text) in &self.labels {
            if Template::parse(text)?.uses.has_value && !self.options.is_like_prometheus {
                return Err(Error::Invalid(format!(
                    "$value in the label \"{name}\" would make a new instance of each value: use \
                     an annotation"
                )));
            }
        }
        let mut names = BTreeSet::new();
        for text in self.templates() {
            names.extend(Template::parse(text)?.uses.labels);
        }
        Ok(names)
    }

    pub(crate) fn templates(&self) -> impl Iterator<Item = &str> {
        self.labels.values().chain(self.annotations.values()).map(String::as_str)
    }
}
