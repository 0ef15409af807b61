//! COPY INTO a file of line protocol, from a table or a database.
//!
//! With the type INFLUXDB the file has the headers of `influx_inspect export`, and a database includes all its
//! retention policies. Tables are read one after another. Nobody sees the file before it is whole.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast;
use futures::StreamExt;
use futures::future::BoxFuture;
use influxql::{format_duration, quote_identifier};
use intake::influx::{LeftOut, LineWriter, export_context, export_header};
use intake::options::switch;
use meta::TableRole;
use model::sqlstate::{INVALID_PARAMETER_VALUE, UNTRANSLATABLE_CHARACTER};
use model::time::Span;
use model::{Column, TableSchema};
use runtime::access::{Need, Object};
use runtime::database::running::CopyProgress;
use runtime::files::export::{send, sync};
use runtime::files::format::compression_of;
use runtime::files::location::{files_error, locate};
use session::write::lines::sent_name;
use session::{Session, planning};
use sql::ast::{quoted, select_from, table_as};
use sql::statement::{CopyInto, LinesOf};
use tokio::sync::mpsc;
use values::error::{Error, Result};
use values::numeric::arrays::cast;

/// Pieces of the file that may wait to be sent.
const PIECES_AHEAD: usize = 4;

type Piece = datafusion::common::Result<Bytes>;

/// The tables of one retention policy that are written.
struct Section {
    policy: String,
    is_default: bool,
    database: Arc<meta::Database>,
    tables: Vec<Arc<TableSchema>>,
}

#[derive(Default)]
struct Options {
    has_headers: bool,
    overwrite: bool,
    compression: Option<String>,
    /// Whether all that lines cannot express is left out, instead of failing the statement.
    ignores_errors: bool,
}

/// Runs COPY INTO a file of line protocol. Returns the number of lines.
pub fn export<'a>(
    session: &'a Arc<Session>,
    copy: &'a CopyInto,
    (of, selection): (&'a LinesOf, Option<&'a ast::Expr>),
) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        session.check(Need::Govern)?;
        let options = Options::of(copy)?;
        let compression = compression_of(options.compression.as_deref(), &copy.url)?;
        let (name, sections) = sections(session, of, &options)?;
        let location =
            locate(session.database(), session.identity(), &copy.url, &copy.connection).await?;
        let old = location.objects().await.map_err(files_error)?;
        if copy.url.ends_with('/')
            || location.path.filename().is_none()
            || old.iter().any(|one| one.location != location.path)
        {
            let error = Error::new("22023", format!("\"{}\" is a folder", copy.url));
            return Err(error.hint("line protocol is written to one file: name it"));
        }
        if !old.is_empty() && !options.overwrite {
            let message = format!("there is a file \"{}\" already", location.path);
            return Err(Error::new("42P07", message).hint("COPY_OPTIONS = (overwrite = true)"));
        }
        let (pieces, receiver) = mpsc::channel(PIECES_AHEAD);
        let bytes = futures::stream::unfold(receiver, |mut receiver| async move {
            receiver.recv().await.map(|piece| (piece, receiver))
        });
        let bytes = compression.convert_to_compress_stream(bytes.boxed())?;
        let sending = send(Arc::clone(&location.store), location.path.clone(), bytes);
        let progress = session.begin_copy(("COPY TO", "FILE"), 0);
        let file = LinesFile { session, selection, pieces, progress, lines: 0, options: &options };
        let writing = file.write(&sections, options.has_headers.then_some(&name));
        let (sent, lines) = futures::try_join!(sending, writing)?;
        let path = sent.complete().await.map_err(files_error)?;
        sync(&location, &[path]).await?;
        Ok(lines)
    })
}

