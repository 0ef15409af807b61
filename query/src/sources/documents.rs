//! Stores decoded messages in the table of their source.
//!
//! A source without a query is one with `SELECT payload FROM message`, which need not be run. The
//! rows of both get their columns, their types, their time and their place in the same way.

use std::ops::Range;

use connectors::Message;
use datafusion::arrow::array::{Array, StringArray};
use datafusion::arrow::datatypes::DataType;
use intake::messages::{Object, Value};
use model::{ColumnKind, sqlstate};
use statements::sources::options::{BrokerOptions, Target, is_json};
use statements::sources::query::Selection;
use statements::sources::run::SourceRun;
use values::error::{Error, Result};

use super::changes::Changes;
use super::clock::RowClock;
use super::rows::{CopyText, Row, RowMaker, time_text};

/// Where the rows go.
struct Sink<'a> {
    run: &'a SourceRun,
    maker: RowMaker<'a>,
    clock: &'a mut RowClock,
    /// The column that gets the time of the message if a row has none.
    time: Option<usize>,
    /// Present if rows replace those of their key. Otherwise they are loaded by COPY.
    changes: Option<Changes<'a>>,
    text: CopyText,
    columns: Vec<usize>,
}

/// The result of a query as text.
#[derive(Default)]
struct ResultColumns {
    named: Vec<ResultColumn>,
    /// The documents whose members are further columns.
    payloads: Option<StringArray>,
    /// For each column of the table, whether it is neither a time nor a tag.
    is_measured: Vec<bool>,
}

struct ResultColumn {
    /// Its index in the table.
    index: usize,
    is_json: bool,
    texts: StringArray,
}

/// Adds the rows of messages to the open transaction.
pub(super) async fn hold(
    run: &SourceRun,
    options: &BrokerOptions,
    messages: &[Message],
    clock: &mut RowClock,
) -> Result<()> {
    let (session, table) = (&run.session, run.source.table.as_deref().unwrap_or_default());
    let target = Target::find(session, &run.source, &session.database_name(), table).await?;
    // A query that reads its own table must see the rows of all earlier messages.
    let step = match &options.query {
        Some(query) if query.reads(session, &target)? => 1,
        _ => usize::MAX,
    };
    for part in messages.chunks(step) {
        hold_at_once(run, RowMaker { target: &target, options }, part, clock).await?;
    }
    Ok(())
}

async fn hold_at_once(
    run: &SourceRun,
    maker: RowMaker<'_>,
    messages: &[Message],
    clock: &mut RowClock,
) -> Result<()> {
    let (session, RowMaker { target, options }) = (&run.session, maker);
    let mut selected = None;
    if let Some(query) = &options.query {
        let time = |it: &Message| {
            if query.reads_time {
                clock.next_ns(it)
            } else {
                it.time_ns.unwrap_or(clock.arrival_ns)
            }
        };
        let times_ns: Vec<_> = messages.iter().map(time).collect();
        let selection = run.select(query, messages, &times_ns).await?;
        selected = Some((ResultColumns::new(run, target, &selection)?, selection));
    }
    let has_instants = target.table.is_series() && !target.table.has_integer_time();
    let mut sink = Sink {
        run,
        maker,
        clock,
        time: has_instants.then(|| target.index_of(target.table.time_name())).flatten(),
        changes: options
            .upserts
            .then(|| Changes::new(session, options, target.clone()))
            .transpose()?,
        text: CopyText::default(),
        columns: Vec::new(),
    };
    let mut first = 0;
    for (ordinal, message) in messages.iter().enumerate() {
        if let Some((columns, selection)) = &selected {
            let count = selection.ordinals[first..].iter().take_while(|it| **it == ordinal).count();
            sink.add_selected(message, columns, first..first + count).await?;
            first += count;
        } else if options.deletes_by_tombstones && message.payload.is_empty() {
            sink.add(message, sink.maker.with_topic(Row::new(), &message.topic)?).await?;
        } else {
            for object in sink.maker.objects(&message.payload)? {
                sink.add(message, sink.maker.row([], object?, &message.topic)?).await?;
            }
        }
        tokio::task::coop::consume_budget().await;
    }
    sink.flush().await
}

