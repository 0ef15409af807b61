//! Runs one route of a subscription, from its position to the first error.
//!
//! | module      | holds                                                           |
//! |-------------|-----------------------------------------------------------------|
//! | `progress`  | the reader and its note; where a run begins, also after a gap   |
//! | `copy`      | tables from a snapshot                                          |
//! | `ddl`       | the copies, warnings and stops that DDL causes                  |
//! | `choice`    | the columns and rows that the subscription asks for; its tags   |
//! | `batch`, `messages` | what is gathered for CnosDB, and for the others         |
//! | `link`      | the way to the destination                                      |
//!
//! Invariant: a position is stored only when all changes before it are acknowledged.

mod batch;
mod choice;
mod copy;
mod ddl;
mod link;
mod messages;
mod progress;

use std::sync::Arc;
use std::time::Duration;

use cluster::CutSnapshot;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use execution::storage_error::storage_error;
use feeds::definition::{Format, Options, Route, Subscription};
use feeds::position::Position;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Catalog, ReaderKind, ReaderUpdate, Schedule};
use model::points::batch_bytes;
use model::{DatabaseId, TableSchema, sqlstate};
use runtime::access::{Need, Object};
use runtime::database::QueryRuntime;
use runtime::database::slots::SlotNote;
use runtime::database::threads::beside_the_network;
use session::Session;
use tokio::time::{Instant, sleep};
use values::error::{Error, Result};

use self::batch::Batch;
use self::choice::{Choice, Item};
use self::link::{Link, Payload};
use self::messages::Messages;
use self::progress::Progress;
use crate::body::{self, Body, Receipt, Step};
use crate::change::{Action, Change, Selection, Wanted, successor, times};
use crate::cuts::{CutReader, OpenCut};
use crate::receiver::senders::upstream;
use crate::rejects;

/// A cut is sent in parts beyond this size, or this share of a small pool of memory.
const BATCH_BYTES_MAX: usize = 16 << 20;
const POOL_SHARE: usize = 8;
/// That size is halved after each 413, down to this one.
const BATCH_BYTES_MIN: usize = 64 << 10;
/// At this share of that size, a batch ends with its cut.
const USUAL_SHARE: usize = 4;
/// A reader runs at most 1,000 cuts ahead of its stored position.
const BATCH_CUTS_MAX: u64 = 900;
const IDLE_WAIT: Duration = Duration::from_millis(500);
/// A delivery is repeated for so long before the run ends, and gives up its snapshot.
const RETRY_TIME_MAX: Duration = Duration::from_secs(600);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
const ERROR_BYTES_MAX: usize = 1_000;

struct Sender {
    session: Arc<Session>,
    database: DatabaseId,
    subscription: Subscription,
    /// The last table in the log that had the name after `ON`.
    named_table: Option<Arc<TableSchema>>,
    route: Route,
    options: Options,
    selection: Selection,
    choice: Choice,
    link: Link,
    progress: Progress,
    /// It includes what is gathered.
    position: Position,
    batch: Batch,
    messages: Messages,
    gathered_at: Option<Instant>,
    memory: MemoryReservation,
    bytes_max: usize,
}

/// Sends until something fails. The session is the owner's, in the subscription's database.
pub fn run<'a>(
    session: Arc<Session>,
    record: &'a Schedule,
    route: &'a Route,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut bytes_max = BATCH_BYTES_MAX;
        loop {
            let mut sender = Sender::start(Arc::clone(&session), record, route).boxed().await?;
            sender.bytes_max = sender.bytes_max.min(bytes_max);
            let outcome = sender.follow().boxed().await;
            bytes_max = sender.bytes_max / 2;
            if !sender.link.was_body_too_large || bytes_max < BATCH_BYTES_MIN {
                return outcome;
            }
            let warning = format!(
                "the destination refuses a body with 413, so transactions beyond {bytes_max} \
                 bytes arrive in parts: raise its limit, such as client_max_body_size of nginx"
            );
            sender.progress.warn(&warning).boxed().await?;
        }
    })
}

