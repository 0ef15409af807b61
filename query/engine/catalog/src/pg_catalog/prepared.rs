//! The rows of `pg_prepared_statements` and `pg_cursors`: what the session keeps under a name.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::pg_catalog::rows::{Cell, Rows};
use crate::pg_catalog::server::instant;

/// A prepared statement as the client sent it.
#[derive(Debug)]
pub struct PreparedText {
    pub text: Arc<str>,
    pub parameter_oids: Vec<i32>,
    /// Whether PREPARE made it, and not the protocol.
    pub is_from_sql: bool,
    pub prepared_ns: i64,
}

/// A cursor as the client declared it.
#[derive(Debug)]
pub struct CursorText {
    pub name: String,
    pub text: Arc<str>,
    /// Whether it outlives its transaction.
    pub is_held: bool,
    pub is_scrollable: bool,
    pub declared_ns: i64,
}

/// Those of a session, which bounds their number.
#[derive(Debug, Default)]
pub struct PreparedTexts {
    statements: Mutex<BTreeMap<String, PreparedText>>,
    cursors: Mutex<Vec<Weak<CursorText>>>,
}

impl PreparedTexts {
    /// Lists a statement.
    pub fn insert(&self, name: &str, text: PreparedText) {
        self.statements.lock().insert(name.to_owned(), text);
    }

    /// Removes a statement, or all.
    pub fn remove(&self, name: Option<&str>) {
        match name {
            Some(name) => drop(self.statements.lock().remove(name)),
            None => self.statements.lock().clear(),
        }
    }

    /// Lists a cursor until it is dropped.
    pub fn list_cursor(&self, cursor: &Arc<CursorText>) {
        let mut cursors = self.cursors.lock();
        cursors.retain(|one| one.strong_count() > 0);
        cursors.push(Arc::downgrade(cursor));
    }

    pub(super) fn add_cursors_to(&self, rows: &mut Rows<'_>) {
        for one in self.cursors.lock().iter().filter_map(Weak::upgrade) {
            rows.add([
                ("name", (&one.name).into()),
                ("statement", (&*one.text).into()),
                ("is_holdable", one.is_held.into()),
                ("is_binary", false.into()),
                ("is_scrollable", one.is_scrollable.into()),
                ("creation_time", instant(one.declared_ns).into()),
            ]);
        }
    }

    pub(super) fn add_to(&self, rows: &mut Rows<'_>) {
        let all = self.statements.lock();
        for (name, one) in all.iter() {
            rows.add([
                ("name", name.into()),
                ("statement", (&*one.text).into()),
                ("prepare_time", instant(one.prepared_ns).into()),
                ("parameter_types", Cell::array(&one.parameter_oids)),
                ("from_sql", one.is_from_sql.into()),
            ]);
        }
    }
}
