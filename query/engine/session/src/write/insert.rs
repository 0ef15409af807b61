//! INSERT into a series table: rows of constants go straight to columns, and all others are bound.

use std::borrow::Cow;
use std::iter::repeat_n;
use std::sync::Arc;

use chrono::DateTime;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use intake::cells::Cell;
use intake::replaced::ReplacedRows;
use model::ordinary::ColumnType;
use model::points::array_bytes;
use model::sqlstate::UNIQUE_VIOLATION;
use model::{Column, ColumnKind};
use runtime::database::row_changes::points_bytes;
use sql::assignments::is_default;
use sql::ast::cast_to;
use sql::statement::Statement;
use values::declared;
use values::error::{Error, Result};
use values::numeric::arrays as numerics;
use values::types::sql_type;
use writer::bound::Subplan;
pub(crate) use writer::in_column;
use writer::series::{GATHERED_BYTES_MAX, GATHERED_ROWS_MAX};
use writer::{Clock, ConflictAction, RowNumbers, WrittenRows, series_cast};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::state::transaction::held::LOAD_BYTES_MAX;
use crate::write::bind::{
    Binder, BoundStatement, SeriesRows, Triggers, bind_checked, with_rounded_half,
};
use crate::write::commit::commit;
use crate::write::conflict::{Proposal, action_of};
use crate::write::defaults;
use crate::write::defaults::Defaults;
use crate::write::late_rows;
use crate::write::new_buckets::make_buckets;
use crate::write::omitted;
use crate::write::ordinary::{Writing, atomically, check_points, table_named};
use crate::write::points::{RowsBuilder, Target, WriteContext};
use crate::write::returned::{ChangedRows, rows_of};
use crate::write::series::{InTransaction, whole_target};
use crate::write::time_unit::check_unit;
use model::time::DAY_NS;
use runtime::access::Need;

/// The rows of a large INSERT ... SELECT go into its transaction each time they take so many bytes.
const PART_BYTES: usize = 4 << 20;

/// The rows of an INSERT that are not stored yet.
struct NewRows {
    count: u64,
    points: Vec<model::Points>,
    /// Those of a query, if more follow than are worth gathering.
    rest: Option<BoxStream<'static, datafusion::error::Result<RecordBatch>>>,
    /// What each row has taken from sequences, if RETURNING reads that.
    numbers: RowNumbers,
    /// The keys of all rows so far, if none may replace another.
    keys: Option<Box<ReplacedRows>>,
}

/// Where the rows of an INSERT come from.
enum RowSource<'a> {
    Computed(NewRows),
    /// Queries whose functions must see the rows written so far.
    RowByRow(&'a [Arc<dyn Subplan>]),
}

/// Runs an INSERT into a series table.
pub(super) async fn insert(
    session: &Arc<Session>,
    statement: &Statement,
    insert: &ast::Insert,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let target = writable_target(session, insert).await?;
    let bound = &*bind_checked(session, &target.table, Triggers::Skip, statement, params).await?;
    match session.new_rows(bound, insert, &target, params).await? {
        RowSource::Computed(rows) => write_rows(session, bound, insert, target, rows, params).await,
        RowSource::RowByRow(queries) => {
            let params = &*with_rounded_numerics(insert, &target, params)?;
            let work =
                || write_row_by_row(session, bound, insert, &target, queries, params).boxed();
            atomically(session, Default::default(), work).await
        }
    }
}

