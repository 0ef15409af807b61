//! A session's cache of compiled expressions. Only binding reads it, so that statements which are
//! not prepared need no analysis if they differ only in their constants.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use model::generations::Generations;
use parking_lot::Mutex;
use values::bytes::ByteaOutput;
use values::interval_style::IntervalStyle;

use super::CompiledExpression;

/// The most expressions in the cache.
const ENTRIES_MAX: usize = 128;
/// About what an entry takes of memory: itself, for each byte of its text, and for each column in its scope.
const ENTRY_BYTES: usize = 1 << 10;
const BYTES_FOR_TEXT: usize = 48;
const BYTES_FOR_COLUMN: usize = 256;

/// Compiled expressions, and those that cannot be compiled.
#[derive(Debug)]
pub struct ExpressionCache(Mutex<Generations<ExpressionKey, Arc<CacheEntry>>>);

/// All that decides what an expression computes.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct ExpressionKey {
    /// Its text, with `$1`, `$2`, … for its inputs.
    pub text: String,
    pub input_types: Vec<Option<DataType>>,
    /// The name and the columns of each relation in its scope.
    pub relations: Vec<(String, SchemaRef)>,
    pub zone: String,
    pub date_order: &'static str,
    pub interval_style: IntervalStyle,
    pub bytea_output: ByteaOutput,
    /// The extensions of the tenant.
    pub extensions: Vec<String>,
}

#[derive(Debug)]
struct CacheEntry {
    code: Option<Arc<CompiledExpression>>,
    _memory: MemoryReservation,
}

impl Default for ExpressionCache {
    fn default() -> Self {
        Self(Mutex::new(Generations::new(ENTRIES_MAX / 2)))
    }
}

impl ExpressionCache {
    /// Returns the outcome of an earlier compilation.
    pub fn get(&self, key: &ExpressionKey) -> Option<Option<Arc<CompiledExpression>>> {
        self.0.lock().get(key).map(|entry| entry.code.clone())
    }

    /// Adds the outcome of a compilation. If the node's `pool` is full, it empties the cache instead.
    pub fn put(
        &self,
        key: ExpressionKey,
        code: Option<Arc<CompiledExpression>>,
        pool: &Arc<dyn MemoryPool>,
    ) {
        let columns: usize = key.relations.iter().map(|(_, schema)| schema.fields().len()).sum();
        let size_bytes = ENTRY_BYTES + key.text.len() * BYTES_FOR_TEXT + columns * BYTES_FOR_COLUMN;
        let memory = MemoryConsumer::new("compiled expression").register(pool);
        match memory.try_grow(size_bytes) {
            Ok(()) => self.0.lock().put(key, Arc::new(CacheEntry { code, _memory: memory }), 1),
            Err(_) => *self.0.lock() = Self::default().0.into_inner(),
        }
    }
}
