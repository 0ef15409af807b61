//! The definition of a recording rule. Its name and its interval are those of its schedule.

use serde::{Deserialize, Serialize};

use crate::alert::Labels;

/// The definition of a recording rule.
// FORMAT: docs/formats/alerts.md, v2
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordingRule {
    /// PromQL that gives an instant vector or a scalar.
    pub expression: String,
    /// The metric that it writes, if that is not the name of its schedule.
    pub metric: Option<String>,
    /// Labels that replace those of a result. An empty one removes it.
    #[serde(default)]
    pub labels: Labels,
    /// A run with more series than this fails.
    pub limit: Option<u32>,
}

impl RecordingRule {
    /// Reads the text of a schedule. No valid PromQL is such an object of JSON.
    pub fn decode(text: &str) -> Self {
        serde_json::from_str(text)
            .unwrap_or_else(|_| Self { expression: text.to_owned(), ..Self::default() })
    }

    /// Returns the text of its schedule.
    pub fn encode(&self) -> String {
        match self.needs_version_2() {
            true => serde_json::to_string(self).expect("all keys are strings"),
            false => self.expression.clone(),
        }
    }

    /// Returns whether it is more than an expression, which is all that version 1 stores.
    pub fn needs_version_2(&self) -> bool {
        self.metric.is_some() || !self.labels.is_empty() || self.limit.is_some()
    }

    /// Returns the metric that it writes.
    pub fn metric<'a>(&'a self, schedule_name: &'a str) -> &'a str {
        self.metric.as_deref().unwrap_or(schedule_name)
    }
}
