//! Fills in the templates of one run of an alert.
//!
//! Invariant: a template that fails gives the text of its error, as in Prometheus, so the alert
//! still fires. Only too much output leaves a result out.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use regex::Regex;

use super::syntax::{Action, Call, Expression, Node, Range, Template};
use super::value::Value;
use super::{Fallible, Lookups, check_length, functions, numbers};
use crate::Error;
use crate::alert::{Alert, Labels};

/// The most steps of a run. Calls and the turns of loops take steps; all other work is bounded by
/// the length of the templates.
const STEPS_MAX: usize = 10_000_000;
/// Each result adds so many, so that a large outage does not use them up.
const STEPS_PER_RESULT: usize = 1_000;
/// A step stands for so many bytes of arguments, of a result, or of the body of a loop.
const STEP_BYTES: usize = 4;
/// The steps that compiling a regular expression takes.
const COMPILE_STEPS: usize = 50_000;
/// The longest label that is copied without taking steps.
const FREE_LABEL_BYTES_MAX: usize = 256;
/// The most compiled expressions that are kept.
const REGEXES_MAX: usize = 32;

/// The templates' side of one run.
pub(crate) struct Expansion<'a> {
    pub(super) alert: &'a Alert,
    pub(super) time_ns: i64,
    lookups: &'a Lookups,
    /// The queries that `lookups` had no result for.
    pub(super) unanswered: BTreeSet<String>,
    regexes: BTreeMap<String, Rc<Regex>>,
    steps_left: usize,
    /// The values of the predefined variables, for the present result.
    predefined: Vec<Value>,
    variables: Vec<Value>,
    output: String,
    bytes_left: usize,
}

/// Why a list of nodes ends early.
enum Stop {
    Break,
    Continue,
    TooLong,
    Failed(String),
}

impl From<String> for Stop {
    fn from(problem: String) -> Self {
        Self::Failed(problem)
    }
}

impl<'a> Expansion<'a> {
    pub(crate) fn new(alert: &'a Alert, time_ns: i64, lookups: &'a Lookups) -> Self {
        Self {
            alert,
            time_ns,
            lookups,
            unanswered: BTreeSet::new(),
            regexes: BTreeMap::new(),
            steps_left: STEPS_MAX,
            predefined: Vec::new(),
            variables: Vec::new(),
            output: String::new(),
            bytes_left: 0,
        }
    }

    /// Turns to the next result of the alert.
    pub(crate) fn begin(&mut self, labels: &Labels, value: f64) {
        self.steps_left += STEPS_PER_RESULT;
        let options = &self.alert.options;
        let fields = [
            ("Labels", Value::labels(labels)),
            ("ExternalLabels", Value::labels(&options.external_labels)),
            ("ExternalURL", options.external_url.as_str().into()),
            ("Value", Value::Float(value)),
        ];
        self.predefined = vec![Value::Record(Arc::new(fields.clone()))];
        self.predefined.extend(fields.map(|(_, value)| value));
    }

    /// Fills in a template for that result, and takes its length from the bytes that are left.
    pub(crate) fn fill(
        &mut self,
        template: &Template<'_>,
        bytes_left: &mut usize,
    ) -> Result<String, Error> {
        self.variables.clone_from(&self.predefined);
        self.variables.resize(template.slot_count, Value::Bool(false));
        self.bytes_left = *bytes_left;
        let dot = self.variables[0].clone();
        let mut outcome = self.nodes(&template.nodes, &dot);
        if let Err(Stop::Failed(problem)) = &outcome {
            let text = format!("<error expanding template: {problem:.500}>");
            self.output.clear();
            outcome = self.write(&text);
        }
        *bytes_left = self.bytes_left;
        let output = std::mem::take(&mut self.output);
        outcome.map(|()| output).map_err(|_| Error::Limit)
    }

    /// Returns whether a query has lacked its result since the last call.
    pub(crate) fn take_has_unanswered(&mut self) -> bool {
        !std::mem::take(&mut self.unanswered).is_empty()
    }

    fn write(&mut self, text: &str) -> Result<(), Stop> {
        self.bytes_left = self.bytes_left.checked_sub(text.len()).ok_or(Stop::TooLong)?;
        self.output.push_str(text);
        Ok(())
    }

