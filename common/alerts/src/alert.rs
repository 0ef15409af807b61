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
// FORMAT: docs/formats/alerts.md, v1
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

    /// Checks the templates, and returns the labels of a result that they refer to.
    ///
    /// # Errors
    /// A template is malformed, or a label is reserved or depends on the value.
    pub fn check_templates(&self) -> Result<BTreeSet<&str>, Error> {
        for (name, text) in &self.labels {
            if RESERVED.contains(&name.as_str()) {
                return Err(Error::Invalid(format!("the label \"{name}\" is reserved")));
            }
            if Template::parse(text)?.has_value() {
                return Err(Error::Invalid(format!(
                    "$value in the label \"{name}\" would make a new instance of each value: use \
                     an annotation"
                )));
            }
        }
        let mut names = BTreeSet::new();
        for text in self.labels.values().chain(self.annotations.values()) {
            names.extend(Template::parse(text)?.label_names());
        }
        Ok(names)
    }
}