/// Writes the last error of a route to its reader and the log, if it has changed.
pub async fn record_error(runtime: &QueryRuntime, route: &Route, error: Option<&Error>) {
    let text = error.map(|error| {
        let hint = error.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
        let message = &error.message[..error.message.floor_char_boundary(ERROR_BYTES_MAX)];
        format!("{}: {}{hint}", error.sqlstate, message.replace('\0', ""))
    });
    let log = cluster::ChangeLog::new(runtime.cluster());
    let Some(reader) =
        log.reader(&route.reader).boxed().await.ok().flatten().filter(|it| it.last_error != text)
    else {
        return;
    };
    match log
        .update_reader(
            &reader,
            ReaderUpdate { last_error: Some(text.clone()), ..ReaderUpdate::default() },
        )
        .boxed()
        .await
    {
        Ok(()) if text.is_some() => tracing::warn!(
            reader = route.reader.name,
            error = text,
            "a subscription fails, and is tried again"
        ),
        Ok(()) => {}
        Err(error) => tracing::debug!(%error, "the state of a subscription is recorded later"),
    }
}

/// Drops the readers that a crash has left behind: those of dropped subscriptions, and temporary slots.
pub fn drop_orphans(runtime: &QueryRuntime) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let log = cluster::ChangeLog::new(runtime.cluster());
        let readers = log.readers().await.map_err(storage_error)?.readers;
        // A subscription is in the catalog before its readers exist.
        if readers.is_empty() || !runtime.meta().catch_up().await {
            return Ok(());
        }
        let (catalog, mut routes) = (runtime.catalog(), Vec::new());
        for record in catalog
            .schedules()
            .filter(|one| one.definition.kind == meta::ScheduleKind::Subscription)
        {
            routes.extend(Subscription::of(&record.definition)?.routes(&record.definition));
        }
        for meta::ReaderReport { reader, .. } in readers {
            let is_orphan = match reader.name.kind {
                ReaderKind::Archive => false,
                ReaderKind::Subscription => routes.iter().all(|route| route.reader != reader.name),
                ReaderKind::Slot => {
                    SlotNote::of(&reader).temporary.is_some_and(|(node, started_ns)| {
                        catalog.has_left(node)
                            || (node == runtime.cluster().node()
                                && started_ns != runtime.started_ns())
                    })
                }
            };
            if is_orphan {
                log.drop_reader(&reader.name).await.map_err(storage_error)?;
            }
        }
        Ok(())
    })
}

impl Sender {
    async fn start(session: Arc<Session>, record: &Schedule, route: &Route) -> Result<Box<Self>> {
        session.set("timezone", Some("UTC"))?;
        let (subscription, database) = (
            Subscription::of(&record.definition)?,
            session.user_database(&session.database_name())?,
        );
        let connections = route.connections(&session)?;
        let options = subscription.options_for(connections[0].system)?;
        let pool = Arc::clone(&session.runtime().memory_pool);
        let progress = Progress::load(&session, record, route).boxed().await?;
        let mut sender = Box::new(Self {
            database: database.id,
            subscription: subscription.clone(),
            named_table: None,
            route: route.clone(),
            selection: selection(&subscription, database.id, &options),
            choice: Choice::new(&subscription, &options)?,
            link: Link::new(connections, &options, &session.catalog(), &database),
            position: Position::default(),
            batch: Batch::default(),
            messages: Messages::new(&options, &database.name),
            gathered_at: None,
            bytes_max: match pool.memory_limit() {
                MemoryLimit::Finite(bytes) => {
                    (bytes / POOL_SHARE).clamp(USUAL_SHARE, BATCH_BYTES_MAX)
                }
                MemoryLimit::Infinite | MemoryLimit::Unknown => BATCH_BYTES_MAX,
            },
            memory: MemoryConsumer::new("subscription").register(&pool),
            progress,
            options,
            session,
        });
        // A lost reader starts again only once the destination answers, or it would overflow again.
        let receipt = sender.deliver(Receipt::default()).boxed().await?;
        sender.position = sender.progress.resume(receipt).boxed().await?;
        sender.follow_keyless_tables(&sender.session.catalog());
        let losses = sender.progress.reader.removals.losses;
        sender.choice.epoch = losses.wrapping_add_signed(sender.position.restored_ns);
        Ok(sender)
    }

