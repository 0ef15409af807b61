//! DECLARE, FETCH, MOVE and CLOSE.

use std::sync::Arc;

use catalog::pg_catalog::prepared::CursorText;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use model::points::batch_bytes;
use model::{TableId, sqlstate};
use session::state::cursor::Scrolling;
use session::state::prepared::{Cursor, Validity};
use session::write::bind::current_row::with_addresses;
use session::{Session, planning};
use sql::ast::parts;
use sql::locking::{locks_rows, tree};
use sql::statement::{CursorOptions, FetchCount, Statement};
use values::error::{Error, Result};

use crate::functions::compute_calls;
use crate::output::Output;

/// Opens a cursor, takes or passes over its rows, or closes it.
pub(crate) async fn run(
    session: &Arc<Session>,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    match statement {
        Statement::Declare(name, options, query, text) => {
            declare(session, name, *options, query, params, text).await
        }
        Statement::Fetch(name, count) => fetch(session, name, *count).await.map(Output::Fetched),
        Statement::Move(name, count) => {
            Ok(Output::Affected("MOVE", pass(session, name, *count).await?))
        }
        Statement::Close(name) => {
            session.kept.close(name.as_deref())?;
            Ok(Output::Done(if name.is_some() { "CLOSE CURSOR" } else { "CLOSE CURSOR ALL" }))
        }
        _ => Err(Error::internal("a statement of cursors was expected")),
    }
}

/// Ends the validity of the cursors whose rows a statement would change in PostgreSQL.
pub(crate) fn note_write(session: &Session, statement: &Statement) {
    let Some(name) = sql::ast::target_name(statement) else { return };
    for cursor in session.kept.cursors.lock().values_mut() {
        let tables = match &cursor.validity {
            Validity::UntilWriteOf(tables) => tables,
            Validity::UntilChangeOf(tables) if !matches!(statement, Statement::Insert(_)) => tables,
            _ => continue,
        };
        let written = parts(name).ok().and_then(|name| session.relation_named(&name));
        if written.is_some_and(|table| tables.contains(&table.id)) {
            cursor.validity = Validity::Ended;
        }
    }
}

async fn declare(
    session: &Arc<Session>,
    name: &str,
    CursorOptions { is_held, scrolls }: CursorOptions,
    query: &Statement,
    params: &[ScalarValue],
    text: &Arc<str>,
) -> Result<Output> {
    if !is_held && !session.is_in_block() {
        let message = "DECLARE CURSOR can only be used in transaction blocks";
        return Err(Error::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message)
            .hint("BEGIN first, or declare it WITH HOLD"));
    }
    session.kept.check_new_cursor(name)?;
    let scrolling = match (scrolls, locks_rows(query)) {
        (Some(true), true) => return Err(Error::unsupported("a SCROLL cursor that locks rows")),
        (Some(true), false) => Scrolling::Always,
        (None, false) if !lacks_from(query) => Scrolling::WhileSmall,
        _ => Scrolling::Never,
    };
    let (mut stream, addressed) = start_query(session, query, params, is_held).await?;
    compute_calls(session, &mut stream).await?;
    let stream = counted(session, stream)?;
    let listed = CursorText {
        name: name.to_owned(),
        text: Arc::clone(text),
        is_held,
        is_scrollable: scrolling != Scrolling::Never,
        declared_ns: session.now_ns(),
    };
    session.keep_cursor(listed, stream, addressed, scrolling, validity(session, query)?)?;
    Ok(Output::Done("DECLARE CURSOR"))
}

/// Returns the rows of a cursor, and the tables whose `ctid` they have for WHERE CURRENT OF.
async fn start_query(
    session: &Arc<Session>,
    query: &Statement,
    params: &[ScalarValue],
    is_held: bool,
) -> Result<(SendableRecordBatchStream, Vec<TableId>)> {
    if !is_held && let Some((addressed, tables)) = with_addresses(session, query) {
        match planning::answer(session, &addressed, params).await {
            // A missing feature, a name or a limit may concern only `ctid`.
            Err(error)
                if ["0A", "42", "54"].iter().any(|class| error.sqlstate.starts_with(class)) => {}
            rows => return Ok((rows?, tables)),
        }
    }
    Ok((planning::answer(session, query, params).await?, Vec::new()))
}

