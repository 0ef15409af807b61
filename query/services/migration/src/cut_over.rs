//! The end of a move: what a followed table may lack or have too much of, because PostgreSQL never sent it.

use model::TableSchema;
use sql::fragment::Fragment;
use values::error::Result;
use values::quoting::{name, text};

use crate::copy::needs_copy;
use crate::ledger::{Ledger, State};
use crate::plan::{Step, Table};
use crate::postgres::client::Client;
use crate::target::Target;

/// Refuses a table that was followed, and has another number of rows than in PostgreSQL.
pub(crate) async fn compare_counts(
    target: &(dyn Target + 'static),
    client: &mut Client,
    table: &Table,
) -> Result<()> {
    let Some(here) = target.relation(&table.name) else { return Ok(()) };
    let was_followed = Ledger(target).entry(&table.name).await?.is_some_and(|entry| {
        !entry.follows.slot.is_empty() && (State::Loaded..State::Done).contains(&entry.state)
    });
    let expires = here.is_series() && target.oldest_kept_ns().is_some();
    if !was_followed || expires || table.is_uncounted {
        return Ok(());
    }
    let theirs = client.value(&format!("SELECT count(*) FROM ({}) counted", table.query)).await?;
    let theirs = theirs.unwrap_or_default();
    let ours = target.run("SELECT count(*) FROM {0}", &[&Fragment::name(&table.name)]).await?;
    let ours: String = ours.into_iter().flatten().flatten().collect();
    if ours == theirs {
        return Ok(());
    }
    let reason = format!("it has {ours} rows here, and {theirs} in PostgreSQL");
    Err(needs_copy(&table.name, &reason).hint(format!(
        "drop the table here, and it is copied again; or keep it with the option uncounted = {}",
        text(&table.name)
    )))
}

/// Returns the steps that repeat changes of `NOT NULL`, and drop the defaults that were dropped there.
pub(crate) fn column_steps(here: &TableSchema, table: &Table) -> Vec<Step> {
    let mut steps = Vec::new();
    for ours in here.definition().iter().flat_map(|definition| &definition.columns) {
        let Some(theirs) = table.columns.iter().find(|one| one.name == ours.name) else { continue };
        let is_time = here.is_series() && here.time_name() == ours.name;
        let actions = [
            ("SET NOT NULL", theirs.is_required && !ours.not_null),
            ("DROP NOT NULL", !theirs.is_required && ours.not_null && !is_time),
            ("DROP DEFAULT", !theirs.has_default && ours.default.is_some()),
        ];
        let column = name(&ours.name);
        for (action, _) in actions.into_iter().filter(|(_, is_due)| *is_due) {
            let statement =
                format!("ALTER TABLE {} ALTER COLUMN {column} {action}", name(&table.name));
            steps.push(Step::new(format!("{action} of {column}"), statement));
        }
    }
    steps
}

/// Names the indexes and checks that only the table here has. They stay, because a user may have made them.
pub(crate) fn surplus_notices(here: &TableSchema, table: &Table) -> Vec<String> {
    let Some(definition) = here.definition() else { return Vec::new() };
    let created = table.steps.iter().chain(&table.final_steps).map(|step| &step.creates);
    let theirs: Vec<&String> = created.chain([&table.key_name]).flatten().collect();
    let indexes = definition.indexes.iter().map(|one| ("index", &one.name));
    indexes
        .chain(definition.checks.iter().map(|one| ("check", &one.name)))
        .filter(|(_, own)| !theirs.contains(own))
        .map(|(kind, own)| format!("{kind} {} stays, although PostgreSQL lacks it", name(own)))
        .collect()
}