/// Stores each row in the open transaction before its queries compute the next.
async fn write_row_by_row(
    session: &Arc<Session>,
    bound: &BoundStatement,
    insert: &ast::Insert,
    target: &Target,
    queries: &[Arc<dyn Subplan>],
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let (mut target, now_ns) = (target.clone(), session.now_ns());
    target.intake.holder = session.holder();
    let (_pinned_reads, mut written) = (session.pin_reads(), WrittenRows::default());
    let write =
        |rows| write_rows(session, bound, insert, target.clone(), NewRows::all(rows), params);
    let mut earlier = NewRows::all((0, Vec::new()));
    earlier.keys = is_selected(insert).then(Box::default);
    for query in queries {
        let mut stream = query.open(&[], params).await?;
        check_width(stream.schema().fields().len(), &target)?;
        while let Some(batch) = stream.next().await.transpose()? {
            earlier.points = points_of(&target, batch.columns(), now_ns)?;
            earlier.check_keys(&target, 0)?;
            let rows = (batch.num_rows() as u64, std::mem::take(&mut earlier.points));
            written.add(Box::pin(write(rows)).await?)?;
        }
    }
    if written.count() == 0 {
        // RETURNING still needs its columns.
        written.add(Box::pin(write((0, Vec::new()))).await?)?;
    }
    written.finish()
}

/// Returns whether the rows of an INSERT are not those of VALUES.
fn is_selected(insert: &ast::Insert) -> bool {
    !insert.source.as_ref().is_some_and(|query| matches!(*query.body, ast::SetExpr::Values(_)))
}

async fn write_rows(
    session: &Arc<Session>,
    bound: &BoundStatement,
    insert: &ast::Insert,
    target: Target,
    mut rows: NewRows,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let action = action_of(bound, &target)?;
    let is_unchecked = target.table.checks().is_empty();
    let is_whole = target.table.keyless
        || !target.table.columns.iter().any(|column| target.keeps_stored(column));
    // Policies must see the stored row that a new one replaces.
    let has_rules = bound.write.target.has_rules();
    let is_blind = action == ConflictAction::None
        && if has_rules { target.table.keyless } else { is_whole || is_unchecked };
    let is_selected = is_selected(insert);
    if is_selected && insert.on.is_none() && target.table.is_plain_series() {
        rows.keys = Some(Box::default());
        rows.check_keys(&target, 0)?;
    }
    if rows.rest.is_some() {
        if insert.returning.is_none() && is_blind && !has_rules {
            return Box::pin(load(session, target, rows)).await;
        }
        rows.gather(&target, session.now_ns(), GATHERED_BYTES_MAX).await?;
        if rows.rest.is_some() || rows.count > GATHERED_ROWS_MAX as u64 {
            let message =
                format!("this INSERT ... SELECT of more than {GATHERED_ROWS_MAX} rows or 1 GiB");
            return Err(Error::new("54000", message)
                .hint("split it by time, or leave out RETURNING and ON CONFLICT"));
        }
    }
    let NewRows { count, points, numbers, .. } = rows;
    if is_selected {
        make_buckets(session.database(), &target, &points).await?;
    }
    let returning = insert.returning.as_deref();
    let are_told = is_whole || returning.is_none_or(|items| tells_all(&target, items));
    if count > 0 && !(are_told && is_blind) {
        let proposal = Proposal {
            bound,
            insert,
            params,
            target: &target,
            action,
            points,
            numbers: Some(&numbers),
        };
        if action == ConflictAction::None {
            late_rows::check(session, &target.table, &proposal.points).await?;
        }
        return proposal.store(session).await;
    }
    if has_rules {
        Box::pin(check_rules(session, bound, &points)).await?;
    }
    check_points(session, &target.table, &points).await?;
    let mut returned = None;
    if let Some(returning) = &bound.write.returning {
        let (writing, series, rows) =
            (Writing::of(session), InTransaction(session), [rows_of(&target.table, &points)?]);
        let ctx = writing.context_over(&series);
        ctx.row_numbers.copy_from(&numbers);
        returned = Box::pin(ctx.returned(Some(returning), &rows, params)).await?;
    }
    // An expression may have taken the error of a stop for a NULL.
    values::token::check()?;
    omitted::store(session, &target, points).await?;
    Ok(ChangedRows { count, returned })
}

