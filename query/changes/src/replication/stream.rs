//! Sends the cuts after a slot's position, each as one transaction, and stores what the client confirms.
//!
//! If a cut makes a table stale, its transaction goes on up to a new snapshot, and ends with that table's
//! rows there. So a client that has any position has everything before it, and the slot keeps no more state.
//! A change that the user may not read ends the stream: skipping it would leave a gap.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use cluster::CutSnapshot;
use execution::storage_error::storage_error;
use feeds::slots::{self, LockedSlot, RELEASE_WAIT};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, Operation, RateGroup, Reader, ReaderState, ReaderUpdate, Tenant};
use model::{TableId, TableSchema, sqlstate};
use runtime::access::{self, Need, Object};
use runtime::database::slots::Lsn;
use runtime::database::threads::{AbortOnDrop, caught};
use session::Session;
use tokio::sync::mpsc;
use values::error::{Error, Result};

use super::keys::DistinctScan;
use super::pgoutput::{Encoder, Transaction, keepalive};
use crate::change::{Action, RowOperation, Rows, Selection, Table, Wanted, children};
use crate::cuts::{CutReader, OpenCut};

/// Messages are handed to the connection in pieces of about this size, of which so many may wait.
const PIECE_BYTES: usize = 256 << 10;
const PIECES_MAX: usize = 4;
const ROWS_AT_ONCE: usize = 1_024;
const IDLE_WAIT: Duration = Duration::from_millis(250);
/// The log is told when the stream is so many cuts further, although the client has not confirmed them.
const AHEAD_CUTS: u64 = 300;
/// The fields of a client's status after its kind: three LSNs, a time, and whether it wants a reply.
const STATUS_BYTES: usize = 33;

/// A slot that is being read.
pub struct SlotStream {
    session: Arc<Session>,
    slot: LockedSlot,
    pieces: mpsc::Receiver<Result<Piece>>,
    _task: AbortOnDrop<()>,
    /// The last cut that the client was sent in full, and the last that it has confirmed.
    sent: u64,
    confirmed: u64,
    /// What the log knows of `sent`.
    announced: u64,
}

struct Piece {
    bytes: Bytes,
    /// The cut that it completes.
    ends: Option<u64>,
}

struct Decoder {
    session: Arc<Session>,
    reader: Reader,
    publications: Vec<String>,
    selection: Selection,
    cuts: Box<CutReader>,
    encoder: Encoder,
    pieces: mpsc::Sender<Result<Piece>>,
}

impl SlotStream {
    pub(super) async fn start(
        session: Arc<Session>,
        name: &str,
        lsn: Lsn,
        publications: Vec<String>,
    ) -> Result<Box<Self>> {
        let slot = slots::lock(&session, name, RELEASE_WAIT).await?;
        let refusal = |message: String| {
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("drop the slot, and subscribe again with a new copy")
        };
        if let ReaderState::Lost(reason) = &slot.reader.state {
            return Err(refusal(format!(
                "can no longer get changes from replication slot \"{name}\": {reason}"
            )));
        }
        let (position, after) =
            (slot.reader.position, lsn.whole_cut().unwrap_or(0).max(slot.reader.position));
        if after > feeds::log(&session).readers().await.map_err(storage_error)?.last_cut {
            return Err(refusal(format!("the start at {lsn} is beyond the log of this server")));
        }
        let selection =
            selection(&*check_publications(&session, &publications)?, publications.clone());
        let cuts = CutReader::open(
            session.database().cluster(),
            &slot.reader,
            after,
            Arc::clone(&selection),
        )
        .await?;
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        let mut decoder = Decoder {
            session: Arc::clone(&session),
            reader: slot.reader.clone(),
            publications,
            selection,
            cuts,
            encoder: Encoder::default(),
            pieces: sender,
        };
        let task = session.database().query_threads().spawn(async move {
            let Err(error) = caught(decoder.run().boxed()).await else { return Ok(()) };
            decoder.pieces.send(Err(error)).await.map_err(Error::internal)
        });
        Ok(Box::new(Self {
            session,
            slot,
            pieces,
            _task: AbortOnDrop(task),
            sent: after,
            confirmed: position,
            announced: position,
        }))
    }

    /// Returns the next CopyData messages, which the caller must send. It may be cancelled.
    pub async fn next(&mut self) -> Result<Bytes> {
        let piece = self
            .pieces
            .recv()
            .await
            .ok_or_else(|| Error::internal("a slot's task has ended"))??;
        self.sent = piece.ends.unwrap_or(self.sent);
        Ok(if piece.bytes.is_empty() { self.keepalive() } else { piece.bytes })
    }

    /// Returns the message that tells how far the stream is.
    pub fn keepalive(&self) -> Bytes {
        keepalive(Lsn::after(self.sent), self.session.now_ns(), false)
    }

    /// Returns one that the client must answer.
    pub fn ping(&self) -> Bytes {
        keepalive(Lsn::after(self.sent), self.session.now_ns(), true)
    }

