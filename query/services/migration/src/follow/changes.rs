//! The changes of one table, reduced to their net effect: keys to delete, then rows to insert.
//!
//! A row that changes a thousand times in a batch is thus written once.

use std::collections::HashMap;
use std::sync::Arc;

use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::copy::needs_copy;
use crate::expiry::Expiry;
use crate::load::write_row;
use crate::postgres::client::malformed;
use crate::postgres::pgoutput::{Change, Relation};
use crate::target::{Row, Target};

/// The most keys of one DELETE. A list of keys with several columns becomes a chain of operators.
const KEYS_MAX: usize = 1_000;
const COMPOSITE_KEYS_MAX: usize = 100;
/// Types that lack `=`, or in which it takes different values as equal: 1.0 and 1.00, 0 and -0, a day and 24 hours.
const COMPARED_AS_TEXT: [&str; 6] =
    ["json", "jsonb", "numeric", "real", "double precision", "interval"];

pub(super) struct Changes {
    target: Arc<dyn Target>,
    table: String,
    pub(super) relation: Arc<Relation>,
    /// The columns that identify a row; none if rows may be equal.
    key: Vec<usize>,
    /// The columns of type `char(n)`, which PostgreSQL pads with blanks and CnosDB does not.
    padded: Vec<usize>,
    deleted: Vec<Row>,
    inserted: HashMap<Row, Row>,
    /// Rows without a key, in COPY's text format.
    appended: Vec<u8>,
}

impl Changes {
    pub(super) fn new(
        target: Arc<dyn Target>,
        table: String,
        relation: Arc<Relation>,
        primary_key: &[String],
    ) -> Self {
        let key = if relation.is_identity_full {
            let index = |column| relation.names.iter().position(|name| name == column);
            primary_key.iter().map(index).collect::<Option<_>>().unwrap_or_default()
        } else {
            relation.identity.clone()
        };
        let here = target.relation(&table);
        let columns = here
            .as_ref()
            .and_then(|table| table.definition())
            .map_or(&[][..], |table| &table.columns);
        let padded = columns.iter().filter(|column| column.type_sql().starts_with("character("));
        let padded = padded
            .filter_map(|column| relation.names.iter().position(|name| *name == column.name))
            .collect();
        Self {
            padded,
            target,
            table,
            relation,
            key,
            deleted: Vec::new(),
            inserted: HashMap::new(),
            appended: Vec::new(),
        }
    }

    /// Takes a change. Returns about how many bytes of memory it needs.
    pub(super) async fn add(&mut self, change: Change) -> Result<usize> {
        let (old, mut new, mut unchanged) = match change {
            Change::Insert(row) => return self.insert(row),
            Change::Delete(row) => return self.delete(&row).await.map(|()| bytes_of(&row)),
            Change::Update { old, new, unchanged } => (old, new, unchanged),
        };
        self.check_width(&new)?;
        if let Some(old) = &old {
            self.check_width(old)?;
            for index in unchanged.extract_if(.., |index| old[*index].is_some()) {
                new[index].clone_from(&old[index]);
            }
        }
        if !unchanged.is_empty() {
            if self.has_expired(&new) {
                return self.delete(old.as_ref().unwrap_or(&new)).await.map(|()| bytes_of(&new));
            }
            let values =
                self.current(self.key_of(old.as_ref().unwrap_or(&new)), &unchanged).await?;
            for (index, value) in unchanged.into_iter().zip(values) {
                new[index] = value;
            }
        }
        self.delete(old.as_ref().unwrap_or(&new)).await?;
        self.insert(new)
    }

    /// Writes the changes into the open transaction.
    pub(super) async fn flush(&mut self) -> Result<()> {
        let keys_max = if self.key.len() == 1 { KEYS_MAX } else { COMPOSITE_KEYS_MAX };
        for keys in std::mem::take(&mut self.deleted).chunks(keys_max) {
            // Retention may have removed rows of a hypertable.
            if self.delete_where(&self.has_key_in(keys)).await? < keys.len()
                && self.target.relation(&self.table).is_some_and(|table| !table.is_series())
            {
                return Err(self.missing_row());
            }
        }
        let mut rows = std::mem::take(&mut self.appended);
        std::mem::take(&mut self.inserted).values().for_each(|row| append(row, &mut rows));
        if !rows.is_empty() {
            self.target.store(&self.table, &self.relation.names, rows).await?;
        }
        Ok(())
    }

    fn insert(&mut self, row: Row) -> Result<usize> {
        self.check_width(&row)?;
        let bytes = bytes_of(&row);
        if self.key.is_empty() {
            append(&row, &mut self.appended);
        } else if let Some(twin) = self.inserted.insert(self.key_of(&row), row) {
            // The publication leaves out deletes. The table decides whether it takes both.
            append(&twin, &mut self.appended);
        }
        Ok(bytes)
    }

    async fn delete(&mut self, row: &Row) -> Result<()> {
        self.check_width(row)?;
        if self.key.is_empty() {
            return self.delete_one_of_equals(row).await;
        }
        let key = self.key_of(row);
        if self.inserted.remove(&key).is_none() {
            self.deleted.push(key);
        }
        Ok(())
    }

