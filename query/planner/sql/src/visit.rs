//! Walks over the syntax tree, each with a visitor of its own.
//!
//! The parser's own `visit` is compiled anew for each type of visitor, all kinds of nodes included: some fifty of them were more
//! than half of this crate's machine code. Here all visitors share one walk, which calls them through a trait object.
//! [`SyntaxNode`] has no type parameters, so that this walk is compiled here and not in each crate that calls it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut,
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
    BreakRecorder,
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
    BreakRecorderMut,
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

/// A node at which a walk can begin.
pub trait SyntaxNode {
    /// Shows a visitor the node and all below it.
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()>;

    /// Lets a visitor change the node and all below it.
    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()>;
}

/// Only queries, cursors and writes have nodes. EXPLAIN has none.
impl SyntaxNode for crate::statement::Statement {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        match self {
            Self::Query(query) => query.walk(visitor),
            Self::Compound(query) => Query::walk(query, visitor),
            Self::Insert(insert) => insert.walk(visitor),
            Self::Update(update) => update.walk(visitor),
            Self::Delete(delete) => delete.walk(visitor),
            Self::Declare(_, _, query, _) => Self::walk(query, visitor),
            _ => ControlFlow::Continue(()),
        }
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        match self {
            Self::Query(query) => query.walk_mut(visitor),
            Self::Compound(query) => Query::walk_mut(query, visitor),
            Self::Insert(insert) => insert.walk_mut(visitor),
            Self::Update(update) => update.walk_mut(visitor),
            Self::Delete(delete) => delete.walk_mut(visitor),
            Self::Declare(_, _, query, _) => Self::walk_mut(query, visitor),
            _ => ControlFlow::Continue(()),
        }
    }
}

impl SyntaxNode for datafusion::sql::parser::Statement {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        let Self::Statement(statement) = self else { return ControlFlow::Continue(()) };
        Statement::walk(statement, visitor)
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        let Self::Statement(statement) = self else { return ControlFlow::Continue(()) };
        Statement::walk_mut(statement, visitor)
    }
}

/// A blanket implementation would be generic again.
macro_rules! impl_syntax_node {
    ($($node:ty),+ $(,)?) => {$(
        #[allow(clippy::disallowed_methods, reason = "this is the one caller of the parser's walks")]
        impl SyntaxNode for $node {
            fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
                Visit::visit(self, &mut Shared(visitor))
            }

            fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
                VisitMut::visit(self, &mut SharedMut(visitor))
            }
        }
    )+};
}

impl_syntax_node!(
    Expr,
    ObjectName,
    Query,
    Select,
    Statement,
    TableFactor,
    ast::Assignment,
    ast::DataType,
    ast::Delete,
    ast::DoUpdate,
    ast::Insert,
    ast::Merge,
    ast::MergeClause,
    ast::OnInsert,
    ast::SelectItem,
    ast::SetExpr,
    ast::TableWithJoins,
    ast::Update,
);

impl<Node: SyntaxNode> SyntaxNode for Box<Node> {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        Node::walk(self, visitor)
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        Node::walk_mut(self, visitor)
    }
}

impl<Node: SyntaxNode> SyntaxNode for Option<Node> {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        self.iter().try_for_each(|node| node.walk(visitor))
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        self.iter_mut().try_for_each(|node| node.walk_mut(visitor))
    }
}

impl<Node: SyntaxNode> SyntaxNode for Vec<Node> {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        self.iter().try_for_each(|node| node.walk(visitor))
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        self.iter_mut().try_for_each(|node| node.walk_mut(visitor))
    }
}

/// Shows a visitor a node and all below it.
pub fn visit<V: Visitor>(node: &impl SyntaxNode, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = BreakRecorder { visitor, broke: None };
    match node.walk(&mut kept) {
        ControlFlow::Continue(()) => ControlFlow::Continue(()),
        ControlFlow::Break(()) => kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break),
    }
}

/// Shows a visitor a node and all below it, to be changed.
pub fn visit_mut<V: VisitorMut>(
    node: &mut impl SyntaxNode,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut kept = BreakRecorderMut { visitor, broke: None };
    match node.walk_mut(&mut kept) {
        ControlFlow::Continue(()) => ControlFlow::Continue(()),
        ControlFlow::Break(()) => kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break),
    }
}

/// Calls a function with each expression of a node, until it breaks.
pub fn visit_expressions<B>(
    node: &impl SyntaxNode,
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

/// Returns the names of the functions that the expressions of a node call, without their schemas.
pub fn called_functions(node: &impl SyntaxNode) -> Vec<String> {
    find_calls(node, usize::MAX)
}

/// Does [`called_functions`] outside of subqueries.
pub fn directly_called_functions(node: &impl SyntaxNode) -> Vec<String> {
    find_calls(node, 0)
}

fn find_calls(node: &impl SyntaxNode, depth_max: usize) -> Vec<String> {
    struct Calls {
        names: Vec<String>,
        /// How many queries are around the present place.
        depth: usize,
        depth_max: usize,
    }

    impl Visitor for Calls {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<()> {
            if let Expr::Function(call) = expression
                && self.depth <= self.depth_max
            {
                self.names.extend(crate::ast::parts(&call.name).unwrap_or_default().pop());
            }
            ControlFlow::Continue(())
        }
    }

    let mut calls = Calls { names: Vec::new(), depth: 0, depth_max };
    let walked = node.walk(&mut calls);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    calls.names
}

/// Returns whether the name of a table, or of a function in FROM, passes a test.
pub fn any_relation(node: &impl SyntaxNode, test: &dyn Fn(&[String]) -> bool) -> bool {
    struct Relations<'a>(&'a dyn Fn(&[String]) -> bool);

    impl Visitor for Relations<'_> {
        type Break = ();

        fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<()> {
            let passes = crate::ast::parts(name).is_ok_and(|name| (self.0)(&name));
            if passes { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
    visit(node, &mut Relations(test)).is_break()
}

/// Lets `call` change each expression of a node, the innermost first.
pub fn change_expressions(node: &mut impl SyntaxNode, call: &mut dyn FnMut(&mut Expr)) {
    struct Parts<'a>(&'a mut dyn FnMut(&mut Expr));

    impl VisitorMut for Parts<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, part: &mut Expr) -> ControlFlow<()> {
            (self.0)(part);
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(node, &mut Parts(call));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}
