//! Carries questions about usage between nodes. The query layer counts it, and defines their content.

use std::fmt;
use std::sync::OnceLock;

use futures::future::BoxFuture;
use model::NodeId;

use super::{CensusReply, CensusRequest, ask};
use crate::Cluster;

type Answerer = Box<dyn Fn(String) -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// The function that answers for this node.
#[derive(Default)]
pub struct UsageSource(OnceLock<Answerer>);

impl UsageSource {
    /// Sets that function. Only the first call counts.
    pub fn answer_with(
        &self,
        answerer: impl Fn(String) -> BoxFuture<'static, Option<String>> + Send + Sync + 'static,
    ) {
        self.0.get_or_init(|| Box::new(answerer));
    }

    pub(super) async fn answer(&self, question: String) -> Option<String> {
        let answer = self.0.get()?(question);
        answer.await
    }
}

impl fmt::Debug for UsageSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UsageSource").finish_non_exhaustive()
    }
}

/// Asks a node. Returns `None` if it is down, starts, or is too old to know the question.
pub fn ask_for_usage(
    cluster: &Cluster,
    node: NodeId,
    question: String,
) -> BoxFuture<'_, Option<String>> {
    Box::pin(async move {
        if node == cluster.node() {
            return cluster.usage_source.answer(question).await;
        }
        match ask(cluster, node, CensusRequest::Usage(question)).await? {
            CensusReply::Usage(answer) => answer,
            _ => None,
        }
    })
}
