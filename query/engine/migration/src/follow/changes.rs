//! The changes of one table, reduced to their net effect: keys to delete, then rows to insert.
//!
//! A row that changes a thousand times in a batch is thus written once.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::copy::needs_copy;
use crate::expiry::Expiry;
use crate::follow::keyless::{self, WholeRows};
use crate::load::write_row;
use crate::postgres::client::malformed;
use crate::postgres::pgoutput::{Change, Relation};
use crate::target::{Row, Target};

/// The most keys of one DELETE. A list of keys with several columns becomes a chain of operators.
const KEYS_MAX: usize = 1_000;
const COMPOSITE_KEYS_MAX: usize = 100;

pub(super) struct Changes {
    target: Arc<dyn Target>,
    table: String,
    pub(super) relation: Arc<Relation>,
    /// The columns that identify a row; none if rows may be equal.
    key: Vec<usize>,
    /// The columns of type `char(n)`, which PostgreSQL pads with blanks and CnosDB does not.
    padded: Vec<usize>,
    /// Keys, or whole rows if there is no key.
    deleted: Vec<Row>,
    inserted: HashMap<Row, Row>,
    /// Rows that no key tells apart.
    appended: Vec<Row>,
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
            Change::Delete(row) => return self.delete(&row),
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
                return self.delete(old.as_ref().unwrap_or(&new));
            }
            let values =
                self.current(self.key_of(old.as_ref().unwrap_or(&new)), &unchanged).await?;
            for (index, value) in unchanged.into_iter().zip(values) {
                new[index] = value;
            }
        }
        Ok(self.delete(old.as_ref().unwrap_or(&new))? + self.insert(new)?)
    }

    /// Writes the changes into the open transaction.
    pub(super) async fn flush(&mut self) -> Result<()> {
        let deleted = std::mem::take(&mut self.deleted);
        if !deleted.is_empty() {
            self.check_is_unreferenced()?;
            match self.key.is_empty() {
                true => Box::pin(self.delete_rows(deleted)).await?,
                false => self.delete_keys(deleted).await?,
            }
        }
        let (mut rows, inserted) = (Vec::new(), std::mem::take(&mut self.inserted).into_values());
        for row in std::mem::take(&mut self.appended).into_iter().chain(inserted) {
            write_row(row.iter().map(|value| value.as_deref().map(str::as_bytes)), &mut rows);
        }
        if !rows.is_empty() {
            self.target.store(&self.table, &self.relation.names, rows).await?;
        }
        Ok(())
    }

    fn insert(&mut self, row: Row) -> Result<usize> {
        self.check_width(&row)?;
        let bytes = bytes_of(&row);
        if self.key.is_empty() {
            self.appended.push(row);
        } else if let Some(twin) = self.inserted.insert(self.key_of(&row), row) {
            // The publication leaves out deletes. The table decides whether it takes both.
            self.appended.push(twin);
        }
        Ok(bytes)
    }

    fn delete(&mut self, row: &Row) -> Result<usize> {
        self.check_width(row)?;
        let key = if self.key.is_empty() { row.clone() } else { self.key_of(row) };
        if self.inserted.remove(&key).is_none() {
            self.deleted.push(key);
        }
        Ok(bytes_of(row))
    }

    /// Keys that differ only in one column, as the times of a series do, need no chain of operators.
    async fn delete_keys(&self, keys: Vec<Row>) -> Result<()> {
        let here = self.target.relation(&self.table);
        let time = here.as_ref().filter(|table| table.is_series()).map(|table| table.time_name());
        let is_time = |index: &usize| Some(self.relation.names[*index].as_str()) == time;
        let varying = self.key.iter().position(is_time).unwrap_or(self.key.len() - 1);
        let mut groups: BTreeMap<Row, Vec<Row>> = BTreeMap::new();
        for key in keys {
            groups.entry([&key[..varying], &key[varying + 1..]].concat()).or_default().push(key);
        }
        let (large, small): (Vec<_>, Vec<_>) =
            groups.into_values().partition(|group| group.len() >= COMPOSITE_KEYS_MAX);
        let mixed: Vec<_> = small.into_iter().flatten().collect();
        let mut lists = Vec::from_iter(mixed.chunks(COMPOSITE_KEYS_MAX));
        lists.extend(large.iter().flat_map(|group| group.chunks(KEYS_MAX)));
        for keys in lists {
            let parts = [&Fragment::name(&self.table), &self.has_key_in(keys)];
            let found = self.target.run("DELETE FROM {0} WHERE {1} RETURNING 1", &parts).await?;
            // Retention may have removed rows of a hypertable.
            if found.len() < keys.len() && time.is_none() {
                return Err(self.missing_row());
            }
        }
        Ok(())
    }

    /// No condition tells equal rows apart, so all are deleted and the others inserted again.
    async fn delete_rows(&mut self, rows: Vec<Row>) -> Result<()> {
        let wanted = keyless::net_deletes(rows, &mut self.appended);
        let here = self.target.relation(&self.table).ok_or_else(|| self.missing_row())?;
        let table = WholeRows::new(&here, &self.relation.names)?;
        for part in wanted.chunks(table.rows_max()) {
            let stored = |(row, _): &(Row, usize)| -> Row {
                (0..row.len()).map(|index| self.stored(row, index)).collect()
            };
            let rows: Vec<_> = part.iter().map(stored).collect();
            let counts = part.iter().map(|(_, count)| *count).collect();
            for (at, left) in table.delete(&self.target, &rows, counts).await? {
                match left {
                    Some(count) => self.appended.extend(vec![part[at].0.clone(); count]),
                    None if self.has_expired(&part[at].0) => {}
                    None => return Err(self.missing_row()),
                }
            }
        }
        Ok(())
    }

    /// An update is a delete here, which must not cascade.
    fn check_is_unreferenced(&self) -> Result<()> {
        if self.target.is_referenced(&self.table) {
            let message = format!("a foreign key refers to the followed table \"{}\"", self.table);
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("drop the foreign key until the subscription ends"));
        }
        Ok(())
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
        let (mut conditions, mut varying_count) = (Vec::new(), 0);
        for (place, index) in self.key.iter().enumerate() {
            let values: BTreeSet<_> = keys.iter().map(|key| &key[place]).collect();
            varying_count += usize::from(values.len() > 1);
            let values = Fragment::join(", ", values.into_iter().map(literal));
            conditions.push(is_in(self.column(*index), values));
        }
        if varying_count > 1 {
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

pub(super) fn literal(value: &Option<String>) -> Fragment {
    value.as_deref().map_or_else(|| Fragment::sql("NULL"), Fragment::text)
}

fn bytes_of(row: &Row) -> usize {
    size_of_val(row.as_slice()) + row.iter().flatten().map(String::len).sum::<usize>()
}