impl Options {
    fn of(copy: &CopyInto) -> Result<Self> {
        let mut options = Self::default();
        for (name, value) in copy.format.iter().chain(&copy.options) {
            match name.as_str() {
                "type" => options.has_headers = value.eq_ignore_ascii_case("influxdb"),
                "overwrite" => options.overwrite = switch(name, value)?,
                "on_error" if value.eq_ignore_ascii_case("ignore") => options.ignores_errors = true,
                "on_error" if value.eq_ignore_ascii_case("stop") => options.ignores_errors = false,
                "on_error" => {
                    let message = format!("on_error must be stop or ignore, not \"{value}\"");
                    return Err(Error::new(INVALID_PARAMETER_VALUE, message));
                }
                "file_compression_type" => options.compression = Some(value.clone()),
                _ => {
                    let error =
                        Error::new("22023", format!("unknown option of line protocol: {name}"));
                    return Err(
                        error.hint("options are type, file_compression_type, overwrite, on_error")
                    );
                }
            }
        }
        Ok(options)
    }

    /// Refuses to write a file that would lack some rows or values, unless the statement allows that.
    fn refuse_loss(&self, message: String, remedy: &str) -> Result<()> {
        if self.ignores_errors {
            return Ok(());
        }
        let hint =
            format!("{remedy}, or accept the loss with COPY_OPTIONS = (on_error = 'ignore')");
        Err(Error::new(UNTRANSLATABLE_CHARACTER, message).hint(hint))
    }
}

/// Returns the name that InfluxDB has for the database, and what is written of it, the default policy first.
fn sections(session: &Session, of: &LinesOf, options: &Options) -> Result<(String, Vec<Section>)> {
    let catalog = session.catalog();
    let (database, table) = match of {
        LinesOf::Table(name) => session.user_table(name).map(|(of, table)| (of, Some(table)))?,
        LinesOf::Database(name) => (session.user_database(name)?, None),
    };
    let parent = catalog.parent_database(&database).unwrap_or(&database);
    let mut policies = catalog.retention_policies(parent);
    if table.is_some() || database.is_retention_policy() || !options.has_headers {
        if table.is_none() && !database.is_retention_policy() && policies.len() > 1 {
            let message = format!("database \"{}\" has further retention policies", database.name);
            options.refuse_loss(message, "write them too with the type INFLUXDB")?;
        }
        policies.retain(|policy| policy.database.id == database.id);
    }
    let section = |policy: &str, is_default, database: &Arc<meta::Database>| {
        let all = || catalog.tables(database.id).cloned().collect();
        let tables = table.clone().map_or_else(all, |table| vec![table]);
        Section { policy: policy.to_owned(), is_default, database: Arc::clone(database), tables }
    };
    let mut sections: Vec<_> =
        policies.iter().map(|one| section(one.name, one.is_default, one.database)).collect();
    // A database may have tables although the policy that it held itself was dropped.
    if sections.iter().all(|one| one.database.id != database.id) {
        let own = section(database.retention.own_name(), false, &database);
        sections.extend((sections.is_empty() || !own.tables.is_empty()).then_some(own));
    }
    for table in sections.iter().flat_map(|section| &section.tables) {
        values::declared::check_instants(table, "line protocol")?;
    }
    sections.sort_by_key(|section| !section.is_default);
    for Section { database, tables, .. } in &sections {
        for table in tables {
            session.check(Need::Read(Object::table(database.id, table.id)))?;
        }
        let is_users = |one: &&Arc<TableSchema>| catalog.role_of(one) == TableRole::User;
        let mut relations = catalog.relations(database.id).filter(is_users);
        if table.is_none()
            && let Some(ordinary) = relations.find(|one| one.ordinary().is_some())
        {
            let message =
                format!("line protocol cannot express the ordinary table \"{}\"", ordinary.name);
            options.refuse_loss(message, "write the tables one by one, and this one as Parquet")?;
        }
    }
    Ok((parent.name.clone(), sections))
}

/// Returns the statement of InfluxQL that creates a policy; that of the first creates the database.
fn definition(database: &str, number: usize, section: &Section) -> String {
    let (database, policy) = (quote_identifier(database), quote_identifier(&section.policy));
    let duration = match section.database.options.ttl {
        Span::Infinite => "INF".to_owned(),
        // InfluxDB has no shorter policy.
        Span::Ns(ttl) => format_duration(ttl.max(3_600_000_000_000)),
    };
    match number {
        0 => format!("CREATE DATABASE {database} WITH DURATION {duration} NAME {policy}"),
        _ => format!(
            "CREATE RETENTION POLICY {policy} ON {database} DURATION {duration} REPLICATION 1"
        ),
    }
}