    async fn follow(&mut self) -> Result<()> {
        let (cluster, selection) =
            (Arc::clone(self.session.database().cluster()), Arc::clone(&self.selection));
        let mut cuts =
            CutReader::open(&cluster, &self.progress.reader, self.position.cut, selection).await?;
        self.find_named_table(cuts.catalog());
        loop {
            if self.position.copies.is_empty() {
                self.progress.renew_checkpoint(&self.position).boxed().await?;
                self.advance(&mut cuts, None).boxed().await?;
                continue;
            }
            let snapshot = self.progress.snapshot().boxed().await?;
            while cuts.reached() < snapshot.cut {
                self.advance(&mut cuts, Some(&snapshot)).boxed().await?;
            }
            copy::copy_all(self, &snapshot).boxed().await?;
        }
    }

    /// Gathers the next cut up to a snapshot, and sends what is due.
    async fn advance(
        &mut self,
        cuts: &mut CutReader,
        snapshot: Option<&CutSnapshot>,
    ) -> Result<()> {
        let due = self.gathered_at.map(|at| at + self.options.flush_interval);
        let (last, wait_max) = snapshot.map_or((u64::MAX, IDLE_WAIT), |it| (it.cut, PAUSE_MIN));
        let wait =
            due.map_or(wait_max, |due| due.saturating_duration_since(Instant::now()).min(wait_max));
        let cut = cuts.next_cut(last, wait).await?;
        if let Some(cut) = &cut {
            self.find_named_table(&cut.catalog);
            self.gather_cut(cuts, cut, snapshot).boxed().await?;
        }
        self.position.cut = cuts.reached();
        // While cuts are waiting, a batch grows a little longer.
        let is_due = due.is_some_and(|due| {
            Instant::now() >= due + if cut.is_some() { IDLE_WAIT } else { Duration::ZERO }
        });
        let is_far_ahead =
            cut.is_none() && self.position.cut >= self.progress.reader.position + BATCH_CUTS_MAX;
        if is_due || is_far_ahead || self.is_full() || self.gathered_at.is_none() {
            self.flush().await?;
        }
        Ok(())
    }

    async fn gather_cut(
        &mut self,
        cuts: &mut CutReader,
        cut: &OpenCut,
        snapshot: Option<&CutSnapshot>,
    ) -> Result<()> {
        let sent_seq = self
            .position
            .within
            .filter(|(number, _)| *number == cut.number)
            .map_or(0, |(_, seq)| seq);
        self.position.cut_ns = self.position.cut_ns.max(cut.time_ns);
        self.plan_copies(cut).boxed().await?;
        while let Some(change) = cuts.next_change().await? {
            // Without a key, rows that a copy will bring would be there twice.
            let table = &change.table;
            let uncopied_from = self.position.uncopied_from(table.schema.id).filter(|_| {
                table.shape.is_keyless
                    && snapshot.is_none_or(|it| successor(&it.catalog, &table.schema).is_some())
            });
            for part in self.parts(change, sent_seq) {
                if self.bytes() >= self.bytes_max {
                    self.position.within = Some((cut.number, part.seq));
                    self.flush().await?;
                }
                self.gather(cut.number, part, uncopied_from).await?;
            }
        }
        self.position.within = None;
        Ok(())
    }

    /// Splits a change into parts that fit a batch, from some number on.
    fn parts(&self, change: Change, first_seq: u64) -> Vec<Change> {
        let Action::Rows(rows) = &change.action else {
            return Vec::from_iter((change.seq >= first_seq).then_some(change));
        };
        let len =
            rows.len().div_ceil(batch_bytes(&rows.batch) * USUAL_SHARE / self.bytes_max + 1).max(1);
        let part = |start: usize| Change {
            table: Arc::clone(&change.table),
            seq: change.seq + start as u64,
            action: Action::Rows(rows.slice(start, len.min(rows.len() - start))),
        };
        (first_seq.saturating_sub(change.seq) as usize..rows.len()).step_by(len).map(part).collect()
    }

    async fn gather(&mut self, cut: u64, change: Change, uncopied_from: Option<i64>) -> Result<()> {
        let items = self.choice.items(&self.session, change, uncopied_from).boxed().await?;
        items.into_iter().try_for_each(|item| self.add(cut, item))
    }

