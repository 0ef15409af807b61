//! Views made and dropped; tables made of a query's rows.
//!
//! The tables of a view are named with their databases when it is made, so that a search path does not change what it
//! reads.

use std::ops::ControlFlow;
use std::sync::Arc;

use cluster::census::Activity;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use meta::{Command, NewColumn, TEMPORARY_SCHEMA};
use model::DeclaredType;
use model::ordinary::ColumnType;
use model::user_type::UserType;
use model::{Codec, ColumnKind, ValueType};
use sql::ast::{of_query, quoted};
use sql::compound::has_changes;
use sql::dialect_marks;
use sql::early_views;
use sql::fragment::Fragment;
use sql::relations::each_source;
use sql::simple_view::qualifiers::scope_queries;
use sql::statement::ordinary::{Ddl, NewTable, TableKind};
use sql::statement::{Statement, TableAs};
use sql::written::written;
use table_definitions::define::column_of_query;
use table_definitions::define::undecided::lacks_time;
use values::error::{Error, Result};
use values::pg_type::{UUID, type_oid};
use values::quoting;
use values::sql_type::SqlType;

use crate::ddl::dependents::{DropMode, drop_objects};
use crate::ddl::ordinary::apply_ddl;
use crate::ddl::ordinary::in_transaction;
use crate::ddl::{skip, undecided};
use crate::output::Output;
use crate::prepare;
use crate::sealing::followers::Followers;
use runtime::access::{Need, Object};
use session::Session;
use session::planning::domains::ColumnDomain;
use session::planning::uses::record;
use session::state::notice::Notice;

fn exists(name: &str) -> Error {
    Error::new("42P07", format!("relation \"{name}\" already exists"))
}

/// Makes a table of the rows of a query: `time` is its time, the columns named are its tags. Without tags there is
/// no key, and each row is kept.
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
    let fits_series = || !session.is_postgres_mode() && new_columns(&schema, &[]).is_ok();
    let is_series =
        table.kind.map_or_else(|| !keyless || fits_series(), |kind| kind == TableKind::Series);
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
    for field in schema.fields().iter().filter(|field| exceeds_double(field.data_type())) {
        let message = format!(
            "the numeric column \"{}\" becomes a DOUBLE, which keeps about {} digits: USING heap keeps all",
            field.name(),
            f64::DIGITS
        );
        session.notice(Notice::warning(model::sqlstate::WARNING, message));
    }
    if !table.with_data {
        return Ok(Output::Done("CREATE TABLE AS"));
    }
    let names = Fragment::names(schema.fields().iter().map(|field| field.name()));
    let into =
        Fragment::fill("{0} ({1})", &[&Fragment::dotted([database.name.as_str(), name]), &names]);
    match async { run_insert(session, &insert_of(&into, table)?).await }.await {
        Ok(output) => Ok(output),
        Err(error) => {
            // What could not be filled was never there.
            if let Some(table) = session.catalog().table(database.id, name) {
                let dropped = Command::DropTable { table: table.id };
                session.submit_all(vec![dropped]).await?;
            }
            Err(error)
        }
    }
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

