//! Sends the cuts after a slot's position, each as one transaction, and stores what the client confirms.
//!
//! If a cut makes a table stale, its transaction goes on up to a new snapshot, and ends with that table's
//! rows there. So a client that has any position has everything before it, and the slot keeps no more state.
//! A change that the user may not read ends the stream: skipping it would leave a gap.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use cluster::CutSnapshot;
use execution::storage_error::storage_error;
use feeds::slots::{self, LockedSlot, RELEASE_WAIT};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, Operation, Publication, RateGroup, Reader, ReaderUpdate, Tenant};
use model::{TableSchema, TenantId, sqlstate};
use runtime::access::{self, Need, Object};
use runtime::database::slots::Lsn;
use runtime::database::threads::{AbortOnDrop, caught};
use session::Session;
use tokio::sync::mpsc;
use values::error::{Error, Result};

use super::copies::Copies;
use super::keys::DistinctScan;
use super::parts::{SentRows, TableParts};
use super::pgoutput::{Encoder, Transaction, keepalive};
use super::start::Start;
use crate::change::{Action, RowOperation, Rows, Selection, Table, Wanted, successor};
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
    /// The cuts of a lost primary, which the client may still confirm.
    skipped: Range<u64>,
}

struct Piece {
    bytes: Bytes,
    /// The cut that it completes.
    ends: Option<u64>,
}

/// A publication that the client has asked for.
#[derive(Clone)]
struct Subscribed {
    name: String,
    created_ns: i64,
}

