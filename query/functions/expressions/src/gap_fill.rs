//! The logical node of gap filling, which the analyzer puts above an aggregation and `execution` runs.
//!
//! Each combination of the other groups gets a row for every window within the bounds. Where a bound is missing, the
//! first or the last window with a row takes its place. The aggregates of an added row are NULL, unless they are filled.

mod bounds;
mod line;
mod markers;
mod outages;
mod windows;

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{
    DFSchema, DFSchemaRef, Dependency, FunctionalDependence, FunctionalDependencies, Result,
};
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF, UserDefinedLogicalNodeCore};
use values::error::Error;

pub use bounds::{Bounds, TimeLimits};
pub use line::{finite_times, line};
pub(crate) use markers::misplaced;
pub use markers::{INTERPOLATE, LOCF, TIME_BUCKET_GAPFILL, marker};
pub use outages::is_short_outage;
pub use windows::{Calendar, Windows, null_argument};

/// What a column of the aggregation is to gap filling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub enum Role {
    /// The start of the window.
    Time,
    /// Part of what is filled by itself.
    Key,
    /// NULL in a new row.
    Null,
    /// In a new row, the value of the row before it.
    Previous,
    /// The same, but NULL for a value from before the range.
    PreviousWithin,
    /// In a new row, the value of the row after it.
    Next,
    /// In place of NULL, the last value before it.
    PreviousValue,
    /// In place of NULL, the first value after it.
    NextValue,
    /// An `Int8` that is negative before the range, and positive after it. Such rows are not passed on.
    Side,
    /// In every row, the last value among the rows before the range.
    BeforeRange,
    /// In every row, the first value among the rows after the range.
    AfterRange,
}

/// Returns the functions of gap filling for the registry of a session.
pub(crate) fn scalars() -> Vec<Arc<ScalarUDF>> {
    let markers = [TIME_BUCKET_GAPFILL, LOCF, INTERPOLATE].map(|name| marker(name, DataType::Null));
    markers.into_iter().chain([line(), is_short_outage()]).map(Arc::new).collect()
}

/// Makes the rows of windows that are missing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GapFill {
    input: LogicalPlan,
    /// One for each column.
    pub roles: Vec<Role>,
    pub windows: Windows,
    pub bounds: Bounds,
    /// What the user is told about the bounds when the query runs.
    pub warning: Option<String>,
    schema: DFSchemaRef,
}

impl PartialOrd for GapFill {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        self.windows.partial_cmp(&other.windows).filter(|order| order.is_ne() || self == other)
    }
}

impl GapFill {
    /// Makes the node. Its columns are nullable unless they are keys.
    ///
    /// # Errors
    /// Two columns of one name.
    pub fn new(
        input: LogicalPlan,
        roles: Vec<Role>,
        windows: Windows,
        bounds: Bounds,
        warning: Option<String>,
    ) -> Result<Self> {
        let fields = input.schema().iter().zip(&roles).map(|((relation, field), role)| {
            let field = field.as_ref().clone();
            let field = match role {
                Role::Time => field.with_data_type(windows.shown.clone()),
                Role::Key => field,
                _ => field.with_nullable(true),
            };
            (relation.cloned(), Arc::new(field))
        });
        let keys = (0..roles.len()).filter(|at| matches!(roles[*at], Role::Time | Role::Key));
        let unique = FunctionalDependence::new(keys.collect(), (0..roles.len()).collect(), true)
            .with_mode(Dependency::Single);
        let schema = DFSchema::new_with_metadata(fields.collect(), Default::default())?
            .with_functional_dependencies(FunctionalDependencies::new(vec![unique]))?;
        Ok(Self { input, roles, windows, bounds, warning, schema: Arc::new(schema) })
    }

    /// Returns the node that a plan is.
    pub fn of(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }
}

impl UserDefinedLogicalNodeCore for GapFill {
    fn name(&self) -> &'static str {
        "GapFill"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.bounds.values().into_iter().cloned().collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GapFill: stride={:?}", self.windows.stride)?;
        if self.bounds == Bounds::NONE { Ok(()) } else { write!(f, ", {}", self.bounds) }
    }

    fn with_exprs_and_inputs(
        &self,
        exprs: Vec<Expr>,
        mut inputs: Vec<LogicalPlan>,
    ) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| Error::internal("gap filling has an input"))?;
        let mut bounds = self.bounds.clone();
        bounds.replace_values(&mut exprs.into_iter());
        Self::new(input, self.roles.clone(), self.windows.clone(), bounds, self.warning.clone())
    }
}
