//! The end of a move: what a followed table may lack or have too much of, because PostgreSQL never sent it.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::TableSchema;
use sql::fragment::Fragment;
use values::error::Result;
use values::quoting::{name, text};

use crate::checksums::Repair;
use crate::copy::{needs_copy, tell};
use crate::ledger::{Ledger, State};
use crate::plan::{Step, Table};
use crate::postgres::transaction::Transaction;
use crate::target::Target;
use crate::times::Times;

/// Refuses a table that was followed, and has another number of rows than in PostgreSQL.
pub(crate) async fn compare_counts(
    target: &(dyn Target + 'static),
    tx: &mut Transaction,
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
    let query = format!("SELECT count(*) FROM ({}) counted", table.query);
    let theirs: String = tx.row(table, Times::ALL, &query).await?.into_iter().flatten().collect();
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

/// Compares the checksums of a table that is not done, chunk by chunk, and copies again what differs.
/// Returns the number of the rows that it has copied.
pub(crate) async fn verify(
    target: &Arc<dyn Target>,
    tx: &mut Transaction,
    table: &Table,
) -> Result<u64> {
    let entry = Ledger(target.as_ref()).entry(&table.name).await?;
    let Some(entry) = entry.filter(|entry| entry.state < State::Done && !table.is_uncounted) else {
        return Ok(0);
    };
    let repair = Repair::begin(target, table, &entry).await?;
    // The ranges between the chunks have the rows of dropped ones.
    let mut bounds = BTreeSet::from([Times::ALL.start, Times::ALL.end]);
    let chunks = tx.chunks(table, Times::ALL).await?;
    bounds.extend(
        chunks.iter().map(|chunk| chunk.times(table)).flat_map(|times| [times.start, times.end]),
    );
    let (bounds, mut rows_count, mut differing_count) = (Vec::from_iter(bounds), 0, 0);
    for times in bounds.windows(2).map(|pair| Times { start: pair[0], end: pair[1] }) {
        let is_equal = repair.is_equal(tx, times).await?;
        if is_equal == Some(true) {
            continue;
        }
        let copied_count = repair.copy(tx, times).await?;
        rows_count += copied_count;
        differing_count += u64::from(is_equal.is_some() || copied_count > 0);
        if repair.is_equal(tx, times).await? == Some(false) {
            let error = needs_copy(&table.name, "its checksum differs also after a new copy");
            return Err(
                error.hint(format!("keep it with the option uncounted = {}", text(&table.name)))
            );
        }
    }
    let mut notice = match chunks.len() {
        0 => "the checksums are equal".to_owned(),
        count => format!("the checksums of {count} chunks are equal"),
    };
    if differing_count > 0 {
        notice += &format!("; ranges that differed and were copied again: {differing_count}");
    }
    tell(target, table, &notice);
    Ok(rows_count)
}

/// Returns the steps that repeat changes of `NOT NULL`, drop the defaults that were dropped there,
/// and add new generated columns.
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
    let is_missing = |own: &str| here.definition().is_some_and(|table| table.column(own).is_none());
    for column in table.columns.iter().filter(|one| one.is_generated && is_missing(&one.name)) {
        let (own, table) = (name(&column.name), name(&table.name));
        let statement = format!(
            "ALTER TABLE {table} ADD COLUMN {own} {}{}",
            column.type_sql, column.generation
        );
        steps.push(Step::new(format!("column {own}"), statement));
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