/// Counts the batches that wait in a cursor: its current one, and the next, which is computed ahead.
fn counted(
    session: &Session,
    mut rows: SendableRecordBatchStream,
) -> Result<SendableRecordBatchStream> {
    let (memory, schema) = (session.system.memory.clone(), rows.schema());
    let (first, has_ended) = match rows.next().now_or_never() {
        Some(None) => (None, true),
        ready => (ready.flatten(), false),
    };
    let mut lease = memory.lease(2 * first.iter().flatten().map(batch_bytes).sum::<usize>())?;
    let rest = rows.take(if has_ended { 0 } else { usize::MAX }).map(move |batch| {
        memory.resize(&mut lease, 2 * batch.as_ref().map_or(0, batch_bytes))?;
        batch
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(first).chain(rest))))
}

/// Returns whether a query has no FROM. PostgreSQL scrolls such a one only on request.
fn lacks_from(query: &Statement) -> bool {
    tree(query)
        .and_then(|query| query.body.as_select())
        .is_some_and(|select| select.from.is_empty())
}

fn validity(session: &Session, statement: &Statement) -> Result<Validity> {
    let Some(query) = tree(statement).filter(|_| session.is_in_block()) else {
        return Ok(Validity::Always);
    };
    if session.routines.calls.are_planned() {
        let (catalog, called) = (session.catalog(), sql::visit::called_functions(query));
        let tables =
            catalog.schemas(session.identity().tenant).flat_map(|one| catalog.relations(one.id));
        let read = tables.filter(|table| session.may_read(&called, &table.name));
        let read: Vec<_> = read.map(|table| table.id).collect();
        if !read.is_empty() {
            return Ok(Validity::UntilWriteOf(read));
        }
    }
    if !locks_rows(statement) {
        return Ok(Validity::Always);
    }
    let mut tables = Vec::new();
    sql::relations::each_table(&mut query.clone(), |name, _| {
        tables.extend(session.relation_named(name).map(|table| table.id));
        Ok(())
    })?;
    Ok(Validity::UntilChangeOf(tables))
}

async fn fetch(
    session: &Session,
    name: &str,
    count: FetchCount,
) -> Result<SendableRecordBatchStream> {
    let cursor = session.kept.cursor(name)?;
    if cursor.validity == Validity::Ended {
        let what =
            "FETCH after a write to a table that the cursor locks, or that its functions read,";
        return Err(Error::unsupported(what)
            .hint("declare the cursor after the write, or make its functions STABLE"));
    }
    if let Validity::UntilChangeOf(_) = cursor.validity {
        // From now on the client changes the rows that it has fetched.
        let fetched = Cursor { validity: Validity::Always, ..cursor.clone() };
        session.kept.cursors.lock().insert(name.to_owned(), fetched);
    }
    let remaining = cursor.rows.lock().await.seek(count).await?;
    let rows = stream::try_unfold((cursor.rows, remaining), |(rows, mut remaining)| async move {
        let batch = rows.lock().await.read(&mut remaining).await?;
        Ok(batch.map(|batch| (batch, (rows, remaining))))
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(cursor.schema, rows)))
}

/// Passes over rows of a cursor. Returns how many FETCH would have returned.
async fn pass(session: &Session, name: &str, count: FetchCount) -> Result<u64> {
    use FetchCount::{Backward, Relative, Rows};
    let cursor = session.kept.cursor(name)?;
    if matches!(count, Rows(0) | Backward(0) | Relative(0)) {
        return Ok(cursor.rows.lock().await.is_on_row().into());
    }
    let (mut rows, mut passed) = (fetch(session, name, count).await?, 0);
    while let Some(batch) = rows.try_next().await? {
        passed += batch.num_rows() as u64;
    }
    Ok(passed)
}