async fn check_rules(
    session: &Arc<Session>,
    bound: &BoundStatement,
    points: &[model::Points],
) -> Result<()> {
    let (writing, series) = (Writing::of(session), InTransaction(session));
    let rows = rows_of(bound.write.target.schema(), points)?;
    writer::row_rules::check_appended(&writing.context_over(&series), &bound.write, &rows).await
}

/// Stores rows as they come, in a transaction, which keeps them on disk.
async fn load(
    session: &Arc<Session>,
    mut target: Target,
    mut rows: NewRows,
) -> Result<ChangedRows> {
    let is_alone = !session.is_in_block();
    session.begin_implicit();
    let loaded = async {
        session.start_holding()?;
        target.intake.holder = session.holder();
        while !rows.points.is_empty() {
            check_points(session, &target.table, &rows.points).await?;
            for points in std::mem::take(&mut rows.points) {
                make_buckets(session.database(), &target, std::slice::from_ref(&points)).await?;
                omitted::store(session, &target, vec![points]).await?;
            }
            rows.gather(&target, session.now_ns(), PART_BYTES).await?;
        }
        if is_alone {
            commit(session).await?;
            session.end_transaction();
        }
        Ok(ChangedRows::counted(rows.count))
    };
    let loaded = loaded.await;
    if is_alone && loaded.is_err() {
        session.roll_back().await;
    }
    loaded
}

impl NewRows {
    fn all((count, points): (u64, Vec<model::Points>)) -> Self {
        Self { count, points, rest: None, numbers: RowNumbers::default(), keys: None }
    }

    /// Refuses the points from an index on if a row has the time and tags of an earlier one.
    fn check_keys(&mut self, target: &Target, first: usize) -> Result<()> {
        let Some(keys) = &mut self.keys else { return Ok(()) };
        self.points[first..].iter().for_each(|points| keys.add(points));
        if keys.count() == 0 {
            return Ok(());
        }
        let table = &target.table;
        let key = table.key_name.clone().unwrap_or_else(|| format!("{}_pkey", table.name));
        let message = format!("duplicate key value violates unique constraint \"{key}\"");
        Err(Error::new(UNIQUE_VIOLATION, message)
            .detail("Two rows of the query have the same time and tags.")
            .hint("name more tags, or choose among the rows with DISTINCT ON or ON CONFLICT"))
    }

    /// Reads on until the rows end, or take so many bytes.
    async fn gather(&mut self, target: &Target, now_ns: i64, bytes_max: usize) -> Result<()> {
        let mut bytes: usize = self.points.iter().map(points_bytes).sum();
        while let Some(rest) = self.rest.as_mut().filter(|_| bytes < bytes_max) {
            let Some(batch) = rest.next().await.transpose()? else {
                self.rest = None;
                break;
            };
            let points = points_of(target, batch.columns(), now_ns)?;
            bytes += points.iter().map(points_bytes).sum::<usize>();
            self.count += batch.num_rows() as u64;
            let first = self.points.len();
            self.points.extend(points);
            self.check_keys(target, first)?;
        }
        Ok(())
    }
}

/// Makes points of computed values.
fn points_of(target: &Target, values: &[ArrayRef], now_ns: i64) -> Result<Vec<model::Points>> {
    target.new_points(&stored_columns(target, values)?, now_ns)
}

fn stored_columns(target: &Target, values: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let arrays = values.iter().zip(&target.columns).map(|(array, column)| {
        convert(array, column, target).map_err(|error| in_column(error, column))
    });
    arrays.collect()
}

