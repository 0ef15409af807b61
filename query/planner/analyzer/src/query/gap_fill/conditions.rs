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

    /// Returns whether it holds, if it is constant. NULL does not.
    pub(super) fn holds(self, truth: Truth<'_>) -> Option<bool> {
        let constant = (!self.expr.any_column_refs()).then(|| self.expr.clone())?;
        truth(&if self.is_negated { constant.is_false() } else { constant.is_true() })
    }

    /// As in TimescaleDB, IS TRUE and its relatives give no bound.
    fn inner(self, truth: Truth<'_>) -> Option<Self> {
        let (expr, negates) = match self.expr {
            Expr::Not(inner) => (inner, true),
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::Eq | Operator::NotEq),
                right,
            }) => {
                let (inner, value) =
                    Some(left).zip(truth(right)).or_else(|| Some(right).zip(truth(left)))?;
                (inner, value != (*op == Operator::Eq))
            }
            Expr::Case(case) if case.expr.is_none() => {
                let holds = |expr: &Expr| Condition { expr, is_negated: false }.holds(truth);
                match case.when_then_expr.iter().find(|(when, _)| holds(when) != Some(false)) {
                    Some((when, then)) => (holds(when).and(Some(then))?, false),
                    None => (case.else_expr.as_ref()?, false),
                }
            }
            _ => return None,
        };
        Some(Self { expr, is_negated: self.is_negated != negates })
    }
}
