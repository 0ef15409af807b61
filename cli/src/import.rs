//! `\import`: makes a table for a CSV or JSON file of this machine, and loads the file with COPY.
//!
//! | module      | holds                                             |
//! |-------------|---------------------------------------------------|
//! | `arguments` | the file, the table and the options as typed      |
//! | `source`    | the columns and rows of the file                  |
//! | `proposal`  | the table that `intake` proposes, and its SQL     |
//!
//! Invariant: a key is proposed only if it keeps every row, as far as `proposal` checks; a failed load leaves no table.

mod arguments;
mod proposal;
mod source;

use crate::client::{Client, until_interrupted};
use crate::output::{print_error, print_line};
use arguments::Arguments;
use proposal::{copy_statement, copy_text, create_table, propose};
use source::Source;

/// Runs `\import` with what was typed behind it.
pub(crate) async fn run(client: &Client, typed: &str) -> Result<(), String> {
    let arguments = Arguments::parse(typed)?;
    let mut source = Source::open(&arguments)?;
    let proposal = tokio::select! {
        proposal = propose(&mut source, &arguments) => proposal,
        _ = tokio::signal::ctrl_c() => Err("canceled".to_owned()),
    };
    source.notices.iter().for_each(|notice| print_error(format_args!("NOTICE:  {notice}")));
    let (proposal, table) = (proposal?, &arguments.table);
    let create = create_table(&proposal, table);
    print_line(format_args!("-- {}\n{create};", proposal.reason()));
    if arguments.is_preview {
        return Ok(());
    }
    client.run(&create).await?;
    let copy = copy_statement(&proposal, &source, &arguments);
    let pieces = source.batches()?.map(|batch| Ok(copy_text(&proposal, &batch?).into()));
    match until_interrupted(client.canceller(), client.copy_pieces(&copy, pieces)).await {
        Ok(rows) => {
            print_line(format_args!("COPY {rows}"));
            Ok(())
        }
        // In a transaction, ROLLBACK decides what becomes of the table.
        Err(message) if client.is_in_transaction() => Err(message),
        Err(message) => Err(match client.run(&format!("DROP TABLE {table}")).await {
            Ok(_) => format!("{message}\nThe table {table} was dropped again."),
            Err(error) => format!("{message}\nThe table {table} could not be dropped: {error}"),
        }),
    }
}
