//! Stores the batches of a broker. Each is one transaction with its rejects and its position.
//!
//! A message is stored whole or rejected whole. If a part of a batch fails, the transaction returns to a
//! savepoint and tries smaller parts, in order, down to single messages. Only the metrics of a message
//! of Sparkplug are independent: the good ones are stored, and the message is also kept as a reject.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use connectors::{Batch, Decoder, Effects, Message, SourceContext, bytea_text};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit};
use futures::FutureExt;
use meta::Schedule;
use model::sqlstate;
use model::time::{MINUTE_NS, Span};
use runtime::database::threads::beside_the_network;
use session::Session;
use session::write::lines::hold_batches;
use sql::fragment::Fragment;
use statements::execute::execute;
use statements::sources::options::{BrokerOptions, Format, Target};
use statements::sources::run::{Advance, SourceRun};
use statements::sources::{error, rejects_table};
use values::error::{Error, Result};

use super::clock::RowClock;
use super::rows::CopyText;
use super::{debezium, documents, lines};
use statements::supervision::owner_session;

const SAVEPOINT: &str = "messages";
/// Into how many parts the messages are split after a refusal.
const PARTS: usize = 16;
/// How often the documents of one message are split to find those that are refused.
const SPLITS_MAX: usize = 64;
/// A row that expires this soon, or within a tenth of the TTL, may do so before its commit.
const EXPIRY_MARGIN_NS: i64 = MINUTE_NS;
/// A batch ends once it takes so much memory, or this part of a small pool.
const BATCH_BYTES_MAX: usize = 4 << 20;
const POOL_SHARE: usize = 16;
/// A batch is in memory about so many times: fetched, decoded, and the same for the next one.
const MEMORY_FACTOR: usize = 4;
/// About how much larger messages are after a decoder.
const DECODED_FACTOR: usize = 8;
/// The most that a reject keeps of its message, and of its error.
const REJECTED_BYTES_MAX: usize = 256 << 10;
const REASON_BYTES_MAX: usize = 500;
/// How the SQLSTATEs begin that may tell of the session, the catalog or the cluster.
const SYSTEM_CLASSES: [&str; 10] = ["0", "25", "28", "3", "40", "42", "5", "72", "F0", "XX"];

struct Writer<'a> {
    run: &'a SourceRun,
    options: &'a BrokerOptions,
    /// Creates tables and columns at once, outside of the transaction.
    definer: Arc<Session>,
    /// The last that was committed, with the broker's part of the position.
    advance: Advance,
    clock: RowClock,
    decoder: Decoder,
    /// The topics and payloads that are published after the commit.
    commands: Vec<(String, bytes::Bytes)>,
}

/// Why messages are rejected, in whole or in part, by their index.
type Refusals = BTreeMap<usize, Error>;

pub(super) async fn read(run: &SourceRun, record: &Schedule) -> Result<()> {
    let options = BrokerOptions::read(&run.name, &run.source, run.connection.system)?;
    if let Some(zone) = &options.zone {
        let set = Fragment::fill("SET TIME ZONE {0}", &[&Fragment::text(zone)]);
        execute(&run.session, &set.statement()?, &[]).await?;
    }
    let definer = Arc::new(owner_session(run.session.database(), &record.definition)?);
    let (clock, position) = RowClock::resume(&run.position);
    let decoder = run.decoder(&options.decoding).await?;
    let batch_bytes = || batch_bytes(run).div_ceil(growth(&options));
    let mut writer = Writer {
        run,
        options: &options,
        definer,
        advance: Advance::default(),
        clock,
        decoder,
        commands: Vec::new(),
    };
    let mut consumer = options
        .topics
        .open(&run.connection, &position, run.session.now_ns())
        .await
        .map_err(error)?;
    let mut polled = consumer.poll(batch_bytes()).await;
    loop {
        let store = writer.store(polled.map_err(error)?).boxed();
        if consumer.reads_ahead() {
            ((), polled) =
                futures::future::try_join(store, consumer.poll(batch_bytes()).map(Ok)).await?;
            consumer.acknowledge(&writer.advance.position).await.map_err(error)?;
        } else {
            store.await?;
            consumer.acknowledge(&writer.advance.position).await.map_err(error)?;
            for (topic, payload) in std::mem::take(&mut writer.commands) {
                consumer.publish(topic, payload).await.map_err(error)?;
            }
            polled = consumer.poll(batch_bytes()).await;
        }
    }
}

fn growth(options: &BrokerOptions) -> usize {
    if options.decoding.is_plain() { 1 } else { DECODED_FACTOR }
}

fn batch_bytes(run: &SourceRun) -> usize {
    (memory_bytes(run) / POOL_SHARE).clamp(1, BATCH_BYTES_MAX)
}

fn memory_bytes(run: &SourceRun) -> usize {
    match run.session.runtime().memory_pool.memory_limit() {
        MemoryLimit::Finite(bytes) => bytes,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    }
}

