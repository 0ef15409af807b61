//! Deletes sealed groups by their keys, as in `DELETE FROM daily WHERE k = 'b'`.
//!
//! 1. The condition is traced from the columns of the view to the keys of its aggregation.
//! 2. Each block with a matching piece is written again without it.
//! 3. The spans that guard no piece any more are cut out, so that corrected rows can be loaded.
//!
//! Invariant: a group loses all of its pieces or none, because the condition reads no measure.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray, new_null_array};
use datafusion::arrow::compute::{filter_record_batch, not};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::common::ScalarValue;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, TableScan};
use datafusion::physical_plan::collect;
use expressions::walk::Walk;
use model::TimeRange;
use values::error::{Error, Result};
use values::numeric::arrays;

use super::Sealed;
use super::spans::Naming;
use super::table::{Edit, Kind};
use crate::aggregation::{column_at, expr_below, nodes, source_id, with_columns};
use crate::rows::physical_plan;
use crate::window::numbers;

/// A condition on the keys in a scan of a view's aggregation.
struct KeyCondition {
    scan: TableScan,
    condition: Expr,
}

/// Windows, by the name of their series or group.
pub(super) type NamedWindows = HashMap<Vec<u8>, BTreeSet<i64>>;

impl Sealed {
    /// Returns the edit that deletes some groups, and their number. `query` selects from the view
    /// whether each row is meant.
    ///
    /// # Errors
    /// 0A000 if it reads more than keys; XX001 for damaged states; 54000 if the edit is too large.
    pub async fn delete_groups(
        &self,
        query: &LogicalPlan,
        state: &SessionState,
    ) -> Result<(Edit, u64)> {
        let condition = self.key_condition(query).ok_or_else(|| {
            let name = &self.rows.view.name;
            Error::unsupported(format!(
                "this condition in a DELETE of materialized view \"{name}\""
            ))
            .hint("compare only the columns of its GROUP BY, without subqueries")
        })?;
        let (mut edit, mut groups) = (self.table.edit(), HashSet::new());
        // The pieces that go, with only their keys.
        let mut deleted = Vec::new();
        let keys = Vec::from_iter(0..self.rows.aggregation.node.group_expr.len());
        for entry in self.blocks(TimeRange::ALL) {
            let block = self.table.block(&entry).await?;
            let block_keys = block.project(&keys).map_err(|_| self.table.unreadable(&entry))?;
            let matches = condition.evaluate(&block_keys, state).await?;
            if matches.true_count() == 0 {
                continue;
            }
            let pieces = filter_record_batch(&block_keys, &matches)?;
            for row in 0..pieces.num_rows() {
                let key = pieces
                    .columns()
                    .iter()
                    .map(|keys| Ok(ScalarValue::try_from_array(keys, row)?.to_string()));
                groups.insert(key.collect::<Result<Vec<_>>>()?);
            }
            deleted.push(pieces);
            self.add_block(&mut edit, &filter_record_batch(&block, &not(&matches)?)?, entry.times)?;
            edit.removed.push(entry.ids);
            values::token::check()?;
        }
        if !deleted.is_empty() {
            for (kind, naming) in
                [(Kind::Times, self.series_naming()), (Kind::Windows, self.group_naming())]
            {
                if !self.table.select(&|entry| entry.kind == kind).is_empty() {
                    let emptied =
                        self.emptied_windows(&self.shared_with_keys(&naming), &deleted).await?;
                    self.cut_spans(&mut edit, kind, &naming, emptied).await?;
                }
            }
        }
        Ok((edit, groups.len() as u64))
    }

