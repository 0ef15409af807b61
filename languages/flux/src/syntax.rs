//! The syntax tree. Parentheses leave no node, and chains of `and`, `or` and `else if` are flat.

use std::rc::Rc;

use crate::value::{Text, Value};

/// A line and a column, both from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) line: u32,
    pub(crate) column: u32,
}

pub(crate) enum Statement {
    Import {
        name: Text,
        path: Text,
        position: Position,
    },
    /// The name of a package's option has a dot.
    Option(Text, Expr),
    Assign(Text, Expr),
    Expr(Expr),
}

pub(crate) struct Expr {
    pub(crate) kind: ExprKind,
    pub(crate) position: Position,
    /// The levels of the tree from here down. The parser limits them, so code may recurse.
    pub(crate) height: usize,
}

pub(crate) enum ExprKind {
    Literal(Value),
    Name(Text),
    Interpolation(Vec<Expr>),
    Array(Vec<Expr>),
    Dictionary(Vec<(Expr, Expr)>),
    Record {
        base: Option<Box<Expr>>,
        properties: Properties,
    },
    Function(Rc<Lambda>),
    /// Both `r.name` and `r["name"]`.
    Member(Box<Expr>, Text),
    Index(Box<Expr>, Box<Expr>),
    Call {
        callee: Box<Expr>,
        arguments: Properties,
        piped: Option<Box<Expr>>,
    },
    Unary(Unary, Box<Expr>),
    Binary(Operator, Box<Expr>, Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    If {
        branches: Vec<(Expr, Expr)>,
        otherwise: Box<Expr>,
    },
}

/// The properties of a record or the arguments of a call. No name occurs twice.
pub(crate) struct Properties {
    pub(crate) names: Rc<[Text]>,
    pub(crate) values: Vec<Expr>,
}

pub(crate) struct Lambda {
    pub(crate) parameters: Vec<Parameter>,
    /// What a block has before its `return`.
    pub(crate) statements: Vec<Statement>,
    pub(crate) result: Expr,
    /// The names that it takes from the scope around it.
    pub(crate) free_names: Vec<(Text, Position)>,
}

pub(crate) struct Parameter {
    pub(crate) name: Text,
    pub(crate) default: Option<Expr>,
    pub(crate) is_piped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unary {
    Plus,
    Minus,
    Not,
    Exists,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
    NotMatches,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

impl Operator {
    pub(crate) const SYMBOLS: [(&str, Self); 14] = [
        ("==", Self::Equal),
        ("!=", Self::NotEqual),
        ("<", Self::Less),
        ("<=", Self::LessOrEqual),
        (">", Self::Greater),
        (">=", Self::GreaterOrEqual),
        ("=~", Self::Matches),
        ("!~", Self::NotMatches),
        ("+", Self::Add),
        ("-", Self::Subtract),
        ("*", Self::Multiply),
        ("/", Self::Divide),
        ("%", Self::Modulo),
        ("^", Self::Power),
    ];

    pub(crate) fn symbol(self) -> &'static str {
        Self::SYMBOLS
            .iter()
            .find(|(_, operator)| *operator == self)
            .map_or("", |(symbol, _)| symbol)
    }
}

impl Statement {
    pub(crate) fn expr(&self) -> Option<&Expr> {
        match self {
            Self::Import { .. } => None,
            Self::Option(_, expr) | Self::Assign(_, expr) | Self::Expr(expr) => Some(expr),
        }
    }
}

impl Expr {
    /// Returns the expressions directly inside this one, but not those inside a function.
    pub(crate) fn children(&self) -> Vec<&Expr> {
        match &self.kind {
            ExprKind::Literal(_) | ExprKind::Name(_) | ExprKind::Function(_) => Vec::new(),
            ExprKind::Interpolation(all)
            | ExprKind::Array(all)
            | ExprKind::And(all)
            | ExprKind::Or(all) => all.iter().collect(),
            ExprKind::Dictionary(pairs) => {
                pairs.iter().flat_map(|(key, value)| [key, value]).collect()
            }
            ExprKind::Record { base, properties } => {
                base.as_deref().into_iter().chain(&properties.values).collect()
            }
            ExprKind::Member(inner, _) | ExprKind::Unary(_, inner) => vec![inner],
            ExprKind::Index(left, right) | ExprKind::Binary(_, left, right) => vec![left, right],
            ExprKind::Call { callee, arguments, piped } => {
                piped.as_deref().into_iter().chain([&**callee]).chain(&arguments.values).collect()
            }
            ExprKind::If { branches, otherwise } => branches
                .iter()
                .flat_map(|(test, value)| [test, value])
                .chain([&**otherwise])
                .collect(),
        }
    }

    pub(crate) fn is_name(&self, name: &str) -> bool {
        matches!(&self.kind, ExprKind::Name(own) if **own == *name)
    }

    /// Returns the members of a record that are read, or `None` if the record is used as a whole.
    pub(crate) fn members_of(&self, record: &str) -> Option<Vec<Text>> {
        let (mut members, mut pending) = (Vec::new(), vec![self]);
        while let Some(expr) = pending.pop() {
            match &expr.kind {
                ExprKind::Member(inner, name) if inner.is_name(record) => {
                    members.push(Text::clone(name))
                }
                ExprKind::Name(name) if **name == *record => return None,
                ExprKind::Function(lambda)
                    if lambda.free_names.iter().any(|(name, _)| **name == *record) =>
                {
                    return None;
                }
                _ => pending.extend(expr.children()),
            }
        }
        Some(members)
    }
}
