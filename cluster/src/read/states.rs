//! Scans that yield window states instead of rows, and how much stored states would spare.

use model::time::MINUTE_NS;
use tskv::{ScanColumn, StatePart, StateRequest, VnodeScan};

use crate::read::Scan;
use crate::read::messages::StateReport;

/// The steps, in minutes, that a node reports on when it pins a scan for another.
const REPORTED_MINUTES: [i64; 7] = [1, 5, 10, 15, 30, 60, 1_440];

/// How many rows of a scan stored states stand for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateShare {
    /// About how many rows the scan has.
    pub rows: usize,
    /// About how many of them need not be read.
    pub in_states: usize,
}

impl StateReport {
    pub(crate) fn of(scan: &VnodeScan, columns: &[ScanColumn]) -> Self {
        let parts = columns.iter().filter_map(|column| match column {
            ScanColumn::Field(id, value_type) => Some((*id, *value_type, StatePart::Count)),
            ScanColumn::Time | ScanColumn::Tag(_) => None,
        });
        let mut request = StateRequest::new(None, parts.collect());
        let steps = REPORTED_MINUTES.into_iter().map(|minutes| {
            request.step_ns = Some(minutes * MINUTE_NS);
            (minutes * MINUTE_NS, scan.rows_in_states(&request))
        });
        let steps = steps.filter(|(_, rows)| *rows > 0).collect();
        Self { steps, rows: scan.rows_expected(), can_break_ties: true }
    }

    pub(crate) fn share(&self, request: &StateRequest) -> StateShare {
        let fits = |step: i64| request.step_ns.is_none_or(|wanted| wanted % step == 0);
        let fitting = self.steps.iter().filter(|(step, _)| *step > 0 && fits(*step));
        StateShare { rows: self.rows, in_states: fitting.map(|(_, rows)| *rows).max().unwrap_or(0) }
    }
}

impl Scan {
    /// Returns how much stored states spare; `None` if the scan is sifted, or its node is too old for
    /// the request.
    pub fn state_share(&self, request: &StateRequest) -> Option<StateShare> {
        match self {
            Self::Here(scan) => Some(StateShare {
                rows: scan.rows_expected(),
                in_states: scan.rows_in_states(request),
            }),
            Self::There(scan) if request.breaks_ties && !scan.state_report().can_break_ties => None,
            Self::There(scan) => Some(scan.state_report().share(request)),
            Self::Widened(scan) => scan.stored.state_share(request),
            Self::Sifted(_) => None,
            Self::Decoded(scan) => {
                Some(StateShare { rows: 0, in_states: scan.stored.rows_about() })
            }
        }
    }

    /// Makes the scan yield the states of all its rows. It must have a [`Self::state_share`].
    pub fn only_states(self, request: &StateRequest) -> Self {
        match self {
            Self::Here(scan) => Self::Here(Box::new(scan.only_states(request))),
            Self::There(scan) => Self::There(Box::new(scan.only_states(request))),
            Self::Widened(scan) => Self::Widened(Box::new(scan.only_states(request))),
            Self::Decoded(scan) => Self::Decoded(Box::new(scan.only_states(request))),
            Self::Sifted(_) => unreachable!("a sifted scan has no share of states"),
        }
    }
}
