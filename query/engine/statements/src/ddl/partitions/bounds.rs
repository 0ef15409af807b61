//! Computes the bounds of a new partition, and checks them against the other partitions.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Expr;
use futures::TryStreamExt;
use model::TableSchema;
use model::ordinary::OrdinaryColumn;
use model::partitions::{BoundValue, Bounds, PARTITIONS_MAX, Partition, Strategy};
use model::sqlstate::{
    CHECK_VIOLATION, INVALID_OBJECT_DEFINITION, INVALID_TABLE_DEFINITION, PROGRAM_LIMIT_EXCEEDED,
};
use session::Session;
use sql::statement::partitions::NewBounds;
use values::error::{Error, Result};

use super::{definition, rows};

/// Returns the bounds of the partition `name`, if no other partition has one of their values.
pub(super) async fn checked(
    session: &Arc<Session>,
    parent: &TableSchema,
    name: &str,
    new: &NewBounds,
) -> Result<Bounds> {
    let found = parent.partitioning().zip(definition(parent)?.partition_key());
    let (all, key) = found.ok_or_else(writer::stale)?;
    if all.partitions.len() >= PARTITIONS_MAX {
        let message =
            format!("table \"{}\" can have at most {PARTITIONS_MAX} partitions", parent.name);
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("use wider bounds"));
    }
    let (bounds, catalog) = (computed(session, key, all.strategy, new).await?, session.catalog());
    let name_of = |one: &Partition| {
        catalog.table_by_id(one.table).map(|table| table.name.clone()).unwrap_or_default()
    };
    if matches!(&bounds, Bounds::Range(Some(from), Some(to)) if from.key >= to.key) {
        let message = format!("empty range bound specified for partition \"{name}\"");
        return Err(
            Error::new(INVALID_OBJECT_DEFINITION, message).hint("FROM must be less than TO")
        );
    }
    if let Some(other) = all.partitions.iter().find(|one| bounds.overlaps(&one.bounds)).map(name_of)
    {
        let fault = if bounds == Bounds::Default {
            "conflicts with existing default"
        } else {
            "would overlap"
        };
        return Err(Error::new(
            INVALID_OBJECT_DEFINITION,
            format!("partition \"{name}\" {fault} partition \"{other}\""),
        ));
    }
    if let Some(default) = all.default_partition().map(name_of) {
        let source = session::partitions::rows_within(&catalog, parent, &bounds)?.source();
        if rows::exceed(session, parent, &source, 0).await? {
            let message = format!(
                "updated partition constraint for default partition \"{default}\" would be violated by some row"
            );
            return Err(Error::new(CHECK_VIOLATION, message)
                .hint("move those rows to a table, and attach that"));
        }
    }
    Ok(bounds)
}

async fn computed(
    session: &Arc<Session>,
    key: &OrdinaryColumn,
    strategy: Strategy,
    new: &NewBounds,
) -> Result<Bounds> {
    let mismatch = |kind: &str, hint: &str| {
        Error::new(
            INVALID_TABLE_DEFINITION,
            format!("invalid bound specification for a {kind} partition"),
        )
        .hint(hint)
    };
    match (new, strategy) {
        (NewBounds::Default, _) => Ok(Bounds::Default),
        (NewBounds::Range(from, to), Strategy::Range) => Ok(Bounds::Range(
            limit(session, key, from.as_deref()).await?,
            limit(session, key, to.as_deref()).await?,
        )),
        (NewBounds::List(written), Strategy::List) => {
            let mut values = Vec::new();
            for expression in written {
                let value = value(session, key, expression).await?;
                if !values.contains(&value) {
                    values.push(value);
                }
            }
            Ok(Bounds::List(values))
        }
        (_, Strategy::Range) => Err(mismatch("range", "write FOR VALUES FROM (…) TO (…)")),
        (_, Strategy::List) => Err(mismatch("list", "write FOR VALUES IN (…)")),
    }
}

async fn limit(
    session: &Arc<Session>,
    key: &OrdinaryColumn,
    written: Option<&Expr>,
) -> Result<Option<BoundValue>> {
    let Some(written) = written else { return Ok(None) };
    let null = || {
        Error::new(INVALID_OBJECT_DEFINITION, "cannot specify NULL in range bound")
            .hint("use MINVALUE or MAXVALUE")
    };
    value(session, key, written).await?.ok_or_else(null).map(Some)
}

async fn value(
    session: &Arc<Session>,
    key: &OrdinaryColumn,
    written: &Expr,
) -> Result<Option<BoundValue>> {
    let query = sql::ast::select_values(std::slice::from_ref(written));
    let mut rows = session::planning::query(session, &query, &[]).await?;
    match (rows.try_next().await?, rows.try_next().await?) {
        (Some(row), None) if row.num_rows() == 1 => {
            writer::partitions::bound_value(row.column(0), key, &session.zone())
        }
        _ => {
            Err(Error::unsupported("a set of values as a partition bound").hint("write each value"))
        }
    }
}
