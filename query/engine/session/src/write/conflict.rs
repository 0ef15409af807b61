//! ON CONFLICT, and RETURNING of rows that an INSERT merges into others.
//!
//! The rows that are there are read under the change locks of their replica sets, so that no other writer comes
//! between the reading and the writing. In a transaction COMMIT checks them instead.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use datafusion::arrow::compute::{
    filter_record_batch, interleave, interleave_record_batch, take_record_batch,
};
use datafusion::arrow::datatypes::UInt64Type;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use execution::storage_error::storage_error;
use expressions::functions::characters::without_blanks;
use futures::StreamExt;
use futures::future::BoxFuture;
use model::{Column, ColumnKind, Points, TimeRange, series_key};
use ordinary_tables::write::Relation;
use runtime::database::row_changes::points_of;
use sql::ast::ROW_NUMBER as NUMBER;
use sql::ast::{parts, quoted, select_from_all, table_as};
use sql::parser::fold;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::{Expected, Matched, Reading, ReadingLeaders};
use crate::state::transaction::held::{shrunk, writes};
use crate::write::change::changed::Assignments;
use crate::write::change::{Computed, converted, keys};
use crate::write::hypertable::has_row_constraints;
use crate::write::insert::name_of;
use crate::write::ordinary::check_hypertable_rows;
use crate::write::points::{Target, size, time_value};
use crate::write::returned::{
    Asked, ChangedRows, NamedRows, ROWS_FEW, by_formulas, in_zone, rows_of,
};

/// Names the row that was to be inserted.
pub const EXCLUDED: &str = "excluded";
/// Storage is asked for the rows of single values of a tag where there are no more than these.
const TAG_VALUES_MAX: usize = 100;

/// What becomes of a row whose tags and time are there.
#[derive(Clone, Copy, Debug)]
pub enum OnConflict<'a> {
    /// It gets the columns that are inserted: storage does so by itself.
    Merge,
    /// It stays as it is.
    Nothing,
    Update(&'a ast::DoUpdate),
}

/// An INSERT that has to know which rows are there.
struct Insertion<'a> {
    target: &'a Target,
    /// What the statement calls the table.
    name: ast::Ident,
    params: &'a [ScalarValue],
    has_returning: bool,
}

/// What is to be stored.
struct Outcome {
    written: Vec<Points>,
    count: usize,
    /// The rows as they will be, if RETURNING asks for them.
    rows: Option<RecordBatch>,
}

/// Reads ON CONFLICT.
///
/// # Errors
/// 42P10 where it names another key than the table's.
pub fn on_conflict<'a>(on: Option<&'a ast::OnInsert>, target: &Target) -> Result<OnConflict<'a>> {
    let conflict = match on {
        None => return Ok(OnConflict::Merge),
        Some(ast::OnInsert::OnConflict(conflict)) => conflict,
        Some(_) => {
            let hint = "write ON CONFLICT (time, tags) DO UPDATE SET";
            return Err(Error::unsupported("ON DUPLICATE KEY UPDATE").hint(hint));
        }
    };
    if let Some(hypertable) = target.table.hypertable() {
        // `ordinary_tables` has matched the key.
        return Ok(match &conflict.action {
            _ if hypertable.unique_indexes().next().is_none() => OnConflict::Merge,
            ast::OnConflictAction::DoNothing => OnConflict::Nothing,
            ast::OnConflictAction::DoUpdate(update) => OnConflict::Update(update),
        });
    }
    check_key(conflict.conflict_target.as_ref(), target)?;
    match &conflict.action {
        // Nothing conflicts.
        _ if target.table.keyless => Ok(OnConflict::Merge),
        ast::OnConflictAction::DoNothing => Ok(OnConflict::Nothing),
        ast::OnConflictAction::DoUpdate(update) if merges(update, target)? => Ok(OnConflict::Merge),
        ast::OnConflictAction::DoUpdate(update) => Ok(OnConflict::Update(update)),
    }
}