    fn nodes(&mut self, nodes: &[Node<'_>], dot: &Value) -> Result<(), Stop> {
        nodes.iter().try_for_each(|node| self.node(node, dot))
    }

    fn node(&mut self, node: &Node<'_>, dot: &Value) -> Result<(), Stop> {
        match node {
            Node::Text(text) => self.write(text),
            Node::Action(action) => match self.action(action, dot)? {
                _ if !action.slots.is_empty() => Ok(()),
                Value::Float(value) if !self.alert.options.is_like_prometheus => {
                    self.write(&numbers::plain(value))
                }
                value => self.write(&value.text()?),
            },
            Node::Choice(arms, otherwise) => {
                for arm in arms {
                    let value = self.action(&arm.condition, dot)?;
                    if value.is_true() {
                        return self.nodes(&arm.body, if arm.is_with { &value } else { dot });
                    }
                }
                self.nodes(otherwise, dot)
            }
            Node::Range(range) => self.range(range, dot),
            Node::Break => Err(Stop::Break),
            Node::Continue => Err(Stop::Continue),
        }
    }

    fn range(&mut self, range: &Range<'_>, dot: &Value) -> Result<(), Stop> {
        let over = self.action(&range.over, dot)?;
        self.spend_bytes(over.work_bytes())?;
        let items: Vec<(Value, Value)> = match &over {
            Value::List(all) => (0..).map(Value::Integer).zip(all.iter().cloned()).collect(),
            Value::Labels(all) => {
                all.iter().map(|(name, it)| (name.as_str().into(), it.as_str().into())).collect()
            }
            _ => return Err(format!("range can't iterate over {}", over.type_name()).into()),
        };
        if items.is_empty() {
            return self.nodes(&range.otherwise, dot);
        }
        for (key, item) in items {
            self.spend_bytes(range.body_bytes)?;
            for (slot, value) in range.over.slots.iter().rev().zip([item.clone(), key]) {
                self.variables[*slot] = value;
            }
            match self.nodes(&range.body, &item) {
                Ok(()) | Err(Stop::Continue) => {}
                Err(Stop::Break) => break,
                Err(stop) => return Err(stop),
            }
        }
        Ok(())
    }

    fn action(&mut self, action: &Action<'_>, dot: &Value) -> Fallible<Value> {
        let value = self.evaluate(&action.expression, dot)?;
        for slot in &action.slots {
            self.variables[*slot] = value.clone();
        }
        Ok(value)
    }

    fn evaluate(&mut self, expression: &Expression<'_>, dot: &Value) -> Fallible<Value> {
        match expression {
            Expression::Constant(value) => Ok(value.clone()),
            Expression::Dot => Ok(dot.clone()),
            Expression::Variable(slot) => Ok(self.variables[*slot].clone()),
            Expression::Fields(subject, names) => {
                let subject = self.evaluate(subject, dot)?;
                let found = names.iter().try_fold(subject, |value, name| value.field(name))?;
                if let Value::String(copied) = &found
                    && copied.len() > FREE_LABEL_BYTES_MAX
                {
                    self.spend_bytes(copied.len())?;
                }
                Ok(found)
            }
            Expression::Call(call) => self.call(call, None, dot),
            Expression::Pipeline(first, calls) => {
                let first = self.evaluate(first, dot)?;
                calls.iter().try_fold(first, |piped, call| self.call(call, Some(piped), dot))
            }
        }
    }

    fn call(&mut self, call: &Call<'_>, piped: Option<Value>, dot: &Value) -> Fallible<Value> {
        let mut arguments = Vec::new();
        for argument in &call.arguments {
            let value = self.evaluate(argument, dot)?;
            if matches!((call.function, value.is_true()), ("and", false) | ("or", true)) {
                return Ok(value);
            }
            arguments.push(value);
        }
        arguments.extend(piped);
        arguments.iter().try_for_each(|argument| self.spend_bytes(argument.work_bytes()))?;
        let result = functions::call(self, call.function, &arguments)
            .map_err(|problem| format!("error calling {}: {problem}", call.function))?;
        self.spend_bytes(result.work_bytes())?;
        if let Value::String(text) = &result {
            check_length(text.len())?;
        }
        Ok(result)
    }

    /// Takes the steps for work on so many bytes, at least one.
    pub(super) fn spend_bytes(&mut self, bytes: usize) -> Fallible<()> {
        self.steps_left = self.steps_left.saturating_sub(1 + bytes / STEP_BYTES);
        match self.steps_left {
            0 => Err(format!("the templates of the alert take more than {STEPS_MAX} steps")),
            _ => Ok(()),
        }
    }

    pub(super) fn query(&mut self, query: &str) -> Fallible<Value> {
        self.lookups.answers.get(query).cloned().unwrap_or_else(|| {
            self.unanswered.insert(query.to_owned());
            Err("the templates have too many queries, or those take too long".to_owned())
        })
    }

    pub(super) fn regex(&mut self, pattern: &str) -> Fallible<Rc<Regex>> {
        if let Some(known) = self.regexes.get(pattern) {
            return Ok(Rc::clone(known));
        }
        self.spend_bytes(COMPILE_STEPS * STEP_BYTES)?;
        let regex = Rc::new((self.lookups.compile)(pattern)?);
        if self.regexes.len() == REGEXES_MAX {
            self.regexes.pop_last();
        }
        self.regexes.insert(pattern.to_owned(), Rc::clone(&regex));
        Ok(regex)
    }
}
