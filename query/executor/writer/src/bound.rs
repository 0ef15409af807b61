//! A write whose names are resolved and whose values are typed. The session binds it, and the writer
//! runs it many times. `UPDATE account SET balance = balance + $1 WHERE id = $2` becomes:
//!
//! ```text
//! BoundWrite   target: account, privileges: UPDATE
//!   BoundChange  key: account_pkey with id = $2, source: the query of the matching rows
//!     BoundAssignments  column 1 = checked_add(balance, $1)
//! ```
//!
//! Invariant: nothing here depends on the values of parameters, on the clock or on stored rows.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use futures::future::BoxFuture;
use meta::Privileges;
use model::TableId;
use values::error::Result;

use crate::BoundTable;
use crate::expression::BoundExpression;

/// The prefix of the columns that separate the relations in the rows of a source.
pub const DIVIDER: &str = "?table?";

/// An INSERT, UPDATE, DELETE or MERGE that is ready to run.
pub struct BoundWrite {
    /// The table, with its checks, keys and triggers.
    pub target: BoundTable,
    /// What its verbs need on the target. The session checks them at each run.
    pub privileges: Privileges,
    pub action: BoundAction,
    pub returning: Option<Returning>,
}

/// The kind of a write.
pub enum BoundAction {
    Insert(BoundInsert),
    Change(BoundChange),
    Merge(BoundMerge),
}

/// A query within a write. Its plan belongs to the session, which checks its privileges.
pub trait Subplan: Send + Sync {
    /// Starts the query. `inputs` are the relations that it was bound over, with rows side by side.
    fn open<'a>(
        &'a self,
        inputs: &'a [RecordBatch],
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream>>;
}

/// Expressions over the rows of some relations, or over one row without columns.
pub struct Projection {
    /// `None` if one needs a plan: it has a subquery, returns a set, or calls into the session.
    pub expressions: Option<Vec<BoundExpression>>,
    /// The same expressions as a query, which sees the values of the parameters.
    pub subplan: Arc<dyn Subplan>,
}

/// The value that a statement gives a column.
#[derive(Clone, Debug)]
pub enum BoundValue {
    Null,
    Default,
    /// A quoted literal, which is read as the column's type.
    Text(String),
    /// A number with all its digits.
    Number(String),
    Boolean(bool),
    /// The parameter at a position.
    Parameter(usize),
    /// `now()`.
    Now,
    /// A column of one of the input relations, such as `excluded.n`.
    Column {
        input: usize,
        relation: Box<str>,
        name: Box<str>,
    },
    /// The computed expression at a position.
    Computed(usize),
}

/// The default of a column.
pub enum BoundDefault {
    /// A literal, NULL or `now()`.
    Value(BoundValue),
    Sequence(TableId),
    Expression {
        /// The stored text, under which the compiled expression is cached.
        text: String,
        /// Computes it for each input row, if it cannot be compiled.
        subplan: Arc<dyn Subplan>,
        sequences: SequenceUse,
        /// The names of the functions that it calls.
        functions: Vec<String>,
    },
}

/// How expressions use sequences, which decides whether the order of their evaluation shows.
#[derive(Debug, Default)]
pub struct SequenceUse {
    /// The sequence of each call of `nextval`, where it is known.
    pub advanced: Vec<Option<TableId>>,
    /// The same for `currval`. `lastval` may read any.
    pub read: Vec<Option<TableId>>,
    /// Whether they call `currval` or `lastval`.
    pub reads_current: bool,
}

/// The list of SET, or the values that a MERGE inserts.
pub struct BoundAssignments {
    /// The position of each column and its value, in the order of evaluation.
    pub values: Vec<(usize, BoundValue)>,
    /// `None` if nothing is computed, or if the source of an UPDATE computes it.
    pub computed: Option<Projection>,
    /// Whether all values of a row are computed before those of the next.
    pub is_row_by_row: bool,
}

/// An UPDATE or DELETE.
pub struct BoundChange {
    /// `None` for a DELETE.
    pub assignments: Option<BoundAssignments>,
    /// Gives for each match: `source_values_count` new values; the stored row, or the columns of a
    /// series; and after a [`DIVIDER`] each, the other relations that RETURNING reads.
    pub source: Arc<dyn Subplan>,
    pub source_values_count: usize,
    /// Finds the only match without the source.
    pub key: Option<KeyLookup>,
    /// Whether SET or RETURNING calls a function that must see the rows written so far.
    pub writes_row_by_row: bool,
    /// Whether the source may give a row several times.
    pub repeats_rows: bool,
    /// Whether the target has only the key and the assigned fields of a series table.
    pub is_narrow: bool,
}

/// A WHERE that only says which values some columns have, those of a unique index among them.
pub struct KeyLookup {
    /// The position of that index.
    pub index: usize,
    /// The position of each column, and its literal or parameter.
    pub values: Vec<(usize, BoundValue)>,
}