/// Returns whether a type is a numeric that may have more digits than a double keeps.
fn exceeds_double(form: &DataType) -> bool {
    match form {
        DataType::Decimal128(digits, _) => u32::from(*digits) > f64::DIGITS,
        _ => values::numeric::arrays::is_free(form),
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

/// Makes an ordinary table of the rows of a query, in the open transaction.
async fn fill(session: &Arc<Session>, table: &TableAs, schema: &Schema) -> Result<Output> {
    if !table.tags.is_empty() {
        return Err(Error::unsupported("TAGS of an ordinary table").hint("leave USING heap out"));
    }
    let (name, database) = (table.name.clone(), session.schema(&table.name[0])?);
    let column = |field: &Arc<Field>| column_of_query(field, session.dialect(), &database.enums);
    let columns = schema.fields().iter().map(column).collect::<Result<_>>()?;
    let mut new = NewTable { name, if_not_exists: false, columns, constraints: Vec::new() };
    keep_domains(session, table, &mut new).await?;
    apply_ddl(session, &Ddl::CreateTable(new)).await?;
    if !table.with_data {
        return Ok(Output::Done("CREATE TABLE AS"));
    }
    let insert = insert_of(&Fragment::dotted(&table.name), table)?;
    run_insert(session, &insert).await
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
        let Some(found) = found else { continue };
        let is_inherited = found.is_inherited(session);
        let ColumnDomain { domain, is_padded, .. } = found;
        let own =
            home.enums.iter().find(|one| (&one.name, &one.body) == (&domain.name, &domain.body));
        if is_padded && domain.domain().is_some_and(|(base, _)| base.not_null) {
            warn_of_domain(session, &column.name, &domain, "the query may give it NULLs");
        } else if !is_inherited {
            warn_of_domain(session, &column.name, &domain, "cast the column to it to keep them");
        } else if let Some(own) = own.or(session.is_postgres_mode().then_some(&domain)) {
            column.column_type = ColumnType::Enum(Box::new(own.clone()));
        } else {
            warn_of_domain(session, &column.name, &domain, "that is of another database");
        }
    }
    Ok(())
}

/// Warns of the domains that a new series table loses.
async fn warn_of_domains(session: &Session, table: &TableAs, schema: &Schema) -> Result<()> {
    let domains = session.domains_of(&statement_of(table), &[]).await?;
    for (field, found) in schema.fields().iter().zip(domains) {
        let Some(ColumnDomain { domain, .. }) = found else { continue };
        warn_of_domain(session, field.name(), &domain, "only USING heap keeps them");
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

/// Returns the columns that casts to some types give.
pub(crate) async fn fields_of(session: &Session, types: Vec<ast::DataType>) -> Result<SchemaRef> {
    let casts: Vec<_> = types
        .into_iter()
        .map(|to| sql::ast::cast_to(ast::Expr::value(ast::Value::Null), to))
        .collect();
    columns_of_statement(session, sql::ast::select_values(&casts)).await
}

fn has_time(schema: &Schema) -> bool {
    schema
        .field_with_name("time")
        .is_ok_and(|time| matches!(time.data_type(), DataType::Timestamp(..)))
}

pub(crate) async fn create_view(
    session: &Arc<Session>,
    (name, columns): (&[String], &[String]),
    replace: bool,
    security: meta::ViewSecurity,
    query: &ast::Query,
) -> Result<Output> {
    let mut name = name.to_vec();
    if let [bare] = name.as_slice()
        && qualify(session, &mut query.clone(), None)?
    {
        session.notice(Notice::plain(format!("view \"{bare}\" will be a temporary view")));
        name.insert(0, TEMPORARY_SCHEMA.to_owned());
    }
    let name = name.as_slice();
    if session.dialect() == model::Dialect::Postgresql && early_views::selects_all(&query.body) {
        Box::pin(decide_tables(session, query)).await?;
    }
    let mut commands = view_commands(session, (name, columns), replace, query).await?;
    let options = crate::postgres::options_of_view(session, &commands, security)?;
    commands.extend(options);
    let commands = &commands;
    match session.view_named(name).filter(|old| replace && Followers::exist(session, old.id)) {
        None => submit_view(session, commands.clone()).await?,
        Some(old) => {
            let work = || -> BoxFuture<'_, _> {
                Box::pin(async {
                    let followers = Followers::of(session, old.id).await?;
                    submit_view(session, commands.clone()).await?;
                    followers.follow(session).await
                })
            };
            in_transaction(session, name, work).await?;
        }
    }
    Ok(Output::Done("CREATE VIEW"))
}

/// Submits the commands that create a view, with the record of what it uses.
pub(super) async fn submit_view(session: &Session, mut commands: Vec<Command>) -> Result<()> {
    if let Some(create @ Command::CreateView { database, name, .. }) = commands.first()
        && !create.is_temporary()
        && let Ok(after) = session.catalog().with(&Command::All(commands.clone())).map(Box::new)
        && let Some(view) = after.view(*database, name)
    {
        commands.extend(record(session, &after, meta::Dependent::Relation(view.id)).await);
    }
    session.submit_all(commands).await
}

/// Makes the empty undecided tables of a query ordinary. Otherwise `*` would include their `time`,
/// which goes with their first row.
pub(crate) async fn decide_tables(session: &Arc<Session>, query: &ast::Query) -> Result<()> {
    let text = written(query)?;
    if text
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .any(|word| word.eq_ignore_ascii_case("time"))
    {
        return Ok(());
    }
    for name in sql::relations::tables_of(&text) {
        if let Some(table) = session.relation_named(&name).filter(|table| lacks_time(table))
            && session.check(Need::Define(Object::table(table.database, table.id))).is_ok()
        {
            in_transaction(session, &name, || Box::pin(undecided::decide(session, &name, &table)))
                .await?;
        }
    }
    Ok(())
}

/// Checks the query of a view, and returns the commands that create it.
pub(super) async fn view_commands(
    session: &Session,
    (name, columns): (&[String], &[String]),
    replace: bool,
    query: &ast::Query,
) -> Result<Vec<Command>> {
    let (database, name) = session.split_table(name)?;
    let is_temporary = database == TEMPORARY_SCHEMA;
    let database = session.schema(&database)?.id;
    session.check(Need::Create(database))?;
    if let Some(old) = session.catalog().view(database, name).filter(|_| replace) {
        session.check(Need::own_view(old))?;
    }
    session::planning::files::refuse_in_view(query)?;
    session::planning::pivots::refuse_in_view(query)?;
    let mut query = query.clone();
    if qualify(session, &mut query, None)? && !is_temporary {
        return Err(
            Error::unsupported("a lasting view of a temporary object").hint("use CREATE TEMP VIEW")
        );
    }
    if session.dialect() == model::Dialect::Postgresql {
        session::planning::binding::bind_names(session, &mut query)?;
    } else {
        session::planning::binding::bind_functions(session, &mut query)?;
    }
    early_views::protect_replacements(&mut query);
    if let Some(old) = session.catalog().view(database, name) {
        session.refuse_recursion(&query, old)?;
    }
    let found = columns_of(session, query.clone()).await?;
    if session.dialect() == model::Dialect::Postgresql {
        Box::pin(session::planning::fixed_times::fix_times(session, &mut query)).await?;
    }
    let (mut definition, has_star) = (written(&query)?, early_views::selects_all(&query.body));
    if columns.len() > found.fields().len() {
        return Err(Error::syntax("CREATE VIEW names more columns than the query has"));
    }
    let mut named = Vec::new();
    for (at, field) in found.fields().iter().enumerate() {
        let name = columns.get(at).unwrap_or(field.name()).clone();
        if named.iter().any(|(other, _)| *other == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(Error::new("42701", message));
        }
        named.push((name, field.data_type().to_string()));
    }
    if has_star {
        // Columns that tables get later are none of the view's.
        let names = found.fields().iter().map(|field| quoting::name(field.name()));
        let names = names.collect::<Vec<_>>().join(", ");
        definition = format!("SELECT {names} FROM ({definition}) AS {}", quoting::name(name));
    }
    let ownership = if is_temporary { None } else { Some(session.ownership(database, name)?) };
    let (name, definition) =
        (name.to_owned(), dialect_marks::marked(&definition, session.dialect()));
    let create = Command::CreateView {
        database,
        name,
        columns: named,
        definition,
        replace,
        external: false,
    };
    Ok([create].into_iter().chain(ownership).collect())
}

/// Returns the write of a table that a write of a view stands for; `None` for any other statement.
pub(crate) fn write_of_table(
    session: &Session,
    statement: &Statement,
) -> Result<Option<Statement>> {
    if let Some(write) = session::partitions::redirect(session, statement)? {
        return Ok(Some(write));
    }
    let name = sql::ast::target_name(statement)
        .filter(|_| session.dialect() == model::Dialect::Postgresql);
    let view = name.and_then(|name| session.view_named(&sql::ast::parts(name).ok()?));
    let Some(view) = view.filter(|view| view.materialized.is_none()) else { return Ok(None) };
    let simple = catalog::views::simple(&session.catalog(), &view).ok_or_else(|| {
        let message = format!("cannot write to view \"{}\"", view.name);
        let hint =
            "only a view of the dialect postgresql that selects rows of one table takes writes";
        Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(hint)
    })?;
    match simple.rewrite(&view.name, statement.clone()) {
        // Most writes need no analysis to tell which columns are the view's.
        Err(error) if error.sqlstate == model::sqlstate::FEATURE_NOT_SUPPORTED => {
            simple.rewrite(&view.name, qualify_columns(session, statement)?).map(Some)
        }
        rewritten => rewritten.map(Some),
    }
}

/// Returns a write with the relation before each column that the analyzer resolves.
fn qualify_columns(session: &Session, write: &Statement) -> Result<Statement> {
    let mut qualified = write.clone();
    for query in scope_queries(write).unwrap_or_default() {
        let Statement::Query(query) = query else { continue };
        match session::planning::uses::find_qualifiers(session, &query) {
            Ok(qualifiers) => qualifiers.apply(&mut qualified),
            // No privilege is checked yet, so the error must not suggest the names of columns.
            Err(error)
                if [model::sqlstate::AMBIGUOUS_COLUMN, model::sqlstate::UNDEFINED_COLUMN]
                    .contains(&error.sqlstate) =>
            {
                return Err(Error { hint: None, ..error });
            }
            // The names stay as they are, and the rewrite refuses them.
            Err(_) => {}
        }
    }
    Ok(qualified)
}

/// Returns the columns of a query, which must have no parameters.
async fn columns_of(session: &Session, query: ast::Query) -> Result<SchemaRef> {
    columns_of_statement(session, of_query(Box::new(query))).await
}

/// Returns the columns of a query as a statement, which must have no parameters.
pub(crate) async fn columns_of_statement(session: &Session, query: Statement) -> Result<SchemaRef> {
    let prepared = prepare::prepare_statement(session, query, &[]).await?;
    if !prepared.parameters.is_empty() {
        return Err(Error::new("42P02", "there is no parameter here"));
    }
    prepared.columns.ok_or_else(|| Error::internal("a query has columns"))
}

pub(crate) async fn drop_views(
    session: &Arc<Session>,
    names: &[Vec<String>],
    (if_exists, cascade): (bool, bool),
) -> Result<Output> {
    let mut commands = Vec::new();
    for parts in names {
        let (database, name) = session.locate(parts)?;
        let view = match session.schema(&database) {
            Ok(database) => session.catalog().view(database.id, name).cloned(),
            Err(_) if if_exists => None,
            Err(error) => return Err(error),
        };
        match view {
            Some(view) if view.external => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP TABLE"));
            }
            Some(view) if view.materialized.is_some() => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP MATERIALIZED VIEW"));
            }
            Some(view) => {
                session.check_drop(Need::own_view(&view), view.database)?;
                commands.push(Command::DropView { view: view.id });
            }
            None if crate::snapshots::is_named(session, parts) => {
                let error = Error::new("42809", format!("\"{name}\" is not a view"));
                return Err(error.hint("DROP MATERIALIZED VIEW"));
            }
            None if if_exists => {
                drop(skip(session, "view", &parts.join("."), "does not exist", "DROP VIEW"));
            }
            None => {
                let message = format!("view \"{}\" does not exist", parts.join("."));
                return Err(Error::new("42P01", message));
            }
        }
    }
    drop_objects(session, commands, DropMode::of(cascade)).await?;
    Ok(Output::Done("DROP VIEW"))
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
        Ok(ColumnKind::Field(match field.data_type() {
            DataType::UInt64 => ValueType::U64,
            whole if whole.is_integer() => ValueType::I64,
            DataType::Float32 | DataType::Float64 | DataType::Decimal128(..) => ValueType::F64,
            form if values::numeric::arrays::is_free(form) => ValueType::F64,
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
                .map(ColumnType::Extension),
            default: None,
        })
    };
    let mut columns = fields.map(column).collect::<Result<Vec<_>>>()?;
    columns.sort_by_key(|column| column.kind != ColumnKind::Tag);
    Ok(columns)
}

