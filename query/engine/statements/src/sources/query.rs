//! The query of a source. It runs once for many messages, which it reads as the table `message`.
//!
//! Invariant: each row comes from one message, so no result depends on where a batch ends.

use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::held_rows::HeldTable;
use connectors::Message;
use datafusion::arrow::array::{
    ArrayRef, AsArray, BinaryArray, Int64Array, RecordBatch, StringArray, StringBuilder,
    TimestampNanosecondArray, UInt64Array,
};
use datafusion::arrow::compute::{concat_batches, take_record_batch};
use datafusion::arrow::datatypes::{Int64Type, Schema, SchemaRef};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, JoinOperator, SetExpr, TableFactor};
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use model::sqlstate;
use serde::de::IgnoredAny;
use session::state::transaction::compound::tables_read;
use session::{Session, planning};
use sql::parser::fold;
use sql::statement::Statement;
use values::error::{Error, Result};
use values::json::canonical;
use values::pg_type::{self as pg, pg_field};

use super::error;
use super::options::{Format, Target};

/// The name of a message's content, in the input and in the result.
pub const PAYLOAD: &str = "payload";
const TABLE: &str = "message";
const TIME: &str = "arrived_at";
/// The column that tells from which row of `message` a row is.
const ORDINAL: &str = "$message";
/// The functions that may give all messages of a batch the same time.
const CLOCKS: [&str; 6] = [
    "now",
    "current_timestamp",
    "localtimestamp",
    "transaction_timestamp",
    "statement_timestamp",
    "clock_timestamp",
];
/// The most bytes of a result, and its largest share of a small pool.
const ROWS_BYTES_MAX: usize = 64 << 20;
const POOL_SHARE: usize = 8;

/// A checked query.
#[derive(Debug)]
pub struct SourceQuery {
    tree: ast::Query,
    format: Format,
    /// Whether an empty message is a row with NULL as its payload. Otherwise it is none.
    reads_tombstones: bool,
    /// Whether it names the time of its messages.
    pub reads_time: bool,
}

/// The result of a query, in the order of the messages.
pub struct Selection {
    pub rows: RecordBatch,
    /// The index of each row's message.
    pub ordinals: Vec<usize>,
    _memory: MemoryReservation,
}

impl SourceQuery {
    pub(super) fn new(text: &str, format: Format, reads_tombstones: bool) -> Result<Self> {
        let tree = sql::written::read(text).ok_or_else(wrong_form)?;
        planning::files::refuse_in_view(&tree)
            .map_err(|_| Error::unsupported("reading files in the query of a source"))?;
        let reads_time = text.to_lowercase().contains(TIME);
        Ok(Self { tree, format, reads_tombstones, reads_time })
    }

    /// Returns the columns of its result.
    pub async fn columns(&self, session: &Session) -> Result<SchemaRef> {
        let input = session.hold(self.input(session, &[], &[])?.0)?;
        let described = session.describe(&self.over(&input)?, &[]).await.map_err(|error| {
            let is_aggregate =
                error.sqlstate == sqlstate::GROUPING_ERROR && error.message.contains(ORDINAL);
            if is_aggregate { wrong_form() } else { error }
        })?;
        if !described.parameters.is_empty() {
            return Err(Error::unsupported("a parameter in the query of a source"));
        }
        Ok(Arc::new(described.columns.project(&shown(&described.columns))?))
    }

    /// Returns whether it reads a table, directly or through views.
    pub fn reads(&self, session: &Session, target: &Target) -> Result<bool> {
        let whole = session.catalog().parent_of(&target.table).unwrap_or(&target.table).id;
        Ok(tables_read(session, &self.tree)?.iter().any(|table| table.id == whole))
    }

    /// Fails if a column of a table's key gets the present time, because rows of a batch would collide.
    pub(super) fn check_key(&self, target: &Target) -> Result<()> {
        let key = target.key().unwrap_or_default();
        let is_clock = |call: &ast::Function| {
            let name = call.name.0.last().and_then(ast::ObjectNamePart::as_ident);
            name.is_some_and(|name| CLOCKS.contains(&&*fold(name)))
        };
        for item in self.tree.body.as_select().iter().flat_map(|select| &select.projection) {
            if let ast::SelectItem::ExprWithAlias { expr, alias } = item
                && target.index_of(&fold(alias)).is_some_and(|column| key.contains(&column))
                && has_call(expr, is_clock)
            {
                let message = format!(
                    "column \"{}\" identifies a row, but the present time is the same for many messages",
                    fold(alias)
                );
                return Err(Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
                    .hint("use arrived_at, which differs for each message"));
            }
        }
        Ok(())
    }

