//! COPY FROM and COPY INTO: rows are converted as they arrive, and inserted together at the end, all or none.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::{concat_batches, filter, filter_record_batch};
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use expressions::functions::stored::to_stored;
use futures::future::BoxFuture;
use intake::decoder::Decoder;
use intake::input::Input;
use intake::objects::Objects;
use intake::report::Report;
use intake::rows::Rows;
use model::ordinary::ColumnType;
use model::points::{array_bytes, batch_bytes};
use model::routine::Event;
use model::schema::time_type;
use model::{Column, ColumnKind, TableSchema, ValueType};
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::assign::assign;
use crate::batch::Parameters;
use crate::binary::binary_reader;
use crate::bound::Projection;
use crate::row_by_row::slice_row;
use crate::rows::Writer;
use crate::{Context, PART_ROWS, Table};

/// A part ends when its texts take so many bytes.
const PART_BYTES: usize = 4 << 20;
/// So many parts go into a hypertable together, or fewer once they take so many bytes. Their
/// command is copied several times, and the allocator gets each block of 8 MiB from the kernel.
const APPENDED_PARTS: usize = 4;
const APPENDED_BYTES: usize = 2 << 20;
/// The same if it has a key, because the search for their keys reads the earlier parts of the same times.
const KEYED_PARTS: usize = 32;
const KEYED_BYTES: usize = 16 << 20;

/// Converted rows that are not stored yet.
pub struct Load {
    table: Arc<TableSchema>,
    zone: Zone,
    /// For each column its values, if it gets any; and the number of rows.
    parts: Vec<(Vec<Option<ArrayRef>>, usize)>,
    count: u64,
    memory: MemoryReservation,
    /// The condition of the rows to store, over the columns that are not generated.
    pub filter: Option<Projection>,
    /// The partition that the rows must belong to.
    pub partition: Option<model::TableId>,
    /// A `bytea` column whose texts were bare hexadecimal digits, which are stored as they are.
    pub hexadecimal_column: Option<String>,
}

/// Reads the rows that a client sends.
pub struct CopiedRows {
    load: Load,
    targets: Vec<usize>,
    decoder: Decoder,
    /// The rows that are not converted yet, and the line of each.
    texts: Rows,
    lines: Vec<u64>,
}

/// Reads the objects of a JSON file. A key that one leaves out gets its column's default.
pub struct ObjectRows {
    load: Load,
    objects: Objects,
    /// Each with its position in the table.
    columns: Vec<(usize, Column)>,
    /// Consecutive rows that give the same columns and are not converted yet, and the line of each.
    part: Option<(Vec<bool>, Rows, Vec<u64>)>,
}

impl Load {
    /// Starts without rows.
    pub fn new(table: Arc<TableSchema>, zone: Zone, memory: MemoryReservation) -> Self {
        Self {
            table,
            zone,
            parts: Vec::new(),
            count: 0,
            memory,
            filter: None,
            partition: None,
            hexadecimal_column: None,
        }
    }

    /// Returns how many rows it has.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns how many bytes its rows take.
    pub fn bytes(&self) -> usize {
        self.memory.size()
    }

    /// Lets go of the rows that are inserted. They still count.
    pub fn clear(&mut self) {
        self.parts.clear();
        self.memory.free();
    }

    /// Returns the table.
    pub fn table(&self) -> &TableSchema {
        &self.table
    }

    /// Adds rows whose columns have the table's names. If some are `listed`, the others are skipped.
    ///
    /// # Errors
    /// Names that the table or the rows do not have, and bad values.
    pub fn add_by_name(&mut self, rows: &RecordBatch, listed: &[String]) -> Result<()> {
        let schema = rows.schema();
        let own: Vec<String> = schema.fields().iter().map(|field| field.name().clone()).collect();
        let names = if listed.is_empty() { &own[..] } else { listed };
        let values = names.iter().map(|name| {
            let missing = || Error::new("42703", format!("it has no column \"{name}\""));
            rows.column_by_name(name).cloned().ok_or_else(missing)
        });
        let (targets, values) =
            (Table::of(&self.table)?.listed(names)?, values.collect::<Result<Vec<_>>>()?);
        self.add(self.converted(&targets, &values)?, rows.num_rows())
    }

