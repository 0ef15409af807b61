//! Copies a database: creates and loads each table, then adds indexes, sequences, functions, views,
//! foreign keys and policies.

use std::sync::Arc;

use connectors::System;
use futures::future::BoxFuture;
use model::sqlstate::{
    DUPLICATE_OBJECT, DUPLICATE_TABLE, OBJECT_IN_USE, OBJECT_NOT_IN_PREREQUISITE_STATE,
};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::endpoint::Endpoint;
use crate::ledger::{Entry, Follows, Ledger, State};
use crate::load::{self, Load};
use crate::options::Options;
use crate::plan::{Enum, Plan, Step, Table};
use crate::postgres::chunks::{self, Files};
use crate::postgres::client::{Client, Mode};
use crate::postgres::transaction::Transaction;
use crate::steps::{attempt, create_objects, finish_aggregates, take_all};
use crate::target::{Row, Target};
use crate::times::Times;
use crate::{cut_over, mysql, postgres};

/// Another database at one moment.
pub struct Snapshot {
    pub(crate) reader: Reader,
    pub(crate) plan: Plan,
    pub(crate) follows: Follows,
    /// Whether the copy ends by comparing checksums.
    pub(crate) verifies: bool,
    /// What must be done there before a subscription, which only a preview tells.
    pub(crate) preparation: Vec<String>,
}

pub(crate) enum Reader {
    Postgres(Transaction),
    Mysql(mysql::Client),
}

impl Snapshot {
    /// Logs in, begins a transaction and reads the definitions.
    pub fn open<'a>(endpoint: &'a Endpoint, options: &'a Options) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let mut preparation = Vec::new();
            let (plan, reader) = if endpoint.connection.system == System::Postgres {
                let mut client = Client::connect(endpoint, Mode::Queries).await?;
                client.query(postgres::BEGIN).await?;
                let plan = Box::pin(postgres::catalog::read(&mut client, options, &[])).await?;
                if options.everything {
                    let timescale = postgres::timescale::Catalog::read(&mut client).await?;
                    let found = timescale.preparation(&mut client).await?;
                    preparation = [found.of_aggregates, found.of_tables].concat();
                }
                let tx = Transaction::new(client, endpoint, &plan).await?;
                (plan, Reader::Postgres(tx))
            } else if options.everything || options.verify {
                return Err(Error::unsupported("the option everything or verify for MySQL"));
            } else {
                let mut client = mysql::Client::connect(endpoint).await?;
                (
                    mysql::catalog::read(&mut client, &endpoint.database, options).await?,
                    Reader::Mysql(client),
                )
            };
            let (plan, follows) = (plan.checked(options)?, Follows::default());
            Ok(Self { reader, plan, follows, verifies: options.verify, preparation })
        })
    }

    /// Returns rows of a table's name, a statement and a notice.
    pub fn preview(&self) -> Vec<Row> {
        let preparation = self.preparation.iter().map(|one| vec![None, None, Some(one.clone())]);
        self.plan.preview().into_iter().chain(preparation).collect()
    }

    /// Copies what is missing in the target. Returns the number of rows.
    pub fn copy_into(self, target: Arc<dyn Target>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            let (plan, rows_count) = Box::pin(self.load(&target)).await?;
            take_all(&target, &plan.sequences).await?;
            take_all(&target, &plan.roles).await?;
            let (functions, views) = plan.objects.iter().partition(|object| object.is_early);
            Box::pin(create_objects(&target, functions)).await?;
            for table in &plan.tables {
                let entry = Ledger(target.as_ref()).entry(&table.name).await?;
                if entry.is_some_and(|entry| entry.state < State::Done) {
                    take_all(&target, table.clock.as_slice()).await?;
                }
            }
            // A policy must find the views that outlive its table's rows.
            let aggregates = Box::pin(create_objects(&target, views)).await?;
            for table in &plan.tables {
                complete(&target, table, &table.final_steps, State::Done).await?;
            }
            finish_aggregates(&target, &aggregates).await?;
            take_all(&target, &plan.last_steps).await?;
            plan.notices.into_iter().for_each(|notice| target.notice(notice));
            plan.warnings.into_iter().for_each(|warning| target.warn(warning));
            Ok(rows_count)
        })
    }

    /// Loads and indexes the tables that are not finished. Of a followed hypertable it only notes the chunks.
    pub(crate) async fn load(self, target: &Arc<dyn Target>) -> Result<(Plan, u64)> {
        let Self { mut reader, plan, follows, verifies, .. } = self;
        let is_followed = !follows.slot.is_empty();
        if verifies {
            restart_altered(target, &plan).await?;
        }
        let tables = unfinished(target, plan.tables.iter().collect(), &follows.slot).await?;
        let aggregates = plan.objects.iter().flat_map(|object| &object.aggregate);
        let new = aggregates.filter(|one| target.view(&one.name).is_none());
        let histories: Vec<_> = new.flat_map(|one| &one.history).collect();
        let histories = unfinished(target, histories, "").await?;
        let finished_count = plan.tables.len() - tables.len();
        if finished_count > 0 && !is_followed {
            target.notice(format!(
                "tables that were copied earlier keep their rows: {finished_count}"
            ));
        }
        if let Reader::Postgres(tx) = &mut reader {
            let mut read = if verifies { plan.tables.iter().collect() } else { tables.clone() };
            read.retain(|table| !(table.is_hypertable && notes_chunks(target, &follows)));
            read.extend(&histories);
            tx.lock(&read).await?;
            for table in plan.tables.iter().filter(|_| !is_followed && !verifies) {
                cut_over::compare_counts(target.as_ref(), tx, table).await?;
            }
        }
        define_enums(target, &plan.enums).await?;
        for step in &plan.first_steps {
            attempt(target, step).await?;
        }
        // If a resumed copy had newer windows than rows, it would take their rows for dropped.
        for table in histories {
            Box::pin(reader.load(target, table, &follows)).await?;
        }
        let mut rows_count = 0;
        for table in tables {
            table.notices.iter().for_each(|notice| tell(target, table, notice));
            if table.series.is_some() && target.oldest_kept_ns().is_some() {
                tell(target, table, "rows that are older than the database's TTL are left out");
            }
            rows_count += Box::pin(reader.load(target, table, &follows)).await?;
        }
        // The snapshot keeps the other server from removing old rows.
        match reader {
            Reader::Postgres(mut tx) => {
                for table in plan.tables.iter().filter(|_| verifies) {
                    rows_count += Box::pin(cut_over::verify(target, &mut tx, table)).await?;
                }
                tx.close().await;
            }
            Reader::Mysql(client) => drop(client),
        }
        index(target, &plan).await?;
        Ok((plan, rows_count))
    }
}

