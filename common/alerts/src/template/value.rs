//! The values of expressions. They are cheap to clone.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Fallible, numbers};
use crate::alert::Labels;

/// What a comparison or a sort is taken to read of each item.
const ITEM_BYTES: usize = 16;

#[derive(Clone, Debug)]
pub(super) enum Value {
    Bool(bool),
    Integer(i64),
    Float(f64),
    String(Arc<str>),
    Labels(Arc<Labels>),
    /// A struct of Go: a sample, or the data of a template.
    Record(Arc<[(&'static str, Value)]>),
    /// The samples of a query.
    List(Arc<[Value]>),
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text.into())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl Value {
    /// An empty label is a missing one.
    pub(super) fn labels(labels: &Labels) -> Self {
        let given = labels.iter().filter(|(_, value)| !value.is_empty());
        Self::Labels(Arc::new(given.map(|(name, it)| (name.clone(), it.clone())).collect()))
    }

    pub(super) fn sample(labels: &Labels, value: f64) -> Self {
        Self::Record(Arc::new([("Labels", Self::labels(labels)), ("Value", Self::Float(value))]))
    }

    /// Returns Go's name of its type.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Bool(_) => "bool",
            Self::Integer(_) => "int",
            Self::Float(_) => "float64",
            Self::String(_) => "string",
            Self::Labels(_) => "map[string]string",
            Self::Record(_) => "struct",
            Self::List(_) => "queryResult",
        }
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Bool(it) => *it,
            Self::Integer(it) => *it != 0,
            Self::Float(it) => *it != 0.0,
            Self::String(it) => !it.is_empty(),
            Self::Labels(it) => !it.is_empty(),
            Self::Record(_) => true,
            Self::List(it) => !it.is_empty(),
        }
    }

    /// Returns how many bytes a function may have to read of it.
    pub(super) fn work_bytes(&self) -> usize {
        match self {
            Self::Bool(_) | Self::Integer(_) | Self::Float(_) => ITEM_BYTES,
            Self::String(text) => text.len(),
            Self::Labels(all) => all.iter().map(|(name, it)| name.len() + it.len()).sum(),
            Self::Record(fields) => fields.iter().map(|(_, it)| it.work_bytes()).sum(),
            Self::List(items) => items.len() * ITEM_BYTES,
        }
    }

    /// Returns a field or a label. A missing label is empty.
    pub(super) fn field(&self, name: &str) -> Fallible<Self> {
        let found = match self {
            Self::Labels(all) => Some(all.get(name).map_or("", String::as_str).into()),
            Self::Record(all) => all.iter().find(|it| it.0 == name).map(|it| it.1.clone()),
            _ => None,
        };
        found.ok_or_else(|| format!("can't evaluate field {name} in type {}", self.type_name()))
    }

    /// Returns the number that `humanize` takes it for.
    pub(super) fn number(&self) -> Fallible<f64> {
        match self {
            Self::Integer(it) => Ok(*it as f64),
            Self::Float(it) => Ok(*it),
            Self::String(it) => it.parse().map_err(|_| format!("\"{it:.50}\" is not a number")),
            _ => Err(format!("can't convert {} to float", self.type_name())),
        }
    }

    /// Compares it with a value of its type. NaN has no order.
    pub(super) fn compare(&self, other: &Self) -> Fallible<Option<Ordering>> {
        match (self, other) {
            (Self::Bool(one), Self::Bool(other)) => Ok(one.partial_cmp(other)),
            (Self::Integer(one), Self::Integer(other)) => Ok(one.partial_cmp(other)),
            (Self::Float(one), Self::Float(other)) => Ok(one.partial_cmp(other)),
            (Self::String(one), Self::String(other)) => Ok(one.partial_cmp(other)),
            _ => Err(format!(
                "incompatible types for comparison: {} and {}",
                self.type_name(),
                other.type_name()
            )),
        }
    }

    /// Writes it as Go's `%v` does.
    pub(super) fn text(&self) -> Fallible<String> {
        Ok(match self {
            Self::Bool(it) => it.to_string(),
            Self::Integer(it) => it.to_string(),
            Self::Float(it) => numbers::shortest(*it),
            Self::String(it) => it.as_ref().to_owned(),
            Self::Labels(all) => {
                let pairs: Vec<_> = all.iter().map(|(name, it)| format!("{name}:{it}")).collect();
                format!("map[{}]", pairs.join(" "))
            }
            Self::Record(fields) => {
                let texts: Fallible<Vec<_>> = fields.iter().map(|(_, it)| it.text()).collect();
                format!("{{{}}}", texts?.join(" "))
            }
            // Go prints their addresses.
            Self::List(_) => return Err("print the result of a query with range or first".into()),
        })
    }
}
