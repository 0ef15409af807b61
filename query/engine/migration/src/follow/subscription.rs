//! A subscription at its publisher: the slot, and the copy of tables that are missing here.

use std::sync::Arc;

use connectors::{Connection, Source};
use futures::future::BoxFuture;
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use postgres_protocol::escape::escape_literal;
use values::error::{Error, Result};
use values::quoting;

use crate::copy::{Reader, Snapshot, define_enums, index, unfinished};
use crate::endpoint::Endpoint;
use crate::follow::chunk_copy::copy_due;
use crate::ledger::Follows;
use crate::options::{Options, invalid};
use crate::plan::Plan;
use crate::postgres::client::{Client, Mode, malformed};
use crate::postgres::pgoutput::Lsn;
use crate::postgres::transaction::Transaction;
use crate::postgres::{BEGIN, catalog, timescale};
use crate::target::Target;

/// TimescaleDB marks compression by messages, which PostgreSQL sends from version 14 on.
const HAS_MARKERS: &str = "SELECT to_regclass('timescaledb_information.dimensions')
    WHERE current_setting('server_version_num')::int >= 140000";

/// What `CREATE SUBSCRIPTION` has asked for.
pub struct Subscription {
    pub(super) endpoint: Endpoint,
    pub(super) publications: Vec<String>,
    pub(super) options: Options,
    /// Only lower-case letters, digits and underscores.
    slot: String,
}

/// What a user should know before a subscription starts.
#[derive(Default)]
pub struct Findings {
    /// What the copy will change or leave out.
    pub notices: Vec<String>,
    /// What the publication breaks in the publisher.
    pub warnings: Vec<String>,
}

impl Subscription {
    /// Checks the options, and adds them to the defaults. It opens no socket.
    pub async fn new(
        name: &str,
        source: &Source,
        connection: Arc<Connection>,
        mut options: Options,
    ) -> Result<Self> {
        let mut publications = Vec::new();
        for (option, value) in &source.options {
            match option.as_str() {
                "publication" => publications = names_in(value),
                _ => options.set(option, value)?,
            }
        }
        if publications.is_empty() || source.table.is_some() {
            return Err(invalid("PostgreSQL is followed by its publications")
                .hint("CREATE SUBSCRIPTION name CONNECTION '…' PUBLICATION name"));
        }
        if options.verify {
            return Err(invalid("a subscription has no option verify")
                .hint("give it to the copy that ends the move"));
        }
        let endpoint = Endpoint::of_connection(connection).await?;
        Ok(Self { endpoint, publications, options, slot: source.client_name(name) })
    }

