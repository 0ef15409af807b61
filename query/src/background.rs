//! The list of the background tasks that the supervisor runs.

use std::sync::Arc;
use std::time::Duration;

use meta::{Catalog, DataDirectory};
use runtime::database::QueryRuntime;
use runtime::database::dropped_tenants::ForgetTask;
use runtime::database::supervisor::{Supervisor, Task};
use runtime::database::tenant_folders::DeleteFoldersTask;
use statements::backups::{log_tasks, ownership};
use statements::old_kinds::KindTask;
use statements::outdated_indexes::RebuildTask;
use statements::sealing::ttl::SealTask;
use statements::unbound::BindTask;
use statements::view_stores::StoreTask;
use tokio::sync::Notify;

/// How long a node that starts keeps clients waiting for the rebuild of outdated indexes.
const REBUILD_WAIT_MAX: Duration = Duration::from_secs(10);

/// Starts the background tasks. Returns once the indexes of an earlier version are rebuilt, unless that takes long.
pub async fn start_background_tasks(
    runtime: Arc<QueryRuntime>,
    directory: DataDirectory,
) -> Supervisor {
    // Before the first write, which a source may make too.
    log_tasks::look_for_fence(&runtime).await;
    let rebuilt = Arc::new(Notify::new());
    let rebuild: Arc<dyn Task> = Arc::new(RebuildTask(Arc::clone(&rebuilt)));
    let node = Arc::clone(&runtime);
    let due = move |catalog: &Catalog| {
        let mut all = vec![Arc::clone(&rebuild), Arc::new(ForgetTask), Arc::new(DeleteFoldersTask)];
        if !catalog.is_read_only() {
            all.push(Arc::new(BindTask));
            all.push(Arc::new(KindTask));
        }
        all.extend(ownership::due(&node, catalog, &directory));
        // A copy of a data directory does no work of the original before the catalog knows of it.
        if catalog.data_directory(node.cluster().node()).is_some_and(|known| *known != directory) {
            return all;
        }
        all.extend(crate::schedules::due(catalog));
        all.extend(StoreTask::due(catalog));
        all.extend(SealTask::due(catalog));
        all.extend(log_tasks::due(catalog));
        all.extend(crate::sources::due(catalog));
        all
    };
    let supervisor = Supervisor::start(runtime, Box::new(due));
    if tokio::time::timeout(REBUILD_WAIT_MAX, rebuilt.notified()).await.is_err() {
        tracing::info!("the indexes of an earlier version are rebuilt while clients are served");
    }
    supervisor
}