fn check_key(named: Option<&ast::ConflictTarget>, target: &Target) -> Result<()> {
    let table = &target.table;
    let no_key = |hint: String| {
        let message = "there is no unique or exclusion constraint matching the ON CONFLICT \
                       specification";
        Err(Error::new("42P10", message).hint(hint))
    };
    match named {
        None => Ok(()),
        Some(ast::ConflictTarget::OnConstraint(name)) => {
            let name = parts(name)?.pop().unwrap_or_default();
            if table.is_key_named(&name) {
                return Ok(());
            }
            let message =
                format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
            Err(Error::new("42704", message))
        }
        Some(ast::ConflictTarget::Columns(columns)) => {
            let mut named: Vec<String> = columns.iter().map(fold).collect();
            if let Some(unknown) = named.iter().find(|name| table.column(name).is_none()) {
                return Err(Error::new("42703", format!("column \"{unknown}\" does not exist")));
            }
            if table.keyless {
                return no_key("the table has no key".to_owned());
            }
            let key = table.columns.iter().filter(|column| is_key(column));
            let mut key: Vec<&str> = key.map(|column| column.name.as_str()).collect();
            key.sort_unstable();
            named.sort_unstable();
            if key == named { Ok(()) } else { no_key(format!("it is ({})", key.join(", "))) }
        }
    }
}

fn is_key(column: &Column) -> bool {
    !matches!(column.kind, ColumnKind::Field(_))
}

/// Returns whether DO UPDATE asks for just what storage does by itself: each column that is inserted gets its new value,
/// no other changes.
fn merges(update: &ast::DoUpdate, target: &Target) -> Result<bool> {
    let mut set = HashSet::new();
    for assignment in &update.assignments {
        let ast::AssignmentTarget::ColumnName(name) = &assignment.target else { return Ok(false) };
        let name = parts(name)?.pop().unwrap_or_default();
        if !is_excluded(&assignment.value, &name) {
            return Ok(false);
        }
        set.insert(name);
    }
    let stored: HashSet<String> = target.stored().map(|column| column.name.clone()).collect();
    let fields = target.stored().filter(|column| !is_key(column));
    Ok(update.selection.is_none()
        && fields.map(|field| &field.name).all(|name| set.contains(name))
        && set.is_subset(&stored))
}

/// Returns whether an expression is `EXCLUDED.column`.
fn is_excluded(value: &ast::Expr, column: &str) -> bool {
    matches!(value, ast::Expr::CompoundIdentifier(parts)
        if matches!(parts.as_slice(), [table, of] if fold(table) == EXCLUDED && fold(of) == column))
}

/// Stores rows, and tells which: those that are there are read first.
pub(crate) fn insert_knowing<'a>(
    session: &'a Arc<Session>,
    (insert, params): (&'a ast::Insert, &'a [ScalarValue]),
    target: &'a Target,
    points: Vec<Points>,
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let (cluster, database) = (session.database().cluster(), target.database.id);
        cluster.settle_buckets(database, &points).await.map_err(storage_error)?;
        let compute = async {
            let computed = resolve(session, (insert, params), target, &points).await?;
            let sizes = computed.changes.iter().filter_map(points_of).map(size).collect();
            target.intake.account(sizes).await?;
            Ok::<_, Error>(computed)
        };
        if target.intake.holder.is_none() {
            let _leaders = ReadingLeaders::begin(session);
            let lock = session.lock((database, &target.table), times_of(&points)).await?;
            let Computed { changes, rows, .. } = compute.await?;
            session.commit_statement(changes, lock).await?;
            return Ok(rows);
        }
        let reading = Reading::begin(session);
        let Computed { changes, rows, .. } = compute.await?;
        let statement = Statement::Insert(Box::new(ast::Insert { source: None, ..insert.clone() }));
        let is_strict = session.settings.lock().is_serializable();
        let proposed = match on_conflict(insert.on.as_ref(), target)? {
            // Skipped rows stay skipped, whatever becomes of those that they met.
            OnConflict::Nothing if !is_strict => {
                changes.iter().filter_map(points_of).cloned().collect()
            }
            _ => points.into_iter().map(shrunk).collect(),
        };
        let expected = Expected::Inserted { proposed, count: rows.count };
        let check = reading.finish((&statement, params), expected, changes, is_strict)?;
        rows.returned.iter().try_for_each(|rows| check.note_rows(rows))?;
        Ok(rows)
    })
}