/// Reads the rows of some queries, and notes after each the current numbers of sequences.
async fn numbered_rows(
    session: &Session,
    target: &Target,
    queries: &[Arc<dyn Subplan>],
    params: &[ScalarValue],
) -> Result<NewRows> {
    let memory = MemoryConsumer::new("changed rows").register(&session.runtime().memory_pool);
    let (mut parts, mut numbers) = (Vec::new(), Vec::new());
    for query in queries {
        let mut stream = query.open(&[], params).await?;
        check_width(stream.schema().fields().len(), target)?;
        while let Some(batch) = stream.next().await.transpose()? {
            let part = stored_columns(target, batch.columns())?;
            memory.try_grow(part.iter().map(array_bytes).sum())?;
            parts.push(part);
            numbers.extend(repeat_n(session.sequences.current(), batch.num_rows()));
        }
    }
    let column =
        |at: usize| Ok(concat(&Vec::from_iter(parts.iter().map(|part| part[at].as_ref())))?);
    let columns = (0..parts.first().map_or(0, Vec::len)).map(column).collect::<Result<Vec<_>>>()?;
    let points = target.new_points(&columns, session.now_ns())?;
    let count = numbers.len() as u64;
    Ok(NewRows { numbers: numbers.into(), ..NewRows::all((count, points)) })
}

/// Returns whether all that RETURNING asks for is inserted, so that it matters to no row whether another had its key.
fn tells_all(target: &Target, items: &[ast::SelectItem]) -> bool {
    let is_stored = |name: &ast::Ident| {
        let name = sql::parser::fold(name);
        target.stored().any(|column| column.name == name && !target.keeps_stored(column))
    };
    let is_told = |item: &ast::SelectItem| match item {
        ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(name))
        | ast::SelectItem::ExprWithAlias { expr: ast::Expr::Identifier(name), .. } => {
            is_stored(name)
        }
        _ => false,
    };
    items.iter().all(is_told)
}

/// Returns what the INSERT names, with its defaults, if the user may write there.
pub(super) async fn writable_target(session: &Session, insert: &ast::Insert) -> Result<Target> {
    let hypertable = match &insert.table {
        ast::TableObject::TableName(name) => table_named(session, &sql::ast::parts(name)?),
        _ => None,
    };
    if let Some(table) = hypertable.filter(|table| table.is_series()) {
        // Its rows were completed, and the privilege was checked, when they were made.
        return whole_target(session, &table);
    }
    let target = target(session, insert)?;
    if session.restricted_write(target.table.id).is_none() {
        session.check(Need::insert(target.object()))?;
    }
    let defaults = Defaults::of(session, &target.database, &target.table).await?;
    target.with_defaults(defaults)
}

/// Returns what the INSERT names.
pub fn target(session: &Session, insert: &ast::Insert) -> Result<Target> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return Err(Error::unsupported("INSERT into an expression"));
    };
    let (database, table) = session.user_table(&sql::ast::parts(name)?)?;
    let names = insert.columns.iter().map(|column| {
        let parts = sql::ast::parts(column)?;
        parts.last().cloned().ok_or_else(|| Error::syntax("column name expected"))
    });
    let names = names.collect::<Result<Vec<_>>>()?;
    Target::new(database, table, &names, WriteContext::of(session))
}

