//! The chunks of hypertables, and what shows that their rows may have changed unsent.

use std::collections::BTreeMap;

use serde::Deserialize;
use values::error::Result;

use crate::plan::Table;
use crate::postgres::client::Client;
use crate::postgres::oid_array;
use crate::postgres::revision::Revision;
use crate::times::Times;

const QUERY: &str = include_str!("chunks.sql");

/// For each range of a table's times, a word for each chunk or partition that stores it.
// FORMAT: docs/formats/copies.md, v1
pub(crate) type Files = BTreeMap<Times, String>;

#[derive(Deserialize)]
pub(crate) struct Chunk {
    hypertable: u32,
    oid: u32,
    start: i64,
    end: i64,
    file: u32,
    compressed_file: Option<u32>,
    /// From the statistics. Batches have no replica identity, so nothing else tells of their deletes.
    batch_changes_count: i64,
    /// Whether it has rows beside its batches.
    is_partial: bool,
}

impl Chunk {
    /// Returns its times; all, if the table's time is of a type that cannot select them.
    pub(crate) fn times(&self, table: &Table) -> Times {
        if table.time.is_some() { Times { start: self.start, end: self.end } } else { Times::ALL }
    }

    /// Returns whether a plan for the later state of a chunk finds the rows of this one.
    pub(crate) fn is_readable_as(&self, later: &Self) -> bool {
        (self.oid, self.file, self.compressed_file)
            == (later.oid, later.file, later.compressed_file)
            && (later.is_partial || !self.is_partial)
    }

    fn word(&self) -> String {
        let Self { oid, file, batch_changes_count, .. } = self;
        match self.compressed_file {
            Some(compressed) => format!("{oid}:{file}:{compressed}:{batch_changes_count}"),
            None => format!("{oid}:{file}"),
        }
    }
}

/// Returns the chunks of some hypertables, in the order of their OIDs.
pub(crate) async fn read(client: &mut Client, hypertables: &[u32]) -> Result<Vec<Chunk>> {
    if hypertables.is_empty() {
        return Ok(Vec::new());
    }
    client.records(&QUERY.replace("($1)", &format!("({})", oid_array(hypertables)))).await
}

/// Returns the files of each table. Those of partitions are taken from its revision.
pub(crate) async fn files(
    client: &mut Client,
    tables: &[(&Table, &Revision)],
) -> Result<Vec<Files>> {
    let hypertables = tables.iter().filter(|(table, _)| table.is_hypertable);
    let chunks = read(client, &hypertables.map(|(table, _)| table.oid).collect::<Vec<_>>()).await?;
    let mut all = Vec::new();
    for (table, revision) in tables {
        let mut words: BTreeMap<Times, Vec<String>> = BTreeMap::new();
        for chunk in chunks.iter().filter(|chunk| chunk.hypertable == table.oid) {
            words.entry(chunk.times(table)).or_default().push(chunk.word());
        }
        if table.is_partitioned {
            words.insert(Times::ALL, revision.files().map(|file| file.to_string()).collect());
        }
        all.push(words.into_iter().map(|(times, words)| (times, words.join(" "))).collect());
    }
    Ok(all)
}

/// Returns whether files have only been joined by new ones, whose rows were sent.
pub(crate) fn have_only_grown(old: &str, new: &str) -> bool {
    let has = |words: &str, word: &str| words.split_whitespace().any(|other| other == word);
    let is_compressed = |word: &str| word.split(':').nth(2).is_some();
    old.split_whitespace().all(|word| has(new, word))
        && new.split_whitespace().all(|word| !is_compressed(word) || has(old, word))
}

/// Returns whether any chunk of the old files is missing in the new ones.
pub(crate) fn lack_a_chunk(old: &str, new: &str) -> bool {
    oids_in(old).any(|oid| oids_in(new).all(|other| other != oid))
}

/// Returns the chunks of some files.
pub(crate) fn oids_in(files: &str) -> impl Iterator<Item = u32> {
    files.split_whitespace().filter_map(|word| word.split(':').next()?.parse().ok())
}