/// Computes what an INSERT stores and returns, given the rows that are there.
pub(super) fn resolve<'a>(
    session: &'a Arc<Session>,
    (insert, params): (&'a ast::Insert, &'a [ScalarValue]),
    target: &'a Target,
    points: &'a [Points],
) -> BoxFuture<'a, Result<Computed>> {
    Box::pin(async move {
        let present = session.present(target, points, times_of(points)).await?;
        resolve_among(session, (insert, params), target, points, present).await
    })
}

/// Does [`resolve`] once the rows with the keys of `points` are read.
pub(super) fn resolve_among<'a>(
    session: &'a Arc<Session>,
    (insert, params): (&'a ast::Insert, &'a [ScalarValue]),
    target: &'a Target,
    points: &'a [Points],
    present: Vec<Points>,
) -> BoxFuture<'a, Result<Computed>> {
    Box::pin(async move {
        let (name, has_returning) = (name_of(insert, target), insert.returning.is_some());
        let insertion = Insertion { target, name, params, has_returning };
        let Outcome { written, count, rows } = match on_conflict(insert.on.as_ref(), target)? {
            OnConflict::Merge => {
                insertion.storing(points.to_vec(), |all| merged(target, all, &present))?
            }
            OnConflict::Nothing => {
                insertion.storing(new_ones(points, &present), |new| rows_of(&target.table, new))?
            }
            OnConflict::Update(update) => {
                session.updated(&insertion, update, points, &present).await?
            }
        };
        let count = count as u64;
        let returned = match insert.returning.as_ref().zip(rows) {
            None => None,
            Some((items, rows)) => {
                let rows = vec![NamedRows { name: insertion.name, rows }];
                Some(session.returned(rows, items, params).await?)
            }
        };
        let (changes, rows) =
            (writes(target.database.id, written), ChangedRows { count, returned });
        Ok(Computed { changes, rows, matched: Matched::Count(count) })
    })
}

fn times_of(points: &[Points]) -> TimeRange {
    let empty = TimeRange { min: i64::MAX, max: i64::MIN };
    points.iter().map(Points::time_range).fold(empty, |one, other| TimeRange {
        min: one.min.min(other.min),
        max: one.max.max(other.max),
    })
}

