//! Finds the condition within NOT, a comparison with a Boolean, or a CASE whose branch is known.

use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

/// Returns the value of a Boolean expression, if that is constant and not NULL.
pub(super) type Truth<'t> = &'t dyn Fn(&Expr) -> Option<bool>;

/// An expression that is true in all rows, or false if it is negated. It is never NULL.
#[derive(Clone, Copy)]
pub(super) struct Condition<'e> {
    pub(super) expr: &'e Expr,
    pub(super) is_negated: bool,
}

impl Condition<'_> {
    /// Returns the innermost condition that holds in the same rows.
    pub(super) fn innermost(mut self, truth: Truth<'_>) -> Self {
        while let Some(inner) = self.inner(truth) {
            self = inner;
        }
        self
    }

    fn inner(self, truth: Truth<'_>) -> Option<Self> {
        let (expr, negates) = match (self.expr, self.is_negated) {
            // The other tests also pass NULL, which says nothing of a bound.
            (Expr::IsTrue(inner), false) | (Expr::IsNotFalse(inner), true) => (inner, false),
            (Expr::IsFalse(inner), false)
            | (Expr::IsNotTrue(inner), true)
            | (Expr::Not(inner), _) => (inner, true),
            (
                Expr::BinaryExpr(BinaryExpr {
                    left,
                    op: op @ (Operator::Eq | Operator::NotEq),
                    right,
                }),
                _,
            ) => {
                let (inner, value) =
                    Some(left).zip(truth(right)).or_else(|| Some(right).zip(truth(left)))?;
                (inner, value != (*op == Operator::Eq))
            }
            (Expr::Case(case), _) if case.expr.is_none() => {
                match case.when_then_expr.iter().find(|(when, _)| truth(when) != Some(false)) {
                    Some((when, then)) => (truth(when).and(Some(then))?, false),
                    None => (case.else_expr.as_ref()?, false),
                }
            }
            _ => return None,
        };
        Some(Self { expr, is_negated: self.is_negated != negates })
    }
}
