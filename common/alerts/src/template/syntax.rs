//! The tree of a template. Each declared variable has a numbered slot.

use super::value::Value;

/// The variables that every template has, by slot.
pub(super) const PREDEFINED: [&str; 5] =
    ["$", "$labels", "$externalLabels", "$externalURL", "$value"];
pub(super) const LABELS_SLOT: usize = 1;
pub(super) const VALUE_SLOT: usize = 4;

pub(crate) struct Template<'a> {
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) slot_count: usize,
    pub(crate) uses: Uses<'a>,
}

/// What a template refers to.
#[derive(Default)]
pub(crate) struct Uses<'a> {
    /// The names after `$labels.`.
    pub(crate) labels: Vec<&'a str>,
    pub(crate) has_value: bool,
    pub(crate) has_query: bool,
}

pub(super) enum Node<'a> {
    Text(&'a str),
    /// Prints its value, unless it sets a variable.
    Action(Action<'a>),
    /// `if` or `with`, each `else if` or `else with`, and what follows `else`.
    Choice(Vec<Arm<'a>>, Vec<Node<'a>>),
    Range(Box<Range<'a>>),
    Break,
    Continue,
}

/// An expression, and the variables that take its value.
pub(super) struct Action<'a> {
    pub(super) slots: Vec<usize>,
    pub(super) expression: Expression<'a>,
}

pub(super) struct Arm<'a> {
    pub(super) is_with: bool,
    pub(super) condition: Action<'a>,
    pub(super) body: Vec<Node<'a>>,
}

pub(super) struct Range<'a> {
    pub(super) over: Action<'a>,
    pub(super) body: Vec<Node<'a>>,
    /// The length of the body's text, which bounds the work of one turn.
    pub(super) body_bytes: usize,
    pub(super) otherwise: Vec<Node<'a>>,
}

pub(super) enum Expression<'a> {
    Constant(Value),
    Dot,
    Variable(usize),
    Fields(Box<Expression<'a>>, Vec<&'a str>),
    Call(Call<'a>),
    /// Each call takes the value before it as its last argument.
    Pipeline(Box<Expression<'a>>, Vec<Call<'a>>),
}

pub(super) struct Call<'a> {
    pub(super) function: &'a str,
    pub(super) arguments: Vec<Expression<'a>>,
}
