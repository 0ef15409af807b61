//! The types of columns as `pg_dump` is shown them: with the comments that keep a table's kind and
//! the forms of its numerics and timestamps (`sql::dump_notes`).
//!
//! `pg_dump` takes no other free text into CREATE TABLE than `format_type(atttypid, atttypmod)`. So a
//! column with a comment gets a modifier below -1, which that function looks up here. It is a hash
//! of what it stands for, and so keeps its meaning when the catalog changes during a dump.

use std::collections::HashMap;
use std::sync::Arc;

use meta::Catalog;
use model::ordinary::ColumnType;
use model::series_key::hash_bytes;
use model::{Dialect, TableSchema};
use sql::dialect_marks::mark;
use sql::dump_notes::Note;
use table_definitions::written::dump::hypertable_clause;
use table_definitions::written::series::{noted_definition, with_kind};

use crate::downsampled;
use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::objects::{Objects, RelationKind};

/// The columns of a tenant that have comments.
#[derive(Debug, Default)]
pub(crate) struct DumpedTypes {
    /// By the OID of the table and the position of the column.
    modifiers: HashMap<(i32, usize), i32>,
    types: HashMap<i32, DumpedType>,
}

/// What a modifier below -1 stands for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DumpedType {
    pub(crate) before: &'static str,
    pub(crate) modifier: i32,
    pub(crate) after: String,
}

impl SystemCatalog {
    /// Returns the types that have comments in a dump; `None` unless the client is `pg_dump`.
    pub(crate) fn dumped_types(&self) -> Option<Arc<DumpedTypes>> {
        let (objects, is_postgresql) =
            (self.settings.is_dumping().then(|| self.objects())?, self.settings.is_postgresql());
        let dialect = if is_postgresql { Dialect::Postgresql } else { Dialect::Cnosdb };
        let made = || {
            let listed =
                downsampled::listed(&self.catalog(), self.identity, self.database.old_by_ns());
            Arc::new(DumpedTypes::of(&listed, &objects, dialect))
        };
        Some(Arc::clone(objects.dumped_types[usize::from(is_postgresql)].get_or_init(made)))
    }
}

impl DumpedTypes {
    /// Finds them for a dump that is taken in a dialect.
    pub(super) fn of(catalog: &Catalog, objects: &Objects, dialect: Dialect) -> Self {
        let mut made = Self::default();
        for relation in objects.relations.iter().filter(|one| one.kind == RelationKind::Table) {
            let table = relation.object.and_then(|object| catalog.table_by_id(object.table?));
            let Some(table) = table else { continue };
            let defined = table.definition().map_or(&[][..], |own| &own.columns);
            for (at, column) in relation.columns.iter().enumerate() {
                let form = defined
                    .get(at)
                    .filter(|column| column.domain.is_none())
                    .and_then(|column| dialect_of(&column.column_type));
                // A dump of `postgresql` may be restored in either dialect.
                let form = form.filter(|form| [*form, dialect].contains(&Dialect::Postgresql));
                let is_last = at + 1 == relation.columns.len();
                let note = is_last.then(|| note_of(catalog, table)).flatten().unwrap_or_default();
                // The name of an array's type has one pair of brackets.
                let dimensions = defined.get(at).map_or(0, |own| own.column_type.dimensions());
                let after = "[]".repeat(dimensions.saturating_sub(1)) + &note;
                if form.is_some() || !after.is_empty() {
                    let (before, modifier) = (form.map_or("", mark), column.listed_type().1);
                    made.add((relation.oid, at), DumpedType { before, modifier, after });
                }
            }
        }
        made
    }

    /// Returns the modifier that `pg_attribute` lists for a column with a comment.
    pub(super) fn modifier(&self, table: i32, at: usize) -> Option<i32> {
        self.modifiers.get(&(table, at)).copied()
    }

    pub(crate) fn get(&self, modifier: i32) -> Option<&DumpedType> {
        self.types.get(&modifier)
    }

    fn add(&mut self, column: (i32, usize), dumped: DumpedType) {
        let text = format!("{}{}{}", dumped.before, dumped.modifier, dumped.after);
        let mut modifier = -2 - (hash_bytes(text.as_bytes()) >> 34) as i32;
        while self.types.get(&modifier).is_some_and(|other| *other != dumped) {
            modifier -= 1;
        }
        self.types.insert(modifier, dumped);
        self.modifiers.insert(column, modifier);
    }
}

/// Returns the dialect in which the name of a type means it, if the two differ.
fn dialect_of(column_type: &ColumnType) -> Option<Dialect> {
    use ColumnType::{
        Array, FreeNumeric, Numeric, Timestamp, TimestampTz, WideTimestamp, WideTimestampTz,
    };
    match column_type {
        Numeric(None) | Timestamp | TimestampTz => Some(Dialect::Cnosdb),
        FreeNumeric(None) | WideTimestamp | WideTimestampTz => Some(Dialect::Postgresql),
        Array(element) => dialect_of(element),
        _ => None,
    }
}

fn note_of(catalog: &Catalog, table: &TableSchema) -> Option<String> {
    let windows = format!("{}{}", downsampled::PREFIX, table.name);
    let text = match table.hypertable() {
        Some(hypertable) => hypertable_clause(hypertable),
        None if table.partitioning().is_some() => "USING heap".to_owned(),
        // A restore loads the windows before the key that would make the tags.
        None if table.tags().next().is_some()
            && catalog.relation(table.database, &windows).is_some() =>
        {
            with_kind(table)
        }
        None => noted_definition(table)?,
    };
    Some(format!(" {}", Note::Table.written(&text)))
}
