//! A written expression with its type, and where it needs parentheses.
//!
//! In the plain style each operation has its own. In the pretty style its parent decides by its shape.

use typing::SqlType;

use crate::deparser::Deparser;
use crate::layout::Text;
use crate::names::ColumnId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) text: Text,
    pub(crate) ty: SqlType,
    pub(crate) shape: Shape,
}

/// The outermost construct of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// With its canonical text, or `None` for NULL.
    Constant(Option<String>),
    /// Those of a stored expression have no id.
    Column(Option<ColumnId>),
    /// A key of USING that is the column of neither side.
    BareKey(ColumnId),
    WholeRow,
    Row,
    Call,
    /// COALESCE and its like.
    KeywordCall,
    /// A cast for which PostgreSQL calls a function.
    Conversion,
    /// Anything else that is never enclosed, such as CASE or an array.
    Closed,
    Product,
    Sum,
    /// Any other operator, a test with IS, or a subquery.
    Test,
    Not,
    And,
    Or,
    /// What is enclosed within any operation, such as `= ANY (array)`.
    Open,
}

impl Shape {
    /// Returns whether the pretty style encloses it as the first operand of another.
    pub(crate) fn is_enclosed_in(&self, parent: &Self) -> bool {
        match (self, parent) {
            (Self::Product | Self::Sum | Self::Test, Self::Not | Self::And | Self::Or)
            | (Self::Product, Self::Product | Self::Sum)
            | (Self::Sum, Self::Sum)
            | (Self::Not | Self::And, Self::And | Self::Or)
            | (Self::Or, Self::Or) => false,
            _ => matches!(
                self,
                Self::Product
                    | Self::Sum
                    | Self::Test
                    | Self::Not
                    | Self::And
                    | Self::Or
                    | Self::Open
            ),
        }
    }
}

impl Value {
    pub(crate) fn whole_row(relation: impl Into<Text>) -> Self {
        Self::new(relation.into().then(".*"), SqlType::of(typing::RECORD), Shape::WholeRow)
    }

    pub(crate) fn new(text: Text, ty: SqlType, shape: Shape) -> Self {
        Self { text, ty, shape }
    }
}

impl From<Value> for Text {
    fn from(value: Value) -> Self {
        value.text
    }
}

pub(crate) fn types_of(values: &[Value]) -> Vec<SqlType> {
    values.iter().map(|value| value.ty.clone()).collect()
}

impl Deparser<'_> {
    pub(crate) fn operand(&self, value: Value, parent: &Shape) -> Text {
        value.text.enclosed_if(self.style.is_pretty && value.shape.is_enclosed_in(parent))
    }

    pub(crate) fn operation(&self, text: Text, ty: SqlType, shape: Shape) -> Value {
        Value::new(text.enclosed_if(!self.style.is_pretty), ty, shape)
    }

    pub(crate) fn predicate(&self, text: Text, shape: Shape) -> Value {
        self.operation(text, SqlType::of(values::pg_type::BOOL), shape)
    }
}
