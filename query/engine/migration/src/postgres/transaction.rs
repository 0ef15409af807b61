//! Reads rows in a snapshot of PostgreSQL.
//!
//! TimescaleDB plans a query for the present state of its chunks, whatever the snapshot. So a chunk
//! that was compressed or decompressed since would lack rows. Invariant: such a read fails with 40001.

use model::sqlstate::SERIALIZATION_FAILURE;
use values::error::{Error, Result};

use crate::endpoint::Endpoint;
use crate::load::Load;
use crate::plan::{Plan, Table};
use crate::postgres::chunks::{self, Chunk};
use crate::postgres::client::{Client, Mode, malformed};
use crate::target::Row;
use crate::times::Times;

/// An open transaction with one snapshot. It is of no use after an error.
pub(crate) struct Transaction {
    pub(crate) client: Client,
    /// Sees the present state of chunks, if there are hypertables.
    outside: Option<Client>,
}

impl Transaction {
    /// Takes a connection whose transaction has begun.
    pub(crate) async fn new(client: Client, endpoint: &Endpoint, plan: &Plan) -> Result<Self> {
        let mut outside = None;
        if plan.tables.iter().any(|table| table.is_hypertable) {
            outside = Some(Client::connect(endpoint, Mode::Queries).await?);
        }
        Ok(Self { client, outside })
    }

    /// Keeps tables from being truncated or rewritten, after which a snapshot would find them empty.
    pub(crate) async fn lock(&mut self, tables: &[&Table]) -> Result<()> {
        let mut tables = tables.to_vec();
        // `drop_chunks` locks the parents of foreign keys first. The other order would deadlock.
        tables.sort_by_key(|table| table.is_hypertable);
        for table in tables {
            let Table { oid, qualified, .. } = table;
            // The snapshot has the old file of a table, and the function returns the present one.
            let query = format!(
                "LOCK TABLE {qualified} IN ACCESS SHARE MODE; SELECT 1 FROM pg_class \
                 WHERE oid IN (SELECT {oid}::oid UNION SELECT inhrelid FROM pg_inherits WHERE inhparent = {oid}) \
                 AND relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)"
            );
            if self.client.value(&query).await?.is_some() {
                return Err(rewritten(table));
            }
        }
        Ok(())
    }

    /// Loads the rows of a query that reads some times of a table.
    pub(crate) async fn copy_out(
        &mut self,
        table: &Table,
        times: Times,
        query: &str,
        load: &mut Load,
    ) -> Result<()> {
        let seen = self.chunks(table, times).await?;
        self.client.start_copy(query).await?;
        self.check_unchanged(table, &seen).await?;
        self.client.finish_copy(load).await
    }

    /// Returns the one row of a query that reads some times of a table.
    pub(crate) async fn row(&mut self, table: &Table, times: Times, query: &str) -> Result<Row> {
        let seen = self.chunks(table, times).await?;
        let row = self.client.query(query).await?.pop().ok_or_else(malformed)?;
        self.check_unchanged(table, &seen).await.map(|()| row)
    }

    /// Returns the chunks that the snapshot has for some times of a table.
    pub(crate) async fn chunks(&mut self, table: &Table, times: Times) -> Result<Vec<Chunk>> {
        let hypertables = Vec::from_iter(table.is_hypertable.then_some(table.oid));
        let mut seen = chunks::read(&mut self.client, &hypertables).await?;
        seen.retain(|chunk| chunk.times(table).overlaps(times));
        Ok(seen)
    }

    pub(crate) async fn close(self) {
        self.client.close().await;
        if let Some(outside) = self.outside {
            outside.close().await;
        }
    }

    async fn check_unchanged(&mut self, table: &Table, seen: &[Chunk]) -> Result<()> {
        let Some(outside) = self.outside.as_mut().filter(|_| !seen.is_empty()) else {
            return Ok(());
        };
        let mut present = chunks::read(outside, &[table.oid]).await?.into_iter();
        let is_unchanged = seen.iter().all(|chunk| present.any(|now| chunk.is_readable_as(&now)));
        if is_unchanged { Ok(()) } else { Err(rewritten(table)) }
    }
}

fn rewritten(table: &Table) -> Error {
    let message = format!("table {} was rewritten after the copy began", table.qualified);
    Error::new(SERIALIZATION_FAILURE, message).hint("run the copy again")
}
