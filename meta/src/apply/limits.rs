//! The limits that [`Formats::HIGHER_LIMITS`] raises. The log of an older release is replayed under
//! the limits that held then.

use model::schema::{COLUMNS_MAX, SERIES_COLUMNS_MAX};

use crate::catalog::Catalog;
use crate::command::Formats;

/// The most schedules of a tenant.
pub(super) const SCHEDULES_MAX: usize = 20_000;
pub(super) const OLDER_SCHEDULES_MAX: usize = 1_000;

impl Catalog {
    /// Returns the most columns of a series table.
    pub fn series_columns_max(&self) -> usize {
        if self.uses_formats(Formats::HIGHER_LIMITS) { SERIES_COLUMNS_MAX } else { COLUMNS_MAX }
    }
}
