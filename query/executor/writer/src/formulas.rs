//! Formulas: the expressions of VALUES, SET and ON CONFLICT, compiled once and computed without a plan.
//!
//! | module    | holds                                                         |
//! |-----------|---------------------------------------------------------------|
//! | `inputs`  | the parameters and constants that a formula has slots for     |
//! | `formula` | from a syntax tree to a physical expression, and its values   |
//!
//! Invariant: a formula gives what a query of its expression would give, or nothing. It has no
//! effects and reports no errors: the caller then runs that query.

mod formula;
mod inputs;

use std::cell::LazyCell;
use std::sync::Arc;

use analyzer::Dialect;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::sql::sqlparser::ast;
use model::generations::Generations;
use parking_lot::Mutex;
use values::bytes::ByteaOutput;
use values::interval_style::IntervalStyle;
use values::time_zone::Zone;

use crate::formulas::formula::Formula;
use crate::formulas::inputs::Parameterized;

/// The most formulas that a session keeps.
const FORMULAS_MAX: usize = 128;
/// The longest text of one.
const TEXT_BYTES_MAX: usize = 2 << 10;
/// About what a formula takes of memory: itself, for each byte of its text, and for each column in its scope.
const FORMULA_BYTES: usize = 1 << 10;
const BYTES_FOR_TEXT: usize = 32;
const BYTES_FOR_COLUMN: usize = 256;
/// A statement compiles at most so many: for more, one query is faster.
const COMPILED_AT_ONCE_MAX: usize = 16;

/// The formulas of a session, and the expressions that cannot be one.
#[derive(Debug)]
pub struct Formulas(Mutex<Generations<Meaning, Arc<Compiled>>>);

#[derive(Debug)]
struct Compiled {
    formula: Option<Formula>,
    memory: MemoryReservation,
}

/// What expressions are computed over.
pub struct Scope<'a> {
    /// Rows that stand side by side, under the names of their tables. Without any, there is one row.
    pub relations: &'a [(ast::Ident, RecordBatch)],
    /// The parameters of the statement.
    pub params: &'a [ScalarValue],
    /// The time of the statement.
    pub now_ns: i64,
    /// The session's zone, which the timestamps of the rows must have.
    pub zone: Zone,
    /// The session's dialect.
    pub dialect: Dialect,
    /// The planner's state without the settings of a session.
    pub template: &'a SessionState,
    /// The memory that the node has for the formulas of all sessions.
    pub memory: &'a Arc<dyn MemoryPool>,
    /// Makes the session's state, which takes longer than most formulas take to compile.
    pub state: &'a dyn Fn() -> Option<SessionState>,
}

/// All that decides what an expression computes.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Meaning {
    text: String,
    inputs: Vec<Option<DataType>>,
    relations: Vec<(String, SchemaRef)>,
    zone: String,
    date_order: &'static str,
    interval_style: IntervalStyle,
    bytea_output: ByteaOutput,
    dialect: &'static str,
}

impl Default for Formulas {
    fn default() -> Self {
        Self(Mutex::new(Generations::new(FORMULAS_MAX / 2)))
    }
}

impl Formulas {
    /// Returns the values of each expression. `None` if one of them needs a query, or fails.
    pub fn compute(&self, expressions: &[&ast::Expr], scope: &Scope<'_>) -> Option<Vec<ArrayRef>> {
        let (state, mut compiled_count) = (LazyCell::new(scope.state), 0);
        let mut columns = Vec::with_capacity(expressions.len());
        for expression in expressions {
            let expression = Parameterized::of(expression, scope)?;
            if let Some(value) = expression.value(scope) {
                columns.push(value.to_array_of_size(scope.rows_count()).ok()?);
                continue;
            }
            let meaning = Meaning::of(&expression, scope)?;
            let known = self.0.lock().get(&meaning);
            let compiled = match known {
                Some(known) => known,
                None if compiled_count == COMPILED_AT_ONCE_MAX => return None,
                None => {
                    compiled_count += 1;
                    let state =
                        if expression.is_arithmetic() { scope.template } else { state.as_ref()? };
                    let formula = Formula::compile(&expression.tree, &meaning.inputs, scope, state);
                    let memory = MemoryConsumer::new("formula").register(scope.memory);
                    let compiled = Arc::new(Compiled { formula, memory });
                    if compiled.memory.try_grow(meaning.bytes_about()).is_ok() {
                        self.0.lock().put(meaning, Arc::clone(&compiled), 1);
                    } else {
                        // What the session still needs is compiled again, and takes the place of the rest.
                        *self.0.lock() = Self::default().0.into_inner();
                    }
                    compiled
                }
            };
            columns.push(compiled.formula.as_ref()?.values(expression.inputs, scope)?);
        }
        Some(columns)
    }
}

impl Scope<'_> {
    /// Returns how many values each expression gets.
    pub fn rows_count(&self) -> usize {
        self.relations.first().map_or(1, |(_, rows)| rows.num_rows())
    }
}

impl Meaning {
    fn bytes_about(&self) -> usize {
        let columns: usize = self.relations.iter().map(|(_, schema)| schema.fields().len()).sum();
        FORMULA_BYTES + self.text.len() * BYTES_FOR_TEXT + columns * BYTES_FOR_COLUMN
    }

    fn of(expression: &Parameterized, scope: &Scope<'_>) -> Option<Self> {
        let text = sql::written::exact_text(&expression.tree);
        (text.len() <= TEXT_BYTES_MAX).then(|| Self {
            text,
            inputs: expression.inputs.iter().map(|input| Some(input.data_type())).collect(),
            relations: scope
                .relations
                .iter()
                .map(|(name, rows)| (sql::parser::fold(name), rows.schema()))
                .collect(),
            zone: scope.zone.name().to_owned(),
            date_order: scope.zone.date_order().name(),
            interval_style: scope.zone.interval_style(),
            bytea_output: scope.zone.bytea_output(),
            dialect: scope.dialect.name(),
        })
    }
}
