//! The stored rows that a scan takes. It finds those of one group key by an index of each block, which is cached.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, UInt32Array, make_comparator};
use datafusion::arrow::compute::{SortOptions, sort_to_indices, take_arrays};
use datafusion::arrow::datatypes::{SchemaRef, UInt32Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use ordinary_tables::read::{ColumnCache, ColumnKey, in_schema};

use super::Request;
use crate::ranges::Ranges;
use crate::rows::ViewRows;
use crate::store::{Entry, Store};
use crate::window::{numbers, slice};

/// A group key is taken to have so many values.
const KEY_VALUES: usize = 200;

#[derive(Clone, Debug)]
pub(super) struct Stored {
    store: Arc<Store>,
    pub(super) entries: Vec<Entry>,
    /// The windows that are wanted, and unchanged.
    windows: Ranges,
    /// The place of a group key, and the one value that is wanted of it.
    lookup: Option<(usize, ArrayRef)>,
    cache: Arc<ColumnCache>,
}

impl Stored {
    pub(super) fn new(
        store: Store,
        entries: Vec<Entry>,
        windows: Ranges,
        cache: Arc<ColumnCache>,
    ) -> Self {
        Self { store: Arc::new(store), entries, windows, lookup: None, cache }
    }

    /// Leaves out some of the rows that cannot pass these filters.
    pub(super) fn narrow(&mut self, view: &ViewRows, filters: &[Expr]) {
        self.windows = self.windows.within(view.wanted_by(filters));
        self.entries
            .retain(|entry| self.windows.iter().any(|range| range.overlaps(&entry.windows)));
        self.lookup = filters.iter().find_map(|filter| {
            let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = filter else {
                return None;
            };
            let column = left.try_as_col().or(right.try_as_col())?;
            let value = right.as_literal().or(left.as_literal())?;
            let ((place, field), form) =
                (view.schema.fields().find(&column.name)?, value.data_type());
            let is_comparable =
                *field.data_type() == form && (form.is_integer() || form.is_string());
            Some((place, value.to_array().ok().filter(|_| is_comparable)?))
        });
    }

    pub(super) fn rows_expected(&self) -> usize {
        let all: usize = self.entries.iter().map(|entry| entry.rows as usize).sum();
        if self.lookup.is_some() { all.div_ceil(KEY_VALUES) } else { all }
    }

    pub(super) fn rows(
        mut self,
        request: Arc<Request>,
        schema: SchemaRef,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let entries = std::mem::take(&mut self.entries);
        let shared = Arc::new((self, request, schema));
        let blocks = stream::iter(entries).then(move |entry| {
            let shared = Arc::clone(&shared);
            async move {
                let (stored, request, schema) = shared.as_ref();
                stored.read(&entry, request, schema).await
            }
        });
        blocks.map_ok(|parts| stream::iter(parts).map(Ok)).try_flatten().boxed()
    }

    async fn read(
        &self,
        entry: &Entry,
        request: &Request,
        schema: &SchemaRef,
    ) -> Result<Vec<RecordBatch>> {
        let mut places = [request.columns.as_slice(), &[request.view.storable()?.1.key]].concat();
        places.extend(self.lookup.as_ref().map(|(place, _)| place));
        let mut columns = self.columns(entry, &places).await?;
        if let Some((place, value)) = &self.lookup
            && let Some(keys) = columns.pop()
        {
            // Indexes are cached as further columns.
            let index = ColumnKey::of_block(entry.id, request.view.schema.fields().len() + place);
            columns = take_arrays(&columns, &self.rows_with(value, &keys, index)?, None)?;
        }
        let windows = numbers(&columns[request.columns.len()])?;
        let rows = in_schema(schema, &columns, windows.len())?;
        let parts = self.windows.iter().map(|range| slice(&rows, &windows, range));
        Ok(parts.filter(|rows| rows.num_rows() > 0).collect())
    }

    /// Returns the places of a value in a column, in order.
    fn rows_with(
        &self,
        value: &ArrayRef,
        keys: &ArrayRef,
        index: ColumnKey,
    ) -> Result<UInt32Array> {
        let order =
            match self.cache.columns(std::slice::from_ref(&index)).and_then(|mut one| one.pop()) {
                Some(order) => order,
                None => {
                    let order: ArrayRef = Arc::new(sort_to_indices(keys, None, None)?);
                    self.cache.put(index, &order);
                    order
                }
            };
        let order = order.as_primitive::<UInt32Type>().values();
        let compare = make_comparator(keys, value, SortOptions::default())?;
        let rest = &order[order.partition_point(|row| compare(*row as usize, 0).is_lt())..];
        let mut rows: Vec<_> =
            rest.iter().copied().take_while(|row| compare(*row as usize, 0).is_eq()).collect();
        rows.sort_unstable();
        Ok(rows.into())
    }

    async fn columns(&self, entry: &Entry, places: &[usize]) -> Result<Vec<ArrayRef>> {
        let keys: Vec<_> = places.iter().map(|at| ColumnKey::of_block(entry.id, *at)).collect();
        if let Some(columns) = self.cache.columns(&keys) {
            return Ok(columns);
        }
        let columns = self.store.block(entry).await?.project(places)?.columns().to_vec();
        keys.into_iter().zip(&columns).for_each(|(key, values)| self.cache.put(key, values));
        Ok(columns)
    }
}
