//! Keeps the tasks that a dump creates from running before its rows are loaded.
//!
//! A source or a job would write rows whose keys the dump has too, and the original of an alert or
//! a subscription may still run. `ALTER SYSTEM RESUME` starts them.

use meta::{Command, Formats, JobWork, OwnershipCommand, ScheduledJobCommand};
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;

/// The setting that `cnosdb-cli restore-dump-ddl` turns on.
const RESTORING_SETTING: &str = "cnosdb.restoring";

impl Session {
    /// Returns whether the session restores a dump of `pg_dump`.
    pub fn is_restoring(&self) -> bool {
        self.setting("check_function_bodies").is_ok_and(|value| value == "off")
    }

    /// Returns whether the session runs what `dump-ddl` has printed.
    pub fn restores_ddl(&self) -> bool {
        self.own_setting(RESTORING_SETTING).is_some_and(|value| value == "on")
    }

    /// Returns whether the statement may be one that an old release stored: that of a routine, a
    /// task, a snapshot or a dump.
    pub(crate) fn may_run_stored_sql(&self) -> bool {
        let is_refreshing = self.settings.lock().is_refreshing;
        is_refreshing
            || !self.system.identity.is_client
            || self.system.loan().is_in_routine
            || self.is_restoring()
            || self.restores_ddl()
    }

    /// In a restore, follows each command that creates such a task by one that pauses it.
    pub(crate) async fn with_pauses(&self, commands: Vec<Command>) -> Result<Vec<Command>> {
        if commands.iter().all(|one| task_of(one).is_none()) || !self.restores_ddl() {
            return Ok(commands);
        }
        if !self.database().cluster().enable_formats(Formats::RESTORED_SCHEDULES).await {
            let message = "restoring a task from a dump needs all nodes to run this version";
            return Err(
                Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("upgrade all nodes")
            );
        }
        let mut all = Vec::new();
        for command in commands {
            let task = task_of(&command);
            all.push(command);
            if let Some(task) = task {
                all.push(Command::Ownership(OwnershipCommand::PauseNewest));
                self.notice(Notice::plain(format!("{task} is paused until ALTER SYSTEM RESUME")));
            }
        }
        Ok(all)
    }
}

/// Describes the task that a command creates, if it has to wait.
fn task_of(command: &Command) -> Option<String> {
    match command {
        Command::CreateSchedule { definition, .. } if definition.kind.reaches_out() => {
            Some(format!("{} \"{}\"", definition.kind.name(), definition.name))
        }
        Command::ScheduledJob(ScheduledJobCommand::Add(_, _, job)) => match &job.work {
            JobWork::Routine(routine) => Some(format!("job {} of {routine}", job.number())),
            JobWork::Policy(..) => None,
        },
        _ => None,
    }
}