impl Reader {
    /// Creates a table with its rows. Returns their number.
    async fn load(
        &mut self,
        target: &Arc<dyn Target>,
        table: &Table,
        follows: &Follows,
    ) -> Result<u64> {
        let (is_by_chunks, mut files) = (notes_chunks(target, follows), Files::new());
        if is_by_chunks && let Self::Postgres(tx) = self {
            files.extend(
                chunks::files(&mut tx.client, &[(table, &table.revision)])
                    .await?
                    .into_iter()
                    .flatten(),
            );
        }
        let attempt = load::create(target, table, follows, files).await?;
        if is_by_chunks && table.is_hypertable {
            return Ok(0);
        }
        let mut load = Load::open(target, table, table.copied_columns(), attempt, State::Loading)?;
        let read = match self {
            Self::Postgres(tx) => tx.copy_out(table, Times::ALL, &table.query, &mut load).await,
            Self::Mysql(client) => client.copy_out(&table.query, &mut load).await,
        };
        load.finish(read, State::Loaded).await
    }
}

fn notes_chunks(target: &Arc<dyn Target>, follows: &Follows) -> bool {
    !follows.slot.is_empty() && Ledger(target.as_ref()).has_chunks()
}

/// Returns the tables whose rows are missing. Refuses a table here that is not this copy's own.
pub(crate) async fn unfinished<'a>(
    target: &Arc<dyn Target>,
    planned: Vec<&'a Table>,
    slot: &str,
) -> Result<Vec<&'a Table>> {
    let ledger = Ledger(target.as_ref());
    ledger.create().await?;
    if !slot.is_empty() && planned.iter().any(|table| table.has_parts()) {
        ledger.create_chunks().await?;
    }
    let mut tables = Vec::new();
    for table in planned {
        if target.relation(&table.name).is_none() {
            tables.push(table);
            continue;
        }
        match ledger.entry(&table.name).await?.filter(|entry| entry.origin == table.origin) {
            Some(entry)
                if entry.follows.slot != slot && target.has_subscription(&entry.follows.slot) =>
            {
                let message = format!("a subscription writes table \"{}\"", table.name);
                return Err(Error::new(OBJECT_IN_USE, message).hint("DROP SUBSCRIPTION first"));
            }
            Some(entry) if entry.state == State::Loading => {
                let resumes = table.is_hypertable
                    && !slot.is_empty()
                    && entry.follows.slot == slot
                    && check_columns(table, &entry, slot).is_ok()
                    && !ledger.chunks(&table.name).await?.is_empty();
                tables.extend((!resumes).then_some(table));
            }
            Some(entry) if slot.is_empty() || entry.follows.slot == slot => {
                check_columns(table, &entry, slot)?
            }
            _ => {
                let message = format!("table \"{}\" exists here already", table.name);
                return Err(Error::new(DUPLICATE_TABLE, message)
                    .hint("drop it, or leave it out with the option tables"));
            }
        }
    }
    Ok(tables)
}

