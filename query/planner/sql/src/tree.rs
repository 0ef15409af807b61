//! A shared syntax tree, with the values that are derived from it.
//!
//! A prepared statement or a routine keeps its trees, and thereby their display texts, fingerprints
//! and plans. Invariant: a change of the syntax drops all that was derived from it.

use std::any::Any;
use std::fmt;
use std::ops::{ControlFlow, Deref, DerefMut};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::sql::sqlparser::ast::{Visitor, VisitorMut};

use crate::visit::SyntaxNode;

/// A syntax tree that is copied on write. Clones share the derived values.
#[derive(Clone)]
pub struct Tree<T>(Arc<Root<T>>);

#[derive(Clone)]
struct Root<T> {
    syntax: T,
    derived: DerivedValues,
}

type AnyValue = Arc<dyn Any + Send + Sync>;

/// At most one value of each type.
#[derive(Default)]
struct DerivedValues(Mutex<Vec<AnyValue>>);

impl<T: Clone> Tree<T> {
    /// Returns the value of type `D` that belongs to this tree, and computes it at the first call.
    /// The value must not hold a clone of the tree, because neither would ever be freed.
    pub fn derived<D: Any + Send + Sync>(&self, derive: impl FnOnce(&T) -> D) -> Arc<D> {
        let values = || self.0.derived.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = values().iter().find(|value| value.is::<D>()).cloned();
        known.and_then(|value| value.downcast().ok()).unwrap_or_else(|| {
            // Without the lock, because one value may be derived from another.
            let value = Arc::new(derive(self));
            values().push(Arc::clone(&value) as AnyValue);
            value
        })
    }

    /// Returns the syntax, or a copy if it is shared.
    pub fn into_inner(self) -> T {
        Arc::unwrap_or_clone(self.0).syntax
    }
}

impl Clone for DerivedValues {
    /// A root is cloned only to be changed.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<T> From<T> for Tree<T> {
    fn from(syntax: T) -> Self {
        Self(Arc::new(Root { syntax, derived: DerivedValues::default() }))
    }
}

impl<T> Deref for Tree<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.syntax
    }
}

impl<T: Clone> DerefMut for Tree<T> {
    fn deref_mut(&mut self) -> &mut T {
        let root = Arc::make_mut(&mut self.0);
        root.derived = DerivedValues::default();
        &mut root.syntax
    }
}

impl<T> AsRef<T> for Tree<T> {
    fn as_ref(&self) -> &T {
        self
    }
}

impl<T: Clone> AsMut<T> for Tree<T> {
    fn as_mut(&mut self) -> &mut T {
        self
    }
}

impl<T: PartialEq> PartialEq for Tree<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.syntax == other.0.syntax
    }
}

impl<T: fmt::Debug> fmt::Debug for Tree<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.syntax.fmt(f)
    }
}

impl<T: fmt::Display> fmt::Display for Tree<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.syntax.fmt(f)
    }
}

impl<T: SyntaxNode + Clone> SyntaxNode for Tree<T> {
    fn walk(&self, visitor: &mut dyn Visitor<Break = ()>) -> ControlFlow<()> {
        T::walk(self, visitor)
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut<Break = ()>) -> ControlFlow<()> {
        T::walk_mut(self, visitor)
    }
}
