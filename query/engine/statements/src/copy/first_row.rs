//! Makes an undecided table ordinary if the first row of a COPY without a column list has no time.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use intake::rows::Rows;
use model::{Column, sqlstate};
use session::Session;
use session::write::copy::{CopyIn, Redirect};
use session::write::first_row::has_rows;
use session::write::points::Target;
use sql::statement::{Copy, Statement};
use table_definitions::define::undecided::decision;
use values::error::Result;
use writer::CopiedRows;

use super::{Options, check_unfiltered};
use crate::ddl::undecided::write_undecided;
use crate::output::Output;

/// Returns what looks at the first row.
pub(super) fn redirect(session: &Arc<Session>, copy: &Copy, target: &Target) -> Redirect {
    let (session, copy, target) = (Arc::clone(session), copy.clone(), target.clone());
    Box::new(move |first| {
        Box::pin(async move {
            match as_ordinary(&session, copy.clone(), &target, first).await? {
                None => check_unfiltered(&copy).map(|()| None),
                other => Ok(other),
            }
        })
    })
}

async fn as_ordinary(
    session: &Arc<Session>,
    mut copy: Copy,
    target: &Target,
    first: &[u8],
) -> Result<Option<CopyIn>> {
    let Some(ordinary) = decision(&target.table).and_then(|step| step.new) else { return Ok(None) };
    // With strings for all columns, only their number and the header decide.
    let declared = CopiedRows::columns(&ordinary, &[])?;
    let time = declared
        .first()
        .map(|column| Column { name: target.table.time_name().to_owned(), ..column.clone() });
    let with_time: Vec<Column> = time.into_iter().chain(declared.clone()).collect();
    let read = |columns: &[Column]| -> Result<bool> {
        let mut decoder =
            Options::read(&copy.options)?.decoder(session, columns.to_vec(), target.calendar())?;
        decoder.input().feed(first)?;
        let mut rows = Rows::new(ordinary.id, columns, &[]);
        if decoder.next_row(&mut rows)? {
            return Ok(true);
        }
        decoder.input().end()?;
        Ok(decoder.next_row(&mut rows)?)
    };
    let lacks_time = read(&with_time)
        .is_err_and(|error| error.sqlstate == sqlstate::BAD_COPY_FILE_FORMAT)
        && read(&declared) == Ok(true);
    let name = [target.database.name.clone(), target.table.name.clone()];
    if !lacks_time || has_rows(session, &name).await? {
        return Ok(None);
    }
    if let ast::CopySource::Table { columns, .. } = &mut copy.source {
        *columns = declared.iter().map(|column| sql::ast::quoted(&column.name)).collect();
    }
    match write_undecided(session, &name, &Statement::Copy(Box::new(copy)), &[]).await? {
        Output::CopyIn(copy) => Ok(Some(*copy)),
        _ => Ok(None),
    }
}