impl Session {
    /// Reads the rows that have the keys of others.
    async fn present(
        self: &Arc<Self>,
        target: &Target,
        points: &[Points],
        times: TimeRange,
    ) -> Result<Vec<Points>> {
        let wanted: HashSet<(&[u8], i64)> = points.iter().flat_map(keys).collect();
        let names = vec![quoted(&target.database.name), quoted(&target.table.name)];
        let relation = table_as(ast::ObjectName::from(names), quoted(&target.table.name));
        let relation = ast::TableWithJoins { relation, joins: Vec::new() };
        let (selection, params) = condition(target, points, times);
        let item = |column: &Column| {
            ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(quoted(&column.name)))
        };
        let all = target.table.columns.iter().map(item).collect();
        let query = select_from_all(vec![relation], Some(selection), all);
        let whole = Target::whole(Arc::clone(&target.database), Arc::clone(&target.table));
        let mut stream = coalesce_batches(planning::query(self, &query, &params).await?);
        let mut found = Vec::new();
        while let Some(batch) = stream.next().await {
            for read in whole.points(&converted(&whole, batch?.columns())?, i64::MIN)? {
                let rows = keys(&read).enumerate().filter(|(_, key)| wanted.contains(key));
                let rows: Vec<u32> = rows.map(|(row, _)| row as u32).collect();
                if !rows.is_empty() {
                    found.push(read.select(&rows));
                }
            }
        }
        Ok(found)
    }

    /// Inserts rows whose keys are free, and evaluates what the others are to get.
    async fn updated(
        self: &Arc<Self>,
        insertion: &Insertion<'_>,
        update: &ast::DoUpdate,
        points: &[Points],
        present: &[Points],
    ) -> Result<Outcome> {
        let target = insertion.target;
        let (places, proposed) = (places(present), rows_of(&target.table, points)?);
        let mut seen = HashSet::new();
        // For each row, where the one is that has its key.
        let mut conflicts: Vec<Option<u32>> = Vec::with_capacity(proposed.num_rows());
        for key in points.iter().flat_map(keys) {
            if !seen.insert(key) {
                let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                let hint = "Ensure that no rows proposed for insertion within the same command \
                            have duplicate constrained values.";
                return Err(Error::new("21000", message).hint(hint));
            }
            conflicts.push(places.get(&key).copied());
        }
        let numbers = |has: fn(&Option<u32>) -> bool| {
            let rows = conflicts.iter().enumerate().filter(move |(_, one)| has(one));
            rows.map(|(row, _)| row as u32).collect::<Vec<u32>>()
        };
        let (fresh, met) = (numbers(Option::is_none), numbers(Option::is_some));
        let mut written = selected(points, &fresh);
        let there: Vec<u32> = conflicts.iter().flatten().copied().collect();
        let there = picked(&rows_of(&target.table, present)?, &there)?;
        let changed = self.assigned(insertion, update, (there, picked(&proposed, &met)?)).await?;
        let count = fresh.len() + changed.numbers.len();
        written.extend(changed.written);
        let Some(updated) = changed.rows.filter(|_| insertion.has_returning) else {
            return Ok(Outcome { written, count, rows: None });
        };
        // In the order in which they were to be inserted.
        let mut order: Vec<(u32, (usize, usize))> =
            fresh.iter().map(|row| (*row, (0, *row as usize))).collect();
        let places = changed.numbers.iter().enumerate();
        order.extend(places.map(|(at, number)| (met[*number], (1, at))));
        order.sort_unstable_by_key(|(row, _)| *row);
        let order: Vec<(usize, usize)> = order.into_iter().map(|(_, place)| place).collect();
        let rows = interleave_record_batch(&[&proposed, &updated], &order)?;
        Ok(Outcome { written, count, rows: Some(rows) })
    }

    /// Evaluates SET and WHERE of DO UPDATE for rows that are there and those that were to be inserted.
    async fn assigned(
        self: &Arc<Self>,
        insertion: &Insertion<'_>,
        update: &ast::DoUpdate,
        (there, excluded): (RecordBatch, RecordBatch),
    ) -> Result<Assigned> {
        let target = insertion.target;
        let assignments = Assignments::of(&target.table, &update.assignments, |name, value| {
            is_excluded(value, name)
        })?;
        if assignments.moves() {
            let error = Error::unsupported("ON CONFLICT DO UPDATE of the time or of a tag");
            return Err(error.hint("change them by UPDATE"));
        }
        let values: Vec<&ast::Expr> = assignments.all.iter().map(|(_, value)| value).collect();
        let relations =
            [(insertion.name.clone(), there.clone()), (ast::Ident::new(EXCLUDED), excluded)];
        let selection = update.selection.as_ref();
        let NewValues { numbers, values } =
            match insertion.by_formulas(self, &relations, selection, &values) {
                Some(computed) => computed,
                None => insertion.by_query(self, relations, selection, &values).await?,
            };
        let there = picked(&there, &Vec::from_iter(numbers.iter().map(|number| *number as u32)))?;
        let key = target.table.columns.iter().enumerate().filter(|(_, column)| is_key(column));
        let mut names = Vec::new();
        let mut arrays: Vec<ArrayRef> = Vec::new();
        for (at, column) in key {
            names.push(column.name.clone());
            arrays.push(Arc::clone(there.column(at)));
        }
        names.extend(assignments.all.iter().map(|(name, _)| name.clone()));
        arrays.extend(values);
        let (database, table) = (Arc::clone(&target.database), Arc::clone(&target.table));
        let into = Target::new(database, table, &names, target.intake.clone())?;
        let written = into.new_points(&converted(&into, &arrays)?, i64::MIN)?;
        let whole_rows = || {
            let new = rows_of(&target.table, &written)?;
            let columns = target.table.columns.iter().enumerate().map(|(at, column)| {
                Arc::clone(if names.contains(&column.name) { &new } else { &there }.column(at))
            });
            Ok::<_, Error>(RecordBatch::try_new(there.schema(), columns.collect())?)
        };
        let is_checked = has_row_constraints(&target.table);
        let rows = (is_checked || insertion.has_returning).then(whole_rows).transpose()?;
        if let Some(rows) = rows.as_ref().filter(|_| is_checked) {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            check_hypertable_rows(self, &target.table, rows, &names).await?;
        }
        let written = if assignments.all.is_empty() { Vec::new() } else { written };
        Ok(Assigned { numbers, written, rows })
    }
}