    /// Runs it over decoded messages, each with its time.
    pub(super) fn run<'a>(
        &'a self,
        session: &'a Arc<Session>,
        messages: &'a [Message],
        times_ns: &'a [i64],
    ) -> BoxFuture<'a, Result<Selection>> {
        let work = async move {
            let (input, ordinals) = self.input(session, messages, times_ns)?;
            let input = session.hold(input)?;
            let query = Statement::Query(self.over(&input)?.into());
            let mut stream = planning::answer(session, &query, &[]).await?;
            let pool = Arc::clone(&session.runtime().memory_pool);
            let bytes_max = match pool.memory_limit() {
                MemoryLimit::Finite(bytes) => ROWS_BYTES_MAX.min(bytes / POOL_SHARE),
                MemoryLimit::Infinite | MemoryLimit::Unknown => ROWS_BYTES_MAX,
            };
            let (memory, mut batches) = (MemoryConsumer::new("source").register(&pool), Vec::new());
            while let Some(batch) = stream.try_next().await? {
                let bytes = model::points::batch_bytes(&batch);
                if memory.size() + bytes > bytes_max {
                    let message = format!("the rows of the message exceed {bytes_max} bytes");
                    return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
                }
                memory.try_grow(bytes)?;
                batches.push(batch);
            }
            Selection::sort(&concat_batches(&stream.schema(), &batches)?, &ordinals, memory)
        };
        session.serving_calls(work.boxed()).boxed()
    }

    /// Returns the query with a table in the place of `message`, and with the ordinal last.
    fn over(&self, input: &HeldTable) -> Result<DfStatement> {
        let mut tree = self.tree.clone();
        let order = match tree.order_by.as_ref().map(|order| &order.kind) {
            Some(ast::OrderByKind::Expressions(keys)) => keys.as_slice(),
            _ => &[],
        };
        let is_whole = tree.limit_clause.is_none()
            && tree.fetch.is_none()
            && !order.iter().any(|key| has_window(&key.expr));
        let is_hidden = tree
            .with
            .iter()
            .flat_map(|with| &with.cte_tables)
            .any(|it| fold(&it.alias.name) == TABLE);
        let select = match tree.body.as_mut() {
            SetExpr::Select(select) if is_whole && keeps_rows_apart(select) => select,
            _ => return Err(wrong_form()),
        };
        let first = select.from.first_mut().map(|item| &mut item.relation);
        let Some(TableFactor::Table { name, alias, args: None, .. }) = first else {
            return Err(wrong_form());
        };
        if is_hidden || sql::ast::parts(name)? != [TABLE] {
            return Err(wrong_form());
        }
        *name = input.name();
        let alias = alias.get_or_insert(ast::TableAlias {
            explicit: true,
            name: Ident::new(TABLE),
            columns: Vec::new(),
            at: None,
        });
        let ordinal = vec![alias.name.clone(), Ident::with_quote('"', ORDINAL)];
        select.projection.push(ast::SelectItem::UnnamedExpr(Expr::CompoundIdentifier(ordinal)));
        Ok(DfStatement::Statement(Box::new(ast::Statement::Query(Box::new(tree)))))
    }

    /// Returns for each document the index of its message, and its text.
    fn documents(&self, messages: &[Message]) -> Result<(Vec<usize>, StringArray)> {
        let (mut ordinals, mut texts) = (Vec::new(), StringBuilder::new());
        for (ordinal, Message { payload, .. }) in messages.iter().enumerate() {
            let mut add = |text: Option<&str>| {
                ordinals.push(ordinal);
                texts.append_option(text);
            };
            match self.format {
                _ if payload.is_empty() && !self.reads_tombstones => {}
                _ if payload.is_empty() => add(None),
                Format::Bytes => add(None),
                Format::Text => add(Some(text(payload.strip_suffix(b"\0").unwrap_or(payload))?)),
                _ => each_document(payload, &mut |document| add(Some(document)))?,
            }
        }
        Ok((ordinals, texts.finish()))
    }

    /// Returns the table `message`, and for each of its rows the index of the message.
    fn input(
        &self,
        session: &Session,
        messages: &[Message],
        times_ns: &[i64],
    ) -> Result<(RecordBatch, Vec<usize>)> {
        let (ordinals, texts) = self.documents(messages)?;
        let rows = || ordinals.iter().map(|ordinal| &messages[*ordinal]);
        // A message with many documents has its topic, key and headers in each of their rows.
        let (mut headers, mut bytes) = (StringBuilder::new(), 0);
        for message in rows() {
            match &message.headers {
                Some(own) => headers.append_value(canonical(&own.to_json().map_err(error)?)?),
                None => headers.append_value("{}"),
            }
            bytes += size_of::<Message>() + message.topic.len() + message.key.len();
            if bytes + headers.values_slice().len() > ROWS_BYTES_MAX {
                return Err(Error::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    "the message has too many documents",
                ));
            }
        }
        let (payload_type, payloads): (_, ArrayRef) = match self.format {
            Format::Bytes => {
                (pg::BYTEA, Arc::new(BinaryArray::from_iter(rows().map(|it| filled(&it.payload)))))
            }
            Format::Text => (pg::TEXT, Arc::new(texts)),
            _ => (pg::JSONB, Arc::new(texts)),
        };
        let keys = || rows().map(|it| filled(&it.key));
        let times =
            TimestampNanosecondArray::from_iter_values(ordinals.iter().map(|at| times_ns[*at]));
        let columns: [(_, _, ArrayRef); _] = [
            (PAYLOAD, payload_type, payloads),
            (
                "topic",
                pg::TEXT,
                Arc::new(StringArray::from_iter_values(rows().map(|it| &it.topic))),
            ),
            ("key", pg::TEXT, Arc::new(StringArray::from_iter(keys().map(|key| text(key?).ok())))),
            ("key_bytes", pg::BYTEA, Arc::new(BinaryArray::from_iter(keys()))),
            ("headers", pg::JSONB, Arc::new(headers.finish())),
            (TIME, pg::TIMESTAMPTZ, Arc::new(times.with_timezone(session.zone().arrow()))),
            (ORDINAL, pg::INT8, Arc::new(Int64Array::from_iter_values(0..ordinals.len() as i64))),
        ];
        let fields = columns.each_ref().map(|(name, oid, values)| {
            pg_field(name, *oid, true).with_data_type(values.data_type().clone())
        });
        let schema = Arc::new(Schema::new(fields.to_vec()));
        Ok((RecordBatch::try_new(schema, columns.map(|(.., values)| values).into())?, ordinals))
    }
}