impl Session {
    /// Returns the rows of an INSERT, or the first of a large one.
    async fn new_rows<'a>(
        self: &Arc<Self>,
        bound: &'a BoundStatement,
        insert: &ast::Insert,
        target: &Target,
        params: &[ScalarValue],
    ) -> Result<RowSource<'a>> {
        let Some(source) = &insert.source else {
            // DEFAULT VALUES.
            let row = self.literal_rows(target, std::iter::once(&[][..]), params)?;
            return row
                .map(|row| RowSource::Computed(NewRows::all(row)))
                .ok_or_else(|| Error::internal("a row of defaults has no expressions"));
        };
        let params = &*with_rounded_numerics(insert, target, params)?;
        let literal = match source.body.as_ref() {
            ast::SetExpr::Values(values) if is_plain(source) => {
                let rows = values.rows.iter().map(|row| row.content.as_slice());
                rows.clone().try_for_each(|row| check_width(row.len(), target))?;
                self.literal_rows(target, rows, params)?
            }
            _ => None,
        };
        match literal {
            Some(found) => Ok(RowSource::Computed(NewRows::all(found))),
            None => self.selected_rows(bound, insert, target, source, params).await,
        }
    }

    /// Reads rows of literals and parameters; `None` where one is an expression.
    fn literal_rows<'a>(
        &self,
        target: &Target,
        rows: impl Iterator<Item = &'a [ast::Expr]>,
        params: &'a [ScalarValue],
    ) -> Result<Option<(u64, Vec<model::Points>)>> {
        let mut builder = RowsBuilder::new(target.clone());
        for row in rows {
            for (at, expression) in row.iter().enumerate() {
                let Some(literal) = literal(expression, params)? else { return Ok(None) };
                let date;
                let is_exact = target.columns[at].exact_type.is_some();
                let cell = match literal {
                    Literal::Null | Literal::Text(_) | Literal::Number(_) => literal.cell(),
                    Literal::Printed(_) if takes_printed(&target.columns[at]) => literal.cell(),
                    _ if is_exact => return Ok(None),
                    Literal::Default => {
                        builder.push_default(at)?;
                        continue;
                    }
                    // The planner finds the date of a timestamp.
                    Literal::Wall(_) | Literal::Time(_)
                        if target.columns[at].declared.is_some() =>
                    {
                        return Ok(None);
                    }
                    Literal::Date(days) if target.columns[at].declared.is_some() => {
                        let out_of_range = || Error::new("22008", "date out of range");
                        date = declared::date_of_days(days).ok_or_else(out_of_range)?;
                        Cell::Text(&date)
                    }
                    Literal::Date(days) => of_wall(i64::from(days).checked_mul(DAY_NS), target)?,
                    Literal::Wall(ns) => of_wall(Some(ns), target)?,
                    ref other => other.cell(),
                };
                if target.columns[at].kind == ColumnKind::Time {
                    check_unit(cell, target)?;
                }
                let pushed = builder.push(at, cell);
                pushed.map_err(|error| in_column(error, &target.columns[at]))?;
            }
            for (at, column) in target.columns.iter().enumerate().skip(row.len()) {
                if column.exact_type.is_some() && column.default.is_some() {
                    return Ok(None);
                }
                builder.push_default(at)?;
            }
            builder.end_row();
        }
        if builder.landed_in_1970() && self.is_first_number_in_1970() {
            self.notice(Notice::plain(
                "a time lies in 1970: numbers count in the database's precision; to_timestamp(n) reads seconds",
            ));
        }
        let rows = builder.rows() as u64;
        Ok(Some((rows, builder.finish(self.now_ns())?)))
    }

    async fn selected_rows<'a>(
        self: &Arc<Self>,
        bound: &'a BoundStatement,
        insert: &ast::Insert,
        target: &Target,
        source: &ast::Query,
        params: &[ScalarValue],
    ) -> Result<RowSource<'a>> {
        let rows = match bound.series_rows.get() {
            Some(rows) => rows,
            None => {
                let mut source = source.clone();
                without_defaults(&mut source, target)?;
                numbers_as_strings(&mut source, target);
                with_types(&mut source, target);
                let binder = Binder::new(self, params);
                bound
                    .series_rows
                    .get_or_init(|| binder.bind_series_source(&target.table, insert, source))
            }
        };
        let projection = match rows {
            SeriesRows::Together(projection) => projection,
            SeriesRows::OneByOne(queries) => {
                let rows = Box::pin(numbered_rows(self, target, queries, params)).await?;
                return Ok(RowSource::Computed(rows));
            }
            SeriesRows::WrittenOneByOne(queries) => return Ok(RowSource::RowByRow(queries)),
        };
        let clock = Clock { zone: target.intake.zone.clone(), now_ns: target.intake.now_ns };
        if let Some(row) = projection.evaluate(&[], params, &clock) {
            check_width(row.len(), target)?;
            let row: Vec<_> = row.into_iter().map(|cell| cell.values).collect();
            let points = points_of(target, &row, clock.now_ns)?;
            return Ok(RowSource::Computed(NewRows::all((1, points))));
        }
        let stream = projection.subplan.open(&[], params).await?;
        check_width(stream.schema().fields().len(), target)?;
        let mut rows = NewRows {
            rest: Some(coalesce_batches(stream).boxed()),
            ..NewRows::all((0, Vec::new()))
        };
        rows.gather(target, self.now_ns(), LOAD_BYTES_MAX).await?;
        Ok(RowSource::Computed(rows))
    }
}

