//! The values of scripts and of the cells of tables. All are immutable and cheap to clone.
//!
//! A value that holds others knows its depth, which is limited, because dropping it recurses.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

use go_regex::Pattern;

use crate::arguments::Builtin;
use crate::column::Kind;
use crate::packages::Package;
use crate::plan::Stream;
use crate::syntax::Lambda;
use crate::time::Duration;

pub(crate) type Text = Rc<str>;

/// Equality and order are those of group keys: null comes first, and NaN equals itself.
/// They tell only scalars apart; the operator `==` is in `operators`.
#[derive(Clone, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    UInt(u64),
    Float(f64),
    String(Text),
    Time(i64),
    Duration(Duration),
    Bytes(Rc<[u8]>),
    Regex(Pattern),
    Array(Rc<Array>),
    Record(Rc<Record>),
    Dictionary(Rc<Dictionary>),
    Closure(Rc<Closure>),
    Builtin(&'static Builtin),
    Package(&'static Package),
    Stream(Stream),
}

pub(crate) struct Array {
    pub(crate) values: Vec<Value>,
    depth: usize,
}

#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) names: Rc<[Text]>,
    pub(crate) values: Vec<Value>,
    depth: usize,
}

pub(crate) struct Dictionary {
    /// Sorted by key.
    pub(crate) entries: Vec<(Value, Value)>,
    depth: usize,
}

pub(crate) struct Closure {
    pub(crate) lambda: Rc<Lambda>,
    /// The values of the lambda's free names.
    pub(crate) captured: Vec<(Text, Value)>,
    depth: usize,
}

impl Value {
    pub(crate) fn array(values: Vec<Value>) -> Self {
        Self::Array(Rc::new(Array { depth: depth_around(&values), values }))
    }

    pub(crate) fn strings<const N: usize>(texts: [&str; N]) -> Self {
        Self::array(texts.map(Self::from).into())
    }

    pub(crate) fn record<N: Into<Text>>(properties: impl IntoIterator<Item = (N, Value)>) -> Self {
        let (names, values): (Vec<Text>, _) =
            properties.into_iter().map(|(name, value)| (name.into(), value)).unzip();
        Self::Record(Rc::new(Record::new(names.into(), values)))
    }

    /// Makes a dictionary. Of entries with the same key, the last one counts.
    pub(crate) fn dictionary(mut entries: Vec<(Value, Value)>) -> Self {
        entries.reverse();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        entries.dedup_by(|a, b| a.0 == b.0);
        let depth = depth_around(entries.iter().flat_map(|(key, value)| [key, value]));
        Self::Dictionary(Rc::new(Dictionary { entries, depth }))
    }

    pub(crate) fn closure(lambda: Rc<Lambda>, captured: Vec<(Text, Value)>) -> Self {
        let depth = depth_around(captured.iter().map(|(_, value)| value));
        Self::Closure(Rc::new(Closure { lambda, captured, depth }))
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(crate) fn as_float(&self) -> Option<f64> {
        match *self {
            Self::Float(value) => Some(value),
            Self::Int(value) => Some(value as f64),
            Self::UInt(value) => Some(value as f64),
            _ => None,
        }
    }

    /// Returns the type of a column of such values, if there can be one.
    pub(crate) fn kind(&self) -> Option<Kind> {
        Some(match self {
            Self::Null => Kind::Null,
            Self::Bool(_) => Kind::Bool,
            Self::Int(_) => Kind::Int,
            Self::UInt(_) => Kind::UInt,
            Self::Float(_) => Kind::Float,
            Self::String(_) => Kind::String,
            Self::Time(_) => Kind::Time,
            _ => return None,
        })
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Duration(_) => "duration",
            Self::Bytes(_) => "bytes",
            Self::Regex(_) => "regexp",
            Self::Array(_) => "array",
            Self::Record(_) => "record",
            Self::Dictionary(_) => "dictionary",
            Self::Closure(_) | Self::Builtin(_) => "function",
            Self::Package(_) => "package",
            Self::Stream(_) => "stream",
            _ => self.kind().unwrap_or(Kind::Null).name(),
        }
    }

    pub(crate) fn depth(&self) -> usize {
        match self {
            Self::Array(array) => array.depth,
            Self::Record(record) => record.depth,
            Self::Dictionary(dictionary) => dictionary.depth,
            Self::Closure(closure) => closure.depth,
            Self::Stream(plan) => plan.depth,
            _ => 0,
        }
    }

    /// Estimates the memory of a value, without that of the values which it shares.
    pub(crate) fn bytes(&self) -> usize {
        const CELL: usize = size_of::<Value>();
        CELL + match self {
            Self::String(text) => CELL + text.len(),
            Self::Bytes(bytes) => CELL + bytes.len(),
            Self::Array(array) => CELL * (2 + array.values.len()),
            Self::Record(record) => 2 * CELL * (2 + record.values.len()),
            Self::Dictionary(dictionary) => 2 * CELL * (1 + dictionary.entries.len()),
            Self::Closure(closure) => 2 * CELL * (2 + closure.captured.len()),
            _ => 0,
        }
    }

    /// Estimates the memory of a cell, which has its share of a string.
    pub(crate) fn shared_bytes(&self) -> usize {
        match self {
            Self::String(text) => size_of::<Self>() + self.bytes() / Rc::strong_count(text),
            _ => size_of::<Self>(),
        }
    }
}

impl Record {
    pub(crate) fn new(names: Rc<[Text]>, values: Vec<Value>) -> Self {
        Self { names, depth: depth_around(&values), values }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.names.iter().position(|own| **own == *name).map(|index| &self.values[index])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Text, &Value)> {
        self.names.iter().zip(&self.values)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text.into())
    }
}

impl From<Option<f64>> for Value {
    fn from(number: Option<f64>) -> Self {
        number.map_or(Self::Null, Self::Float)
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) | (Self::Time(a), Self::Time(b)) => a.cmp(b),
            (Self::UInt(a), Self::UInt(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => {
                a.partial_cmp(b).unwrap_or_else(|| b.is_nan().cmp(&a.is_nan()))
            }
            (Self::String(a), Self::String(b)) if Rc::ptr_eq(a, b) => Ordering::Equal,
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Duration(a), Self::Duration(b)) => a.cmp(b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            _ => (self.kind(), self.type_name()).cmp(&(other.kind(), other.type_name())),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Bool(value) => value.hash(state),
            Self::Int(value) | Self::Time(value) => value.hash(state),
            Self::UInt(value) => value.hash(state),
            // Adding zero turns -0 into 0, which it equals.
            Self::Float(value) if !value.is_nan() => (value + 0.0).to_bits().hash(state),
            Self::String(text) => text.hash(state),
            _ => {}
        }
    }
}

pub(crate) fn depth_around<'a>(values: impl IntoIterator<Item = &'a Value>) -> usize {
    1 + values.into_iter().map(Value::depth).max().unwrap_or(0)
}