impl Selection {
    /// Returns a column as the text that COPY reads.
    pub fn texts(&self, column: usize, session: &Session) -> Result<StringArray> {
        let values = self.rows.column(column);
        values.as_string_opt().cloned().map_or_else(|| writer::texts(values, &session.zone()), Ok)
    }

    /// Restores the order of the documents, because a later row replaces an earlier one of its key.
    fn sort(all: &RecordBatch, messages: &[usize], memory: MemoryReservation) -> Result<Self> {
        let ordinals = all.columns().last().and_then(|last| last.as_primitive_opt::<Int64Type>());
        let ordinals = ordinals.ok_or_else(wrong_form)?.values();
        let mut ordinals: Vec<_> = ordinals.iter().map(|ordinal| *ordinal as usize).collect();
        let mut rows = all.project(&shown(all.schema_ref()))?;
        if !ordinals.is_sorted() {
            let mut order = Vec::from_iter(0..ordinals.len() as u64);
            order.sort_by_key(|row| ordinals[*row as usize]);
            rows = take_record_batch(&rows, &UInt64Array::from(order))?;
            ordinals.sort();
        }
        let ordinals = ordinals.into_iter().map(|document| messages[document]).collect();
        Ok(Self { rows, ordinals, _memory: memory })
    }
}

/// Returns whether no clause combines rows. The analyzer refuses aggregates beside the ordinal.
fn keeps_rows_apart(select: &ast::Select) -> bool {
    use JoinOperator::{AsOf, CrossJoin, Inner, Join, Left, LeftOuter};
    let mut joins = select.from.iter().take(1).flat_map(|item| &item.joins);
    let mut values = select.projection.iter().filter_map(|item| match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr)
        }
        _ => None,
    });
    select.distinct.is_none()
        && select.qualify.is_none()
        && matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && !values.any(has_window)
        && joins.all(|it| {
            matches!(
                it.join_operator,
                Join(_) | Inner(_) | Left(_) | LeftOuter(_) | CrossJoin(_) | AsOf { .. }
            )
        })
}

fn has_window(expr: &Expr) -> bool {
    has_call(expr, |call| call.over.is_some())
}

fn has_call(expr: &Expr, is_wanted: fn(&ast::Function) -> bool) -> bool {
    let found = sql::visit::visit_expressions(expr, |part| match part {
        Expr::Function(call) if is_wanted(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Passes on the values of JSON in a payload, as `jsonb`.
fn each_document(payload: &[u8], add: &mut dyn FnMut(&str)) -> Result<()> {
    // As without a query, the prefix of a schema registry and a final NUL are skipped.
    let payload =
        if let [0, _, _, _, _, b'{' | b'[', ..] = payload { &payload[5..] } else { payload };
    let all = text(payload.strip_suffix(b"\0").unwrap_or(payload))?.trim_start_matches('\u{feff}');
    let Err(error) = canonical(all).map(|only| add(&only)) else { return Ok(()) };
    let (mut documents, mut start) = (serde_json::Deserializer::from_str(all).into_iter(), 0);
    while let Some(next) = documents.next() {
        let Ok(IgnoredAny) = next else { return Err(error) };
        add(&canonical(&all[start..documents.byte_offset()])?);
        start = documents.byte_offset();
    }
    Ok(())
}

fn text(bytes: &[u8]) -> Result<&str> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| {
        Error::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "the message is not text in UTF-8")
    })
}

fn filled(bytes: &[u8]) -> Option<&[u8]> {
    (!bytes.is_empty()).then_some(bytes)
}

fn shown(columns: &Schema) -> Vec<usize> {
    (0..columns.fields().len()).filter(|at| columns.field(*at).name() != ORDINAL).collect()
}

fn wrong_form() -> Error {
    let message = "the query of a source must be one SELECT that begins with FROM message, and must not combine messages";
    Error::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
        .hint("put aggregates, windows, DISTINCT, UNION and LIMIT into a LATERAL subquery")
}