    /// Asks the publisher whether it can be followed.
    pub fn check(&self) -> BoxFuture<'_, Result<Findings>> {
        Box::pin(async move {
            let mut client = self.connect(Mode::Replication).await?;
            if client.value("SHOW wal_level").await?.as_deref() != Some("logical") {
                let error = Error::new(
                    OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "PostgreSQL does not log changes of rows",
                );
                return Err(error.hint("set wal_level = logical there, and restart it"));
            }
            let mut has_all_tables = false;
            for publication in &self.publications {
                let query = format!(
                    "SELECT puballtables FROM pg_publication WHERE pubname = {}",
                    escape_literal(publication)
                );
                let Some(is_of_all) = client.value(&query).await? else {
                    let error = invalid(format!("PostgreSQL has no publication \"{publication}\""));
                    return Err(error.hint(format!(
                        "prepare it as the manual says, then run there: CREATE PUBLICATION {} FOR ALL TABLES WITH (publish_via_partition_root)",
                        quoting::name(publication)
                    )));
                };
                has_all_tables |= is_of_all == "t";
            }
            let (plan, mut findings) = (self.plan(&mut client).await?, Findings::default());
            findings.notices.extend(plan.tables.iter().flat_map(|table| {
                table.notices.iter().map(|notice| format!("table \"{}\": {notice}", table.name))
            }));
            findings.notices.extend(catalog::large_objects(&mut client).await?);
            if plan.tables.iter().any(|table| table.is_hypertable) {
                let notice = "continuous aggregates and retention policies come with the copy that ends the move";
                findings.notices.push(notice.to_owned());
            }
            if has_all_tables {
                let timescale = timescale::Catalog::read(&mut client).await?;
                findings.warnings = timescale.preparation(&mut client).await?.of_aggregates;
            }
            client.close().await;
            Ok(findings)
        })
    }

    /// Creates the slot, unless it exists. Returns its position, which must be stored before any row.
    pub fn create_slot(&self) -> BoxFuture<'_, Result<String>> {
        Box::pin(async move {
            let mut client = self.connect(Mode::Replication).await?;
            if self.confirmed(&mut client).await?.is_none() {
                client
                    .query(&format!(
                        "CREATE_REPLICATION_SLOT {} LOGICAL pgoutput NOEXPORT_SNAPSHOT",
                        self.slot
                    ))
                    .await?;
            }
            let position = self.confirmed(&mut client).await?.ok_or_else(malformed)?;
            client.close().await;
            Ok(position.to_string())
        })
    }

    /// Removes the slot, once its reader has gone.
    pub fn drop_slot(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut client = self.connect(Mode::Replication).await?;
            if !client.query(&self.slot_query()).await?.is_empty() {
                client.query(&format!("DROP_REPLICATION_SLOT {} WAIT", self.slot)).await?;
            }
            client.close().await;
            Ok(())
        })
    }

    pub(super) async fn connect(&self, mode: Mode) -> Result<Client> {
        Client::connect(&self.endpoint, mode).await
    }

    pub(super) async fn plan(&self, client: &mut Client) -> Result<Plan> {
        Box::pin(catalog::read(client, &self.options, &self.publications))
            .await?
            .checked(&self.options)
    }

    /// Copies the published tables that are missing, and the chunks that are due.
    pub(super) async fn copy_missing(&self, target: &Arc<dyn Target>) -> Result<Plan> {
        let mut client = self.connect(Mode::Replication).await?;
        let mut plan = self.plan(&mut client).await?;
        if unfinished(target, plan.tables.iter().collect(), &self.slot).await?.is_empty() {
            client.close().await;
            define_enums(target, &plan.enums).await?;
        } else {
            let follows =
                Follows { slot: self.slot.clone(), from: Self::begin_snapshot(&mut client).await? };
            plan = self.plan(&mut client).await?;
            let reader = Reader::Postgres(Transaction::new(client, &self.endpoint, &plan).await?);
            let snapshot =
                Snapshot { reader, plan, follows, verifies: false, preparation: Vec::new() };
            plan = Box::pin(snapshot.load(target)).await?.0;
        }
        Box::pin(copy_due(self, target, &plan)).await?;
        index(target, &plan).await.map(|()| plan)
    }

    /// Begins a transaction, and returns the position of its snapshot, which a temporary slot ties to the log.
    pub(super) async fn begin_snapshot(client: &mut Client) -> Result<Lsn> {
        let process = client.value("SELECT pg_backend_pid()").await?.ok_or_else(malformed)?;
        let slot = quoting::name(&format!("cnosdb_copy_{process}"));
        client.query(BEGIN).await?;
        let created = client
            .query(&format!(
                "CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT"
            ))
            .await?;
        let consistent_point = created.first().and_then(|row| row.get(1)?.as_deref());
        Lsn::parse(consistent_point.ok_or_else(malformed)?)
    }

    /// Starts the stream of the transactions after `position`.
    pub(super) async fn stream(&self, position: Lsn, queries: &mut Client) -> Result<Client> {
        let names: Vec<_> = self.publications.iter().map(|name| quoting::name(name)).collect();
        let (slot, names) = (&self.slot, quoting::text(&names.join(",")));
        // PostgreSQL would skip to the slot's own position in silence, as after a restore here.
        if self.confirmed(queries).await?.is_none_or(|confirmed| confirmed > position) {
            let message = format!("slot {slot} no longer has the changes after {position}");
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("drop the subscription and its tables, and create it again"));
        }
        let mut client = self.connect(Mode::Replication).await?;
        let mut options = format!("proto_version '1', publication_names {names}");
        if queries.value(HAS_MARKERS).await?.is_some() {
            options += ", messages 'true'";
        }
        client
            .start_stream(&format!("START_REPLICATION SLOT {slot} LOGICAL {position} ({options})"))
            .await?;
        Ok(client)
    }

    async fn confirmed(&self, client: &mut Client) -> Result<Option<Lsn>> {
        client.value(&self.slot_query()).await?.as_deref().map(Lsn::parse).transpose()
    }

    fn slot_query(&self) -> String {
        format!(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = '{}'",
            self.slot
        )
    }
}

/// Reads names with commas between them. One in double quotes keeps its commas and white space.
fn names_in(list: &str) -> Vec<String> {
    let (mut names, mut start, mut in_quotes) = (Vec::new(), 0, false);
    for (at, sign) in list.char_indices().chain([(list.len(), ',')]) {
        let item = list[start..at].trim();
        if sign == '"' && (item.is_empty() || item.starts_with('"')) {
            in_quotes = !in_quotes;
        } else if sign == ',' && (!in_quotes || at == list.len()) {
            let quoted = item.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            names.push(quoted.map_or_else(|| item.to_owned(), |name| name.replace("\"\"", "\"")));
            start = at + 1;
        }
    }
    names.retain(|name| !name.is_empty());
    names
}