struct Decoder {
    session: Arc<Session>,
    reader: Reader,
    publications: Vec<Subscribed>,
    /// Whether one of them did not exist at the last cut.
    lacks_publication: bool,
    replaces_until_ns: Option<i64>,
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
        let Start { after, skipped, warning, replaces_until_ns } =
            Start::find(&session, &slot.reader, lsn).boxed().await?;
        let position = slot.reader.position;
        let publications = publications
            .iter()
            .map(|name| Subscribed::of(&session, name))
            .collect::<Result<Vec<_>>>()?;
        let selection = selection(session.identity().tenant, publications.clone());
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
            lacks_publication: false,
            replaces_until_ns,
            selection,
            cuts,
            encoder: Encoder::default(),
            pieces: sender,
        };
        warning.into_iter().for_each(|message| decoder.warn(message));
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
            skipped,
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
                let cut = flushed.whole_cut().filter(|cut| !self.skipped.contains(cut));
                self.confirmed = self.confirmed.max(cut.unwrap_or(0).min(self.sent));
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
                    ..ReaderUpdate::default()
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
                if cut.findings.stale.is_empty() {
                    self.encoder.begin(Transaction {
                        cut: cut.number,
                        time_ns: cut.time_ns,
                        is_detached: false,
                    });
                    self.put_cut(&cut, None).boxed().await?;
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
        slots::check_no_standby(&self.session)?;
        self.publications
            .iter()
            .try_for_each(|one| Subscribed::of(&self.session, &one.name).map(drop))
    }

    /// Refuses a table that the user may not read now.
    /// Returns false if it is no longer published either.
    fn may_send(&self, table: &Table) -> Result<bool> {
        let (catalog, who) = (self.session.database().catalog(), self.session.identity());
        // Grants have followed the table if it was rewritten since.
        let now = successor(&catalog, &table.schema);
        let schema = now.unwrap_or(&table.schema);
        let Err(error) =
            access::check(&catalog, who, Need::Read(Object::table(schema.database, schema.id)))
                .and_then(|()| catalog::uses::check_sources(&catalog, who, schema))
        else {
            return Ok(true);
        };
        match now {
            // Its grants have gone with it. As in PostgreSQL, REPLICATION is enough then.
            None => Ok(true),
            _ if (self.selection)(&catalog, schema).is_none() => Ok(false),
            Some(_) => Err(error.hint(
                "grant READ on it, or take it out of the publication; the slot keeps its changes",
            )),
        }
    }

    fn warn(&mut self, message: &str) {
        tracing::warn!(slot = self.reader.name.name, "{message}");
        self.encoder.warning(message);
    }

    /// Warns of the changes up to a cut that cannot be sent.
    fn warn_of_gaps(&mut self, cut: &OpenCut) {
        let (before, tenant) = (&cut.before, self.session.identity().tenant);
        let missing = cut.catalog.tenant_by_id(tenant).and_then(|tenant| {
            self.publications
                .iter()
                .find(|one| one.find(tenant).next().is_none())
                .map(|one| one.name.clone())
        });
        if !std::mem::replace(&mut self.lacks_publication, missing.is_some())
            && let Some(name) = missing
        {
            self.warn(&format!(
                "publication \"{name}\" sends no changes from before it was created"
            ));
        }
        if Arc::ptr_eq(before, &cut.catalog) {
            return;
        }
        for database in
            before.all_databases().filter(|one| cut.catalog.database_by_id(one.id).is_none())
        {
            if before.relations(database.id).any(|table| (self.selection)(before, table).is_some())
            {
                self.warn(&format!(
                    "database \"{}\" was dropped, with any changes that were not sent yet",
                    database.name
                ));
            }
        }
    }

    /// Writes the changes of the open cut, except those that a copy is going to replace.
    async fn put_cut(&mut self, cut: &OpenCut, copies: Option<&Copies>) -> Result<()> {
        self.warn_of_gaps(cut);
        let mut emptied = Vec::new();
        while let Some(change) = self.cuts.next_change().await? {
            let copies = copies.filter(|copies| copies.is_stale(&change.table));
            if copies.is_some_and(|it| it.empties(&change.table.schema))
                || !self.may_send(&change.table)?
            {
                continue;
            }
            match change.action {
                Action::DeleteRange(_) => emptied.push(change.table),
                Action::Rows(mut rows) => {
                    // The subscriber may have missed the delete of such a key.
                    let may_exist = copies.is_some() || Some(cut.time_ns) < self.replaces_until_ns;
                    if may_exist && !change.table.shape.is_keyless {
                        rows.is_new.fill(false);
                    }
                    self.put_truncate(&std::mem::take(&mut emptied))?;
                    self.put_rows(&change.table, change.seq, &rows).await?;
                }
            }
        }
        self.put_truncate(&emptied)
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
        let reader = log.reader(&self.reader.name).await.map_err(storage_error)?;
        let mut copies = Copies {
            catalog: Arc::clone(&snapshot.catalog),
            selection: Arc::clone(&self.selection),
            removals: reader.map(|reader| reader.removals).unwrap_or_default(),
            now_ns: self.session.now_ns(),
            stale: first.findings.stale.keys().copied().collect(),
        };
        self.put_cut(&first, Some(&copies)).await?;
        while self.cuts.reached() < snapshot.cut {
            if let Some(cut) = self.cuts.next_cut(snapshot.cut, IDLE_WAIT).await? {
                copies.stale.extend(cut.findings.stale.keys());
                self.put_cut(&cut, Some(&copies)).await?;
            }
        }
        self.put_copies(&snapshot, &copies).boxed().await
    }

    async fn put_copies(&mut self, snapshot: &CutSnapshot, copies: &Copies) -> Result<()> {
        let (mut tables, mut emptied) = (Vec::new(), Vec::new());
        for table in copies.tables() {
            if !self.may_send(&table)? {
                continue;
            }
            let (name, is_emptied) = (&table.shape.name, copies.empties(&table.schema));
            if is_emptied {
                emptied.push(Arc::clone(&table));
            } else if table.shape.is_keyless {
                let message = format!(
                    "table \"{name}\" has no key and must be sent again, which would double its rows or remove those that only the subscriber has"
                );
                return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .hint("alter or recreate the publication without it, and add it again later"));
            } else if table.wanted.deletes_rows {
                self.warn(&format!("table \"{name}\" is sent again without TRUNCATE, so rows that were deleted may stay at the subscriber"));
            }
            tables.push((table, is_emptied));
        }
        self.put_truncate(&emptied)?;
        for (table, is_emptied) in tables {
            tracing::info!(
                slot = self.reader.name.name,
                table = table.shape.name,
                "a slot sends a whole table again"
            );
            let mut scan = DistinctScan::open(&self.session, &snapshot.view, &table.schema).await?;
            while let Some(batch) = scan.next().await? {
                let is_new = vec![is_emptied; batch.num_rows()];
                self.put_rows(&table, 0, &Rows { operation: RowOperation::Copy, batch, is_new })
                    .await?;
            }
        }
        Ok(())
    }

    async fn put_rows(&mut self, table: &Table, seq: u64, rows: &Rows) -> Result<()> {
        let SentRows { columns, runs } = self.choose(table, rows).boxed().await?;
        self.encoder.list_columns(table, columns);
        for (first, rows) in runs {
            for start in (0..rows.len()).step_by(ROWS_AT_ONCE) {
                let some = rows.slice(start, ROWS_AT_ONCE.min(rows.len() - start));
                self.encoder.rows(table, seq + (first + start) as u64, &some)?;
                if self.encoder.out.len() >= PIECE_BYTES {
                    self.send(None).await?;
                }
            }
        }
        Ok(())
    }

    fn put_truncate(&mut self, tables: &[Arc<Table>]) -> Result<()> {
        for table in tables {
            let columns = self
                .parts(table)
                .columns(table)
                .or_else(|_| self.present_parts(table)?.columns(table))?;
            self.encoder.list_columns(table, columns);
        }
        self.encoder.truncate(tables);
        Ok(())
    }

    /// Applies the lists and filters of the change's time. If they fail, the present ones count, so
    /// that ALTER PUBLICATION can free the slot.
    async fn choose(&mut self, table: &Table, rows: &Rows) -> Result<SentRows> {
        let parts = self.parts(table);
        match parts.choose(&self.session, table, rows).await {
            Err(error)
                if error.is_of_rows() || error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED =>
            {
                let parts = self.present_parts(table)?;
                let chosen = parts.choose(&self.session, table, rows).await;
                chosen.map_err(|error| {
                    error.hint(
                        "correct the table's column list or row filter with ALTER PUBLICATION",
                    )
                })
            }
            chosen => chosen,
        }
    }

    fn parts(&self, table: &Table) -> TableParts {
        TableParts::of(
            self.publications.iter().flat_map(|one| one.find(&table.tenant)),
            &table.schema,
            table.role,
        )
    }

    fn present_parts(&self, table: &Table) -> Result<TableParts> {
        let (catalog, tenant) =
            (self.session.catalog(), statements::postgres::own_tenant(&self.session)?);
        let schema = successor(&catalog, &table.schema).unwrap_or(&table.schema);
        Ok(TableParts::of(
            self.publications.iter().flat_map(|one| one.find(&tenant)),
            schema,
            table.role,
        ))
    }

    async fn send(&mut self, ends: Option<u64>) -> Result<()> {
        let bytes = self.encoder.out.split().freeze();
        self.session.admission().take(RateGroup::CoordDataOut, bytes.len() as u64).await?;
        self.pieces.send(Ok(Piece { bytes, ends })).await.map_err(Error::internal)
    }
}

impl Subscribed {
    fn of(session: &Session, name: &str) -> Result<Self> {
        let tenant = statements::postgres::own_tenant(session)?;
        let found = tenant.publications.get(name).ok_or_else(|| {
            Error::new(sqlstate::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"))
        })?;
        Ok(Self { name: name.to_owned(), created_ns: found.created_ns })
    }

    /// Finds it at an earlier time, when it may have had another name.
    fn find<'a>(&'a self, tenant: &'a Tenant) -> impl Iterator<Item = &'a Publication> {
        tenant.publications.iter().filter_map(|(name, one)| {
            (*name == self.name || one.created_ns == self.created_ns).then_some(one)
        })
    }
}

fn selection(tenant: TenantId, publications: Vec<Subscribed>) -> Selection {
    Arc::new(move |catalog: &Catalog, table: &TableSchema| {
        catalog.database_by_id(table.database).filter(|database| database.tenant == tenant)?;
        let tenant = catalog.tenant_by_id(tenant)?;
        let role = catalog.role_of(table);
        let having = || {
            publications
                .iter()
                .flat_map(|one| one.find(tenant))
                .filter(|one| one.sends(table, role))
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
            row_ids: false,
        })
    })
}