/// The rows that meet the WHERE of DO UPDATE, and what SET gives them.
struct NewValues {
    numbers: Vec<usize>,
    values: Vec<ArrayRef>,
}

impl Insertion<'_> {
    /// Returns the outcome of writing rows, of which `whole` tells all columns.
    fn storing(
        &self,
        written: Vec<Points>,
        whole: impl FnOnce(&[Points]) -> Result<RecordBatch>,
    ) -> Result<Outcome> {
        let rows = self.has_returning.then(|| whole(&written)).transpose()?;
        Ok(Outcome { count: written.iter().map(Points::rows).sum(), written, rows })
    }

    fn by_formulas(
        &self,
        session: &Session,
        relations: &[Relation; 2],
        selection: Option<&ast::Expr>,
        values: &[&ast::Expr],
    ) -> Option<NewValues> {
        // Only a query counts the memory of its values.
        let count = Some(relations[0].1.num_rows()).filter(|count| *count <= ROWS_FEW)?;
        let (mut relations, mut numbers) = (relations.clone(), Vec::from_iter(0..count));
        for (_, rows) in &mut relations {
            *rows = in_zone(session, rows).ok()?;
        }
        let now_ns = self.target.intake.now_ns;
        if let Some(selection) = selection {
            let chosen =
                by_formulas(session, &relations, &[selection], self.params, now_ns)?.pop()?;
            let chosen = chosen.as_boolean_opt()?;
            numbers.retain(|row| chosen.is_valid(*row) && chosen.value(*row));
            for (_, rows) in &mut relations {
                *rows = filter_record_batch(rows, chosen).ok()?;
            }
        }
        Some(NewValues {
            numbers,
            values: by_formulas(session, &relations, values, self.params, now_ns)?,
        })
    }

    async fn by_query(
        &self,
        session: &Arc<Session>,
        relations: [Relation; 2],
        selection: Option<&ast::Expr>,
        values: &[&ast::Expr],
    ) -> Result<NewValues> {
        let number = ast::Expr::CompoundIdentifier(vec![self.name.clone(), quoted(NUMBER)]);
        let mut items = vec![ast::SelectItem::UnnamedExpr(number)];
        for (at, value) in values.iter().enumerate() {
            let (expr, alias) = (ast::Expr::clone(value), ast::Ident::new(format!("c{at}")));
            items.push(ast::SelectItem::ExprWithAlias { expr, alias });
        }
        let relations = relations.map(|(name, rows)| NamedRows { name, rows }).into();
        let found = session
            .ask(relations, &Asked { items: &items, selection, params: self.params })
            .await
            .and_then(without_blanks)?;
        let numbers = found.column(0).as_primitive::<UInt64Type>().values();
        let numbers = numbers.iter().map(|number| *number as usize).collect();
        Ok(NewValues { numbers, values: found.columns()[1..].to_vec() })
    }
}

/// Rows that DO UPDATE changes.
struct Assigned {
    /// Which of those it was asked for.
    numbers: Vec<usize>,
    written: Vec<Points>,
    /// Their whole rows, if RETURNING or a constraint reads them.
    rows: Option<RecordBatch>,
}

/// Returns where the row of each key is.
fn places(points: &[Points]) -> HashMap<(&[u8], i64), u32> {
    points.iter().flat_map(keys).zip(0..).collect()
}

fn picked(rows: &RecordBatch, numbers: &[u32]) -> Result<RecordBatch> {
    if numbers.iter().copied().eq(0..rows.num_rows() as u32) {
        return Ok(rows.clone());
    }
    Ok(take_record_batch(rows, &UInt32Array::from(numbers.to_vec()))?)
}

