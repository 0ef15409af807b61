//! Declarations of functions: their parameters, their result, and the code that computes it.
//!
//! A NULL argument gives NULL, and an aggregate skips its row, unless the parameter takes NULL.

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::logical_expr::Accumulator;
use expressions::functions::{interval_type, structure_type};
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};

use crate::FUNCTIONS;
use crate::cells::{Cell, Row};
use crate::encoding::Encoded;

/// The type of a parameter or a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Boolean,
    Integer,
    Number,
    Text,
    Time,
    Interval,
    /// An interval that the analyzer adds to the argument before it. The function gets that time.
    End,
    /// A range of times, as a list of its start and its exclusive end.
    Bounds,
    /// A value of any type, as a string that equal values share.
    Key,
    /// A value of any type, as its text. In a result it gets the type of the last argument.
    Any,
    /// A struct with one field of bytes, which is named after the Toolkit's type.
    Summary(&'static str),
    Array(&'static Type),
    Record(&'static [(&'static str, Type)]),
    /// Rows, which the function returns as an array.
    Set(&'static Type),
}

/// One overload of a function.
pub struct Function {
    pub name: &'static str,
    /// The names of its parameters with their defaults, such as `agg, prev = NULL`.
    pub parameters: String,
    pub types: Vec<Type>,
    pub returns: Type,
    /// Whether it is computed of a NULL, for each parameter.
    pub(crate) takes_null: Vec<bool>,
    pub(crate) body: Body,
}

/// What a plan calls for a function.
pub enum Implementation<'a> {
    /// [`crate::SCALAR`], with this signature as its first argument.
    Scalar(String),
    /// The aggregate that is registered under this name.
    Aggregate(&'a str),
    /// An expression of SQL, in which `$1` is the first argument.
    Expression(&'a str),
}

/// A name, perhaps with a default, and a type.
pub(crate) type Parameter = (&'static str, Type);
type Compute = dyn Fn(Row<'_>) -> Result<Cell> + Send + Sync;
type Begin = dyn Fn(&'static Function) -> Box<dyn Accumulator> + Send + Sync;

pub(crate) enum Body {
    Scalar(Box<Compute>),
    Aggregate { registered: String, begin: Box<Begin> },
    Expression(&'static str),
}

/// Returns the name of the Toolkit's type, if values of a form are summaries.
pub fn summary_kind(form: &DataType) -> Option<&'static str> {
    let DataType::Struct(fields) = form else { return None };
    let [field] = fields.as_ref() else { return None };
    let kind = FUNCTIONS.iter().find_map(|function| match function.returns {
        Type::Summary(kind) if kind == field.name() => Some(kind),
        _ => None,
    });
    kind.filter(|_| *field.data_type() == DataType::Binary)
}

impl Type {
    /// Returns the Arrow type of its values in a time zone.
    pub fn form(self, zone: &str) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Integer => DataType::Int64,
            Self::Number => DataType::Float64,
            Self::Text | Self::Key | Self::Any => DataType::Utf8,
            Self::Time | Self::End => DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into())),
            Self::Interval => interval_type(),
            Self::Bounds => Self::Array(&Self::Time).form(zone),
            Self::Summary(kind) => structure_type(&[(kind, DataType::Binary)]),
            Self::Array(item) | Self::Set(item) => DataType::new_list(item.form(zone), true),
            Self::Record(fields) => DataType::Struct(
                fields.iter().map(|(name, ty)| Field::new(*name, ty.form(zone), true)).collect(),
            ),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Integer => "bigint",
            Self::Number => "float8",
            Self::Text => "text",
            Self::Time => "timestamptz",
            Self::Interval | Self::End => "interval",
            Self::Bounds => "tstzrange",
            Self::Key | Self::Any => "anyelement",
            Self::Summary(kind) => kind,
            Self::Array(_) | Self::Set(_) => "array",
            Self::Record(_) => "record",
        }
    }
}

impl Function {
    /// Returns its name with the types of its parameters. Plans name it so between nodes.
    pub fn signature(&self) -> String {
        let types: Vec<_> = self.types.iter().map(|ty| ty.name()).collect();
        format!("{}({})", self.name, types.join(", "))
    }

    /// Returns what a plan calls for it.
    pub fn implementation(&self) -> Implementation<'_> {
        match &self.body {
            Body::Scalar(_) => Implementation::Scalar(self.signature()),
            Body::Aggregate { registered, .. } => Implementation::Aggregate(registered),
            Body::Expression(text) => Implementation::Expression(text),
        }
    }

    /// Returns whether it is an aggregate.
    pub fn is_aggregate(&self) -> bool {
        matches!(self.body, Body::Aggregate { .. })
    }

    /// Returns the place of the first parameter that is a summary.
    pub fn summary_place(&self) -> Option<usize> {
        self.types.iter().position(|ty| matches!(ty, Type::Summary(_)))
    }

    pub(crate) fn new(name: &'static str, list: &[Parameter], returns: Type, body: Body) -> Self {
        let (names, types): (Vec<_>, _) = list.iter().copied().unzip();
        let takes_null = names.iter().map(|name| name.ends_with(" = NULL")).collect();
        Self { name, parameters: names.join(", "), types, returns, takes_null, body }
    }

    /// Lets a parameter without a default take NULL.
    pub(crate) fn taking_null(mut self, place: usize) -> Self {
        self.takes_null[place] = true;
        self
    }
}

/// Declares a function of one row.
pub(crate) fn scalar<R: Into<Cell>>(
    name: &'static str,
    parameters: &[Parameter],
    returns: Type,
    compute: impl Fn(Row<'_>) -> Result<R> + Send + Sync + 'static,
) -> Function {
    let body = Body::Scalar(Box::new(move |row| compute(row).map(Into::into)));
    Function::new(name, parameters, returns, body)
}

/// Declares a function of a summary alone.
pub(crate) fn accessor<S: Encoded, R: Into<Cell>>(
    name: &'static str,
    summary: Parameter,
    returns: Type,
    read: impl Fn(&S) -> R + Send + Sync + 'static,
) -> Function {
    scalar(name, &[summary], returns, move |row| Ok(read(&row.summary(0)?)))
}

/// Returns the error of an argument whose value a function cannot take.
pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, message.into())
}
