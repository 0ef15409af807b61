//! INSERT into a series table. The writer makes its rows, which are appended without a read if nothing
//! depends on the stored ones.

use std::sync::Arc;

use datafusion::arrow::array::new_null_array;
use datafusion::common::ScalarValue;
use futures::FutureExt;
use intake::replaced::ReplacedRows;
use model::sqlstate::UNIQUE_VIOLATION;
use model::{Column, Points, TableSchema};
use runtime::database::row_changes::points_bytes;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::series::{GATHERED_BYTES_MAX, GATHERED_ROWS_MAX};
use writer::{
    Batch, ConflictAction, Context, SourcePart, SourceParts, WrittenRows, in_stored_form,
};

use crate::state::Session;
use crate::write::bind::{BoundStatement, Triggers, bind_checked};
use crate::write::commit::commit;
use crate::write::conflict::{Proposal, action_of};
use crate::write::late_rows;
use crate::write::new_buckets::make_buckets;
use crate::write::omitted;
use crate::write::ordinary::{Writing, atomically, check_points};
use crate::write::points::Target;
use crate::write::returned::{ChangedRows, rows_of};

/// Beyond this size, a blind INSERT ... SELECT stores its rows as they come, in a transaction.
const UNSTREAMED_BYTES_MAX: usize = 128 << 20;
/// The rows of a large INSERT ... SELECT go into its transaction each time they take so many bytes.
const PART_BYTES: usize = 4 << 20;

/// One run of an INSERT.
#[derive(Clone, Copy)]
struct SeriesInsert<'a> {
    session: &'a Arc<Session>,
    bound: &'a BoundStatement,
    statement: &'a Statement,
    params: &'a [ScalarValue],
}

/// The rows of an INSERT that are not stored yet.
struct NewRows<'a> {
    source: SourceParts<'a>,
    points: Vec<Points>,
    /// How many were read so far.
    count: u64,
    /// Their keys, if none may replace another.
    keys: Option<Box<ReplacedRows>>,
}

/// Runs an INSERT into a series table.
pub(super) async fn insert(
    session: &Arc<Session>,
    table: &Arc<TableSchema>,
    statement: &Statement,
    params: &[ScalarValue],
    batch: Option<&Batch>,
) -> Result<ChangedRows> {
    let bound = &*bind_checked(session, table, Triggers::Skip, statement, params).await?;
    let target = bound.inserted_target(session)?;
    let batch = bound.admit(session, statement, batch)?;
    let run = SeriesInsert { session, bound, statement, params };
    if bound.write.writes_row_by_row() {
        let work = || run.write_row_by_row(&target).boxed();
        return atomically(session, Default::default(), work).await;
    }
    let writing = Writing::of(session);
    let ctx = &Context { batch, ..writing.series_context() };
    let mut rows = run.new_rows(ctx)?;
    rows.gather(&target, session.now_ns(), UNSTREAMED_BYTES_MAX).await?;
    if !rows.source.is_done() {
        if bound.write.returning.is_none()
            && !bound.write.target.has_rules()
            && run.is_blind(&target)?
        {
            return Box::pin(load(session, target, rows)).await;
        }
        rows.gather(&target, session.now_ns(), GATHERED_BYTES_MAX).await?;
        if !rows.source.is_done() || rows.count > GATHERED_ROWS_MAX as u64 {
            let message =
                format!("this INSERT ... SELECT of more than {GATHERED_ROWS_MAX} rows or 1 GiB");
            return Err(Error::new("54000", message)
                .hint("split it by time, or leave out RETURNING and ON CONFLICT"));
        }
    }
    run.write(ctx, &target, rows.points).await
}

