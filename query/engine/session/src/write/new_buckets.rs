//! Buckets for statements that load many rows. A database gets a limited number of new ones within a minute, which protects it
//! from rows with wrong times; such a statement waits for more.

use std::sync::Weak;
use std::sync::atomic::Ordering;

use execution::storage_error::storage_error;
use model::Points;
use values::error::Result;

use crate::write::points::{Target, size};
use runtime::database::QueryRuntime;
use runtime::database::running::Running;

/// Makes the buckets that rows need, before any of them is stored.
///
/// # Errors
/// 57014 if somebody stops the statement while it waits.
pub(crate) async fn make_buckets(
    database: &QueryRuntime,
    target: &Target,
    points: &[Points],
) -> Result<()> {
    let (catalog, id) = (database.catalog(), target.database.id);
    if let Some(admission) = &target.intake.admission
        && points.iter().any(|points| cluster::quotas::lacks_bucket(&catalog, id, &points.times))
    {
        let bytes = points.first().map_or(0, |first| size(first).1);
        admission.before_creating(id, points, bytes).await?;
    }
    for points in points {
        wait_for_buckets(database, &target.database, &points.times, &target.intake.running).await?;
    }
    Ok(())
}

/// Makes the buckets of some times in one database.
pub(crate) async fn wait_for_buckets(
    database: &QueryRuntime,
    of: &meta::Database,
    times: &[i64],
    running: &Weak<Running>,
) -> Result<()> {
    let running = running.upgrade();
    while let Some(pause) =
        database.cluster().make_buckets(of.id, times).await.map_err(storage_error)?
    {
        let seconds = pause.as_secs();
        tracing::info!(database = of.name, seconds, "a load waits for new buckets");
        let pause = tokio::time::sleep(pause);
        let Some(running) = &running else {
            pause.await;
            continue;
        };
        running.waits.store(true, Ordering::Release);
        tokio::select! {
            () = pause => {}
            _ = running.token.cancelled() => {}
        }
        running.waits.store(false, Ordering::Release);
        running.check()?;
    }
    Ok(())
}
