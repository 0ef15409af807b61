//! `VALUES` in a cached plan. Its cells may have slots, so its rows are computed for each run.
//!
//! `JOIN (VALUES ($1, $2), ($3, $4)) k` thus has one plan for all parameters, whose key query gives
//! the other side its ranges.
//!
//! Invariant: a cell depends on nothing but its slots.

use std::fmt;
use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchemaRef, Result, Statistics};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore, Values, Volatility};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use expressions::walk::Walk;
use values::error::Error;

/// About the size of a cell, by which a join chooses its build side.
const CELL_BYTES: usize = 16;

type Expression = Arc<dyn PhysicalExpr>;
type Plan = Arc<dyn ExecutionPlan>;

/// Returns whether rows can be computed from their parameters alone, and without effects.
pub(super) fn can_have_slots(rows: &Values) -> bool {
    let needs_more = |part: &Expr| {
        Ok(match part {
            Expr::ScalarFunction(call) => {
                call.func.signature().volatility != Volatility::Immutable
                    || call.func.as_async().is_some()
            }
            Expr::Literal(..)
            | Expr::Placeholder(_)
            | Expr::Alias(_)
            | Expr::Cast(_)
            | Expr::Negative(_)
            | Expr::BinaryExpr(_) => false,
            _ => true,
        })
    };
    rows.values.iter().flatten().all(|cell| cell.exists(needs_more).is_ok_and(|found| !found))
}

/// The logical node. It is made after the last logical rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub(crate) struct ValuesTemplate(pub(super) Values);

impl ValuesTemplate {
    pub(crate) fn plan(&self, session: &dyn Session) -> Result<Plan> {
        let Values { schema, values } = &self.0;
        let cell = |cell: &Expr| session.create_physical_expr(cell.clone(), schema);
        let rows = values.iter().map(|row| row.iter().map(cell).collect());
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(schema.inner())),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let rows = rows.collect::<Result<_>>()?;
        Ok(Arc::new(ValuesTemplateExec { rows, properties: Arc::new(properties) }))
    }
}

impl UserDefinedLogicalNodeCore for ValuesTemplate {
    fn name(&self) -> &'static str {
        "ValuesTemplate"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        Vec::new()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.0.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ValuesTemplate")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, _: Vec<LogicalPlan>) -> Result<Self> {
        Ok(self.clone())
    }
}

/// The physical node. It never runs, because [`Self::filled`] takes its place.
#[derive(Debug)]
pub(crate) struct ValuesTemplateExec {
    rows: Vec<Vec<Expression>>,
    properties: Arc<PlanProperties>,
}

impl ValuesTemplateExec {
    /// Returns a scan of the rows of one run. `fill` puts the constants into a cell.
    pub(super) fn filled(&self, fill: impl Fn(&Expression) -> Result<Expression>) -> Result<Plan> {
        let rows = self.rows.iter().map(|row| row.iter().map(&fill).collect());
        Ok(MemorySourceConfig::try_new_as_values(self.schema(), rows.collect::<Result<_>>()?)?)
    }
}

impl DisplayAs for ValuesTemplateExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for ValuesTemplateExec {
    fn name(&self) -> &'static str {
        "ValuesTemplateExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Err(Error::internal("the slots of VALUES were not filled").into())
    }

    /// They are not exact, so that no rule answers a count without computing the cells.
    fn partition_statistics(&self, _: Option<usize>) -> Result<Arc<Statistics>> {
        let (schema, rows) = (self.schema(), self.rows.len());
        let mut statistics = Statistics::new_unknown(&schema);
        statistics.num_rows = Precision::Inexact(rows);
        statistics.total_byte_size = Precision::Inexact(rows * schema.fields().len() * CELL_BYTES);
        Ok(Arc::new(statistics))
    }
}