    /// Leaves out the rows of a hypertable whose given time lies before `oldest_ns`, and returns
    /// their number.
    ///
    /// # Errors
    /// 22008 for a date that is not within the range of times.
    pub fn remove_older(&mut self, oldest_ns: i64) -> Result<u64> {
        let time_at = Table::of(&self.table)?.column(self.table.time_name())?;
        let mut removed_count = 0;
        for (given, count) in &mut self.parts {
            let Some(times) = &given[time_at] else { continue };
            let times = to_stored(times, &time_type())?;
            let times = times.as_primitive::<TimestampNanosecondType>().iter();
            let is_alive: BooleanArray =
                times.map(|time| Some(time.is_none_or(|ns| ns >= oldest_ns))).collect();
            for values in given.iter_mut().flatten() {
                *values = filter(values.as_ref(), &is_alive)?;
            }
            removed_count += is_alive.false_count() as u64;
            *count = is_alive.true_count();
        }
        Ok(removed_count)
    }

    /// Inserts the rows that it holds, and returns how many were stored.
    ///
    /// # Errors
    /// Violated constraints; 40001 if the table was altered since the load began.
    pub fn insert<'a>(&'a self, ctx: &'a Context<'a>) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            // A new index or constraint does not matter to rows that are not written yet.
            let (table, before) =
                (ctx.table(self.table.id).ok(), Table::of(&self.table)?.definition);
            let Some(table) = table.filter(|table| table.definition.columns == before.columns)
            else {
                let message =
                    format!("table \"{}\" was altered or dropped during COPY", self.table.name);
                return Err(Error::new("40001", message).hint("run it again"));
            };
            ctx.announce(&table, Event::Insert, &[]).await?;
            let mut writer = Writer::of(ctx, &table).await?;
            let written = match self.defaults_see_writes(ctx, &table)? {
                true => Box::pin(self.write_row_by_row(&mut writer, &table)).await?,
                false => self.write_parts(&mut writer, &table).await?,
            };
            writer.finish().await?;
            ctx.end_statement().await.map(|()| written as u64)
        })
    }

    fn defaults_see_writes(&self, ctx: &Context<'_>, table: &Table<'_>) -> Result<bool> {
        let has_same_columns = |one: &[Option<ArrayRef>], next: &[Option<ArrayRef>]| {
            one.iter().map(Option::is_some).eq(next.iter().map(Option::is_some))
        };
        for parts in self.parts.chunk_by(|one, next| has_same_columns(&one.0, &next.0)) {
            let given = &parts[0].0;
            if ctx.defaults_see_writes(table, &ctx.bind_defaults(table, given)?, given) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes each row before the next gets its defaults. Returns how many were stored.
    async fn write_row_by_row<'a>(
        &self,
        writer: &mut Writer<'a>,
        table: &Table<'a>,
    ) -> Result<usize> {
        let (ctx, mut written) = (writer.ctx, 0);
        let _pinned_reads = ctx.host.pin_reads();
        for (given, count) in &self.parts {
            for row in 0..*count {
                ctx.host.pause().await?;
                let kept = self.kept(ctx, table, &slice_row(given, row), 1).await?;
                written += writer.insert_each(table, kept).await?.num_rows();
            }
        }
        Ok(written)
    }

    /// Returns how many rows were stored.
    async fn write_parts<'a>(&self, writer: &mut Writer<'a>, table: &Table<'a>) -> Result<usize> {
        // Each write of series looks for its keys and its parents once.
        let (together, bytes_max) = match (table.schema.is_series(), table.unique_indexes().count())
        {
            (false, _) => (1, usize::MAX),
            (true, 0) => (APPENDED_PARTS, APPENDED_BYTES),
            (true, _) => (KEYED_PARTS, KEYED_BYTES),
        };
        let (ctx, mut parts, mut written) = (writer.ctx, self.parts.iter(), 0);
        while !parts.as_slice().is_empty() {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            while rows.len() < together
                && bytes < bytes_max
                && let Some((given, count)) = parts.next()
            {
                let kept = self.kept(ctx, table, given, *count).await?;
                bytes += batch_bytes(&kept);
                rows.push(kept);
            }
            let rows = concat_batches(&table.columns, &rows)?;
            written += writer.insert_each(table, rows).await?.num_rows();
        }
        Ok(written)
    }

    /// Returns the rows of a part that pass WHERE, which sees their defaults.
    async fn kept(
        &self,
        ctx: &Context<'_>,
        table: &Table<'_>,
        given: &[Option<ArrayRef>],
        count: usize,
    ) -> Result<RecordBatch> {
        let mut rows = ctx.with_defaults(table, given.to_vec(), count).await?;
        if let Some(filter) = &self.filter {
            let columns = &table.definition.columns;
            let known: Vec<_> =
                (0..columns.len()).filter(|at| columns[*at].generated().is_none()).collect();
            let holds =
                Box::pin(ctx.test(filter, &[rows.project(&known)?], Parameters::NONE)).await?;
            rows = filter_record_batch(&rows, &holds)?;
        }
        ctx.generated(table, rows).await
    }

    fn converted(&self, targets: &[usize], values: &[ArrayRef]) -> Result<Vec<Option<ArrayRef>>> {
        let columns = &Table::of(&self.table)?.definition.columns;
        let mut given = vec![None; columns.len()];
        for (at, values) in targets.iter().zip(values) {
            given[*at] = Some(assign(values, &columns[*at], &self.zone).map_err(|mut error| {
                error.message = format!("{}, column {}", error.message, columns[*at].name);
                error
            })?);
        }
        Ok(given)
    }

    /// Adds rows of texts for some columns. An error names the line of the first bad row.
    fn add_texts(&mut self, targets: &[usize], mut texts: Rows, lines: &[u64]) -> Result<()> {
        let texts = texts.finish();
        let given = self.converted(targets, &texts).map_err(|error| {
            let first = lines.iter().enumerate().find_map(|(row, line)| {
                let row: Vec<ArrayRef> = texts.iter().map(|texts| texts.slice(row, 1)).collect();
                Some(self.on_line(self.converted(targets, &row).err()?, *line))
            });
            first.unwrap_or(error)
        })?;
        let columns = &Table::of(&self.table)?.definition.columns;
        let mut pairs = targets.iter().map(|at| &columns[*at]).zip(&texts);
        if let Some((column, _)) = pairs.find(|(column, texts)| {
            column.column_type == ColumnType::Bytes && are_hexadecimal(texts)
        }) {
            self.hexadecimal_column = Some(column.name.clone());
        }
        self.add(given, lines.len())
    }

    fn on_line(&self, mut error: Error, line: u64) -> Error {
        error.message = format!("{}, COPY {}, line {line}", error.message, self.table.name);
        error
    }

    fn add(&mut self, given: Vec<Option<ArrayRef>>, count: usize) -> Result<()> {
        self.memory.try_grow(given.iter().flatten().map(array_bytes).sum())?;
        self.parts.push((given, count));
        self.count += count as u64;
        Ok(())
    }
}