    /// Takes a client's CopyData. Returns whether it asks for a keepalive.
    pub fn hear(&mut self, message: &[u8]) -> Result<bool> {
        match message.split_first() {
            Some((b'r', mut status)) if status.len() == STATUS_BYTES => {
                let (_written, flushed) = (status.get_u64(), Lsn(status.get_u64()));
                self.confirmed =
                    self.confirmed.max(flushed.whole_cut().unwrap_or(0).min(self.sent));
                Ok(status.last() == Some(&1))
            }
            // The feedback of a hot standby.
            Some((b'h', _)) => Ok(false),
            _ => Err(Error::new(
                sqlstate::PROTOCOL_VIOLATION,
                "unexpected message from a subscriber",
            )),
        }
    }

    /// Stores the confirmed position, and the error with which the stream ends.
    pub fn store(&mut self, error: Option<&Error>) -> BoxFuture<'_, Result<()>> {
        let last_error = error.map(|error| format!("{}: {}", error.sqlstate, error.message));
        Box::pin(async move {
            let reader = &mut self.slot.reader;
            if self.confirmed > reader.position
                || self.sent >= self.announced + AHEAD_CUTS
                || last_error != reader.last_error
            {
                let update = ReaderUpdate {
                    position: Some(self.confirmed),
                    ahead: Some(self.sent),
                    last_error: Some(last_error.clone()),
                    note: None,
                };
                feeds::log(&self.session)
                    .update_reader(reader, update)
                    .await
                    .map_err(storage_error)?;
                (reader.position, reader.last_error, self.announced) =
                    (self.confirmed, last_error, self.sent);
            }
            Ok(())
        })
    }
}

impl Decoder {
    async fn run(&mut self) -> Result<()> {
        let mut told = None;
        loop {
            if let Some(cut) = self.cuts.next_cut(u64::MAX, IDLE_WAIT).boxed().await? {
                self.check().await?;
                if cut.stale.is_empty() {
                    self.encoder.begin(Transaction {
                        cut: cut.number,
                        time_ns: cut.time_ns,
                        is_detached: false,
                    });
                    self.put_cut(&BTreeSet::new()).boxed().await?;
                } else {
                    self.put_with_copies(cut).boxed().await?;
                }
                self.encoder.commit();
            }
            if told.replace(self.cuts.reached()) != told {
                self.send(told).await?;
            }
        }
    }

    async fn check(&mut self) -> Result<()> {
        self.session.confirm_catalog().await?;
        self.session.take_notices();
        slots::check(&self.session)?;
        check_publications(&self.session, &self.publications).map(drop)
    }

    /// Refuses a table that the user may not read now. Returns false if it is no longer published either.
    fn may_send(&self, table: &Table) -> Result<bool> {
        let (catalog, schema) = (self.session.database().catalog(), &table.schema);
        // Grants have followed the table if it was rewritten since.
        let now = catalog.table_by_id(schema.id).or_else(|| {
            let tenant = catalog.tenant_by_id(self.session.identity().tenant)?;
            catalog
                .relations(schema.database)
                .find(|one| tenant.predecessors(one.id).any(|id| id == schema.id))
        });
        match access::check(
            &catalog,
            self.session.identity(),
            Need::Read(Object::table(schema.database, now.unwrap_or(schema).id)),
        ) {
            Ok(()) => Ok(true),
            Err(_) if now.is_none_or(|now| (self.selection)(&catalog, now).is_none()) => Ok(false),
            Err(error) => Err(error.hint(
                "grant READ on it, or take it out of the publication; the slot keeps its changes",
            )),
        }
    }

    /// Writes the changes of the open cut.
    async fn put_cut(&mut self, stale: &BTreeSet<TableId>) -> Result<()> {
        let mut emptied = Vec::new();
        while let Some(change) = self.cuts.next_change().await? {
            if stale.contains(&change.table.schema.id) || !self.may_send(&change.table)? {
                continue;
            }
            match change.action {
                Action::DeleteRange(_) => emptied.push(change.table),
                Action::Rows(rows) => {
                    self.encoder.truncate(&std::mem::take(&mut emptied));
                    self.put_rows(&change.table, change.seq, &rows).await?;
                }
            }
        }
        self.encoder.truncate(&emptied);
        Ok(())
    }

