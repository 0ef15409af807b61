//! The jobs that come with a restored database.
//!
//! Like those of a dump they get new numbers and no history, and wait for `timescaledb_post_restore`.
//! So a copy that is restored for a look neither repeats the original's work nor drops rows.

use catalog::timescale::jobs::AFTER_RESTORE_NS;
use meta::{Excerpt, JobState, JobWork};
use session::Session;

/// Makes the jobs of a database that is restored under a name fit this cluster. Returns the notices.
pub(super) fn adapt(session: &Session, excerpt: &mut Excerpt, old: &str, new: &str) -> Vec<String> {
    let (catalog, who) = (session.catalog(), session.identity());
    let user_named = |name: &String| catalog.instance(who.tenant)?.role_named(name);
    let (mut notices, mut waiting_count) = (Vec::new(), 0_usize);
    for schedule in &mut excerpt.schedules {
        let Some(job) = schedule.job.as_deref_mut() else { continue };
        let former = schedule.definition.owner;
        let owner = match former == meta::FIRST_USER_ID {
            true => Some(former),
            false => excerpt.role_names.get(&former).and_then(user_named),
        };
        schedule.definition.owner = owner.unwrap_or(who.user);
        if let (None, JobWork::Routine(routine)) = (owner, &job.work) {
            job.settings.is_scheduled = false;
            notices.push(format!(
                "a job of {routine} is paused and yours, because its owner does not exist here"
            ));
        }
        if let Some([database, _]) = &mut job.settings.check
            && database.as_str() == old
        {
            new.clone_into(database);
        }
        let next_start_ns = match job.settings.is_scheduled {
            true => AFTER_RESTORE_NS,
            false => job.state.next_start_ns.unwrap_or_else(|| session.now_ns()),
        };
        job.state = JobState { next_start_ns: Some(next_start_ns), ..JobState::default() };
        waiting_count += usize::from(job.settings.is_scheduled);
    }
    if waiting_count > 0 {
        notices.push(format!(
            "restored jobs that start with SELECT timescaledb_post_restore(): {waiting_count}"
        ));
    }
    notices
}