    /// No condition tells equal rows apart, so all are deleted and the others inserted again.
    async fn delete_one_of_equals(&mut self, row: &Row) -> Result<()> {
        self.flush().await?;
        let here = self.target.relation(&self.table);
        let columns = here
            .as_ref()
            .and_then(|table| table.definition())
            .map_or(&[][..], |table| &table.columns);
        let conditions = self.relation.names.iter().enumerate().map(|(index, name)| {
            let type_sql = columns.iter().find(|one| one.name == *name).map(|one| one.type_sql());
            is_identical(name, &type_sql.unwrap_or_default(), &self.stored(row, index))
        });
        let condition = Fragment::join(" AND ", conditions);
        let deleted_count = self.delete_where(&condition).await?;
        if deleted_count == 0 && !self.has_expired(row) {
            return Err(self.missing_row());
        }
        (1..deleted_count).for_each(|_| append(row, &mut self.appended));
        Ok(())
    }

    async fn delete_where(&self, condition: &Fragment) -> Result<usize> {
        // An update is a delete here, which must not cascade.
        if self.target.is_referenced(&self.table) {
            let message = format!("a foreign key refers to the followed table \"{}\"", self.table);
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("drop the foreign key until the subscription ends"));
        }
        let parts = [&Fragment::name(&self.table), condition];
        Ok(self.target.run("DELETE FROM {0} WHERE {1} RETURNING 1", &parts).await?.len())
    }

    /// Returns some values of a row, as it is after the changes so far.
    async fn current(&self, key: Row, columns: &[usize]) -> Result<Row> {
        if let Some(row) = self.inserted.get(&key) {
            return Ok(columns.iter().map(|index| row[*index].clone()).collect());
        }
        let values = Fragment::join(
            ", ",
            columns.iter().map(|index| self.column(*index).clause("{0}::text")),
        );
        let parts = [&values, &Fragment::name(&self.table), &self.has_key_in(&[key])];
        self.target
            .run("SELECT {0} FROM {1} WHERE {2}", &parts)
            .await?
            .pop()
            .ok_or_else(|| self.missing_row())
    }

    /// The list for each single column is what an index or a range of times can use.
    fn has_key_in(&self, keys: &[Row]) -> Fragment {
        let is_in = |columns: Fragment, values: Fragment| {
            Fragment::fill("{0} IN ({1})", &[&columns, &values])
        };
        let mut conditions = Vec::new();
        for (place, index) in self.key.iter().enumerate() {
            let values = Fragment::join(", ", keys.iter().map(|key| literal(&key[place])));
            conditions.push(is_in(self.column(*index), values));
        }
        if self.key.len() > 1 && keys.len() > 1 {
            let columns = Fragment::join(", ", self.key.iter().map(|index| self.column(*index)));
            let rows = keys
                .iter()
                .map(|key| Fragment::join(", ", key.iter().map(literal)).clause("({0})"));
            conditions.push(is_in(columns.clause("({0})"), Fragment::join(", ", rows)));
        }
        Fragment::join(" AND ", conditions)
    }

    fn column(&self, index: usize) -> Fragment {
        Fragment::name(&self.relation.names[index])
    }

    fn key_of(&self, row: &Row) -> Row {
        self.key.iter().map(|index| self.stored(row, *index)).collect()
    }

    /// Returns a value as the table here has it.
    fn stored(&self, row: &Row, index: usize) -> Option<String> {
        let value = row[index].as_deref()?;
        Some(
            if self.padded.contains(&index) { value.trim_end_matches(' ') } else { value }
                .to_owned(),
        )
    }

    fn has_expired(&self, row: &Row) -> bool {
        Expiry::of(self.target.as_ref(), &self.table, &self.relation.names)
            .is_some_and(|expiry| expiry.has_passed(row))
    }

    fn check_width(&self, row: &Row) -> Result<()> {
        if row.len() == self.relation.names.len() { Ok(()) } else { Err(malformed()) }
    }

    fn missing_row(&self) -> Error {
        needs_copy(&self.table, "a row that has changed is missing here")
    }
}

/// Returns the condition that a column has exactly this value.
fn is_identical(column: &str, type_sql: &str, value: &Option<String>) -> Fragment {
    let element = COMPARED_AS_TEXT.into_iter().find(|one| *one == type_sql.trim_end_matches("[]"));
    let template = match (value, element) {
        (None, _) => "{0} IS NULL",
        (_, None) => "{0} = {1}",
        _ if type_sql.ends_with("[]") => "{0}::text = CAST({1} AS {2}[])::text",
        _ => "{0}::text = CAST({1} AS {2})::text",
    };
    let element = element.map(Fragment::sql).unwrap_or_default();
    Fragment::fill(template, &[&Fragment::name(column), &literal(value), &element])
}

fn literal(value: &Option<String>) -> Fragment {
    value.as_deref().map_or_else(|| Fragment::sql("NULL"), Fragment::text)
}

fn append(row: &Row, out: &mut Vec<u8>) {
    write_row(row.iter().map(|value| value.as_deref().map(str::as_bytes)), out);
}

fn bytes_of(row: &Row) -> usize {
    size_of_val(row.as_slice()) + row.iter().flatten().map(String::len).sum::<usize>()
}
