//! The types of columns as `pg_dump` is shown them: with the dimensions of arrays, and with the
//! comment that keeps a table's kind (`sql::dump_notes`).
//!
//! `pg_dump` takes no other free text into CREATE TABLE than `format_type(atttypid, atttypmod)`. So a
//! column with such a suffix gets a modifier below -1, which that function looks up here. It is a hash
//! of what it stands for, and so keeps its meaning when the catalog changes during a dump.

use std::collections::HashMap;
use std::sync::Arc;

use meta::Catalog;
use model::TableSchema;
use model::series_key::hash_bytes;
use sql::dump_notes::Note;
use table_definitions::written::dump::hypertable_clause;
use table_definitions::written::series::with_kind;

use crate::downsampled;
use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::objects::{Objects, RelationKind};

/// The columns of a tenant whose types have a suffix.
#[derive(Debug, Default)]
pub(crate) struct DumpedTypes {
    /// By the OID of the table and the position of the column.
    modifiers: HashMap<(i32, usize), i32>,
    types: HashMap<i32, DumpedType>,
}

/// What a modifier below -1 stands for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DumpedType {
    pub(crate) modifier: i32,
    pub(crate) suffix: String,
}

impl SystemCatalog {
    /// Returns the types that have a suffix in a dump; `None` unless the client is `pg_dump`.
    pub(crate) fn dumped_types(&self) -> Option<Arc<DumpedTypes>> {
        let objects = self.settings.is_dumping().then(|| self.objects())?;
        let made = || {
            let listed =
                downsampled::listed(&self.catalog(), self.identity, self.database.old_by_ns());
            Arc::new(DumpedTypes::of(&listed, &objects))
        };
        Some(Arc::clone(objects.dumped_types.get_or_init(made)))
    }
}

impl DumpedTypes {
    fn of(catalog: &Catalog, objects: &Objects) -> Self {
        let mut made = Self::default();
        for relation in objects.relations.iter().filter(|one| one.kind == RelationKind::Table) {
            let table = relation.object.and_then(|object| catalog.table_by_id(object.table?));
            let Some(table) = table else { continue };
            let defined = table.definition().map_or(&[][..], |own| &own.columns);
            for (at, column) in relation.columns.iter().enumerate() {
                let is_last = at + 1 == relation.columns.len();
                let note = is_last.then(|| note_of(table)).flatten().unwrap_or_default();
                // The name of an array's type has one pair of brackets.
                let dimensions = defined.get(at).map_or(0, |own| own.column_type.dimensions());
                let suffix = "[]".repeat(dimensions.saturating_sub(1)) + &note;
                if !suffix.is_empty() {
                    let modifier = column.listed_type().1;
                    made.add((relation.oid, at), DumpedType { modifier, suffix });
                }
            }
        }
        made
    }

    /// Returns the modifier that `pg_attribute` lists for a column with a suffix.
    pub(super) fn modifier(&self, table: i32, at: usize) -> Option<i32> {
        self.modifiers.get(&(table, at)).copied()
    }

    pub(crate) fn get(&self, modifier: i32) -> Option<&DumpedType> {
        self.types.get(&modifier)
    }

    fn add(&mut self, column: (i32, usize), dumped: DumpedType) {
        let text = format!("{}{}", dumped.modifier, dumped.suffix);
        let mut modifier = -2 - (hash_bytes(text.as_bytes()) >> 34) as i32;
        while self.types.get(&modifier).is_some_and(|other| *other != dumped) {
            modifier -= 1;
        }
        self.types.insert(modifier, dumped);
        self.modifiers.insert(column, modifier);
    }
}

/// Returns the note that names the kind of a table, unless its columns can only make an ordinary one.
fn note_of(table: &TableSchema) -> Option<String> {
    let text = match (table.hypertable(), table.definition()) {
        (Some(hypertable), _) => hypertable_clause(hypertable),
        (None, Some(own)) if own.partitioning.is_some() || own.column("time").is_some() => {
            "USING heap".to_owned()
        }
        (None, Some(_)) => return None,
        (None, None) => with_kind(table),
    };
    Some(format!(" {}", Note::Table.written(&text)))
}
