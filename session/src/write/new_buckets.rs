//! Buckets for statements that load many rows. A database gets a limited number of new ones within a minute, which protects it
//! from rows with wrong times; such a statement waits for more.

use std::sync::atomic::Ordering;

use execution::storage_error::storage_error;
use model::Points;
use values::error::Result;

use crate::write::points::Target;
use instance::database::Database;

/// Makes the buckets that rows need, before any of them is stored.
///
/// # Errors
/// 57014 if somebody stops the statement while it waits.
pub(crate) async fn make_buckets(
    database: &Database,
    target: &Target,
    points: &[Points],
) -> Result<()> {
    let running = target.intake.running.upgrade();
    for points in points.iter().filter(|points| points.rows() > 0) {
        loop {
            let made = database.cluster().make_buckets(target.database.id, points).await;
            let Some(pause) = made.map_err(storage_error)? else { break };
            let seconds = pause.as_secs();
            tracing::info!(
                database = target.database.name,
                seconds,
                "a load waits for new buckets"
            );
            let pause = tokio::time::sleep(pause);
            let Some(running) = &running else {
                pause.await;
                continue;
            };
            running.waits.store(true, Ordering::Release);
            tokio::select! {
                () = pause => {}
                () = running.token.cancelled() => {}
            }
            running.waits.store(false, Ordering::Release);
            running.check()?;
        }
    }
    Ok(())
}
