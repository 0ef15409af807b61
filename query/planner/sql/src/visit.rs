//! Walks over the syntax tree, each with a visitor of its own.
//!
//! The parser's own `visit` is compiled anew for each type of visitor, all kinds of nodes included: some fifty of them were more
//! than half of this crate's machine code. Here all visitors share one walk, which calls them through a trait object.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut,
    Visitor, VisitorMut,
};

/// Makes a visitor that calls another one of any type, and one that keeps what that one breaks with.
macro_rules! shared_walk {
    ($visitor:ident, $shared:ident, $kept:ident, $($method:ident($node:ty)),+ $(,)?) => {
        struct $shared<'a>(&'a mut dyn $visitor<Break = ()>);

        impl $visitor for $shared<'_> {
            type Break = ();

            $(fn $method(&mut self, node: $node) -> ControlFlow<()> {
                self.0.$method(node)
            })+
        }

        struct $kept<'a, V: $visitor> {
            visitor: &'a mut V,
            broke: Option<V::Break>,
        }

        impl<V: $visitor> $visitor for $kept<'_, V> {
            type Break = ();

            $(fn $method(&mut self, node: $node) -> ControlFlow<()> {
                match self.visitor.$method(node) {
                    ControlFlow::Continue(()) => ControlFlow::Continue(()),
                    ControlFlow::Break(with) => {
                        self.broke = Some(with);
                        ControlFlow::Break(())
                    }
                }
            })+
        }
    };
}

shared_walk!(
    Visitor,
    Shared,
    PreservedSide,
    pre_visit_query(&Query),
    post_visit_query(&Query),
    pre_visit_select(&Select),
    post_visit_select(&Select),
    pre_visit_relation(&ObjectName),
    post_visit_relation(&ObjectName),
    pre_visit_table_factor(&TableFactor),
    post_visit_table_factor(&TableFactor),
    pre_visit_expr(&Expr),
    post_visit_expr(&Expr),
    pre_visit_statement(&Statement),
    post_visit_statement(&Statement),
    pre_visit_value(&ValueWithSpan),
    post_visit_value(&ValueWithSpan),
);

shared_walk!(
    VisitorMut,
    SharedMut,
    KeptMut,
    pre_visit_query(&mut Query),
    post_visit_query(&mut Query),
    pre_visit_select(&mut Select),
    post_visit_select(&mut Select),
    pre_visit_relation(&mut ObjectName),
    post_visit_relation(&mut ObjectName),
    pre_visit_table_factor(&mut TableFactor),
    post_visit_table_factor(&mut TableFactor),
    pre_visit_expr(&mut Expr),
    post_visit_expr(&mut Expr),
    pre_visit_statement(&mut Statement),
    post_visit_statement(&mut Statement),
    pre_visit_value(&mut ValueWithSpan),
    post_visit_value(&mut ValueWithSpan),
);

/// Shows a visitor a node and all below it.
pub fn visit<V: Visitor>(node: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = PreservedSide { visitor, broke: None };
    match node.visit(&mut Shared(&mut kept)) {
        ControlFlow::Continue(()) => ControlFlow::Continue(()),
        ControlFlow::Break(()) => kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break),
    }
}

/// Shows a visitor a node and all below it, to be changed.
pub fn visit_mut<V: VisitorMut>(
    node: &mut impl VisitMut,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut kept = KeptMut { visitor, broke: None };
    match node.visit(&mut SharedMut(&mut kept)) {
        ControlFlow::Continue(()) => ControlFlow::Continue(()),
        ControlFlow::Break(()) => kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break),
    }
}

/// Calls a function with each expression of a node, until it breaks.
pub fn visit_expressions<B>(
    node: &impl Visit,
    call: impl FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    struct Expressions<F>(F);

    impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
        type Break = B;

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
            (self.0)(expr)
        }
    }
    visit(node, &mut Expressions(call))
}

/// Lets `call` change each part of an expression, the innermost first.
pub fn change_expressions(expression: &mut Expr, call: &mut dyn FnMut(&mut Expr)) {
    struct Parts<'a>(&'a mut dyn FnMut(&mut Expr));

    impl VisitorMut for Parts<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, part: &mut Expr) -> ControlFlow<()> {
            (self.0)(part);
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(expression, &mut Parts(call));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}
