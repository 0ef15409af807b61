//! The limits that [`Formats::HIGHER_LIMITS`] raises. Until it is in use, older nodes may apply the
//! same commands, and all must come to the same result.

use model::schema::{COLUMNS_MAX, SERIES_COLUMNS_MAX};

use crate::catalog::Catalog;
use crate::command::{Command, Formats};

/// The most schedules of a tenant.
pub(super) const SCHEDULES_MAX: usize = 20_000;
pub(super) const OLDER_SCHEDULES_MAX: usize = 1_000;

impl Catalog {
    /// Returns the most columns of a series table.
    pub fn series_columns_max(&self) -> usize {
        if self.uses_formats(Formats::HIGHER_LIMITS) { SERIES_COLUMNS_MAX } else { COLUMNS_MAX }
    }

    /// Returns whether the older limits still hold, and may refuse one of these commands.
    pub fn may_need_higher_limits(&self, commands: &[Command]) -> bool {
        let may_exceed = |command: &Command| match command {
            Command::CreateTable { columns, .. } => columns.len() >= COLUMNS_MAX,
            Command::AlterTable { table, .. } => self
                .table_by_id(*table)
                .is_some_and(|table| table.columns.len() + commands.len() > COLUMNS_MAX),
            Command::CreateSchedule { .. } => {
                self.schedules().count() + commands.len() > OLDER_SCHEDULES_MAX
            }
            _ => false,
        };
        !self.uses_formats(Formats::HIGHER_LIMITS) && commands.iter().any(may_exceed)
    }
}
