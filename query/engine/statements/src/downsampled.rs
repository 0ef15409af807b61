//! The statements that write the [relation of a table's history](catalog::downsampled).
//!
//! INSERT and COPY add windows. The relation exists with its table, so a restore's statements that
//! create, alter, empty or drop it do nothing. PostgreSQL runs them, and keeps the lines as a table.

use std::sync::Arc;

use catalog::downsampled::{COLUMN, PREFIX, table_of};
use cluster::state_rows::WindowRecord;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::SecurableKind;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::state::notice::Notice;
use session::write::copy::{CopyIn, Destination, FileReceiver};
use session::write::ordinary::atomically;
use session::write::state_rows;
use session::{Session, planning};
use sql::ast::parts;
use sql::statement::postgres::PostgresStatement;
use sql::statement::{Definition, Statement};
use tokio::sync::Mutex;
use values::error::{Error, Result};

use crate::output::{Output, tag_of};
use crate::{table_locks, transaction};

/// A COPY stores its lines each time they take so many bytes.
const PART_BYTES: usize = 2 << 20;
const LINE_BYTES_MAX: usize = 16 << 20;
/// An INSERT converts so many windows at a time.
const PART_LINES: usize = 1_024;

/// A COPY into the relation.
struct WindowCopy {
    session: Arc<Session>,
    name: Vec<String>,
    /// The bytes that are not stored yet, and the number of the windows that are.
    progress: Mutex<(Vec<u8>, u64)>,
}

/// Returns the name that a statement writes or defines, if it may mean such a relation.
pub(crate) fn target(session: &Session, statement: &Statement) -> Option<Vec<String>> {
    let has_prefix = |name: &&ast::ObjectName| {
        name.0
            .last()
            .and_then(|part| part.as_ident())
            .is_some_and(|part| part.value.starts_with(PREFIX))
    };
    let parts_of = |name| parts(Some(name).filter(has_prefix)?).ok();
    let name = match statement {
        Statement::Insert(_) => parts_of(sql::ast::target_name(statement)?)?,
        Statement::Copy(copy) => match &copy.source {
            ast::CopySource::Table { table_name, .. } if !copy.to => parts_of(table_name)?,
            _ => return None,
        },
        Statement::Truncate(truncate) if truncate.table_names.len() == 1 => {
            parts_of(&truncate.table_names[0].name)?
        }
        Statement::Definition(definition) => match &**definition {
            Definition::CreateTable(new)
                if new.table.columns.iter().map(|one| &one.name).eq([COLUMN]) =>
            {
                new.table.name.clone()
            }
            Definition::AlterTable { name, .. } => name.clone(),
            Definition::Postgres(own) => match &own.statement {
                PostgresStatement::Owner { kind: SecurableKind::Table, object, .. } => {
                    object.name.clone()
                }
                _ => return None,
            },
            Definition::DropTable { names, .. } if names.len() == 1 => names[0].clone(),
            _ => return None,
        },
        _ => return None,
    };
    let is_meant = name.last()?.starts_with(PREFIX)
        && session.relation_named(&name).is_none()
        && session.view_named(&name).is_none();
    is_meant.then_some(name)
}

/// Runs a statement with such a [`target`]. Returns `None` if it is a statement like any other.
pub(crate) async fn run(
    session: &Arc<Session>,
    name: &[String],
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Option<Output>> {
    transaction::check_read_only(session, statement)?;
    let tag = match statement {
        Statement::Definition(definition) => match **definition {
            Definition::CreateTable(_) => "CREATE TABLE",
            Definition::DropTable { .. } => "DROP TABLE",
            _ => "ALTER TABLE",
        },
        Statement::Truncate(_) => "TRUNCATE TABLE",
        _ if table_named(session, name).is_none() => {
            return Ok(session.is_restoring().then(|| leave_out(session, name, statement)));
        }
        _ => return write(session, name, statement, params).await.map(Some),
    };
    Ok(session.is_restoring().then_some(Output::Done(tag)))
}

/// Skips the windows of a table that a dump has excluded.
fn leave_out(session: &Session, name: &[String], statement: &Statement) -> Output {
    let message = format!("\"{}\" is left out, because its table is missing", name.join("."));
    session.notice_once(Notice::warning(sqlstate::WARNING, message));
    if !matches!(statement, Statement::Copy(_)) {
        return Output::Affected(tag_of(statement), 0);
    }
    let destination = Destination::File(Box::new(SkippedCopy), None);
    Output::CopyIn(Box::new(CopyIn(destination, Default::default())))
}

struct SkippedCopy;

impl FileReceiver for SkippedCopy {
    fn push<'a>(&'a self, _: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn is_binary(&self) -> bool {
        false
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async { Ok(0) })
    }
}

/// Returns the name of the table that stands for such a relation in locks, and any other name as it is.
pub(crate) fn locked_name(session: &Session, name: &[String]) -> Vec<String> {
    let mut locked = name.to_vec();
    if let Some((last, table)) = locked.last_mut().zip(table_named(session, name)) {
        last.clone_from(&table.name);
    }
    locked
}