impl Sink<'_> {
    async fn add_selected(
        &mut self,
        message: &Message,
        columns: &ResultColumns,
        rows: Range<usize>,
    ) -> Result<()> {
        let (mut has_null, mut has_value) = (false, self.changes.is_some());
        for at in rows {
            let payloads = columns.payloads.as_ref().filter(|all| all.is_valid(at));
            let objects =
                payloads.map(|all| self.maker.objects(all.value(at).as_bytes())).transpose()?;
            let alone = objects.is_none().then(|| Ok(Object::new()));
            for object in objects.into_iter().flatten().chain(alone) {
                let values = columns.named.iter().map(|column| (column.index, column.value(at)));
                let row = self.maker.row(values, object?, &message.topic)?;
                has_null |= columns.payloads.is_some() && columns.is_measured.contains(&true);
                for (_, value) in row.iter().filter(|(index, _)| columns.is_measured[**index]) {
                    has_null |= value.is_none();
                    has_value |= value.is_some();
                }
                self.add(message, row).await?;
            }
        }
        if has_null && !has_value {
            let message = "the query finds only NULL in the message: correct it, or skip such messages by WHERE";
            return Err(Error::new(sqlstate::DATA_EXCEPTION, message));
        }
        Ok(())
    }

    async fn add(&mut self, message: &Message, mut row: Row) -> Result<()> {
        if let Some(changes) = self.changes.as_mut().filter(|_| message.payload.is_empty()) {
            return Box::pin(changes.delete(&row)).await;
        }
        if let Some(time @ None) = self.time.map(|column| row.entry(column).or_default()) {
            *time = time_text(self.clock.next_ns(message));
        }
        if let Some(changes) = &mut self.changes {
            return Box::pin(changes.merge(row)).await;
        }
        if !row.keys().eq(&self.columns) || self.text.is_full() {
            Box::pin(self.flush()).await?;
            self.columns = row.keys().copied().collect();
        }
        self.text.push_row(row.values().map(Option::as_deref));
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        if let Some(changes) = &mut self.changes {
            return changes.flush().await;
        }
        self.text
            .store(&self.run.session, &self.maker.target.name, &self.maker.names(&self.columns))
            .await
    }
}

impl ResultColumns {
    fn new(run: &SourceRun, target: &Target, selection: &Selection) -> Result<Self> {
        let (mut all, schema) = (Self::default(), selection.rows.schema_ref());
        for (at, index) in target.places(schema)?.into_iter().enumerate() {
            let texts = selection.texts(at, &run.session)?;
            match index {
                Some(index) => all.named.push(ResultColumn {
                    index,
                    is_json: is_json(schema.field(at)),
                    texts,
                }),
                None => all.payloads = Some(texts),
            }
        }
        for field in target.columns.fields() {
            let is_tag =
                target.table.column(field.name()).is_some_and(|it| it.kind == ColumnKind::Tag);
            all.is_measured.push(!is_tag && !matches!(field.data_type(), DataType::Timestamp(..)));
        }
        Ok(all)
    }
}

impl ResultColumn {
    fn value(&self, row: usize) -> Value {
        match self.texts.value(row) {
            _ if self.texts.is_null(row) => Value::Null,
            text if !self.is_json => Value::Scalar(text.to_owned()),
            "null" => Value::Null,
            text if text.starts_with(['{', '[']) => Value::Nested(text.to_owned()),
            text if text.starts_with('"') => {
                Value::Text(serde_json::from_str(text).unwrap_or_else(|_| text.to_owned()))
            }
            text => Value::Scalar(text.to_owned()),
        }
    }
}