    fn key_condition(&self, query: &LogicalPlan) -> Option<KeyCondition> {
        let (path, scan) =
            nodes(query, &|_, _| true).into_iter().find_map(|(path, node)| match node {
                LogicalPlan::TableScan(scan) if source_id(scan) == Some(self.rows.view.id) => {
                    Some((path, scan.clone()))
                }
                _ => None,
            })?;
        let (mut node, mut condition) = (query, column_at(query, 0));
        for side in path {
            let input = node.inputs()[side];
            condition = match node {
                // A view with a history is a union, whose inputs agree by position.
                LogicalPlan::Union(union) => with_columns(condition, &|column| {
                    Ok(column_at(input, union.schema.index_of_column(column)?))
                })
                .ok()?,
                _ => expr_below(node, condition, &[side]).ok()?.1,
            };
            node = input;
        }
        let keys_count = self.rows.aggregation.node.group_expr.len();
        let reads_more = condition.exists(|part| {
            Ok(match part {
                Expr::Column(column) => {
                    scan.projected_schema.index_of_column(column)? >= keys_count
                }
                other => {
                    matches!(other, Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_))
                }
            })
        });
        (!reads_more.ok()?).then_some(KeyCondition { scan, condition })
    }

    /// Keeps the columns that are group keys too. Only these tie a piece to a span.
    pub(super) fn shared_with_keys(&self, naming: &Naming) -> Naming {
        let (mut shared, keys) = (naming.clone(), self.key_columns());
        shared.columns.retain(|column| keys.iter().flatten().any(|key| key == column));
        shared
    }

    /// Cuts windows that have no pieces any more out of the spans of one kind.
    pub(super) async fn cut_spans(
        &self,
        edit: &mut Edit,
        kind: Kind,
        naming: &Naming,
        emptied: NamedWindows,
    ) -> Result<()> {
        let (entries, shared) =
            (self.table.select(&|entry| entry.kind == kind), self.shared_with_keys(naming));
        let (mut ranges, mut cuts) = (HashMap::new(), HashMap::new());
        for (name, windows) in emptied {
            let range = |start: i64| {
                *ranges.entry(start).or_insert_with(|| match self.window() {
                    None => TimeRange::ALL,
                    Some(_) if kind == Kind::Windows => TimeRange { min: start, max: start },
                    Some(window) => TimeRange {
                        min: window.first_time_after(start.saturating_sub(1)),
                        max: window.first_time_after(start).saturating_sub(1),
                    },
                })
            };
            cuts.insert(name, windows.into_iter().map(range).collect::<Vec<_>>());
            values::token::check()?;
        }
        for entry in entries {
            let spans = self.spans(std::slice::from_ref(&entry), kind, naming).await?;
            let rest = spans.without(&|name| {
                // The empty name stands for all series.
                let ranges = cuts.get(&naming.narrowed(name, &shared)).filter(|_| !name.is_empty());
                ranges.map(Vec::as_slice).unwrap_or_default()
            });
            if let Some(rest) = rest {
                self.add_spans(edit, kind, &rest)?;
                edit.removed.push(entry.ids);
            }
        }
        Ok(())
    }

    /// Returns the windows in which a name loses as many pieces as it has.
    async fn emptied_windows(
        &self,
        naming: &Naming,
        deleted: &[RecordBatch],
    ) -> Result<NamedWindows> {
        let mut left_counts = HashMap::<_, i64>::new();
        for pieces in deleted {
            for place in self.names_and_windows(naming, pieces)? {
                *left_counts.entry(place).or_default() -= 1;
            }
        }
        for entry in self.blocks(TimeRange::ALL) {
            for place in self.names_and_windows(naming, &self.table.block(&entry).await?)? {
                left_counts.entry(place).and_modify(|count| *count += 1);
            }
        }
        let mut emptied = NamedWindows::new();
        for ((name, window), _) in left_counts.into_iter().filter(|(_, count)| *count == 0) {
            emptied.entry(name).or_default().insert(window);
        }
        Ok(emptied)
    }

    pub(super) fn names_and_windows(
        &self,
        naming: &Naming,
        pieces: &RecordBatch,
    ) -> Result<Vec<(Vec<u8>, i64)>> {
        let keys = self.key_columns().into_iter().zip(pieces.columns());
        let keys: Vec<_> =
            keys.filter_map(|(name, keys)| Some((name?, Arc::clone(keys)))).collect();
        let named =
            if keys.is_empty() { pieces.clone() } else { RecordBatch::try_from_iter(keys)? };
        let names = naming.names(&named)?;
        let windows = self.window().map(|window| numbers(pieces.column(window.key))).transpose()?;
        let place =
            |row| (names.value(row).to_vec(), windows.as_ref().map_or(0, |all| all.value(row)));
        Ok((0..pieces.num_rows()).map(place).collect())
    }
}

impl KeyCondition {
    /// Returns whether each row of some keys matches.
    async fn evaluate(&self, keys: &RecordBatch, state: &SessionState) -> Result<BooleanArray> {
        let (schema, mut columns) = (self.scan.source.schema(), Vec::new());
        for (position, field) in schema.fields().iter().enumerate() {
            columns.push(match keys.columns().get(position) {
                Some(values) => arrays::cast(values, field.data_type())?,
                None => new_null_array(field.data_type(), keys.num_rows()),
            });
        }
        let rows = RecordBatch::try_new(Arc::clone(&schema), columns)?;
        let mut scan = self.scan.clone();
        scan.source = provider_as_source(Arc::new(MemTable::try_new(schema, vec![vec![rows]])?));
        let plan = LogicalPlan::Projection(Projection::try_new(
            vec![self.condition.clone()],
            Arc::new(LogicalPlan::TableScan(scan)),
        )?);
        // One partition keeps the order of the rows.
        let mut state = state.clone();
        state.config_mut().options_mut().execution.target_partitions = 1;
        let batches = collect(physical_plan(&state, &plan).await?, state.task_ctx()).await?;
        Ok(batches.iter().filter_map(|rows| rows.column(0).as_boolean_opt()).flatten().collect())
    }
}