/// An INSERT.
pub struct BoundInsert {
    pub source: InsertSource,
    /// One for each column; NULL if the statement never needs it.
    pub defaults: Vec<BoundDefault>,
    pub on_conflict: Option<BoundConflict>,
    /// Whether it calls a function that must see the rows written so far.
    pub writes_row_by_row: bool,
}

/// Where the rows of an INSERT come from.
pub enum InsertSource {
    Values(BoundValues),
    Query {
        subplan: Arc<dyn Subplan>,
        targets: InsertTargets,
        /// Whether the rows are written as they come, because nothing must see them together.
        is_streamed: bool,
        /// Whether each row gets its defaults before the query computes the next.
        is_row_by_row: bool,
    },
    /// The elements of some arrays, side by side. Each array has the position of its column.
    Arrays(Vec<(usize, BoundArray)>),
}

/// An argument of `unnest`.
pub enum BoundArray {
    /// The parameter at a position.
    Parameter(usize),
    /// The strings of a literal.
    Elements(ArrayRef),
}

/// The rows of VALUES, by column.
pub struct BoundValues {
    /// The position of each column that gets values, and its value in each row.
    pub columns: Vec<(usize, Vec<BoundValue>)>,
    pub rows_count: usize,
    /// The computed values, numbered through all projections. Row by row, each has one.
    pub computed: Vec<Projection>,
    /// If the rows are computed one by one, the positions of all columns in their order within a row.
    pub row_order: Option<Vec<usize>>,
}

/// The columns that the values of an INSERT are for.
pub struct InsertTargets {
    pub columns: Vec<usize>,
    /// Whether each needs a value: the statement names them, or they are those of a series table.
    pub are_listed: bool,
    pub overriding: Option<Overriding>,
}

/// `OVERRIDING … VALUE`: which value an identity column ignores.
#[derive(Clone, Copy, Debug)]
pub enum Overriding {
    SystemValue,
    UserValue,
}

/// ON CONFLICT. Its expressions read the stored row and the proposed one.
pub struct BoundConflict {
    /// The positions of the indexes whose conflicts it takes.
    pub arbiters: Vec<usize>,
    /// Without a conflict target, the own keys of partitions are arbiters too.
    pub has_target: bool,
    /// What DO UPDATE assigns; `None` for DO NOTHING.
    pub update: Option<BoundAssignments>,
    /// The WHERE of DO UPDATE.
    pub condition: Option<Projection>,
    /// Whether each assigned column just gets its proposed value, in all rows.
    pub copies_proposed: bool,
    /// Whether DO UPDATE reads parameters. In a batch, each row has its own.
    pub has_parameters: bool,
}

/// A MERGE.
pub struct BoundMerge {
    /// Gives the target's row, whose first column is NULL without a match, and after a [`DIVIDER`]
    /// each, the relations of the source.
    pub join: Arc<dyn Subplan>,
    pub clauses: Vec<MergeClause>,
}

/// A WHEN of a MERGE. Its expressions read the target's row, if it is matched, and the source.
pub struct MergeClause {
    pub is_matched: bool,
    pub condition: Option<Projection>,
    pub action: MergeAction,
}

/// What a clause of a MERGE does with its rows.
pub enum MergeAction {
    Nothing,
    Delete,
    Update(BoundAssignments),
    Insert(BoundAssignments),
}

/// RETURNING.
pub enum Returning {
    /// Columns of the target, under the names and types of `schema`.
    Columns { positions: Vec<usize>, schema: SchemaRef },
    /// Expressions over the target and the other relations. `schema` describes compiled ones.
    Computed { projection: Projection, schema: SchemaRef, reads_sequence: bool },
}

impl Returning {
    /// Returns whether it needs no query, and so can be computed twice without any effect.
    pub fn is_plain(&self) -> bool {
        match self {
            Self::Columns { .. } => true,
            Self::Computed { projection, .. } => projection.expressions.is_some(),
        }
    }
}

impl BoundWrite {
    /// Returns whether it stores each row before it computes the next.
    pub fn writes_row_by_row(&self) -> bool {
        match &self.action {
            BoundAction::Insert(insert) => insert.writes_row_by_row,
            BoundAction::Change(change) => change.writes_row_by_row,
            BoundAction::Merge(_) => false,
        }
    }

    /// Returns its ON CONFLICT.
    pub fn on_conflict(&self) -> Option<&BoundConflict> {
        match &self.action {
            BoundAction::Insert(insert) => insert.on_conflict.as_ref(),
            BoundAction::Change(_) | BoundAction::Merge(_) => None,
        }
    }
}

/// Takes the relations that follow a [`DIVIDER`] out of the rows of a source.
///
/// # Errors
/// None: the columns are those of the rows.
pub fn divide(rows: &RecordBatch) -> Result<Vec<RecordBatch>> {
    let schema = rows.schema_ref();
    let positions: Vec<usize> = (0..rows.num_columns()).collect();
    let parts = positions.split(|at| schema.field(*at).name().starts_with(DIVIDER)).skip(1);
    parts.map(|part| Ok(rows.project(part)?)).collect()
}