/// Returns the instant at which the session's clocks show a time.
fn of_wall(wall_ns: Option<i64>, target: &Target) -> Result<Cell<'static>> {
    let wall = wall_ns.map(|ns| DateTime::from_timestamp_nanos(ns).naive_utc());
    let instant = wall.and_then(|wall| target.intake.zone.instant(&wall));
    instant.map(Cell::Time).ok_or_else(|| Error::new("22008", "timestamp out of range"))
}

/// Puts the defaults of columns into the place of DEFAULT.
fn without_defaults(source: &mut ast::Query, target: &Target) -> Result<()> {
    let ast::SetExpr::Values(values) = source.body.as_mut() else { return Ok(()) };
    for row in &mut values.rows {
        for (value, column) in row.content.iter_mut().zip(&target.columns) {
            if is_default(value) {
                *value = defaults::expression(column)?;
            }
        }
    }
    Ok(())
}

/// Quotes the numbers that go into columns of strings. So `007` keeps its digits, and names the same
/// series as it does among constants.
fn numbers_as_strings(source: &mut ast::Query, target: &Target) {
    let ast::SetExpr::Values(values) = source.body.as_mut() else { return };
    let takes_strings = |column: &Column| match &column.exact_type {
        Some(exact) => writer::is_text(exact),
        None => column.declared.is_none() && declared::field(column).data_type().is_string(),
    };
    for row in &mut values.rows {
        for (value, column) in row.content.iter_mut().zip(&target.columns) {
            if let Ok(Some(Literal::Number(digits))) = literal(value, &[])
                && takes_strings(column)
            {
                *value = ast::Expr::value(ast::Value::SingleQuotedString(digits.into_owned()));
            }
        }
    }
}

/// Reads texts as what their columns hold: the planner wants one type for all rows. Those of a column of times are read
/// here only where others of it are computed.
fn with_types(source: &mut ast::Query, target: &Target) {
    let ast::SetExpr::Values(values) = source.body.as_mut() else { return };
    let is_text = |expression: &ast::Expr| {
        matches!(expression, ast::Expr::Value(value)
            if matches!(value.value, ast::Value::SingleQuotedString(_)))
    };
    for (at, column) in target.columns.iter().enumerate() {
        let rows = values.rows.iter_mut().filter_map(|row| row.content.get_mut(at));
        let mut cells: Vec<&mut ast::Expr> = rows.collect();
        if column.exact_type.is_some() {
            cells.iter_mut().for_each(|cell| **cell = as_text(cell));
            continue;
        }
        for cell in &mut cells {
            if let Some(rounded) = with_rounded_half(cell, column) {
                **cell = rounded;
            }
        }
        if cells.iter().all(|cell| is_text(cell)) {
            continue;
        }
        let Some(data_type) = sql_type(declared::field(column).data_type()) else { continue };
        let column_is_text =
            data_type == ast::DataType::Text && column.declared.is_none() && column.shape.is_none();
        // Beside a computed number, the planner would read `007` as one too.
        if column_is_text && cells.iter().any(|cell| is_text(cell)) {
            cells.iter_mut().for_each(|cell| **cell = as_text(cell));
            continue;
        }
        // Numbers are texts to a column of texts, and would be numbers to the planner.
        let is_read = |cell: &ast::Expr| {
            is_text(cell)
                || (data_type == ast::DataType::Text && matches!(cell, ast::Expr::Value(_)))
        };
        for cell in cells.iter_mut().filter(|cell| is_read(cell)) {
            **cell = cast_to((**cell).clone(), data_type.clone());
        }
    }
}