/// The file that is being written.
struct LinesFile<'a> {
    session: &'a Arc<Session>,
    selection: Option<&'a ast::Expr>,
    pieces: mpsc::Sender<Piece>,
    progress: Arc<CopyProgress>,
    lines: u64,
    options: &'a Options,
}

impl LinesFile<'_> {
    /// Writes all tables, with headers if the database is named. Returns the number of lines with values.
    async fn write(mut self, sections: &[Section], database: Option<&String>) -> Result<u64> {
        if let Some(database) = database {
            let definitions = sections.iter().enumerate();
            let definitions = definitions.map(|(number, one)| definition(database, number, one));
            self.put(export_header(&definitions.collect::<Vec<_>>())).await?;
        }
        for section in sections {
            if let Some(database) = database {
                self.put(export_context(database, &section.policy)).await?;
            }
            for table in &section.tables {
                self.table(&section.database, table).await?;
            }
        }
        Ok(self.lines)
    }

    async fn table(&mut self, database: &meta::Database, table: &TableSchema) -> Result<()> {
        if table.keyless {
            let message = format!(
                "table \"{}\" has no key, so its rows of the same time would become one when the lines are loaded",
                table.name
            );
            self.options.refuse_loss(message, "write it as Parquet")?;
        }
        let tags: Vec<&Column> = table.tags().collect();
        let fields: Vec<&Column> = table.measured_fields().map(|(field, _)| field).collect();
        let tag_names: Vec<_> = tags.iter().map(|tag| sent_name(table, tag)).collect();
        let field_names: Vec<_> = fields.iter().map(|field| sent_name(table, field)).collect();
        let writer = LineWriter::new(&table.name, &tag_names, &field_names)?;
        let columns = tags.iter().chain(&fields).map(|column| column.name.as_str());
        let item = |name| ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(quoted(name)));
        let items = std::iter::once(table.time_name()).chain(columns).map(item).collect();
        let name = ast::ObjectName::from(vec![quoted(&database.name), quoted(&table.name)]);
        let relation = table_as(name, quoted(&table.name));
        let from = ast::TableWithJoins { relation, joins: Vec::new() };
        let query = select_from(from, self.selection.cloned(), items);
        let mut rows = planning::query(self.session, &query, &[]).await?;
        while let Some(batch) = rows.next().await {
            let columns = stored_types(&batch?, table)?;
            let times = columns[0].as_primitive::<Int64Type>().values();
            let (tags, fields) = columns[1..].split_at(tags.len());
            let (mut text, mut left_out) = (String::new(), LeftOut::default());
            let lines = writer.write((times, tags, fields), &mut text, &mut left_out)?;
            if left_out.values + left_out.rows > 0 {
                let lost =
                    if left_out.values > 0 { "NaN or infinity" } else { "a row without a value" };
                let message = format!(
                    "table \"{}\" has {lost}, which line protocol cannot express",
                    table.name
                );
                self.options.refuse_loss(message, "write it as Parquet")?;
            }
            self.lines += lines;
            self.progress.add_rows(lines);
            self.put(text).await?;
        }
        Ok(())
    }

    async fn put(&self, text: String) -> Result<()> {
        self.progress.add_bytes(text.len() as u64);
        let sent = self.pieces.send(Ok(Bytes::from(text))).await;
        sent.map_err(|_| Error::new("58030", "the file could not be sent"))
    }
}

/// Returns the time as a number, and tags and fields in the types that the table stores.
fn stored_types(batch: &RecordBatch, table: &TableSchema) -> Result<Vec<ArrayRef>> {
    let tags = table.tags().map(|_| DataType::Utf8);
    let fields = table.measured_fields().map(|(_, value_type)| value_type.arrow());
    let types = std::iter::once(DataType::Int64).chain(tags).chain(fields);
    let mut columns = batch.columns().to_vec();
    columns[0] =
        expressions::functions::stored::to_stored(&columns[0], &model::schema::time_type())?;
    columns.iter().zip(types).map(|(column, to)| cast(column, &to)).collect()
}