/// Names the tables of a query with their database, and without their tenant: a dump may be restored into another.
/// Returns whether one of them, or a function that it calls, is temporary. A `database` takes the place of the search path.
pub(crate) fn qualify(
    session: &Session,
    query: &mut ast::Query,
    database: Option<&str>,
) -> Result<bool> {
    let (tenants, mut has_temporary) = (session.tenant_names(), false);
    each_source(query, |found, factor| {
        has_temporary |= session.is_temporary(found);
        if let [table] = found
            && let ast::TableFactor::Table { name, .. } = factor
            && !session.has_relation(sql::parser::PG_CATALOG, table)
        {
            let located = session.locate(found)?.0;
            *name =
                ast::ObjectName::from(vec![quoted(database.unwrap_or(&located)), quoted(table)]);
        }
        if let [tenant, database, table] = found
            && let ast::TableFactor::Table { name, .. } = factor
            && tenants.contains(tenant)
        {
            *name = ast::ObjectName::from(vec![quoted(database), quoted(table)]);
        }
        Ok(())
    })?;
    Ok(has_temporary || sql::visit::visit(&*query, &mut TemporaryCalls).is_break())
}

/// Stops at a function of `pg_temp`, which is always called with that schema.
struct TemporaryCalls;

impl ast::Visitor for TemporaryCalls {
    type Break = ();

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<()> {
        match sql::ast::parts(name).as_deref() {
            Ok([.., schema, _]) if schema == TEMPORARY_SCHEMA => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        let ast::TableFactor::Function { name, .. } = factor else {
            return ControlFlow::Continue(());
        };
        self.pre_visit_relation(name)
    }

    fn pre_visit_expr(&mut self, expression: &ast::Expr) -> ControlFlow<()> {
        let ast::Expr::Function(call) = expression else { return ControlFlow::Continue(()) };
        self.pre_visit_relation(&call.name)
    }
}

/// Names one table of a query with the database that it is found in now.
pub(crate) fn qualify_name(session: &Session, query: &mut ast::Query, table: &str) -> Result<()> {
    sql::relations::each_table(query, |found, factor| {
        if found == [table]
            && let ast::TableFactor::Table { name, .. } = factor
        {
            *name = vec![quoted(&session.locate(found)?.0), quoted(table)].into();
        }
        Ok(())
    })
}