/// Returns a value as its text, which all rows of VALUES can share.
fn as_text(value: &ast::Expr) -> ast::Expr {
    cast_to(ast::Expr::Nested(Box::new(value.clone())), ast::DataType::Text)
}

fn is_plain(query: &ast::Query) -> bool {
    query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
}

fn check_width(width: usize, target: &Target) -> Result<()> {
    if width > target.columns.len() {
        return Err(Error::syntax("INSERT has more expressions than target columns"));
    }
    if width < target.columns.len() {
        return Err(Error::syntax("INSERT has more target columns than expressions")
            .hint("name the columns that get values: without a list, a series table needs all"));
    }
    Ok(())
}

/// Casts an array to the type rows of a column are held in; integers are times in the precision.
pub fn convert(array: &ArrayRef, column: &Column, target: &Target) -> Result<ArrayRef> {
    let clock = Clock { zone: target.intake.zone.clone(), now_ns: target.intake.now_ns };
    series_cast(array, &target.table, column, &clock, target.database.options.precision.ns())
}

/// A literal of VALUES, or the value of a parameter.
pub(crate) enum Literal<'a> {
    Null,
    /// The default of the column.
    Default,
    Text(Cow<'a, str>),
    Number(Cow<'a, str>),
    /// A parameter of any other type, as Arrow prints it.
    Printed(Cow<'a, str>),
    Bool(bool),
    I64(i64),
    F64(f64),
    Time(i64),
    /// What clocks show, nanoseconds since they showed the epoch.
    Wall(i64),
    /// Days since 1970.
    Date(i32),
}

impl Literal<'_> {
    pub(crate) fn cell(&self) -> Cell<'_> {
        match self {
            Self::Null | Self::Default => Cell::Null,
            Self::Text(text) => Cell::Text(text),
            Self::Number(text) | Self::Printed(text) => Cell::Number(text),
            Self::Bool(value) => Cell::Bool(*value),
            Self::I64(value) => Cell::I64(*value),
            Self::F64(value) => Cell::F64(*value),
            Self::Time(ns) | Self::Wall(ns) => Cell::Time(*ns),
            Self::Date(days) => Cell::Time(i64::from(*days).saturating_mul(DAY_NS)),
        }
    }
}

pub(crate) fn literal<'a>(
    expression: &'a ast::Expr,
    params: &'a [ScalarValue],
) -> Result<Option<Literal<'a>>> {
    Ok(match expression {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::Null => Some(Literal::Null),
            ast::Value::Boolean(value) => Some(Literal::Bool(*value)),
            ast::Value::Number(text, _) => Some(Literal::Number(text.as_str().into())),
            ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                Some(Literal::Text(text.as_str().into()))
            }
            ast::Value::Placeholder(name) => parameter(name, params)?,
            _ => None,
        },
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => match expr.as_ref() {
            ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(text, _), .. }) => {
                Some(Literal::Number(format!("-{text}").into()))
            }
            _ => None,
        },
        ast::Expr::Nested(inner) => literal(inner, params)?,
        expression if is_default(expression) => Some(Literal::Default),
        ast::Expr::TypedString(typed)
            if matches!(typed.data_type, ast::DataType::Timestamp(..)) =>
        {
            match &typed.value.value {
                ast::Value::SingleQuotedString(text) => Some(Literal::Text(text.as_str().into())),
                _ => None,
            }
        }
        _ => None,
    })
}

