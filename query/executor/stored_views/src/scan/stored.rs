//! The stored rows that a scan takes. It finds those of one group key by an index of each block, which is cached.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, make_comparator};
use datafusion::arrow::compute::{SortOptions, interleave, sort_to_indices};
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
/// The rows that one value has in so many blocks make one batch.
const GATHERED_BLOCKS: usize = 32;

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
        let count = if self.lookup.is_some() { GATHERED_BLOCKS } else { 1 };
        let shared = Arc::new((self, request, schema));
        let blocks = stream::iter(entries).chunks(count).then(move |entries| {
            let shared = Arc::clone(&shared);
            async move {
                let (stored, request, schema) = shared.as_ref();
                stored.read(&entries, request, schema).await
            }
        });
        blocks.map_ok(|parts| stream::iter(parts).map(Ok)).try_flatten().boxed()
    }

    async fn read(
        &self,
        entries: &[Entry],
        request: &Request,
        schema: &SchemaRef,
    ) -> Result<Vec<RecordBatch>> {
        let places = [request.columns.as_slice(), &[request.view.storable()?.1.key]].concat();
        let columns = match &self.lookup {
            Some(lookup) => self.gather(entries, &places, lookup, &request.view).await?,
            None => self.columns(&entries[0], &places).await?,
        };
        let windows = numbers(&columns[request.columns.len()])?;
        let rows = in_schema(schema, &columns, windows.len())?;
        let parts = self.windows.iter().map(|range| slice(&rows, &windows, range));
        Ok(parts.filter(|rows| rows.num_rows() > 0).collect())
    }

    /// Returns some columns of the rows with one value of a key, in the order of their windows.
    async fn gather(
        &self,
        entries: &[Entry],
        places: &[usize],
        (key, value): &(usize, ArrayRef),
        view: &ViewRows,
    ) -> Result<Vec<ArrayRef>> {
        let (read, mut blocks, mut rows) = ([places, &[*key]].concat(), Vec::new(), Vec::new());
        for (block, entry) in entries.iter().enumerate() {
            let columns = self.columns(entry, &read).await?;
            // Indexes are cached as further columns.
            let index = ColumnKey::of_block(entry.id, view.schema.fields().len() + key);
            let found = self.rows_with(value, &columns[places.len()], index)?;
            rows.extend(found.into_iter().map(|row| (block, row as usize)));
            blocks.push(columns);
        }
        let column = |at: usize| Vec::from_iter(blocks.iter().map(|block| block[at].as_ref()));
        (0..places.len()).map(|at| Ok(interleave(&column(at), &rows)?)).collect()
    }

    /// Returns the places of a value in a column, in order.
    fn rows_with(&self, value: &ArrayRef, keys: &ArrayRef, index: ColumnKey) -> Result<Vec<u32>> {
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
        Ok(rows)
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
