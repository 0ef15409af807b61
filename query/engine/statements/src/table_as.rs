//! `CREATE TABLE … AS`: tables that are made of the rows of a query.

mod nanoseconds;

use std::sync::Arc;

use cluster::census::Activity;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, Field, Int64Type, Schema};
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use meta::{Command, NewColumn};
use model::ordinary::ColumnType;
use model::user_type::UserType;
use model::{Codec, ColumnKind, DeclaredType, ValueType};
use runtime::access::Need;
use session::planning::domains::ColumnDomain;
use session::state::notice::Notice;
use session::state::transaction::checks::ReadingLeaders;
use session::state::transaction::compound::tables_read;
use session::write::implied_time::ImpliedTime;
use session::{Session, planning};
use sql::ast::of_query;
use sql::compound::has_changes;
use sql::fragment::Fragment;
use sql::statement::ordinary::{CreateTable, NewTable, TableKind};
use sql::statement::{Statement, TableAs};
use table_definitions::define::column_of_query;
use table_definitions::define::storage::{self, PlainTable, Storage};
use values::error::{Error, Result};
use values::pg_type::{UUID, type_oid};
use values::sql_type::SqlType;

use crate::ddl::kinds::{plain_table, tell_of_ordinary};
use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::skip;
use crate::output::Output;
use crate::views::{columns_of_statement, qualify_name};

fn exists(name: &str) -> Error {
    Error::new("42P07", format!("relation \"{name}\" already exists"))
}

/// Makes a table of the rows of a query, by the same rule for its kind as CREATE TABLE. A series
/// table without tags has no key, and keeps each row.
pub(crate) async fn create_table_as(session: &Arc<Session>, table: &TableAs) -> Result<Output> {
    let (database, name) = session.split_table(&table.name)?;
    let database = session.user_database(&database)?;
    session.check(Need::Create(database.id))?;
    if session.catalog().relation(database.id, name).is_some() {
        if table.if_not_exists {
            return Ok(skip(session, "relation", name, "already exists", "CREATE TABLE AS"));
        }
        return Err(exists(name));
    }
    let schema = named_columns(session, table).await?;
    refuse_summaries(&schema)?;
    // The new table is about to hide those of its name that come later in the search path.
    let mut table = TableAs { name: vec![database.name.clone(), name.to_owned()], ..table.clone() };
    qualify_name(session, &mut table.query, name)?;
    let table = &table;
    let keyless = table.tags.is_empty();
    let is_series = table.kind.map_or(!keyless, |kind| kind == TableKind::Series);
    if !is_series {
        return in_transaction(session, &table.name, || Box::pin(fill(session, table, &schema)))
            .await;
    }
    refuse_composites(&schema, "a series table")?;
    warn_of_domains(session, table, &schema).await?;
    let columns = new_columns(&schema, &table.tags)?;
    let (database_id, own_name) = (database.id, name.to_owned());
    let created = Command::CreateTable {
        database: database_id,
        name: own_name,
        columns,
        keyless,
        key_name: None,
    };
    session.submit_all(vec![created]).await?;
    if !table.with_data {
        return Ok(Output::Done("CREATE TABLE AS"));
    }
    let names = Fragment::names(schema.fields().iter().map(|field| field.name()));
    let into =
        Fragment::fill("{0} ({1})", &[&Fragment::dotted([database.name.as_str(), name]), &names]);
    let filled = async {
        let output = run_insert(session, &insert_of(&into, table)?).await?;
        if let Output::Affected(_, count) = output
            && !keyless
        {
            refuse_duplicates(session, &table.name, count).await?;
        }
        Ok::<_, Error>(output)
    };
    match filled.await {
        Ok(output) => Ok(output),
        Err(error) => {
            // A failed load drops the new table.
            if let Some(table) = session.catalog().table(database.id, name) {
                let dropped = Command::DropTable { table: table.id };
                session.submit_all(vec![dropped]).await?;
            }
            Err(error)
        }
    }
}

