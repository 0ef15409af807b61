//! Runs the queries from which a PIVOT takes its columns.
//!
//! The analyzer asks for such values and fails. Once they are read, the analysis begins again.

use std::collections::HashMap;
use std::ops::ControlFlow;

use analyzer::PivotValues;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::collect;
use datafusion::sql::sqlparser::ast::{self, PivotValueSource, Visitor};
use futures::future::BoxFuture;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use ordinary_tables::read::join_keys::physical_plan;
use parking_lot::Mutex;
use sql::visit::visit;
use values::error::{Error, Result};

use crate::state::Session;

/// The most such queries of one statement.
const QUERIES_MAX: usize = 16;

/// The queries of one statement, by their PIVOT.
#[derive(Default)]
pub(super) struct PivotQueries {
    answered: Mutex<HashMap<String, PivotValues>>,
    pending: Mutex<Option<(String, LogicalPlan)>>,
}

/// Refuses a view with such a PIVOT, because the columns of a view are fixed.
///
/// # Errors
/// 0A000.
pub fn refuse_in_view(query: &ast::Query) -> Result<()> {
    if visit(query, &mut FirstOpenPivot).is_break() { Err(in_definition()) } else { Ok(()) }
}

/// Returns the error of such a PIVOT in a definition that is stored.
pub(super) fn in_definition() -> Error {
    Error::unsupported("PIVOT without a list of values in a view or another stored query")
        .hint("list them, or collect them with jsonb_object_agg")
}

impl PivotQueries {
    /// Returns the values of a PIVOT, or notes its query and fails.
    pub(super) fn values(&self, pivot: String, query: LogicalPlan) -> Result<PivotValues> {
        let answered = self.answered.lock();
        if let Some(values) = answered.get(&pivot) {
            return Ok(values.clone());
        }
        if answered.len() == QUERIES_MAX {
            let message =
                format!("at most {QUERIES_MAX} PIVOTs can take their values from the data");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("list the values of some"));
        }
        *self.pending.lock() = Some((pivot, query));
        Err(Error::internal("the values of a PIVOT are still being read"))
    }

    /// Runs the query that has ended an analysis. Returns whether there was one.
    pub(super) fn run_pending<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<bool>> {
        let pending = self.pending.lock().take();
        Box::pin(async move {
            let Some((pivot, query)) = pending else { return Ok(false) };
            let values = read_values(session, &query).await?;
            self.answered.lock().insert(pivot, values);
            Ok(true)
        })
    }
}

async fn read_values(session: &Session, query: &LogicalPlan) -> Result<PivotValues> {
    let mut state = session.state()?;
    state.config_mut().set_extension(session.pinning_scan_context(session.transaction_scans()));
    let plan = super::for_local_run(physical_plan(&state, query).await?.plan)?;
    let mut rows = PivotValues::new();
    for batch in collect(plan, state.task_ctx()).await? {
        let start = rows.len();
        rows.resize(start + batch.num_rows(), Vec::new());
        for column in batch.columns() {
            let strings = cast(column, &DataType::Utf8)?;
            for (row, string) in rows[start..].iter_mut().zip(strings.as_string::<i32>()) {
                row.push(string.map(str::to_owned));
            }
        }
    }
    Ok(rows)
}

struct FirstOpenPivot;

impl Visitor for FirstOpenPivot {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Pivot {
                value_source: PivotValueSource::Any(_) | PivotValueSource::Subquery(_),
                ..
            } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}
