//! The logical node that makes pieces of summaries. The analyzer plans it, and `execution` runs it.
//!
//! Its input has a row for each group: keys, other aggregates, a time within the group's window,
//! and a summary for each *measure*. It yields these rows without their summaries, and a row for
//! each piece, which has the keys of its group and its own time. An event has such a row too.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, DFSchemaRef, Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use values::error::Error;

use crate::events::event_type;

/// The column of the time. It is NULL for the groups outside the range of the query.
pub const TIME: &str = "?time?";
/// The columns of a piece, which are NULL in the row of a group.
pub const MEASURE: &str = "?measure?";
pub const AMOUNT: &str = "?amount?";
pub const COVERED: &str = "?covered?";
/// The column of an event, in whose row the amount and the covered time are NULL.
pub const EVENT: &str = "?event?";
/// The columns that the node adds, in their order.
pub const OWN_COLUMNS: [&str; 4] = [MEASURE, AMOUNT, COVERED, EVENT];

/// What the node tells beside its pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd)]
pub struct Reports {
    pub lists_events: bool,
    /// Whether it warns of a series that has several values of a key.
    pub warns_of_moves: bool,
    /// Whether it warns of series that seem to be one counter.
    pub warns_of_turns: bool,
}

/// All of the node but its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub struct Spreading {
    /// How many of the first columns are keys.
    pub keys_count: usize,
    /// How many of the first keys tell series apart. A series may move between values of the others.
    pub series_keys_count: usize,
    /// The rule of each measure, and the time until which its last values hold.
    pub measures: Vec<(ScalarValue, Expr)>,
    /// What the [calendar](crate::calendar) is made of.
    pub roundings: Vec<Expr>,
    pub cuts: Vec<i64>,
    pub reports: Reports,
}

/// Spreads the steps of each series over windows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Spread {
    input: LogicalPlan,
    pub how: Spreading,
    schema: DFSchemaRef,
}

impl PartialOrd for Spread {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        (&self.how, &self.input).partial_cmp(&(&other.how, &other.input))
    }
}

impl Spread {
    /// Makes the node.
    ///
    /// # Errors
    /// Two columns of one name.
    pub fn new(input: LogicalPlan, how: Spreading) -> Result<Self> {
        let fields = input.schema().fields();
        let kept = fields[..fields.len() - how.measures.len()].iter();
        let kept = kept.map(|field| Field::clone(field).with_nullable(true));
        let event = event_type(input.schema().field_with_unqualified_name(TIME)?.data_type());
        let forms = [DataType::UInt64, DataType::Float64, DataType::Float64, event];
        let own = OWN_COLUMNS.into_iter().zip(forms);
        let fields = kept.chain(own.map(|(name, form)| Field::new(name, form, true))).collect();
        let schema = Arc::new(DFSchema::from_unqualified_fields(fields, Default::default())?);
        Ok(Self { input, how, schema })
    }
}

impl UserDefinedLogicalNodeCore for Spread {
    fn name(&self) -> &'static str {
        "Spread"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        let ends = self.how.measures.iter().map(|(_, until)| until);
        ends.chain(&self.how.roundings).cloned().collect()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        let others = &self.schema.fields()[self.how.series_keys_count..];
        others.iter().map(|field| field.name().clone()).collect()
    }

    fn necessary_children_exprs(&self, _: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![(0..self.input.schema().fields().len()).collect()])
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roundings = Vec::from_iter(self.how.roundings.iter().map(Expr::to_string));
        write!(f, "Spread: edges=[{}]", roundings.join(", "))
    }

    fn with_exprs_and_inputs(
        &self,
        exprs: Vec<Expr>,
        mut inputs: Vec<LogicalPlan>,
    ) -> Result<Self> {
        let mut how = self.how.clone();
        let ends = how.measures.iter_mut().map(|(_, until)| until);
        ends.chain(&mut how.roundings).zip(exprs).for_each(|(own, new)| *own = new.unalias());
        Self::new(inputs.pop().ok_or_else(|| Error::internal("summaries come from an input"))?, how)
    }
}