/// Refuses a new series table in which some of the inserted rows have replaced others.
async fn refuse_duplicates(session: &Arc<Session>, name: &[String], inserted: u64) -> Result<()> {
    let count = Fragment::dotted(name).clause("SELECT count(*) FROM {0}").statement()?;
    let _leaders = ReadingLeaders::begin(session);
    let batches: Vec<_> = planning::query(session, &count, &[]).await?.try_collect().await?;
    let counts = batches.iter().flat_map(|one| one.column(0).as_primitive::<Int64Type>().values());
    let replaced = inserted.saturating_sub(counts.sum::<i64>().unsigned_abs());
    if replaced == 0 {
        return Ok(());
    }
    let key = format!("{}_pkey", name.last().map_or("", String::as_str));
    let message = format!("duplicate key value violates unique constraint \"{key}\"");
    Err(Error::new(model::sqlstate::UNIQUE_VIOLATION, message)
        .detail(format!("{replaced} of the rows have the same time and tags as another."))
        .hint("name more tags, or choose among the rows with DISTINCT ON"))
}

/// Refuses to store summaries of the Toolkit, because no accessor would read their text.
pub(crate) fn refuse_summaries(schema: &Schema) -> Result<()> {
    let Some(field) = schema.fields().iter().find(|one| has_summary(one)) else { return Ok(()) };
    let what =
        format!("storing the summaries of column \"{}\" in a table or a snapshot", field.name());
    Err(Error::unsupported(what).hint(
        "store the results of accessors, or keep the summaries in a view or a continuous aggregate",
    ))
}

/// Returns whether the values of a column are summaries of the Toolkit, or contain some.
pub(crate) fn has_summary(field: &Field) -> bool {
    match field.data_type() {
        form if toolkit::summary_kind(form).is_some() => true,
        DataType::Struct(fields) => fields.iter().any(|field| has_summary(field)),
        DataType::List(item) => has_summary(item),
        _ => false,
    }
}

/// Refuses the columns that a kind of table would compare by their texts.
pub(crate) fn refuse_composites(schema: &Schema, kind: &str) -> Result<()> {
    let found = schema.fields().iter().find_map(|field| values::column_types::composite_of(field));
    found.map_or(Ok(()), |own| {
        Err(Error::unsupported(format!("making {kind} of a query with the type {}", own.name))
            .hint("select its fields, or make a permanent table USING heap"))
    })
}

/// Makes an ordinary table or a hypertable of the rows of a query, in the open transaction.
async fn fill(session: &Arc<Session>, table: &TableAs, schema: &Schema) -> Result<Output> {
    if !table.tags.is_empty() {
        return Err(Error::unsupported("TAGS of an ordinary table").hint("leave USING heap out"));
    }
    let (name, database) = (table.name.clone(), session.schema(&table.name[0])?);
    let column = |field: &Arc<Field>| column_of_query(field, &database.enums);
    let columns = schema.fields().iter().map(column).collect::<Result<_>>()?;
    let mut new = NewTable { name, if_not_exists: false, columns, constraints: Vec::new() };
    keep_domains(session, table, &mut new).await?;
    let create = CreateTable {
        table: new,
        kind: table.kind,
        is_auto: false,
        hypertable: None,
        has_stray_options: false,
        retention: None,
    };
    let keeps_rows = database.expires_rows() && reads_only_ordinary(session, &table.query)?;
    let plain = if keeps_rows { PlainTable::Ordinary } else { plain_table(session) };
    let Storage::Defined(ddl) = storage::choose(&create, plain)? else {
        return Err(Error::internal("only TAGS or USING makes a series table of a query"));
    };
    if table.with_data {
        Box::pin(nanoseconds::refuse_rounding(session, &table.query, schema)).await?;
    }
    apply_ddl(session, &ddl).await?;
    let made = session.relation_named(&table.name).ok_or_else(|| Error::internal("it was made"))?;
    if table.kind.is_none() {
        tell_of_ordinary(session, &made);
    }
    if !table.with_data {
        return Ok(Output::Done("CREATE TABLE AS"));
    }
    let insert = insert_of(&Fragment::dotted(&table.name), table)?;
    let filled = run_insert(session, &insert).await;
    filled.map_err(|error| ImpliedTime::explain(ImpliedTime::of(&made).as_ref(), error))
}

