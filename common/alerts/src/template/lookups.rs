//! What templates take from outside of this crate: the results of `query`, and Go's regular
//! expressions.
//!
//! The text of a query may depend on the result of another. So the caller asks which results are
//! missing, fetches them, and asks again.

use std::collections::BTreeMap;

use regex::Regex;

use super::value::Value;
use super::{Expansion, Fallible, Template};
use crate::alert::{Alert, Labels};
use crate::results::{INSTANCES_MAX, Results};

/// The most different queries in a run.
const QUERIES_MAX: usize = 1_000;
/// The most bytes of their texts and results.
const ANSWERS_BYTES_MAX: usize = 8 << 20;

/// What the templates of one run look up.
#[derive(Debug)]
pub struct Lookups {
    pub(super) compile: fn(&str) -> Fallible<Regex>,
    pub(super) answers: BTreeMap<String, Fallible<Value>>,
    bytes: usize,
}

impl Lookups {
    /// Takes the function that compiles a regular expression.
    pub fn new(compile: fn(&str) -> Result<Regex, String>) -> Self {
        Self { compile, answers: BTreeMap::new(), bytes: 0 }
    }

    /// Returns the queries that the templates need next for these results of an alert.
    pub fn missing(&self, alert: &Alert, time_ns: i64, results: &Results) -> Vec<String> {
        let parsed = alert.templates().filter_map(|text| Template::parse(text).ok());
        let asking: Vec<_> = parsed.filter(|template| template.uses.has_query).collect();
        if asking.is_empty() || self.bytes > ANSWERS_BYTES_MAX {
            return Vec::new();
        }
        let (mut expansion, mut bytes_left) =
            (Expansion::new(alert, time_ns, self), results.capacity.bytes);
        for (labels, value) in &results.samples {
            expansion.begin(labels, *value);
            if asking.iter().any(|template| expansion.fill(template, &mut bytes_left).is_err()) {
                break;
            }
        }
        let room = QUERIES_MAX.saturating_sub(self.answers.len());
        expansion.unanswered.into_iter().take(room).collect()
    }

    /// Notes the samples of a query, or why it failed.
    pub fn answer(&mut self, query: String, samples: Result<Vec<(Labels, f64)>, String>) {
        self.bytes += query.len();
        let answer = samples.and_then(|all| {
            if all.len() > INSTANCES_MAX {
                return Err(format!("the result has more than {INSTANCES_MAX} series"));
            }
            let all: Vec<_> = all.iter().map(|(labels, it)| Value::sample(labels, *it)).collect();
            self.bytes += all.iter().map(Value::work_bytes).sum::<usize>();
            match self.bytes <= ANSWERS_BYTES_MAX {
                true => Ok(Value::List(all.into())),
                false => Err(format!("the results have more than {ANSWERS_BYTES_MAX} bytes")),
            }
        });
        self.answers.insert(query, answer);
    }
}