    async fn put_with_copies(&mut self, first: OpenCut) -> Result<()> {
        let log = feeds::log(&self.session);
        let databases: Vec<_> = self
            .session
            .database()
            .catalog()
            .databases(self.session.identity().tenant)
            .map(|one| one.id)
            .collect();
        let snapshot = log.snapshot(&databases).await.map_err(storage_error)?;
        log.update_reader(
            &self.reader,
            ReaderUpdate { ahead: Some(snapshot.cut), ..ReaderUpdate::default() },
        )
        .await
        .map_err(storage_error)?;
        self.check().await?;
        self.encoder.begin(Transaction {
            cut: snapshot.cut,
            time_ns: self.session.now_ns(),
            is_detached: true,
        });
        let mut stale = BTreeSet::from_iter(first.stale.into_keys());
        self.put_cut(&stale).await?;
        while self.cuts.reached() < snapshot.cut {
            if let Some(cut) = self.cuts.next_cut(snapshot.cut, IDLE_WAIT).await? {
                stale.extend(cut.stale.into_keys());
                self.put_cut(&stale).await?;
            }
        }
        let tables = self.tables_to_copy(&snapshot, &stale)?;
        self.encoder.truncate(
            &tables.iter().filter(|table| is_mirrored(table)).cloned().collect::<Vec<_>>(),
        );
        for table in tables {
            tracing::info!(
                slot = self.reader.name.name,
                table = table.shape.name,
                "a slot sends a whole table again"
            );
            let mut scan = DistinctScan::open(&self.session, &snapshot.view, &table.schema).await?;
            while let Some(batch) = scan.next().await? {
                let is_new = vec![is_mirrored(&table); batch.num_rows()];
                self.put_rows(&table, 0, &Rows { operation: RowOperation::Copy, batch, is_new })
                    .await?;
            }
        }
        Ok(())
    }

    fn tables_to_copy(
        &self,
        snapshot: &CutSnapshot,
        stale: &BTreeSet<TableId>,
    ) -> Result<Vec<Arc<Table>>> {
        let (catalog, mut tables) = (&snapshot.catalog, Vec::new());
        let Some(tenant) = catalog.tenant_by_id(self.session.identity().tenant) else {
            return Ok(tables);
        };
        let all = catalog.databases(tenant.id).flat_map(|database| catalog.relations(database.id));
        let chosen = all.filter(|table| {
            tenant.predecessors(table.id).chain([table.id]).any(|id| stale.contains(&id))
        });
        let (mut left, mut seen): (Vec<_>, _) = (chosen.collect(), BTreeSet::new());
        while let Some(schema) = left.pop() {
            let Some(table) =
                Table::select(catalog, schema, &self.selection).filter(|_| seen.insert(schema.id))
            else {
                continue;
            };
            // PostgreSQL empties a table only together with those that refer to it.
            left.extend(children(catalog, schema).filter(|_| is_mirrored(&table)));
            if table.shape.is_keyless && !is_mirrored(&table) {
                let message = format!(
                    "table \"{}\" was rewritten and has no key, so sending it again would double its rows",
                    table.shape.name
                );
                return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("publish its deletes too, or take it out of the publication"));
            }
            tables.extend(self.may_send(&table)?.then_some(table));
        }
        Ok(tables)
    }

    async fn put_rows(&mut self, table: &Table, seq: u64, rows: &Rows) -> Result<()> {
        for start in (0..rows.len()).step_by(ROWS_AT_ONCE) {
            self.encoder.rows(
                table,
                seq + start as u64,
                &rows.slice(start, ROWS_AT_ONCE.min(rows.len() - start)),
            )?;
            if self.encoder.out.len() >= PIECE_BYTES {
                self.send(None).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, ends: Option<u64>) -> Result<()> {
        let bytes = self.encoder.out.split().freeze();
        self.session.admission().take(RateGroup::CoordDataOut, bytes.len() as u64).await?;
        self.pieces.send(Ok(Piece { bytes, ends })).await.map_err(Error::internal)
    }
}

/// Returns whether the subscriber is meant to lose the rows that are deleted here.
fn is_mirrored(table: &Table) -> bool {
    table.wanted.deletes_rows
}

fn check_publications(session: &Session, names: &[String]) -> Result<Arc<Tenant>> {
    let tenant = statements::roles::own_tenant(session)?;
    match names.iter().find(|name| !tenant.publications.contains_key(*name)) {
        Some(name) => Err(Error::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("publication \"{name}\" does not exist"),
        )),
        None => Ok(tenant),
    }
}

fn selection(tenant: &Tenant, names: Vec<String>) -> Selection {
    let created: Vec<_> =
        names.iter().filter_map(|name| Some(tenant.publications.get(name)?.created_ns)).collect();
    let tenant = tenant.id;
    Arc::new(move |catalog: &Catalog, table: &TableSchema| {
        catalog.database_by_id(table.database).filter(|database| database.tenant == tenant)?;
        let all = &catalog.tenant_by_id(tenant)?.publications;
        let having = || {
            all.iter()
                .filter(|(name, one)| names.contains(name) || created.contains(&one.created_ns))
                .map(|(_, one)| one)
                .filter(|one| one.has(table))
        };
        having().next()?;
        let [inserts, updates, deletes, truncates] =
            Operation::ALL.map(|it| having().any(|one| one.operations.contains(&it)));
        Some(Wanted {
            inserts,
            updates,
            deletes_rows: deletes,
            deletes_ranges: deletes,
            truncates,
            whole_rows: true,
            is_postgres: true,
        })
    })
}
