//! One run of a source: from the claim of its position to the first error.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use connectors::{Connection, Decoder, Message, Source};
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Command, Progress, Schedule};
use model::ScheduleId;
use runtime::access::Need;
use runtime::database::QueryRuntime;
use runtime::database::sources::SourceCounts;
use session::Session;
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::births::Births;
use super::options::Decoding;
use super::positions::PositionRow;
use super::query::{Selection, SourceQuery};
use super::{connection, error};
use crate::execute::execute;
use crate::supervision::Supervision;

/// The longest error that the catalog keeps.
const ERROR_BYTES_MAX: usize = 1_000;

/// A source whose position this node has claimed.
pub struct SourceRun {
    /// Of its owner, in its database.
    pub session: Arc<Session>,
    pub name: String,
    pub source: Source,
    pub connection: Arc<Connection>,
    /// As it was when the run began; empty at first.
    pub position: String,
    id: ScheduleId,
    database: String,
    claim: i64,
    has_stored: AtomicBool,
}

/// What a commit adds to the row of its source.
#[derive(Clone, Debug, Default)]
pub struct Advance {
    pub position: String,
    pub messages: u64,
    pub rejects: u64,
    pub lag: Option<u64>,
}

impl SourceRun {
    /// Checks the rights of the owner, and claims the position.
    pub async fn claim(session: Arc<Session>, record: &Schedule) -> Result<Self> {
        let (name, database) = (record.definition.name.clone(), session.database_name());
        session.check(Need::own_schema(session.user_database(&database)?.id))?;
        let source = Source::decode(&record.definition.text).map_err(error)?;
        let connection = connection(&session, &source.connection)?;
        let claim = (RandomState::new().hash_one(session.now_ns()) >> 1).cast_signed();
        let (position, has_stored) = Default::default();
        let mut run = Self {
            session,
            name,
            source,
            connection,
            position,
            id: record.id,
            database,
            claim,
            has_stored,
        };
        let position = run.supervision()?.run(None, run.row().claim(claim).boxed()).await?;
        run.position = position;
        run.session.database().sources().count(run.id, SourceCounts::default());
        Ok(run)
    }

    /// Returns a decoder that knows what those of earlier runs have learned.
    pub async fn decoder(&self, decoding: &Decoding) -> Result<Decoder> {
        let mut decoder = decoding.decoder(&self.session)?;
        if decoding.has_births() {
            self.supervision()?.run(None, Births(self.row()).recall(&mut decoder).boxed()).await?;
        }
        Ok(decoder)
    }

    /// Adds what a decoder has learned to the open transaction.
    pub async fn hold_births(&self, births: &BTreeMap<String, Option<Bytes>>) -> Result<()> {
        if births.is_empty() {
            return Ok(());
        }
        self.supervision()?.run(None, Births(self.row()).change(births).boxed()).await
    }

    /// Runs the query of the source over decoded messages, each with its time.
    pub async fn select(
        &self,
        query: &SourceQuery,
        messages: &[Message],
        times_ns: &[i64],
    ) -> Result<Selection> {
        self.supervision()?.run(None, query.run(&self.session, messages, times_ns)).await
    }

    /// Opens a transaction, unless one is open.
    pub async fn begin(&self) -> Result<()> {
        if !self.session.is_in_block() {
            execute(&self.session, &Fragment::sql("BEGIN").statement()?, &[]).await?;
        }
        self.session.start_holding()
    }

    /// Commits the transaction together with a position, and clears the last error.
    ///
    /// # Errors
    /// 40001 if another run has taken over. After any error the run must end.
    pub fn commit(&self, advance: Advance) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.commit_despite(advance, None).await })
    }

    /// Like [`Self::commit`], for a source of which a part may be failing.
    pub async fn commit_despite(&self, advance: Advance, trouble: Option<&Error>) -> Result<()> {
        self.begin().await?;
        self.supervision()?.run(None, self.row().advance(self.claim, &advance).boxed()).await?;
        // The claim of this run may be younger than the statement that has stopped the source.
        if self.session.database().catalog().schedule_by_id(self.id).is_none() {
            return Err(Error::new(
                model::sqlstate::QUERY_CANCELED,
                "the source was altered or dropped",
            ));
        }
        execute(&self.session, &Statement::Commit, &[]).await?;
        self.session.take_notices();
        let Advance { messages, rejects, lag, .. } = advance;
        self.has_stored.fetch_or(messages > 0, Ordering::Relaxed);
        self.session.database().sources().count(self.id, SourceCounts { messages, rejects, lag });
        self.note_trouble(trouble).await;
        Ok(())
    }

    /// Sets or clears the last error.
    pub async fn note_trouble(&self, trouble: Option<&Error>) {
        record_error(self.session.database(), self.id, trouble).await;
    }

    /// Returns whether it has committed any message.
    pub fn has_stored(&self) -> bool {
        self.has_stored.load(Ordering::Relaxed)
    }

    fn supervision(&self) -> Result<Supervision> {
        Supervision::begin(&self.session, "SOURCE", format!("source {}", self.name))
    }

    fn row(&self) -> PositionRow<'_> {
        PositionRow { session: &self.session, database: &self.database, source: &self.name }
    }
}

/// Writes the last error of a source to the log and the catalog, if it has changed.
pub async fn record_error(runtime: &QueryRuntime, id: ScheduleId, error: Option<&Error>) {
    let error = error.map(|error| {
        let hint = error.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
        let message = &error.message[..error.message.floor_char_boundary(ERROR_BYTES_MAX)];
        format!("{}: {}{hint}", error.sqlstate, message.replace('\0', ""))
    });
    let catalog = runtime.catalog();
    let Some(old) = catalog.schedule_by_id(id).filter(|old| old.progress.error != error) else {
        return;
    };
    if let Some(error) = &error {
        tracing::warn!(source = old.definition.name, error, "a source fails, and is tried again");
    }
    let command = Command::RecordProgress(vec![(id, Progress { error, ..old.progress.clone() })]);
    if let Err(error) = runtime.meta().submit(&command).await {
        tracing::debug!(%error, "the state of a source is recorded later");
    }
}