/// Returns the condition that holds for all rows with the keys of others, and for few besides, with its parameters.
fn condition(
    target: &Target,
    points: &[Points],
    times: TimeRange,
) -> (ast::Expr, Vec<ScalarValue>) {
    let mut params =
        vec![time_value(&target.table, times.min), time_value(&target.table, times.max)];
    let parameter = |number: usize| ast::Expr::value(ast::Value::Placeholder(format!("${number}")));
    let compared =
        |left, op, right| ast::Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) };
    let time = || ast::Expr::Identifier(quoted(target.table.time_name()));
    let from = compared(time(), ast::BinaryOperator::GtEq, parameter(1));
    let until = compared(time(), ast::BinaryOperator::LtEq, parameter(2));
    let mut all = compared(from, ast::BinaryOperator::And, until);
    for tag in target.table.tags() {
        let series = points.iter().flat_map(|points| &points.series);
        let texts: Option<HashSet<&str>> = series.map(|key| series_key::tag(key, tag.id)).collect();
        let Some(texts) = texts.filter(|texts| texts.len() <= TAG_VALUES_MAX) else { continue };
        let shown = values::declared::field(tag);
        let typed =
            texts.into_iter().map(|text| ScalarValue::from(text).cast_to(shown.data_type()));
        let Ok(typed) = typed.collect::<std::result::Result<Vec<_>, _>>() else { continue };
        let list = typed.into_iter().map(|value| {
            params.push(value);
            parameter(params.len())
        });
        let is_one = ast::Expr::InList {
            expr: Box::new(ast::Expr::Identifier(quoted(&tag.name))),
            list: list.collect(),
            negated: false,
        };
        all = compared(all, ast::BinaryOperator::And, is_one);
    }
    (all, params)
}

/// Returns some rows of batches, which are numbered through.
fn selected(points: &[Points], rows: &[u32]) -> Vec<Points> {
    let (mut selected, mut rest, mut start) = (Vec::new(), rows, 0);
    for points in points {
        let end = start + points.rows() as u32;
        let (own, after) = rest.split_at(rest.partition_point(|row| *row < end));
        if !own.is_empty() {
            selected.push(points.select(&own.iter().map(|row| row - start).collect::<Vec<_>>()));
        }
        (rest, start) = (after, end);
    }
    selected
}

/// Leaves out rows whose keys are taken, by those that are there or by others before them.
fn new_ones(points: &[Points], present: &[Points]) -> Vec<Points> {
    let mut taken: HashSet<(&[u8], i64)> = present.iter().flat_map(keys).collect();
    let rows = points.iter().flat_map(keys).zip(0..);
    let rows: Vec<u32> = rows.filter(|(key, _)| taken.insert(*key)).map(|(_, row)| row).collect();
    selected(points, &rows)
}

/// Returns rows as each is once it is stored: columns that are not inserted keep the value of the row with its key.
fn merged(target: &Target, points: &[Points], present: &[Points]) -> Result<RecordBatch> {
    let (places, proposed) = (places(present), rows_of(&target.table, points)?);
    let (there, columns) = (rows_of(&target.table, present)?, &target.table.columns);
    let stored: Vec<bool> =
        columns.iter().map(|column| target.stored().any(|one| one.id == column.id)).collect();
    // Where each row's other columns are: in the row there was, else they are NULL as in the first of its key.
    let mut others: HashMap<(&[u8], i64), (usize, usize)> =
        places.into_iter().map(|(key, row)| (key, (0, row as usize))).collect();
    let from: Vec<(usize, usize)> = points
        .iter()
        .flat_map(keys)
        .enumerate()
        .map(|(row, key)| *others.entry(key).or_insert((1, row)))
        .collect();
    let columns = stored.iter().enumerate().map(|(at, is_stored)| {
        let new = proposed.column(at);
        if *is_stored {
            return Ok(Arc::clone(new));
        }
        let values: [&dyn Array; 2] = [there.column(at).as_ref(), new.as_ref()];
        Ok(interleave(&values, &from)?)
    });
    Ok(RecordBatch::try_new(proposed.schema(), columns.collect::<Result<_>>()?)?)
}
