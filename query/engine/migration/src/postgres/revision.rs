//! Notices the changes of a table that give its rows other values, and that PostgreSQL does not send.
//!
//! Only the catalog's present state can be read, so two states are compared. Where they leave a doubt,
//! as after a new column and a `VACUUM FULL`, the rows count as changed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use values::error::Result;
use values::quoting::name;

use crate::postgres::client::Client;
use crate::postgres::{name_array, oid_array};

const QUERY: &str = include_str!("revision.sql");

/// What the catalog says of a table at one moment.
// FORMAT: docs/formats/copies.md, v1
#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
pub(crate) struct Revision {
    /// PostgreSQL never uses the number of a column again.
    last_number: i16,
    /// Without the generated ones. Dropped ones stay, because the stream may still name them.
    columns: BTreeMap<String, Attribute>,
    /// The numbers of the generated columns.
    generated: Vec<i16>,
    /// Its file, or those of its partitions.
    files: BTreeSet<u32>,
    /// For the OID of each partition: whether it was a table before, and so may have brought rows.
    partitions: BTreeMap<u32, bool>,
    /// The labels of its enums, by their OIDs.
    labels: BTreeMap<u32, String>,
    /// The rows that put it into the publications. Another row filter or column list is another row.
    listings: BTreeSet<u32>,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
struct Attribute {
    number: i16,
    /// The transaction that last altered it.
    changed_by: u32,
    /// What rows hold that are older than it. It stays as first seen, because a rewrite clears it.
    older_rows: Option<String>,
}

#[derive(Deserialize)]
struct Record {
    oid: u32,
    revision: Revision,
}

/// Returns the revisions of those of the tables that exist.
pub(crate) async fn read(
    client: &mut Client,
    oids: &[u32],
    publications: &[String],
) -> Result<BTreeMap<u32, Revision>> {
    let query = QUERY
        .replace("($1)", &format!("({})", oid_array(oids)))
        .replace("($2)", &format!("({})", name_array(publications)));
    let records = client.records::<Record>(&query).await?;
    Ok(records.into_iter().map(|record| (record.oid, record.revision)).collect())
}

impl Revision {
    pub(crate) fn files(&self) -> impl Iterator<Item = u32> {
        self.files.iter().copied()
    }

    /// Returns what rows hold that are older than a column.
    pub(crate) fn older_rows(&self, column: &str) -> Option<&str> {
        self.columns.get(column)?.older_rows.as_deref()
    }

    /// Returns the revision to keep while the table is followed, or why it cannot be.
    pub(crate) fn advanced(&self, mut now: Self) -> std::result::Result<Self, String> {
        if now.listings != self.listings {
            return Err("its row filter, its column list or its publication has changed".to_owned());
        }
        self.check(&now)?;
        for (column, known) in &self.columns {
            let kept = now.columns.entry(column.clone()).or_insert_with(|| known.clone());
            kept.older_rows.clone_from(&known.older_rows);
        }
        Ok(now)
    }

    /// Says why rows may have got other values since this revision.
    pub(crate) fn check(&self, now: &Self) -> std::result::Result<(), String> {
        if self.partitions.keys().any(|oid| !now.partitions.contains_key(oid)) {
            return Err("in PostgreSQL, a partition was detached or dropped".to_owned());
        }
        if now
            .partitions
            .iter()
            .any(|(oid, was_table)| *was_table && !self.partitions.contains_key(oid))
        {
            return Err("in PostgreSQL, a partition was attached".to_owned());
        }
        let is_rewritten = !now.files.is_empty() && self.files.is_disjoint(&now.files);
        let numbers = now.columns.values().map(|one| &one.number).chain(&now.generated);
        let added_count = numbers.filter(|number| **number > self.last_number).count();
        let has_unseen_column = added_count < (self.last_number..now.last_number).len();
        for (column, attribute) in &now.columns {
            let problem = match self.columns.get(column) {
                Some(known) if known.number != attribute.number => "was replaced by another one",
                Some(known) if known.changed_by != attribute.changed_by && is_rewritten => {
                    "was altered, and the rows were rewritten"
                }
                None if self.generated.contains(&attribute.number) => "is no longer generated",
                None if attribute.number <= self.last_number => "was renamed",
                None if is_rewritten => "was added, and the rows were rewritten",
                None if has_unseen_column => "may have been added twice",
                _ => continue,
            };
            return Err(format!("in PostgreSQL, column {} {problem}", name(column)));
        }
        for (oid, label) in &self.labels {
            if now.labels.get(oid).is_some_and(|now| now != label) {
                return Err(format!("in PostgreSQL, the label \"{label}\" of an enum was renamed"));
            }
        }
        Ok(())
    }
}