impl Writer<'_> {
    async fn store(&mut self, batch: Batch) -> Result<()> {
        let Batch { messages, bytes, held_bytes, position, lag, trouble, .. } = batch;
        let (run, trouble) = (self.run, trouble.map(error));
        if messages.is_empty() && position == self.advance.position && lag == self.advance.lag {
            run.note_trouble(trouble.as_ref()).await;
            return Ok(());
        }
        let memory = MemoryConsumer::new("source").register(&run.session.runtime().memory_pool);
        memory.try_grow(
            bytes.max(batch_bytes(run).min(bytes * growth(self.options))) * MEMORY_FACTOR
                + held_bytes,
        )?;
        self.clock.arrival_ns = run.session.now_ns();
        self.follow_table().await?;
        run.begin().await?;
        // At COMMIT nobody could tell which message has violated one.
        execute(&run.session, &Fragment::sql("SET CONSTRAINTS ALL IMMEDIATE").statement()?, &[])
            .await?;
        let (mut left, mut rejects) = (messages.as_slice(), 0);
        while !left.is_empty() {
            let mut refusals = Refusals::new();
            let decoded = self.decode(left, &mut refusals).boxed().await?;
            self.hold_messages(&decoded, &mut refusals).boxed().await?;
            rejects += refusals.len() as u64;
            self.hold_rejects(left, refusals).boxed().await?;
            left = &left[decoded.len()..];
        }
        let Effects { births, commands } = self.decoder.take_effects();
        run.hold_births(&births).await?;
        self.commands = commands;
        self.advance = Advance { position, messages: messages.len() as u64, rejects, lag };
        drop(messages);
        let position = self.clock.position(&self.advance.position);
        run.commit_despite(Advance { position, ..self.advance }, trouble.as_ref()).await
    }

    /// Tells the decoder what the table takes now.
    /// Fails if a column of the options was dropped, which is the fault of no message.
    async fn follow_table(&mut self) -> Result<()> {
        let SourceRun { session, source, .. } = self.run;
        let Some(table) = &source.table else { return Ok(()) };
        let target = Target::find(session, source, &session.database_name(), table).await?;
        let oldest_ns = match session
            .catalog()
            .database_by_id(target.table.database)
            .map(|database| database.options.ttl)
        {
            Some(Span::Ns(ttl_ns)) if target.table.is_series() => {
                Some(session.now_ns().saturating_sub(ttl_ns - EXPIRY_MARGIN_NS.min(ttl_ns / 10)))
            }
            _ => None,
        };
        let (memory_bytes, is_resumed) = (memory_bytes(self.run), !self.run.position.is_empty());
        self.decoder.set_context(SourceContext { oldest_ns, memory_bytes, is_resumed });
        self.options.check_columns(&target)
    }

    /// Fails if the query no longer fits its tables, which is the fault of no message either.
    async fn check_query(&self) -> Result<()> {
        let SourceRun { session, source, .. } = self.run;
        let Some(table) = &source.table else { return Ok(()) };
        let table = Target::find(session, source, &session.database_name(), table).await?;
        self.options.check_query(session, &table).await
    }

    /// Decodes the first messages, as many as fill a batch. Those that are bad get a fault.
    async fn decode<'m>(
        &mut self,
        messages: &'m [Message],
        refusals: &mut Refusals,
    ) -> Result<Cow<'m, [Message]>> {
        if self.options.decoding.is_plain() {
            return Ok(messages.into());
        }
        let (mut decoded, mut room) = (Vec::new(), batch_bytes(self.run));
        for message in messages {
            let mut next = message.clone();
            if self.options.decoding.has_relative_times() {
                next.time_ns = Some(self.clock.next_ns(message));
            }
            match self.decoder.decode(&next, self.clock.arrival_ns).await.map_err(error) {
                // White space has no documents either, and is not taken for a tombstone.
                Ok(payload)
                    if payload.is_empty()
                        && !message.payload.is_empty()
                        && self.options.format == Format::Json =>
                {
                    next.payload = " ".into()
                }
                Ok(payload) => next.payload = payload,
                Err(fault) if fault.is_of_rows() => next.fault = Some(fault.message.into()),
                Err(other) => return Err(other),
            }
            if let Some(fault) = self.decoder.take_partial_fault() {
                refusals
                    .insert(decoded.len(), Error::new(sqlstate::DATA_EXCEPTION, fault.to_string()));
            }
            room = room.saturating_sub(next.payload.len());
            decoded.push(next);
            if room == 0 {
                break;
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(decoded.into())
    }

    /// Holds the messages that the table takes, and notes why it refuses the others.
    async fn hold_messages(&mut self, decoded: &[Message], refusals: &mut Refusals) -> Result<()> {
        let mut left = vec![(0, decoded)];
        while let Some((first, part)) = left.pop() {
            let Some(refusal) = self.try_hold(part).boxed().await? else { continue };
            if part.len() == decoded.len() {
                self.check_query().await?;
            }
            let [message] = part else {
                let len = part.len().div_ceil(PARTS);
                left.extend(
                    part.chunks(len).enumerate().map(|(nth, part)| (first + nth * len, part)).rev(),
                );
                continue;
            };
            refusals.insert(first, refusal);
            if self.stops_at(message) {
                break;
            }
            if message.fault.is_none() && self.decoder.has_independent_documents() {
                self.hold_documents(message).boxed().await?;
            }
        }
        Ok(())
    }

    /// Holds those documents of a refused message that the table takes.
    async fn hold_documents(&mut self, message: &Message) -> Result<()> {
        let documents: Vec<_> = message.payload.split_inclusive(|byte| *byte == b'\n').collect();
        let (mut left, mut splits) = (vec![documents.as_slice()], 0);
        while let Some(part) = left.pop() {
            let is_refused = part.len() == documents.len() || {
                let piece = Message { payload: part.concat().into(), ..message.clone() };
                self.try_hold(&[piece]).boxed().await?.is_some()
            };
            if is_refused && part.len() > 1 && splits < SPLITS_MAX {
                splits += 1;
                left.extend(part.chunks(part.len().div_ceil(PARTS)).rev());
            }
        }
        Ok(())
    }

    /// Holds all of these messages, or returns why it holds none.
    async fn try_hold(&mut self, messages: &[Message]) -> Result<Option<Error>> {
        let session = &self.run.session;
        session.set_savepoint(SAVEPOINT)?;
        let refusal = match self.hold(messages).await {
            Ok(()) => None,
            Err(refusal) if self.is_of_messages(&refusal) => {
                session.roll_back_to(SAVEPOINT).await?;
                tokio::task::coop::consume_budget().await;
                Some(refusal)
            }
            Err(error) => return Err(error),
        };
        session.release_savepoint(SAVEPOINT)?;
        Ok(refusal)
    }

    /// Holds the rejects, which keep their messages as those were `received`.
    async fn hold_rejects(&self, received: &[Message], refusals: Refusals) -> Result<()> {
        if refusals.is_empty() {
            return Ok(());
        }
        let (session, mut rejects) = (&self.run.session, CopyText::default());
        for (index, refusal) in refusals {
            self.reject(&received[index], refusal, &mut rejects)?;
        }
        let table = rejects_table(&self.definer, &session.database_name(), &self.run.name).await?;
        let columns = Fragment::names(["topic", "position", "sqlstate", "error", "message"]);
        rejects.store(session, &table, &columns).await?;
        Ok(())
    }

    /// Returns whether the refusal of a message stops the source.
    fn stops_at(&self, message: &Message) -> bool {
        let is_gap = message.fault.is_some() && message.payload.is_empty();
        self.options.stops_on_error && !is_gap
    }

    async fn hold(&mut self, messages: &[Message]) -> Result<()> {
        if let Some(fault) = messages.iter().find_map(|message| message.fault.as_deref()) {
            return Err(Error::new(sqlstate::DATA_EXCEPTION, fault));
        }
        match self.options.format {
            Format::LineProtocol => {
                let mut decode =
                    || lines::decode(messages, self.options.precision, &mut self.clock);
                let batches =
                    if messages.len() > PARTS { beside_the_network(decode) } else { decode() }?;
                hold_batches(&self.run.session, &self.definer, &batches).boxed().await
            }
            Format::Json | Format::Csv | Format::Text | Format::Bytes => {
                documents::hold(self.run, self.options, messages, &mut self.clock).boxed().await
            }
            Format::Debezium => debezium::hold(self.run, self.options, messages).boxed().await,
        }
    }

    /// Returns whether other messages could be stored. If not, the source waits instead of rejecting them all.
    fn is_of_messages(&self, error: &Error) -> bool {
        match error.sqlstate {
            sqlstate::UNDEFINED_TABLE => self.options.format == Format::LineProtocol,
            sqlstate::PROGRAM_LIMIT_EXCEEDED
            | sqlstate::STATEMENT_TOO_COMPLEX
            | sqlstate::FEATURE_NOT_SUPPORTED => true,
            // Two spellings of one key have shared a statement.
            sqlstate::CARDINALITY_VIOLATION if self.options.upserts => true,
            // A function of the query can raise any code.
            code if self.options.query.is_some()
                && !SYSTEM_CLASSES.iter().any(|it| code.starts_with(it)) =>
            {
                true
            }
            _ => error.is_of_rows(),
        }
    }

    fn reject(&self, message: &Message, refusal: Error, rejects: &mut CopyText) -> Result<()> {
        let Message { topic, id, payload, .. } = message;
        if self.stops_at(message) {
            let message = format!("message {id} of \"{topic}\": {}", refusal.message);
            return Err(Error::new(refusal.sqlstate, message)
                .hint("remove the cause, or set the option on_error = 'reject'"));
        }
        let reason = &refusal.message[..refusal.message.floor_char_boundary(REASON_BYTES_MAX)];
        let fields = [
            topic.replace('\0', ""),
            id.to_string(),
            refusal.sqlstate.to_owned(),
            reason.replace('\0', ""),
            bytea_text(&payload[..payload.len().min(REJECTED_BYTES_MAX)]),
        ];
        rejects.push_row(fields.iter().map(|field| Some(field.as_str())));
        Ok(())
    }
}
