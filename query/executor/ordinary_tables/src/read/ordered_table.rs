//! Which demands an ordinary table keeps for its indexes. A scan chooses the index when it is opened.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use execution::demand::{Demand, OrderedTable, Source, Test, count_of};
use execution::key_ranges::constraint::Term;
use model::TableId;

use crate::read::lookup::ROWS_MAX;
use crate::read::{OrdinaryRows, Selection};

impl OrderedTable for OrdinaryRows {
    fn rows_id(&self) -> Option<TableId> {
        (self.selection == Selection::All).then_some(self.table.id)
    }

    fn tests_filters(&self) -> bool {
        true
    }

    /// Replaces earlier demands, because other rules may have changed the plan since.
    fn serving(&self, demands: &[Demand]) -> Option<Arc<dyn TableProvider>> {
        let demands = || demands.iter().filter(|demand| (1..=ROWS_MAX).contains(&demand.count));
        let demand = demands().find_map(|demand| self.settled(demand));
        let stepwise = demands().find(|demand| needs_steps(demand)).cloned();
        ((&demand, &stepwise) != (&self.demand, &self.stepwise))
            .then(|| Arc::new(Self { demand, stepwise, ..self.clone() }) as _)
    }
}

impl OrdinaryRows {
    fn settled(&self, demand: &Demand) -> Option<Demand> {
        let terms = self.terms();
        // A condition could tell apart two values that have one key, such as 0 and -0.
        let has_exact_keys = |test: &Test| {
            matches!(terms.find(&test.operand), Some(term @ Term::Column(_))
                if !terms.data_type(term).is_floating())
        };
        demand.tests.as_ref()?.iter().all(has_exact_keys).then_some(())?;
        let mut settled = demand.clone().settled(&|_| true)?;
        // A key query reads these rows, and must find all that the steps may choose among ties.
        settled.orders.iter_mut().for_each(|order| order.with_ties |= needs_steps(demand));
        Some(settled)
    }

    /// Returns its demand for the parameters of one run.
    pub(super) fn demand_with(&self, values: &[ScalarValue]) -> Option<Cow<'_, Demand>> {
        let demand = self.demand.as_ref()?;
        let Some(input) = &demand.count_input else { return Some(Cow::Borrowed(demand)) };
        let count = count_of(input, values)? as usize;
        (1..=ROWS_MAX).contains(&count).then(|| Cow::Owned(Demand { count, ..demand.clone() }))
    }
}

/// Returns whether the first rows of the whole table may be enough, but nobody knows how many.
fn needs_steps(demand: &Demand) -> bool {
    matches!(demand.source, Source::Sort { .. } | Source::Totals)
        && !demand.is_direct()
        && demand.orders.iter().all(|order| !order.keys.is_empty())
}
