//! The alerts, rules and refreshes that come with a restored database. Its jobs are in `jobs`.
//!
//! Alerts start paused, because those of the original may still notify the same receivers.

use catalog::uses::names::{in_database, renamed};
use meta::{Excerpt, Progress, ScheduleDefinition, ScheduleKind, TextForm};
use model::UserId;
use serde_json::Value;
use session::Session;
use values::error::{Error, Result};

/// Where a restored database comes from.
pub(super) struct Origin<'a> {
    /// The rows of its backup.
    pub(super) saved: &'a Excerpt,
    /// Whether that backup has the ids of this cluster.
    pub(super) is_own_cluster: bool,
    pub(super) old_name: &'a str,
    pub(super) new_name: &'a str,
}

/// Makes the schedules of a database fit this cluster and its new name. Returns the notices.
pub(super) fn adapt(
    session: &Session,
    excerpt: &mut Excerpt,
    origin: &Origin<'_>,
) -> Result<Vec<String>> {
    let left_out = excerpt.schedules.extract_if(.., |one| !origin.keeps(one.definition.kind));
    let mut notices: Vec<_> = left_out
        .map(|one| {
            let ScheduleDefinition { kind, name, .. } = one.definition;
            format!("{} \"{name}\" is not restored", kind.name())
        })
        .collect();
    for schedule in excerpt.schedules.iter_mut().filter(|one| one.job.is_none()) {
        let own = &mut schedule.definition;
        if own.kind == ScheduleKind::Alert && origin.old_name != origin.new_name {
            own.text = origin.alert_of_copy(&own.text)?;
        }
        let owner = origin.user_here(session, own.owner);
        own.owner = owner.unwrap_or(session.identity().user);
        schedule.progress = Progress { passed: session.now_ns(), ..Progress::default() };
        if owner.is_none() {
            let (kind, name) = (own.kind.name(), &own.name);
            notices.push(format!("{kind} \"{name}\" is yours, because its owner is unknown here"));
        }
        if own.kind.reaches_out() || owner.is_none() {
            schedule.progress.pause_restored();
        }
    }
    Ok(notices)
}

impl Origin<'_> {
    fn keeps(&self, kind: ScheduleKind) -> bool {
        match kind {
            ScheduleKind::Alert
            | ScheduleKind::Rule
            | ScheduleKind::Refresh
            | ScheduleKind::Job => true,
            // Its text names the database, so that of a copy would write to the original.
            ScheduleKind::ContinuousQuery => self.old_name == self.new_name,
            // It would drop the very rows that are restored.
            ScheduleKind::Retention => false,
            // They have a position or a destination at another system, which is the original's.
            ScheduleKind::Source
            | ScheduleKind::Subscription
            | ScheduleKind::Backup
            | ScheduleKind::Iceberg => false,
        }
    }

    /// Finds a user of the backup by its name. A backup of 0.5.0 may have only its id.
    fn user_here(&self, session: &Session, former: UserId) -> Option<UserId> {
        let catalog = session.catalog();
        let listed = self.saved.users.iter().find(|user| user.id == former).map(|user| &user.name);
        let user = match self.saved.role_names.get(&former).or(listed) {
            _ if former == meta::FIRST_USER_ID => catalog.user_by_id(former),
            Some(name) => session.role_or_user(name).and_then(|id| catalog.user_by_id(id)),
            None => catalog.user_by_id(former).filter(|_| self.is_own_cluster),
        };
        let instance = catalog.instance(session.identity().tenant);
        user.filter(|user| instance.is_none_or(|own| own.has(user))).map(|user| user.id)
    }

    /// Returns the text of an alert that reads the copy wherever it read the original.
    // FORMAT: docs/formats/alerts.md, v2
    fn alert_of_copy(&self, text: &str) -> Result<String> {
        let mut alert: Value = serde_json::from_str(text).map_err(Error::internal)?;
        let rename = |_, path: &[String]| in_database(path, self.old_name, self.new_name);
        if let Some(Value::String(query)) = alert.pointer_mut("/condition/sql") {
            *query = renamed(&TextForm::Query, query, &rename)?;
        }
        // These notes let it follow a table that was renamed.
        for note in alert.get_mut("renamed").and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(Value::String(database)) = note.get_mut("database") {
                *database = renamed(&TextForm::DatabaseOf(String::new()), database, &rename)?;
            }
        }
        Ok(alert.to_string())
    }
}
