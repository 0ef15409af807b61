//! Finds the one family of analytic functions that has a name, and passes a call to it.
//!
//! The registry has these functions only under names that begin with `__`, so they never hide a
//! user's function.

use values::error::Result;

use super::{Arguments, Clauses, geography, influx3, signals, timelines, toolkit};
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The functions that one module analyzes. No name belongs to two families.
#[derive(Clone, Copy)]
enum Family {
    Timelines,
    Signals,
    Toolkit,
    /// PostGIS and the other functions that are declared with PostgreSQL's types.
    Geography,
    Influx3,
}

impl Family {
    fn of(name: &str) -> Option<Self> {
        Some(match name {
            _ if timelines::is_aggregate(name) => Self::Timelines,
            _ if signals::has_function(name) => Self::Signals,
            _ if toolkit::has_function(name) => Self::Toolkit,
            _ if geography::has_function(name) => Self::Geography,
            _ if influx3::has_function(name) => Self::Influx3,
            _ => return None,
        })
    }
}

/// Returns whether an analytic function has a name.
pub fn has_function(name: &str) -> bool {
    Family::of(name).is_some()
}

/// Returns whether PostgreSQL has a function in the schema `public`, as that of an extension.
pub(super) fn is_in_public(name: &str) -> bool {
    matches!(Family::of(name), Some(Family::Toolkit | Family::Geography))
}

impl Analyzer<'_> {
    /// Analyzes a call of an analytic function; `None` for any other.
    pub(crate) fn analytic_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        match Family::of(name) {
            Some(Family::Timelines) => self.timeline_call(name, given, clauses),
            Some(Family::Signals) => self.signal_call(name, given, clauses),
            // These two leave some calls to an older function of the same name.
            Some(Family::Toolkit) => self.toolkit_call(name, given, clauses),
            Some(Family::Geography) => self.geography_call(name, given, clauses),
            Some(Family::Influx3) => self.influx3_call(name, given, clauses).map(Some),
            None => toolkit::check_supported(name).map(|()| None),
        }
    }
}
