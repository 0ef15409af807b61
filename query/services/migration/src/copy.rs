//! Copies a database: creates and loads each table, then adds indexes, sequences and foreign keys.

use std::sync::Arc;

use connectors::System;
use futures::future::BoxFuture;
use model::sqlstate::{
    DUPLICATE_OBJECT, DUPLICATE_TABLE, INSUFFICIENT_PRIVILEGE, OBJECT_IN_USE,
    OBJECT_NOT_IN_PREREQUISITE_STATE,
};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::endpoint::Endpoint;
use crate::ledger::{Entry, Follows, Ledger, State};
use crate::load::Load;
use crate::options::Options;
use crate::plan::{Enum, Plan, Step, Table};
use crate::postgres::client::{Client, Mode};
use crate::target::{Row, Target};
use crate::{cut_over, mysql, postgres};

/// The classes of SQLSTATE by which CnosDB refuses a definition for good.
const REFUSALS: [&str; 6] = ["0A", "22", "23", "3F", "42", "54"];

/// Another database at one moment.
pub struct Snapshot {
    pub(crate) reader: Reader,
    pub(crate) plan: Plan,
    pub(crate) follows: Follows,
}

pub(crate) enum Reader {
    Postgres(Client),
    Mysql(mysql::Client),
}

impl Snapshot {
    /// Logs in, begins a transaction and reads the definitions.
    pub fn open<'a>(endpoint: &'a Endpoint, options: &'a Options) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let (plan, reader) = if endpoint.connection.system == System::Postgres {
                let mut client = Client::connect(endpoint, Mode::Queries).await?;
                client.query(postgres::BEGIN).await?;
                (
                    postgres::catalog::read(&mut client, options, &[]).await?,
                    Reader::Postgres(client),
                )
            } else {
                let mut client = mysql::Client::connect(endpoint).await?;
                (
                    mysql::catalog::read(&mut client, &endpoint.database, options).await?,
                    Reader::Mysql(client),
                )
            };
            Ok(Self { reader, plan: plan.checked(options)?, follows: Follows::default() })
        })
    }

    /// Returns rows of a table's name, a statement and a notice.
    pub fn preview(&self) -> Vec<Row> {
        self.plan.preview()
    }

    /// Copies what is missing in the target. Returns the number of rows.
    pub fn copy_into(self, target: Arc<dyn Target>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            let (plan, rows_count) = self.load(&target).await?;
            for step in &plan.sequences {
                if step.creates.as_ref().and_then(|name| target.relation(name)).is_none()
                    && let Some(notice) = attempt(&target, step).await?
                {
                    target.notice(notice);
                }
            }
            for table in &plan.tables {
                complete(&target, table, &table.final_steps, State::Done).await?;
            }
            plan.notices.into_iter().for_each(|notice| target.notice(notice));
            Ok(rows_count)
        })
    }

    /// Loads and indexes the tables that are not finished.
    pub(crate) async fn load(self, target: &Arc<dyn Target>) -> Result<(Plan, u64)> {
        let Self { mut reader, plan, follows } = self;
        let unfinished = unfinished(target, &plan, &follows.slot).await?;
        let finished_count = plan.tables.len() - unfinished.len();
        if finished_count > 0 && follows.slot.is_empty() {
            target.notice(format!(
                "tables that were copied earlier keep their rows: {finished_count}"
            ));
        }
        if let Reader::Postgres(client) = &mut reader {
            postgres::lock(client, &unfinished).await?;
            if follows.slot.is_empty() {
                for table in &plan.tables {
                    cut_over::compare_counts(target.as_ref(), client, table).await?;
                }
            }
        }
        define_enums(target, &plan.enums).await?;
        let mut rows_count = 0;
        for table in unfinished {
            table.notices.iter().for_each(|notice| tell(target, table, notice));
            if table.series.is_some() && target.oldest_kept_ns().is_some() {
                tell(target, table, "rows that are older than the database's TTL are left out");
            }
            let mut load = Load::begin(target, table, &follows).await?;
            let read = match &mut reader {
                Reader::Postgres(client) => client.copy_out(&table.query, &mut load).await,
                Reader::Mysql(client) => client.copy_out(&table.query, &mut load).await,
            };
            rows_count += load.finish(read).await?;
        }
        // The snapshot keeps the other server from removing old rows.
        match reader {
            Reader::Postgres(client) => client.close().await,
            Reader::Mysql(client) => drop(client),
        }
        index(target, &plan).await?;
        Ok((plan, rows_count))
    }
}

/// Returns the tables whose rows are missing. Refuses a table here that is not this copy's own.
pub(crate) async fn unfinished<'a>(
    target: &Arc<dyn Target>,
    plan: &'a Plan,
    slot: &str,
) -> Result<Vec<&'a Table>> {
    let ledger = Ledger(target.as_ref());
    ledger.create().await?;
    let mut tables = Vec::new();
    for table in &plan.tables {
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
            Some(entry) if entry.state == State::Loading => tables.push(table),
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
    let Some(entry) = ledger.entry(&table.name).await?.filter(|entry| entry.state < state) else {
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

/// Takes a step. Returns a notice if it is refused.
async fn attempt(target: &Arc<dyn Target>, step: &Step) -> Result<Option<String>> {
    let outcome = async {
        // Only outside of a transaction is a large index built in parts.
        if let [statement] = step.statements.as_slice() {
            return target.define(statement).await;
        }
        target.define("BEGIN").await?;
        for statement in &step.statements {
            target.define(statement).await?;
        }
        target.define("COMMIT").await
    };
    let Err(error) = outcome.await else { return Ok(None) };
    if error.sqlstate == INSUFFICIENT_PRIVILEGE
        || !REFUSALS.iter().any(|class| error.sqlstate.starts_with(class))
    {
        return Err(error);
    }
    target.define("ROLLBACK").await?;
    Ok(Some(format!("{} is left out: {error}", step.subject)))
}

fn tell(target: &Arc<dyn Target>, table: &Table, notice: &str) {
    target.notice(format!("table \"{}\": {notice}", table.name));
}