/// Returns whether a query reads tables, and only ordinary ones. A copy of their rows must not expire.
fn reads_only_ordinary(session: &Session, query: &ast::Query) -> Result<bool> {
    let tables = tables_read(session, query)?;
    Ok(!tables.is_empty() && !tables.iter().any(|table| table.is_series()))
}

/// Gives the columns of a new ordinary table the domains of its query.
pub(crate) async fn keep_domains(
    session: &Session,
    table: &TableAs,
    new: &mut NewTable,
) -> Result<()> {
    let home = session.schema(&new.name[0])?;
    let domains = session.domains_of(&statement_of(table), &[]).await?;
    for (column, found) in new.columns.iter_mut().zip(domains) {
        let Some(ColumnDomain { domain, is_padded }) = found else { continue };
        let own =
            home.enums.iter().find(|one| (&one.name, &one.body) == (&domain.name, &domain.body));
        if is_padded && domain.domain().is_some_and(|(base, _)| base.not_null) {
            warn_of_domain(session, &column.name, &domain, "the query may give it NULLs");
        } else {
            column.column_type = ColumnType::Enum(Box::new(own.cloned().unwrap_or(domain)));
        }
    }
    Ok(())
}

/// Warns of the domains that a new series table loses.
async fn warn_of_domains(session: &Session, table: &TableAs, schema: &Schema) -> Result<()> {
    let domains = session.domains_of(&statement_of(table), &[]).await?;
    for (field, found) in schema.fields().iter().zip(domains) {
        let Some(ColumnDomain { domain, .. }) = found else { continue };
        warn_of_domain(session, field.name(), &domain, "series tables have no domains");
    }
    Ok(())
}

fn warn_of_domain(session: &Session, column: &str, domain: &UserType, reason: &str) {
    let message =
        format!("column \"{column}\" loses the checks of the domain {}: {reason}", domain.name);
    session.notice(Notice::warning(model::sqlstate::WARNING, message));
}

/// Returns the query of a new table as a statement.
fn statement_of(table: &TableAs) -> Statement {
    let query = table.query.clone();
    if has_changes(&query) { Statement::Compound(query) } else { of_query(query) }
}

/// Returns the INSERT that fills a new table.
pub(crate) fn insert_of(into: &Fragment, table: &TableAs) -> Result<Statement> {
    let Statement::Insert(mut insert) = into.clause("INSERT INTO {0} SELECT 1").statement()? else {
        return Err(Error::internal("an INSERT was made"));
    };
    let source = insert.source.insert(table.query.clone());
    if !has_changes(source) {
        return Ok(Statement::Insert(insert));
    }
    let with = source.with.take();
    let body = Box::new(ast::SetExpr::Insert(ast::Statement::Insert(insert.as_ref().clone())));
    Ok(Statement::Compound(Box::new(ast::Query { with, body, ..sql::ast::template() })))
}

/// Runs the result of [`insert_of`].
pub(crate) async fn run_insert(session: &Arc<Session>, statement: &Statement) -> Result<Output> {
    let count = match statement {
        Statement::Compound(query) => match crate::compound::run(session, query, &[]).await? {
            Output::Affected(_, count) => count,
            _ => return Err(Error::internal("an INSERT tells its count")),
        },
        _ => {
            let table = session::write::table_of(session, statement)?;
            let count = session::write::run(session, statement, &[]).await?.count;
            session.system.count_rows(table.object_id(), Activity::Inserted, count);
            count
        }
    };
    Ok(Output::Affected("SELECT", count))
}

