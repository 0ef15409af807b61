//! Writes the rows of a MERGE to a hypertable.
//!
//! Its rows have no ids. A DELETE and an UPDATE find them by all their old values, so that neither
//! these statements nor their check at COMMIT can overwrite a change of another session.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::{cast, concat_batches};
use datafusion::arrow::datatypes::{DataType, Int64Type, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::ColumnKind;
use model::ordinary::ColumnType;
use sql::ast::parts;
use sql::fragment::Fragment;
use values::error::Result;

use super::{Merge, Replacement, affected_twice};
use crate::row::encode_rows;
use crate::write::{Context, Table, batch_of, stale, take_rows};

pub(super) async fn write(
    ctx: &Context<'_>,
    merge: &Merge<'_>,
    replaced: &[Replacement<'_>],
    inserted: RecordBatch,
) -> Result<u64> {
    let (table, mut outcomes, mut updated) = (merge.table, HashMap::new(), 0);
    let (mut deleted, mut old, mut new, mut assigned) =
        (Vec::new(), Vec::new(), Vec::new(), BTreeSet::new());
    let mut appended = vec![inserted.clone()];
    // Equal rows of a table without a key are named once.
    for one in replaced {
        let results =
            one.new.as_ref().map(|(rows, _)| encode_rows(table.definition, rows)).transpose()?;
        let mut distinct = Vec::new();
        for (at, row) in encode_rows(table.definition, &one.old)?.into_iter().enumerate() {
            let result = results.as_ref().map(|all| all[at].clone());
            match outcomes.insert(row, result.clone()) {
                None => distinct.push(at),
                Some(other) if table.schema.keyless && other == result => {}
                Some(_) => return Err(affected_twice()),
            }
        }
        let named = take_rows(&one.old, distinct.iter().copied())?;
        let Some((rows, all)) = &one.new else {
            deleted.push(named);
            continue;
        };
        // A row with another time or other tags is a new one.
        let is_field = |at: usize| matches!(table.schema.columns[at].kind, ColumnKind::Field(_));
        if all.0.iter().any(|(at, _)| !is_field(*at) && one.old.column(*at) != rows.column(*at)) {
            deleted.push(named);
            appended.push(rows.clone());
            continue;
        }
        updated += rows.num_rows() as u64;
        old.push(named);
        new.push(take_rows(rows, distinct)?);
        assigned.extend(all.0.iter().map(|(at, _)| *at));
    }
    let whole = |rows: &[RecordBatch]| concat_batches(&table.columns, rows);
    let (deleted, old, new) = (whole(&deleted)?, whole(&old)?, whole(&new)?);
    // Tools assign all columns, also the time and the key to themselves.
    let field = assigned.iter().copied().find(|at| is_free_field(table, *at));
    assigned.retain(|at| Some(*at) == field || old.column(*at) != new.column(*at));
    let mut count = change(ctx, merge, [&deleted, &deleted], &BTreeSet::new()).await?;
    count += match assigned.is_empty() {
        true => updated,
        false => change(ctx, merge, [&old, &new], &assigned).await?,
    };
    let matches: usize = replaced.iter().map(|one| one.old.num_rows()).sum();
    if count != matches as u64 {
        return Err(if outcomes.len() < matches && count < matches as u64 {
            affected_twice()
        } else {
            stale()
        });
    }
    let appended = whole(&appended)?;
    if appended.num_rows() > 0 {
        ctx.append(table, appended, None).await?;
    }
    Ok(count + inserted.num_rows() as u64)
}

fn is_free_field(table: &Table<'_>, at: usize) -> bool {
    let id = table.definition.columns[at].id;
    matches!(table.schema.columns[at].kind, ColumnKind::Field(_))
        && table.unique_indexes().all(|key| key.leading_columns().all(|other| other != id))
}

/// Gives some columns of rows their new values, or deletes the rows if none is assigned.
async fn change(
    ctx: &Context<'_>,
    merge: &Merge<'_>,
    [old, new]: [&RecordBatch; 2],
    assigned: &BTreeSet<usize>,
) -> Result<u64> {
    let (table, width) = (merge.table, old.num_columns());
    let times = old.column(table.column(table.schema.time_name())?);
    let numbers = cast(times, &DataType::Int64)?;
    let time = |row: &usize| numbers.as_primitive::<Int64Type>().value(*row);
    let (Some(first), Some(last)) =
        ((0..times.len()).min_by_key(time), (0..times.len()).max_by_key(time))
    else {
        return Ok(0);
    };
    let params =
        [ScalarValue::try_from_array(times, first)?, ScalarValue::try_from_array(times, last)?];
    let pair = |template, at: usize, held: usize| {
        Fragment::fill(
            template,
            &[&Fragment::name(table.columns.field(at).name()), &Fragment::name(&held.to_string())],
        )
    };
    let same = (0..width).map(|at| match table.definition.columns[at].column_type {
        ColumnType::Json | ColumnType::Array(_) => {
            pair("(t.{0}::text IS NOT DISTINCT FROM m.{1}::text)", at, at)
        }
        _ if old.column(at).null_count() > 0 => pair("(t.{0} IS NOT DISTINCT FROM m.{1})", at, at),
        _ => pair("t.{0} = m.{1}", at, at),
    });
    let during = Fragment::name(table.schema.time_name()).clause("t.{0} BETWEEN $1 AND $2");
    let (name, condition) =
        (Fragment::dotted(parts(merge.name)?), Fragment::join(" AND ", same.chain([during])));
    let set = Fragment::join(", ", assigned.iter().map(|at| pair("{0} = m.{1}", *at, width + at)));
    let statement = |held: &Fragment| match assigned.is_empty() {
        true => Fragment::fill(
            "DELETE FROM {0} AS t USING {1} AS m WHERE {2}",
            &[&name, held, &condition],
        ),
        false => Fragment::fill(
            "UPDATE {0} AS t SET {3} FROM {1} AS m WHERE {2}",
            &[&name, held, &condition, &set],
        ),
    };
    let fields = [table.columns.fields().to_vec(), table.columns.fields().to_vec()].concat();
    let rows = batch_of(
        Arc::new(Schema::new(fields)),
        [old.columns(), new.columns()].concat(),
        old.num_rows(),
    )?;
    ctx.host.change_series_by(rows, &statement, &params).await
}
