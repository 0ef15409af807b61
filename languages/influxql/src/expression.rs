//! The syntax tree of expressions.

use go_regex::Pattern;

/// An expression of a field, a condition or a dimension.
#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    /// A field, a tag or `time`.
    Variable(Variable),
    /// A function call.
    Call(Call),
    /// Two operands and their operator. The parser balances chains of AND and of OR.
    Binary(Box<Expr>, Operator, Box<Expr>),
    /// An expression in parentheses.
    Paren(Box<Expr>),
    /// `DISTINCT name`.
    Distinct(String),
    /// `*`.
    Wildcard(Wildcard),
    /// `/…/`.
    Regex(Pattern),
    /// A number with a decimal point.
    Float(f64),
    /// An integer.
    Integer(i64),
    /// An integer above the range of the signed ones.
    Unsigned(u64),
    /// `true` or `false`.
    Boolean(bool),
    /// A string.
    String(String),
    /// A duration in nanoseconds.
    Duration(i64),
    /// Nanoseconds since 1970. Only constant folding makes these; they may exceed 64 bits.
    Time(i128),
}

/// A name with an optional `::type`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Variable {
    /// The name without quotes.
    pub name: String,
    /// The type after `::`, or unknown.
    pub data_type: DataType,
}

/// A function and its arguments.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The name in lower case.
    pub name: String,
    /// The arguments.
    pub arguments: Vec<Expr>,
}

/// What a `*` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wildcard {
    /// `*`.
    All,
    /// `*::field`.
    Fields,
    /// `*::tag`.
    Tags,
}

/// The type of a variable. Where sources disagree, the earliest type of this list wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataType {
    /// A float field.
    Float,
    /// An integer field.
    Integer,
    /// An unsigned field.
    Unsigned,
    /// A string field.
    String,
    /// A boolean field.
    Boolean,
    /// A tag.
    Tag,
    /// A field of any type: `::field`.
    Field,
    /// Not stated, or not found.
    Unknown,
}

/// A binary operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
    /// `&`
    BitAnd,
    /// `|`
    BitOr,
    /// `^`
    BitXor,
    /// `AND`
    And,
    /// `OR`
    Or,
    /// `=`
    Equal,
    /// `!=` or `<>`
    NotEqual,
    /// `=~`
    Matches,
    /// `!~`
    NotMatches,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

impl Expr {
    /// Returns a variable without a type.
    #[must_use]
    pub fn variable(name: &str) -> Self {
        Self::Variable(Variable { name: name.to_owned(), data_type: DataType::Unknown })
    }

    /// Joins two expressions.
    #[must_use]
    pub fn binary(left: Self, operator: Operator, right: Self) -> Self {
        Self::Binary(Box::new(left), operator, Box::new(right))
    }

    /// Calls `visit` for this expression and all within it, parents first.
    pub fn walk<'a>(&'a self, visit: &mut impl FnMut(&'a Self)) {
        visit(self);
        match self {
            Self::Call(call) => call.arguments.iter().for_each(|argument| argument.walk(visit)),
            Self::Binary(left, _, right) => {
                left.walk(visit);
                right.walk(visit);
            }
            Self::Paren(inner) => inner.walk(visit),
            _ => {}
        }
    }

    /// Like [`Expr::walk`], but may change the expressions.
    pub fn walk_mut(&mut self, visit: &mut impl FnMut(&mut Self)) {
        visit(self);
        match self {
            Self::Call(call) => call.arguments.iter_mut().for_each(|inner| inner.walk_mut(visit)),
            Self::Binary(left, _, right) => {
                left.walk_mut(visit);
                right.walk_mut(visit);
            }
            Self::Paren(inner) => inner.walk_mut(visit),
            _ => {}
        }
    }

    /// Returns whether this expression or one within it passes `test`.
    pub fn contains(&self, test: impl Fn(&Self) -> bool) -> bool {
        let mut found = false;
        self.walk(&mut |expr| found |= test(expr));
        found
    }

    /// Returns whether this is a constant as written.
    #[must_use]
    pub fn is_literal(&self) -> bool {
        !matches!(
            self,
            Self::Variable(_)
                | Self::Call(_)
                | Self::Binary(..)
                | Self::Paren(_)
                | Self::Distinct(_)
                | Self::Wildcard(_)
        )
    }

    /// Returns the name of the node's type in InfluxDB, which some of its errors contain.
    pub(crate) fn go_type(&self) -> &'static str {
        match self {
            Self::Variable(_) => "*influxql.VarRef",
            Self::Call(_) => "*influxql.Call",
            Self::Binary(..) => "*influxql.BinaryExpr",
            Self::Paren(_) => "*influxql.ParenExpr",
            Self::Distinct(_) => "*influxql.Distinct",
            Self::Wildcard(_) => "*influxql.Wildcard",
            Self::Regex(_) => "*influxql.RegexLiteral",
            Self::Float(_) => "*influxql.NumberLiteral",
            Self::Integer(_) => "*influxql.IntegerLiteral",
            Self::Unsigned(_) => "*influxql.UnsignedLiteral",
            Self::Boolean(_) => "*influxql.BooleanLiteral",
            Self::String(_) => "*influxql.StringLiteral",
            Self::Duration(_) => "*influxql.DurationLiteral",
            Self::Time(_) => "*influxql.TimeLiteral",
        }
    }
}

impl DataType {
    /// Returns the name as it is written after `::`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Float => "float",
            Self::Integer => "integer",
            Self::Unsigned => "unsigned",
            Self::String => "string",
            Self::Boolean => "boolean",
            Self::Tag => "tag",
            Self::Field => "field",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether values of this type are numbers.
    #[must_use]
    pub fn is_number(self) -> bool {
        self <= Self::Unsigned
    }
}

impl Operator {
    /// Returns the operator as it is written.
    #[must_use]
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
            Self::BitAnd => "&",
            Self::BitOr => "|",
            Self::BitXor => "^",
            Self::And => "AND",
            Self::Or => "OR",
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Matches => "=~",
            Self::NotMatches => "!~",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }

    /// Returns the operator that means the same with the operands swapped, for comparisons.
    #[must_use]
    pub fn mirrored(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            other => other,
        }
    }

    pub(crate) fn precedence(self) -> u8 {
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::Add | Self::Subtract | Self::BitOr | Self::BitXor => 4,
            Self::Multiply | Self::Divide | Self::Modulo | Self::BitAnd => 5,
            _ => 3,
        }
    }

    /// Returns whether this compares, or joins conditions.
    pub(crate) fn is_logical(self) -> bool {
        self.precedence() <= 3
    }
}