impl<'a> SeriesInsert<'a> {
    fn new_rows(self, ctx: &'a Context<'a>) -> Result<NewRows<'a>> {
        let source = SourceParts::new(ctx, &self.bound.write, self.params)?;
        let may_replace = self.bound.has_values || self.bound.write.on_conflict().is_some();
        let keys = (!may_replace).then(Box::default);
        Ok(NewRows { source, points: Vec::new(), count: 0, keys })
    }

    /// Returns whether no conflict, check or policy depends on the stored rows of its keys.
    fn is_blind(self, target: &Target) -> Result<bool> {
        let needs_no_row = match self.bound.write.target.has_rules() {
            // Policies must see the stored row that a new one replaces.
            true => target.table.keyless,
            false => is_whole(target) || target.table.checks().is_empty(),
        };
        Ok(needs_no_row && action_of(self.session, self.bound, target)? == ConflictAction::None)
    }

    /// Stores each row in the open transaction before the next is computed.
    async fn write_row_by_row(self, target: &Target) -> Result<ChangedRows> {
        let (session, mut target) = (self.session, target.clone());
        target.intake.holder = session.holder();
        let (_pinned_reads, mut written) = (session.pin_reads(), WrittenRows::default());
        let writing = Writing::of(session);
        let ctx = &writing.series_context();
        let mut rows = self.new_rows(ctx)?;
        while !rows.source.is_done() {
            rows.gather(&target, session.now_ns(), 1).await?;
            // Even without rows, RETURNING needs its columns.
            if !rows.points.is_empty() || written.count() == 0 {
                let points = std::mem::take(&mut rows.points);
                written.add(Box::pin(self.write(ctx, &target, points)).await?)?;
            }
        }
        written.finish()
    }

    async fn write(
        self,
        ctx: &Context<'_>,
        target: &Target,
        points: Vec<Points>,
    ) -> Result<ChangedRows> {
        let Self { session, bound, statement, params } = self;
        if !bound.has_values {
            make_buckets(session.database(), target, &points).await?;
        }
        let count = points.iter().map(Points::rows).sum::<usize>() as u64;
        let are_told = is_whole(target) || returns_only_inserted(bound, target);
        let (action, batch) = (action_of(session, bound, target)?, ctx.batch);
        let numbers = Some(&ctx.row_numbers);
        let proposal =
            Proposal { bound, statement, params, batch, target, action, points, numbers };
        if count > 0
            && (!are_told || !self.is_blind(target)? || omitted::reads_keys(session, target))
        {
            if action == ConflictAction::None {
                late_rows::check(session, &target.table, &proposal.points).await?;
            }
            return proposal.store(session).await;
        }
        proposal.lock(session, target.intake.holder.is_none()).await?;
        let points = proposal.points;
        if bound.write.target.has_rules() {
            let rows = rows_of(&target.table, &points)?;
            Box::pin(writer::row_rules::check_appended(ctx, &bound.write, &rows)).await?;
        }
        check_points(session, &target.table, &points).await?;
        let mut returned = None;
        if let Some(returning) = &bound.write.returning {
            let rows = [rows_of(&target.table, &points)?];
            returned = Box::pin(ctx.returned(Some(returning), &rows, params)).await?;
        }
        // An expression may have taken the error of a stop for a NULL.
        values::token::check()?;
        omitted::store(session, target, points).await?;
        Ok(ChangedRows::new(count, returned))
    }
}

/// Stores rows as they come, in a transaction, which keeps them on disk.
async fn load(
    session: &Arc<Session>,
    mut target: Target,
    mut rows: NewRows<'_>,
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

impl NewRows<'_> {
    /// Reads on until the rows end, or take so many bytes.
    async fn gather(&mut self, target: &Target, now_ns: i64, bytes_max: usize) -> Result<()> {
        let mut bytes: usize = self.points.iter().map(points_bytes).sum();
        while bytes < bytes_max
            && !self.source.is_done()
            && let Some(part) = self.source.next_part().await?
        {
            self.count += part.rows_count as u64;
            for points in points_of(target, &part, now_ns)? {
                self.check_keys(target, &points)?;
                bytes += points_bytes(&points);
                self.points.push(points);
            }
        }
        Ok(())
    }

    /// Refuses points if a row has the time and tags of an earlier one.
    fn check_keys(&mut self, target: &Target, points: &Points) -> Result<()> {
        let Some(keys) = &mut self.keys else { return Ok(()) };
        keys.add(points);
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
}

/// Makes points of the columns that are named or have a default.
fn points_of(target: &Target, part: &SourcePart, now_ns: i64) -> Result<Vec<Points>> {
    let stored = |column: &Column| {
        let at = target.table.columns.iter().position(|own| own.id == column.id);
        match at.and_then(|at| part.columns[at].as_ref()) {
            Some(values) => in_stored_form(values, column),
            None => Ok(new_null_array(column.arrow().data_type(), part.rows_count)),
        }
    };
    target.new_points(&target.stored().map(stored).collect::<Result<Vec<_>>>()?, now_ns)
}

/// Returns whether a new row leaves nothing of a stored one.
fn is_whole(target: &Target) -> bool {
    target.table.keyless || !target.table.columns.iter().any(|column| target.keeps_stored(column))
}

/// Returns whether all that RETURNING asks for is inserted, so that it matters to no row whether another had its key.
fn returns_only_inserted(bound: &BoundStatement, target: &Target) -> bool {
    let is_inserted = |name: &String| {
        target.stored().any(|column| column.name == *name && !target.keeps_stored(column))
    };
    bound.returned_names.as_ref().is_some_and(|names| names.iter().all(is_inserted))
}