fn parameter<'a>(name: &str, params: &'a [ScalarValue]) -> Result<Option<Literal<'a>>> {
    let number = name.strip_prefix('$').and_then(|number| number.parse::<usize>().ok());
    let value = number.and_then(|number| params.get(number.checked_sub(1)?));
    let value =
        value.ok_or_else(|| Error::new("08P01", format!("there is no parameter {name}")))?;
    Ok(Some(match value {
        value if value.is_null() => Literal::Null,
        ScalarValue::Utf8(Some(text)) => Literal::Text(text.as_str().into()),
        ScalarValue::Boolean(Some(value)) => Literal::Bool(*value),
        ScalarValue::Int16(Some(value)) => Literal::I64(i64::from(*value)),
        ScalarValue::Int32(Some(value)) => Literal::I64(i64::from(*value)),
        ScalarValue::Int64(Some(value)) => Literal::I64(*value),
        ScalarValue::Float32(Some(value)) => Literal::F64(f64::from(*value)),
        ScalarValue::Float64(Some(value)) => Literal::F64(*value),
        ScalarValue::TimestampNanosecond(Some(ns), Some(_)) => Literal::Time(*ns),
        ScalarValue::TimestampNanosecond(Some(ns), None) => Literal::Wall(*ns),
        // Arrow would print its count, which a time column takes for nanoseconds.
        ScalarValue::TimestampMicrosecond(..) => return Ok(None),
        ScalarValue::Date32(Some(days)) => Literal::Date(*days),
        free if numerics::is_free(&free.data_type()) => {
            let text =
                numerics::cast(&free.to_array()?, &datafusion::arrow::datatypes::DataType::Utf8)?;
            Literal::Number(ScalarValue::try_from_array(&text, 0)?.to_string().into())
        }
        number if number.data_type().is_numeric() => Literal::Number(number.to_string().into()),
        other => Literal::Printed(other.to_string().into()),
    }))
}

/// Returns whether a column reads Arrow's spelling, as JSON does a list and a shape does its bytes.
fn takes_printed(column: &Column) -> bool {
    matches!(
        column.exact_type,
        None | Some(ColumnType::Json | ColumnType::Jsonb | ColumnType::Extension(_))
    )
}

/// Rounds the numeric parameters of the columns that refuse a literal with too many places.
fn with_rounded_numerics<'a>(
    insert: &ast::Insert,
    target: &Target,
    params: &'a [ScalarValue],
) -> Result<Cow<'a, [ScalarValue]>> {
    let is_numeric = |column: &Column| match &column.exact_type {
        Some(exact) => *exact == ColumnType::Numeric(None),
        None => column.kind == ColumnKind::Field(model::ValueType::U64),
    };
    let has_places = |value: &ScalarValue| {
        value.data_type().is_decimal() || numerics::is_free(&value.data_type())
    };
    let mut params = Cow::Borrowed(params);
    if !target.columns.iter().any(is_numeric) || !params.iter().any(has_places) {
        return Ok(params);
    }
    for (value, column) in params.to_mut().iter_mut().zip(parameter_columns(insert, target)) {
        if let Some(column) = column.filter(|column| is_numeric(column) && has_places(value)) {
            let exact = numerics::cast(&value.to_array()?, &numerics::free_form())?;
            let rounded = numerics::cast(&exact, declared::field(column).data_type())?;
            *value = ScalarValue::try_from_array(&rounded, 0)?;
        }
    }
    Ok(params)
}

/// Returns the columns that parameters standing alone in VALUES are for, by parameter number.
pub fn parameter_columns<'a>(insert: &ast::Insert, target: &'a Target) -> Vec<Option<&'a Column>> {
    let mut columns: Vec<Option<&Column>> = Vec::new();
    let Some(source) = &insert.source else { return columns };
    let ast::SetExpr::Values(values) = source.body.as_ref() else { return columns };
    for row in &values.rows {
        for (expression, column) in row.content.iter().zip(&target.columns) {
            if let ast::Expr::Value(value) = expression
                && let ast::Value::Placeholder(name) = &value.value
                && let Some(number) = name.strip_prefix('$').and_then(|n| n.parse::<usize>().ok())
                && (1..=values::parameter::PARAMETERS_MAX).contains(&number)
            {
                if columns.len() < number {
                    columns.resize(number, None);
                }
                columns[number - 1].get_or_insert(column);
            }
        }
    }
    columns
}