impl CopiedRows {
    /// Returns the columns that the decoder of a COPY must have: all are texts to it.
    ///
    /// # Errors
    /// Names that the table does not have.
    pub fn columns(table: &TableSchema, names: &[String]) -> Result<Vec<Column>> {
        let table = Table::of(table)?;
        let column = |at: usize| Column {
            id: table.definition.columns[at].id,
            name: table.definition.columns[at].name.clone(),
            kind: ColumnKind::Field(ValueType::Str),
            not_null: false,
            codec: Default::default(),
            shape: None,
            declared: None,
            exact_type: None,
            // Readers ask only whether there is one.
            default: table.definition.columns[at].default.as_ref().map(|_| String::new()),
        };
        let mut listed = table.listed(names)?;
        let generated: Vec<usize> = listed
            .extract_if(.., |at| table.definition.columns[*at].generated().is_some())
            .collect();
        if let Some(at) = generated.first().filter(|_| !names.is_empty()) {
            let message =
                format!("column \"{}\" is a generated column", table.definition.columns[*at].name);
            return Err(
                Error::new("42P10", message).detail("Generated columns cannot be used in COPY.")
            );
        }
        Ok(listed.into_iter().map(column).collect())
    }

    /// Begins a COPY whose decoder has [`Self::columns`].
    ///
    /// # Errors
    /// As that.
    pub fn new(load: Load, mut decoder: Decoder) -> Result<Self> {
        let names: Vec<String> =
            decoder.columns().iter().map(|column| column.name.clone()).collect();
        let table = Table::of(&load.table)?;
        let targets = table.listed(&names)?;
        let reader = |at: &usize| binary_reader(&table.definition.columns[*at].column_type);
        decoder.read_binary_with(targets.iter().map(reader).collect());
        let texts = Rows::new(load.table.id, decoder.columns(), &[]);
        Ok(Self { load, targets, decoder, texts, lines: Vec::new() })
    }

    /// Returns the rows that are converted.
    pub fn load(&mut self) -> &mut Load {
        &mut self.load
    }

    /// Returns whether the format is binary, and the number of columns.
    pub fn shape(&self) -> (bool, usize) {
        (self.decoder.is_binary(), self.targets.len())
    }

    /// Returns how many rows were read.
    pub fn count(&self) -> u64 {
        self.load.count + self.lines.len() as u64
    }