/// Marks the tables as unfinished that cannot be compared, because their columns differ.
async fn restart_altered(target: &Arc<dyn Target>, plan: &Plan) -> Result<()> {
    let ledger = Ledger(target.as_ref());
    ledger.create().await?;
    for table in plan.tables.iter().filter(|table| !table.is_uncounted) {
        if let Some(entry) = ledger.entry(&table.name).await?
            && entry.origin == table.origin
            && !target.has_subscription(&entry.follows.slot)
            && let Err(error) = check_columns(table, &entry, "")
        {
            target.notice(format!("{}, so it is copied again", error.message));
            ledger.advance(&table.name, State::Loading, "").await?;
        }
    }
    Ok(())
}

/// Refuses a followed table whose columns have changed in a way that the stream has not shown.
fn check_columns(table: &Table, entry: &Entry, slot: &str) -> Result<()> {
    if entry.state == State::Done {
        return Ok(());
    }
    if !entry.follows.slot.is_empty() {
        entry.revision.check(&table.revision).map_err(|reason| needs_copy(&table.name, &reason))?;
    }
    if slot.is_empty() && entry.types != table.types {
        return Err(needs_copy(&table.name, "its columns differ from those in PostgreSQL"));
    }
    Ok(())
}

/// Makes the error of a table that cannot be followed any further.
pub(crate) fn needs_copy(table: &str, reason: &str) -> Error {
    Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, format!("table \"{table}\": {reason}"))
        .hint("drop the table here, and it is copied again")
}

/// Creates enums, or adds the labels that they lack.
pub(crate) async fn define_enums(target: &Arc<dyn Target>, enums: &[Enum]) -> Result<()> {
    for one in enums {
        match target.define(&one.definition()).await {
            Err(error) if error.sqlstate == DUPLICATE_OBJECT => {}
            created => {
                created?;
                continue;
            }
        }
        let query = "SELECT label::text FROM unnest(enum_range(NULL::{0})) AS labels (label)";
        let here = target.run(query, &[&Fragment::name(&one.name)]).await?;
        let mut theirs = one.labels.iter();
        if let Some(gone) =
            here.iter().flatten().flatten().find(|label| !theirs.any(|other| other == *label))
        {
            let message = format!(
                "in PostgreSQL, enum \"{}\" has no label \"{gone}\" at its place",
                one.name
            );
            return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("drop the type and its tables here, and they are copied again"));
        }
        let mut place = Fragment::default();
        for label in one.labels.iter().rev() {
            let (name, label) = (Fragment::name(&one.name), Fragment::text(label));
            target
                .run("ALTER TYPE {0} ADD VALUE IF NOT EXISTS {1} {2}", &[&name, &label, &place])
                .await?;
            place = label.clause("BEFORE {0}");
        }
    }
    Ok(())
}

/// Adds the defaults, checks and indexes of the tables that lack them.
pub(crate) async fn index(target: &Arc<dyn Target>, plan: &Plan) -> Result<()> {
    for table in &plan.tables {
        complete(target, table, &table.steps, State::Indexed).await?;
    }
    Ok(())
}

/// Takes the steps that bring a table into a state.
async fn complete(
    target: &Arc<dyn Target>,
    table: &Table,
    steps: &[Step],
    state: State,
) -> Result<()> {
    let ledger = Ledger(target.as_ref());
    let entry = ledger.entry(&table.name).await?;
    let Some(entry) = entry.filter(|entry| (State::Loaded..state).contains(&entry.state)) else {
        return Ok(());
    };
    // A followed table may have got new defaults, checks and indexes since its copy.
    let ends_move = state == State::Done && !entry.follows.slot.is_empty();
    let repeated = if ends_move { table.steps.as_slice() } else { &[] };
    let here = target.relation(&table.name);
    let exists = |name: &String| {
        here.as_ref().and_then(|table| table.definition()).is_some_and(|table| {
            table.indexes.iter().any(|one| one.name == *name)
                || table.checks.iter().any(|one| one.name == *name)
                || table.foreign_keys.iter().any(|one| one.name == *name)
        })
    };
    let mut notices = String::new();
    let mut column_steps = Vec::new();
    if let Some(here) = here.as_ref().filter(|_| ends_move) {
        column_steps = cut_over::column_steps(here, table);
        for notice in cut_over::surplus_notices(here, table) {
            tell(target, table, &notice);
            notices.extend([&notice, "\n"]);
        }
    }
    for step in column_steps.iter().chain(repeated).chain(steps) {
        if !step.creates.as_ref().is_some_and(exists)
            && let Some(notice) = attempt(target, step).await?
        {
            tell(target, table, &notice);
            notices.extend([&notice, "\n"]);
        }
    }
    ledger.advance(&table.name, state, &notices).await
}

pub(crate) fn tell(target: &Arc<dyn Target>, table: &Table, notice: &str) {
    target.notice(format!("table \"{}\": {notice}", table.name));
}
