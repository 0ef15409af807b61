//! Replaces the scan of a large table by a lookup, once the build side of a hash join has few keys.
//!
//! That side may be any plan, such as the newest rows of series. Nothing is read for it twice, and
//! with too many keys or entries the scan goes on as it was opened.
//!
//! Invariant: the lookup sees the rows that the scan would, whatever the transaction writes meanwhile.

use std::sync::Arc;

use datafusion::logical_expr::{Expr, Operator, ident};
use datafusion::physical_plan::metrics::Count;
use execution::table::key_filter::{KeyCondition, KeyFilter};
use values::error::Result;

use crate::access::{Access, PAGE_ENTRIES};
use crate::read::OrdinaryRows;
use crate::read::lookup::IndexReader;
use crate::read::scan::{Request, keys_worth_lookups};
use crate::read::segments::Part;
use crate::row::StoredRow;

/// A lookup may find this part of the rows that it spares, and always so many.
const SCAN_PART: usize = 256;
const ENTRIES_FEW: usize = 256;

/// What a scan keeps for such a lookup.
#[derive(Debug)]
pub(super) struct LateLookup {
    access: Access,
    /// Those of the scan, with values.
    filters: Vec<Expr>,
    /// How many rows the scan would read.
    scan_rows: usize,
}

impl LateLookup {
    /// Returns `None` if the parts are soon read, or the table has no index or uncommitted changes.
    pub(super) fn new(
        table: &OrdinaryRows,
        access: &Access,
        filters: &[Expr],
        parts: &[Part],
    ) -> Option<Arc<Self>> {
        let scan_rows = parts.iter().map(|part| part.rows).sum::<Option<usize>>()?;
        if scan_rows <= PAGE_ENTRIES || table.definition().indexes.is_empty() {
            return None;
        }
        let access = access.committed_only(table.table.id)?;
        Some(Arc::new(Self { access, filters: filters.to_vec(), scan_rows }))
    }

    /// Returns whether values of one of the scan's columns would narrow an index.
    pub(super) fn has_index(&self, request: &Request, column: usize) -> bool {
        let mut filters = self.filters.clone();
        filters.extend(equality(request, column).sample());
        request.table.paths(&filters).fit() > request.table.paths(&self.filters).fit()
    }

    /// Returns the rows that may have partners; `None` if the scan is faster. `distinct_max` says for
    /// each column at most how many values it has.
    pub(super) async fn rows(
        &self,
        request: &Request,
        distinct_max: &[Option<usize>],
        entries_read: &Count,
    ) -> Result<Option<Vec<StoredRow>>> {
        let entries_max = ENTRIES_FEW.max(self.scan_rows / SCAN_PART);
        let mut lists = Vec::new();
        for build in request.build_keys.iter().filter(|it| self.has_index(request, it.column)) {
            let Some(keys) = build.keys.get().and_then(|keys| keys.listed.clone()) else {
                continue;
            };
            let distinct = distinct_max.get(build.column).copied().flatten().unwrap_or(usize::MAX);
            let rows_of_key = (self.scan_rows / distinct.max(1)).max(1);
            let count_max = keys_worth_lookups(self.scan_rows).min(entries_max / rows_of_key);
            let filter = KeyFilter::new(0, vec![equality(request, build.column)]);
            lists.extend(filter.with_keys(&[Some(vec![keys])]).exact(count_max));
        }
        if lists.is_empty() {
            return Ok(None);
        }
        lists.extend_from_slice(&self.filters);
        let mut reader = IndexReader::new(&self.access, &request.table, &lists);
        (reader.entries_read, reader.entries_max) = (entries_read.clone(), entries_max);
        let paths = request.table.paths(&lists);
        Ok(paths.rows(&reader, None).await?.map(|found| found.rows))
    }
}

fn equality(request: &Request, column: usize) -> KeyCondition {
    let field = request.schema.field(column);
    let data_type = field.data_type().clone();
    KeyCondition { operand: ident(field.name()), op: Operator::Eq, data_type }
}
