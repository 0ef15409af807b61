//! The rows of `pg_prepared_statements`: what the session has prepared under a name.

use std::collections::BTreeMap;
use std::sync::Arc;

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

/// Those of a session, which bounds their number.
#[derive(Debug, Default)]
pub struct PreparedTexts(Mutex<BTreeMap<String, PreparedText>>);

impl PreparedTexts {
    /// Lists a statement.
    pub fn insert(&self, name: &str, text: PreparedText) {
        self.0.lock().insert(name.to_owned(), text);
    }

    /// Removes a statement, or all.
    pub fn remove(&self, name: Option<&str>) {
        match name {
            Some(name) => drop(self.0.lock().remove(name)),
            None => self.0.lock().clear(),
        }
    }

    pub(super) fn add_to(&self, rows: &mut Rows<'_>) {
        let all = self.0.lock();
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
