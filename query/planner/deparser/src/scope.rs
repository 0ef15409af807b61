//! The relations and columns that each level of a query sees, under the names of the stored text.

use datafusion::sql::sqlparser::ast;
use sql::parser::fold;
use typing::SqlType;

use crate::deparser::{Deparser, require};
use crate::layout::Text;
use crate::names::{ColumnId, Level, LevelId};
use crate::value::{Shape, Value};

#[derive(Default)]
pub(crate) struct Scope {
    pub(crate) level: LevelId,
    pub(crate) visible: Visible,
    /// The queries of WITH, and their columns.
    pub(crate) queries: Vec<(String, Vec<(String, SqlType)>)>,
    /// The name of the recursive query that is being walked, and the names given to its columns.
    pub(crate) recursion: Option<(String, Vec<String>)>,
    /// The names of WINDOW as SQL, and their definitions.
    pub(crate) windows: Vec<(String, Text)>,
    /// How often its columns were named. A function in FROM that names one is lateral.
    pub(crate) reference_count: usize,
}

/// What some items of FROM show.
#[derive(Clone, Default)]
pub(crate) struct Visible {
    pub(crate) entries: Vec<Entry>,
    /// The columns of `*`.
    pub(crate) fields: Vec<Field>,
}

/// A name that qualifies columns.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
    /// Its whole row, if that can be written.
    pub(crate) row: Option<Value>,
}

#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) column: ColumnId,
    /// `None` if its type is not known.
    pub(crate) value: Option<Value>,
}

impl Visible {
    pub(crate) fn extend(&mut self, other: &Self) {
        self.entries.extend_from_slice(&other.entries);
        self.fields.extend_from_slice(&other.fields);
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.fields.iter().any(|field| field.name == name)
    }
}

/// Returns the item of a sequence that has exactly one.
pub(crate) fn only<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    items.next().filter(|_| items.next().is_none())
}

pub(crate) fn field<'f>(fields: &'f [Field], name: &str) -> Option<&'f Field> {
    only(fields.iter().filter(|field| field.name == name))
}

impl Deparser<'_> {
    /// Begins a query within the present one.
    pub(crate) fn enter(&mut self) {
        let parent = self.scopes.last().map(|scope| scope.level);
        self.scopes.push(Scope { level: self.names.levels.len(), ..Scope::default() });
        self.names.levels.push(Level { parent, ..Level::default() });
    }

    pub(crate) fn scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("each walk begins by entering a scope")
    }

    pub(crate) fn level(&mut self) -> &mut Level {
        let id = self.scope().level;
        &mut self.names.levels[id]
    }

    /// Finds a relation. A schema before its name must not be what tells it from another.
    pub(crate) fn entry(&mut self, path: &[String]) -> Option<&Entry> {
        let name = path.last()?;
        let is_named = |entry: &&Entry| entry.name == *name;
        let mut scopes = self
            .scopes
            .iter_mut()
            .rev()
            .filter(|scope| scope.visible.entries.iter().any(|entry| is_named(&entry)));
        let scope = if path.len() == 1 { scopes.next() } else { only(scopes) }?;
        scope.reference_count += 1;
        only(scope.visible.entries.iter().filter(is_named))
    }

    pub(crate) fn whole_row(&mut self, path: &[String]) -> Option<Value> {
        self.entry(path)?.row.clone()
    }

    pub(crate) fn column(&mut self, written: &[ast::Ident]) -> Option<Value> {
        let path: Vec<String> = written.iter().map(fold).collect();
        let (name, relation) = path.split_last()?;
        if !relation.is_empty() {
            let value = field(&self.entry(relation)?.fields, name)?.value.clone();
            return value.filter(|value| !matches!(value.shape, Shape::BareKey(_)));
        }
        let Some(at) = self.scopes.iter().rposition(|scope| scope.visible.has(name)) else {
            return self.whole_row(&path);
        };
        self.scopes[at].reference_count += 1;
        let value = field(&self.scopes[at].visible.fields, name)?.value.clone()?;
        // A column of an inner query could capture a name without a relation.
        require(at + 1 == self.scopes.len() || !matches!(value.shape, Shape::BareKey(_)))?;
        Some(value)
    }
}