/// Returns the columns of a table that is made of a query.
pub(crate) async fn named_columns(session: &Session, table: &TableAs) -> Result<Schema> {
    let mut fields = columns_of_statement(session, statement_of(table)).await?.fields().to_vec();
    if table.columns.len() > fields.len() {
        return Err(Error::syntax("too many column names were specified"));
    }
    for (field, name) in fields.iter_mut().zip(&table.columns) {
        Arc::make_mut(field).set_name(name);
    }
    Ok(Schema::new(fields))
}

fn has_time(schema: &Schema) -> bool {
    schema
        .field_with_name("time")
        .is_ok_and(|time| matches!(time.data_type(), DataType::Timestamp(..)))
}

/// Returns the type of a field that keeps all digits of a numeric column.
fn numeric_type(field: &Field) -> Option<ColumnType> {
    let form = field.data_type();
    if !form.is_decimal() && !values::numeric::arrays::is_free(form) {
        return None;
    }
    match SqlType::of_field(field).stored(&[]) {
        Some(fixed @ ColumnType::Numeric(Some(_))) => Some(fixed),
        _ => Some(ColumnType::FreeNumeric(None)),
    }
}

fn new_columns(schema: &Schema, tags: &[String]) -> Result<Vec<NewColumn>> {
    for tag in tags {
        match schema.field_with_name(tag).map(Field::data_type) {
            Ok(found) if found.is_signed_integer() => {}
            Ok(DataType::Utf8 | DataType::Date32) => {}
            Ok(_) => return Err(values::types::no_tag_type(tag)),
            Err(_) => return Err(Error::new("42703", format!("column \"{tag}\" does not exist"))),
        }
    }
    if !has_time(schema) {
        let error = Error::new("42703", "the query has no column \"time\" of instants");
        return Err(error.hint("name it: SELECT … AS time"));
    }
    let kind = |field: &Field| -> Result<ColumnKind> {
        if tags.contains(field.name()) {
            return Ok(ColumnKind::Tag);
        }
        if field.name() == "time" {
            return Ok(ColumnKind::Time);
        }
        if let Some(numeric) = numeric_type(field) {
            return Ok(ColumnKind::Field(numeric.stored()));
        }
        Ok(ColumnKind::Field(match field.data_type() {
            DataType::UInt64 => ValueType::U64,
            whole if whole.is_integer() => ValueType::I64,
            DataType::Float32 | DataType::Float64 => ValueType::F64,
            DataType::Boolean => ValueType::Bool,
            DataType::Utf8 | DataType::Date32 => ValueType::Str,
            other => {
                let message = format!(
                    "column \"{}\" of type {}",
                    field.name(),
                    values::types::pg_name(other)
                );
                return Err(Error::unsupported(message).hint("cast it to what a field can hold"));
            }
        }))
    };
    // With tags the order is time, tags, fields; without, that of the query.
    let is_listed = |field: &&Arc<Field>| tags.is_empty() || field.name() != "time";
    let fields = schema.fields().iter().filter(is_listed);
    let column = |field: &Arc<Field>| {
        Ok(NewColumn {
            name: field.name().clone(),
            kind: kind(field)?,
            not_null: false,
            codec: Codec::Default,
            shape: None,
            declared: match field.data_type() {
                found if found.is_integer() && tags.contains(field.name()) => {
                    Some(DeclaredType::Integer)
                }
                DataType::Date32 => Some(DeclaredType::Date),
                _ => (type_oid(field) == UUID).then_some(DeclaredType::Uuid),
            },
            exact_type: SqlType::of_field(field)
                .extension_type()
                .filter(|_| !tags.contains(field.name()))
                .map(ColumnType::Extension)
                .or_else(|| numeric_type(field)),
            default: None,
        })
    };
    let mut columns = fields.map(column).collect::<Result<Vec<_>>>()?;
    columns.sort_by_key(|column| column.kind != ColumnKind::Tag);
    Ok(columns)
}
