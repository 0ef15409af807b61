//! Walks over expressions and plans, compiled once.
//!
//! DataFusion's walks are generic over the closure, so each call would get its own copy of the code
//! for all kinds of nodes. These pass the closure as a trait object. `clippy.toml` bars the others.

#![allow(clippy::disallowed_methods, reason = "this is the one caller of DataFusion's walks")]

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

/// Reads a node, and says where the walk goes on.
pub type Inspect<'a, 'n, Node> = &'a mut dyn FnMut(&'n Node) -> Result<TreeNodeRecursion>;

/// Replaces a node.
pub type Rewrite<'a, Node> = &'a mut dyn FnMut(Node) -> Result<Transformed<Node>>;

/// The nodes that a walk rewrites, and their order.
#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// Each node before its children.
    Down,
    /// Each node after its children.
    Up,
    /// Only the children of the root.
    Children,
}

/// The walks of [`TreeNode`], with the same names and meanings. Import this trait instead of it.
pub trait Walk: Sized {
    /// Reads each node before its children.
    fn inspect_nodes<'n>(&'n self, call: Inspect<'_, 'n, Self>) -> Result<TreeNodeRecursion>;

    /// See [`TreeNode::apply_children`].
    fn apply_children<'n>(&'n self, call: Inspect<'_, 'n, Self>) -> Result<TreeNodeRecursion>;

    /// Rewrites nodes in the given order.
    fn rewrite_nodes(self, order: Order, call: Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// See [`TreeNode::apply`].
    fn apply<'n>(
        &'n self,
        mut call: impl FnMut(&'n Self) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.inspect_nodes(&mut call)
    }

    /// See [`TreeNode::exists`].
    fn exists(&self, mut matches: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let mut is_found = false;
        self.inspect_nodes(&mut |node| {
            is_found |= matches(node)?;
            Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(is_found)
    }

    /// See [`TreeNode::transform_down`].
    fn transform_down(
        self,
        mut call: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.rewrite_nodes(Order::Down, &mut call)
    }

    /// See [`TreeNode::transform_up`].
    fn transform_up(
        self,
        mut call: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.rewrite_nodes(Order::Up, &mut call)
    }

    /// See [`TreeNode::map_children`].
    fn map_children(
        self,
        mut call: impl FnMut(Self) -> Result<Transformed<Self>>,
    ) -> Result<Transformed<Self>> {
        self.rewrite_nodes(Order::Children, &mut call)
    }
}

/// A blanket implementation would be generic again, and compiled in each crate that calls it.
macro_rules! impl_walk {
    ($($node:ty),+) => {$(
        impl Walk for $node {
            fn inspect_nodes<'n>(
                &'n self,
                call: Inspect<'_, 'n, Self>,
            ) -> Result<TreeNodeRecursion> {
                TreeNode::apply(self, call)
            }

            fn apply_children<'n>(
                &'n self,
                call: Inspect<'_, 'n, Self>,
            ) -> Result<TreeNodeRecursion> {
                TreeNode::apply_children(self, call)
            }

            fn rewrite_nodes(
                self,
                order: Order,
                call: Rewrite<'_, Self>,
            ) -> Result<Transformed<Self>> {
                match order {
                    Order::Down => TreeNode::transform_down(self, call),
                    Order::Up => TreeNode::transform_up(self, call),
                    Order::Children => TreeNode::map_children(self, call),
                }
            }
        }
    )+};
}

impl_walk!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);

/// The walks that only a logical plan has.
pub trait WalkPlan: Sized {
    /// See [`LogicalPlan::apply_with_subqueries`].
    fn inspect_with_subqueries(
        &self,
        call: &mut dyn FnMut(&Self) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion>;

    /// See [`LogicalPlan::transform_up_with_subqueries`].
    fn rewrite_up_with_subqueries(self, call: Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// See [`LogicalPlan::map_expressions`].
    fn map_own_expressions(self, call: Rewrite<'_, Expr>) -> Result<Transformed<Self>>;
}

impl WalkPlan for LogicalPlan {
    fn inspect_with_subqueries(
        &self,
        call: &mut dyn FnMut(&Self) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.apply_with_subqueries(call)
    }

    fn rewrite_up_with_subqueries(self, call: Rewrite<'_, Self>) -> Result<Transformed<Self>> {
        self.transform_up_with_subqueries(call)
    }

    fn map_own_expressions(self, call: Rewrite<'_, Expr>) -> Result<Transformed<Self>> {
        self.map_expressions(call)
    }
}
