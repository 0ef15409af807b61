//! The limits that [`Formats::HIGHER_LIMITS`] raises. Until it is in use, older nodes may apply the
//! same commands, and all must come to the same result. It also tells when a
//! single server needs version 7.

use model::TenantId;
use model::schema::{COLUMNS_MAX, SERIES_COLUMNS_MAX};

use crate::catalog::Catalog;
use crate::command::{Command, Formats};
use crate::machine::PARTS_MIN;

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

    /// Returns whether the commands of a session in `own` change roles or grants of a tenant that has
    /// many, while [`Formats::SPLIT_ROWS`] is not in use.
    pub fn would_split_rows(&self, own: TenantId, commands: &[Command]) -> bool {
        let is_large = |tenant: TenantId| {
            self.quota_tenant(tenant).is_some_and(|it| {
                let of_instance = it.postgres.as_ref().map_or(0, |mode| mode.roles.len());
                it.members.len() + it.roles.len() + of_instance >= PARTS_MIN
            })
        };
        let changes_large = |command: &Command| match command {
            Command::AlterTenant { tenant, .. } => is_large(*tenant),
            Command::Instance(_) | Command::Acl(..) => is_large(own),
            _ => false,
        };
        !self.uses_formats(Formats::SPLIT_ROWS) && commands.iter().any(changes_large)
    }
}
