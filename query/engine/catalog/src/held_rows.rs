//! Rows that a statement has computed, as tables for its further queries: RETURNING reads them, for example.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use model::points::array_bytes;
use parking_lot::Mutex;
use sql::ast::{HELD_SCHEMA, quoted};
use values::error::Result;

/// The tables of the running statement.
#[derive(Debug, Default)]
pub struct HeldRows {
    tables: Mutex<SavedRows>,
    /// The OID of the row type of those that stand for the rows of a stored table.
    row_types: Mutex<BTreeMap<String, i32>>,
    count: AtomicU64,
}

/// These tables at one moment. COMMIT needs them to run a statement again.
#[derive(Clone, Debug, Default)]
pub struct SavedRows(BTreeMap<String, (Arc<dyn TableProvider>, Arc<MemoryReservation>)>);

/// A table that is there until this is dropped.
pub struct HeldTable {
    all: Arc<HeldRows>,
    name: String,
}

impl HeldRows {
    /// Makes a table of some rows.
    ///
    /// # Errors
    /// 53200.
    pub fn hold(
        self: &Arc<Self>,
        rows: RecordBatch,
        pool: &Arc<dyn MemoryPool>,
    ) -> Result<HeldTable> {
        let memory = MemoryConsumer::new("rows of a statement").register(pool);
        memory.try_grow(rows.columns().iter().map(array_bytes).sum())?;
        let table = MemTable::try_new(
            rows.schema(),
            vec![Vec::from_iter(Some(rows).filter(|rows| rows.num_rows() > 0))],
        )?;
        let name = format!("?{}?", self.count.fetch_add(1, Ordering::Relaxed));
        self.tables.lock().0.insert(name.clone(), (Arc::new(table), Arc::new(memory)));
        Ok(HeldTable { all: Arc::clone(self), name })
    }

    /// Returns what [`HeldTable::set_row_type`] has set for a table.
    pub fn row_type(&self, name: &str) -> Option<i32> {
        self.row_types.lock().get(name).copied()
    }

    /// Returns what [`Self::restore`] goes back to.
    pub fn save(&self) -> SavedRows {
        self.tables.lock().clone()
    }

    /// Goes back to an earlier state.
    pub fn restore(&self, saved: &SavedRows) {
        self.tables.lock().clone_from(saved);
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, datafusion::common::Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(
            async move { Ok(self.tables.lock().0.get(name).map(|(table, _)| Arc::clone(table))) },
        )
    }
}

impl HeldTable {
    /// Gives its whole row the type of the rows of a stored table.
    pub fn set_row_type(&self, oid: Option<i32>) {
        self.all.row_types.lock().extend(oid.map(|oid| (self.name.clone(), oid)));
    }

    /// Returns the name that queries find it by.
    pub fn name(&self) -> ast::ObjectName {
        vec![quoted(HELD_SCHEMA), quoted(&self.name)].into()
    }
}

impl Drop for HeldTable {
    fn drop(&mut self) {
        self.all.tables.lock().0.remove(&self.name);
        self.all.row_types.lock().remove(&self.name);
    }
}

impl SchemaProvider for HeldRows {
    fn table_names(&self) -> Vec<String> {
        Vec::new()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        self.tables.lock().0.contains_key(name)
    }
}