    fn add(&mut self, cut: u64, item: Item) -> Result<()> {
        if let Step::Write(rows) = &item.step {
            self.position.oldest_ns =
                times(&item.shape, rows)?.into_iter().chain(self.position.oldest_ns).min();
        }
        match self.options.format {
            Format::Body => self.batch.add(item)?,
            Format::Json | Format::LineProtocol => self.messages.add(cut, &item)?,
        }
        self.gathered_at.get_or_insert_with(Instant::now);
        Ok(self.memory.try_resize(self.bytes())?)
    }

    fn bytes(&self) -> usize {
        self.batch.bytes + self.messages.bytes
    }

    fn is_full(&self) -> bool {
        self.bytes() >= self.bytes_max / USUAL_SHARE
    }

    /// Delivers what is gathered, and stores the position from time to time.
    fn flush(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.check_names()?;
            if self.gathered_at.take().is_some() {
                self.position.serial += 1;
                let sent = Receipt {
                    serial: self.position.serial,
                    position: serde_json::json!(self.position).to_string(),
                    rejects: 0,
                };
                if self
                    .deliver(sent.clone())
                    .await?
                    .is_some_and(|stored| stored.position != sent.position)
                {
                    return Err(Error::new(
                        sqlstate::SERIALIZATION_FAILURE,
                        "the destination is at another position",
                    ));
                }
                self.memory.free();
            }
            self.progress.store_if_due(&self.position).await
        })
    }

    /// Sends what is gathered until it is taken. Returns the receipt of a CnosDB.
    async fn deliver(&mut self, receipt: Receipt) -> Result<Option<Receipt>> {
        let (messages, mut rejects) = self.messages.take();
        let payload = if self.options.format == Format::Body {
            let chain =
                upstream(&self.session).await?.into_iter().chain([self.subscription.id]).collect();
            let (sender, batch) = (
                body::Sender { name: self.route.reader.name.clone(), chain },
                std::mem::take(&mut self.batch),
            );
            Payload::Body(beside_the_network(|| {
                Body { sender, receipt, tables: batch.finish()? }.encode()
            })?)
        } else {
            Payload::Messages(messages)
        };
        self.session
            .admission()
            .take(meta::RateGroup::CoordDataOut, payload.bytes() as u64)
            .await?;
        let (start, mut backoff) = (Instant::now(), model::Backoff::new(PAUSE_MIN, PAUSE_MAX));
        let answer = loop {
            self.session.confirm_catalog().await?;
            self.session.take_notices();
            self.session.check(Need::Define(Object::database(self.database)))?;
            self.route.connections(&self.session)?;
            match self.link.send(&payload, self.session.now_ns()).boxed().await {
                Ok(answer) => break answer,
                Err(error) if start.elapsed() >= RETRY_TIME_MAX => return Err(error),
                Err(error) if self.link.was_body_too_large => return Err(error),
                // A broker may just have closed an idle socket.
                Err(_) if backoff.failures() == 0 => {}
                Err(error) => {
                    record_error(self.session.database(), &self.route, Some(&error)).await
                }
            }
            sleep(backoff.next_pause()).await;
        };
        rejects.extend(answer.rejects);
        let count = answer
            .receipt
            .as_ref()
            .map_or(self.position.rejects + rejects.len() as u64, |it| it.rejects);
        if std::mem::replace(&mut self.position.rejects, count) < count {
            self.position.rejected_ns = Some(self.session.database().now_ns());
        }
        rejects::store(&self.session, &self.route.reader.name, rejects).boxed().await?;
        Ok(answer.receipt)
    }
}

fn selection(subscription: &Subscription, database: DatabaseId, options: &Options) -> Selection {
    let (subscription, options) = (subscription.clone(), options.clone());
    let Options { format, deletes_rows, deletes_ranges, .. } = options;
    Arc::new(move |catalog: &Catalog, table: &TableSchema| {
        // The receiver's table may have the same constraints and defaults, which would apply to omitted fields.
        let whole_rows = subscription.filter.is_some()
            || (format == Format::Body
                && (table.hypertable().is_some() || table.has_constraints()));
        let wanted = Wanted {
            inserts: true,
            updates: true,
            deletes_rows,
            deletes_ranges,
            truncates: deletes_ranges,
            whole_rows,
            is_postgres: false,
            row_ids: options.sends_row_ids
                && table.ordinary().is_some_and(|own| own.primary_key().is_none()),
        };
        (table.database == database && subscription.selects(catalog, table) && options.takes(table))
            .then_some(wanted)
    })
}