fn table_named(session: &Session, name: &[String]) -> Option<Arc<TableSchema>> {
    let (last, path) = name.split_last()?;
    let table =
        session.relation_named(&[path, &[last.strip_prefix(PREFIX)?.to_owned()]].concat())?;
    table_of(&session.catalog(), table.database, last).cloned()
}

fn writable_table(session: &Session, name: &[String]) -> Result<Arc<TableSchema>> {
    let table = table_named(session, name)
        .ok_or_else(|| catalog::deferred::catalog_conflict("the table was dropped"))?;
    session.check(Need::insert(Object::table(table.database, table.id))).map(|()| table)
}

async fn write(
    session: &Arc<Session>,
    name: &[String],
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Output> {
    let table = writable_table(session, name)?;
    let locks = table_locks::lock_loaded(session, &locked_name(session, name)).await?;
    match statement {
        Statement::Copy(copy) if copy.options.is_empty() && copy.filter.is_none() => {
            let copy = WindowCopy {
                session: Arc::clone(session),
                name: name.to_vec(),
                progress: Mutex::default(),
            };
            Ok(Output::CopyIn(Box::new(CopyIn(Destination::File(Box::new(copy), None), locks))))
        }
        Statement::Insert(insert)
            if let (Some(source), None) = (&insert.source, &insert.returning) =>
        {
            let query = &sql::ast::of_query(source.clone());
            let work =
                || -> BoxFuture<'_, _> { Box::pin(insert_selected(session, name, query, params)) };
            Ok(Output::Affected(
                tag_of(statement),
                atomically(session, table.database, work).await?,
            ))
        }
        _ => Err(Error::unsupported("this clause in a write of downsampled windows")
            .hint("leave options and RETURNING out")),
    }
}

async fn insert_selected(
    session: &Arc<Session>,
    name: &[String],
    query: &Statement,
    params: &[ScalarValue],
) -> Result<u64> {
    let (mut rows, mut count) = (planning::query(session, query, params).await?, 0);
    while let Some(batch) = rows.try_next().await? {
        let [column] = batch.columns() else {
            return Err(Error::syntax(format!(
                "\"{}\" has only the column {COLUMN}",
                name.join(".")
            )));
        };
        let texts = cast(column, &DataType::Utf8)?;
        let lines: Vec<&str> =
            texts.as_string::<i32>().iter().map(Option::unwrap_or_default).collect();
        for lines in lines.chunks(PART_LINES) {
            count += add_lines(session, name, lines).await?;
        }
    }
    Ok(count)
}

/// Adds windows in the open transaction, and returns the number of those that the table keeps.
async fn add_lines(session: &Session, name: &[String], lines: &[&str]) -> Result<u64> {
    let table = writable_table(session, name)?;
    let records: serde_json::Result<Vec<WindowRecord>> =
        lines.iter().map(|line| serde_json::from_str(line)).collect();
    let mut records = records.map_err(|error| {
        let message = format!("invalid downsampled window for table \"{}\": {error}", table.name);
        Error::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
            .hint("write the rows of another table's _downsampled_ relation")
    })?;
    let start = session.catalog().history_start(&table, session.database().old_by_ns());
    records.retain(|record| record.first_ns >= start);
    if records.len() < lines.len() {
        let message = format!(
            "windows of \"{}\" are left out that are older than the TTL and DOWNSAMPLE of its database keep",
            table.name
        );
        session.notice_once(Notice::warning(sqlstate::WARNING, message));
    }
    state_rows::add(session, &table, &records).await.map(|_| records.len() as u64)
}

impl WindowCopy {
    async fn store(&self, bytes: &[u8]) -> Result<u64> {
        let text = str::from_utf8(bytes).map_err(|error| {
            Error::new(
                sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
                format!("downsampled windows must be in UTF-8: {error}"),
            )
        })?;
        // JSON has no control characters, so COPY has escaped only its backslashes.
        let text = text.replace(r"\\", r"\");
        let lines: Vec<&str> = text.lines().filter(|line| !["", r"\."].contains(line)).collect();
        if lines.is_empty() {
            return Ok(0);
        }
        let Self { session, name, .. } = self;
        let lines = &lines;
        let work = || -> BoxFuture<'_, _> { Box::pin(add_lines(session, name, lines)) };
        atomically(session, writable_table(session, name)?.database, work).await
    }
}

impl FileReceiver for WindowCopy {
    fn push<'a>(&'a self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (unstored, count) = &mut *self.progress.lock().await;
            for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                unstored.extend_from_slice(piece);
                if unstored.len() > PART_BYTES + LINE_BYTES_MAX {
                    let message =
                        format!("a downsampled window has at most {} MiB", LINE_BYTES_MAX >> 20);
                    return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
                }
                if unstored.len() >= PART_BYTES && piece.ends_with(b"\n") {
                    *count += self.store(&std::mem::take(unstored)).await?;
                }
            }
            Ok(())
        })
    }

    fn is_binary(&self) -> bool {
        false
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        let (unstored, count) = std::mem::take(self.progress.get_mut());
        Box::pin(async move { Ok(count + self.store(&unstored).await?) })
    }
}