    /// Takes the next bytes.
    ///
    /// # Errors
    /// A bad row, with its line and column.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.decoder.input().feed(bytes)?;
        self.drain()
    }

    /// Ends the bytes. Returns the rows, and how they were read.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn finish(mut self) -> Result<(Load, Report)> {
        if !self.decoder.input().has_ended() {
            self.decoder.input().end()?;
        }
        self.drain()?;
        self.convert()?;
        Ok((self.load, self.decoder.report()))
    }

    fn drain(&mut self) -> Result<()> {
        loop {
            match self.decoder.next_row(&mut self.texts) {
                Ok(true) => self.texts.end_row(),
                Ok(false) => return Ok(()),
                Err(error) => {
                    // A bad value on an earlier line comes first.
                    self.convert()?;
                    return Err(self.load.on_line(error.into(), self.decoder.failed_line()));
                }
            }
            self.lines.push(self.decoder.failed_line());
            if self.lines.len() == PART_ROWS || self.texts.bytes() >= PART_BYTES {
                self.convert()?;
            }
        }
    }

    fn convert(&mut self) -> Result<()> {
        let mut fresh = Rows::new(self.load.table.id, self.decoder.columns(), &[]);
        // A part with a huge value says nothing about the next.
        if !self.decoder.input().has_ended() && self.texts.bytes() < 2 * PART_BYTES {
            fresh.reserve_like(&self.texts);
        }
        let texts = std::mem::replace(&mut self.texts, fresh);
        self.load.add_texts(&self.targets, texts, &std::mem::take(&mut self.lines))
    }
}

impl ObjectRows {
    /// Begins a file whose objects are read for these [`CopiedRows::columns`].
    ///
    /// # Errors
    /// As that.
    pub fn new(load: Load, mut objects: Objects, columns: &[Column]) -> Result<Self> {
        let table = Table::of(&load.table)?;
        let positions = columns.iter().map(|column| table.position(column.id));
        let positions = positions.collect::<Result<Vec<_>>>()?;
        let is_array =
            |at: &usize| matches!(table.definition.columns[*at].column_type, ColumnType::Array(_));
        objects.read_as_texts(positions.iter().map(is_array).collect());
        let columns = positions.into_iter().zip(columns.iter().cloned()).collect();
        Ok(Self { load, objects, columns, part: None })
    }

    /// Returns the rows that are converted.
    pub fn load(&mut self) -> &mut Load {
        &mut self.load
    }

    /// Returns where the bytes go.
    pub fn input(&mut self) -> &mut Input {
        self.objects.input()
    }

    /// Reads the objects that have arrived.
    ///
    /// # Errors
    /// A bad row, with its line and column.
    pub fn drain(&mut self) -> Result<()> {
        while self.objects.advance()? {
            let goes_on = self.part.as_ref().is_some_and(|(written, texts, lines)| {
                written == self.objects.written()
                    && lines.len() < PART_ROWS
                    && texts.bytes() < PART_BYTES
            });
            if !goes_on {
                self.convert()?;
            }
            let (_, texts, lines) = self.part.get_or_insert_with(|| {
                let written = self.objects.written();
                let columns = chosen(&self.columns, written).map(|(_, column)| column.clone());
                let texts = Rows::new(self.load.table.id, &columns.collect::<Vec<_>>(), &[]);
                (written.to_vec(), texts, Vec::new())
            });
            if self.objects.push(texts)? {
                texts.end_row();
                lines.push(self.objects.line());
            }
        }
        Ok(())
    }

    /// Returns the rows, and how they were read.
    ///
    /// # Errors
    /// As [`Self::drain`].
    pub fn finish(mut self) -> Result<(Load, Report)> {
        self.convert()?;
        Ok((self.load, self.objects.report()))
    }

    fn convert(&mut self) -> Result<()> {
        let Some((written, texts, lines)) = self.part.take() else { return Ok(()) };
        let targets: Vec<usize> = chosen(&self.columns, &written).map(|(at, _)| *at).collect();
        self.load.add_texts(&targets, texts, &lines)
    }
}

/// Returns whether there are texts, and all are pairs of hexadecimal digits.
fn are_hexadecimal(texts: &ArrayRef) -> bool {
    let Some(texts) = texts.as_string_opt::<i32>() else { return false };
    let mut texts = texts.iter().flatten().filter(|text| !text.is_empty()).peekable();
    texts.peek().is_some()
        && texts.all(|text| {
            text.len().is_multiple_of(2) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        })
}

fn chosen<'a, T>(all: &'a [T], which: &'a [bool]) -> impl Iterator<Item = &'a T> {
    all.iter().zip(which).filter_map(|(one, is_chosen)| is_chosen.then_some(one))
}
