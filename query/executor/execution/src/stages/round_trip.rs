//! Checks that a plan would arrive unchanged: protobuf cannot express some options of expressions.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, displayable};
use datafusion_distributed::{DistributedLeafExec, NetworkShuffleExec};
use datafusion_proto::bytes::{
    physical_plan_from_bytes_with_extension_codec, physical_plan_to_bytes_with_extension_codec,
};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use parking_lot::Mutex;
use values::error::Error;

use crate::rules::false_orders::AnyOrderExec;
use crate::scan::TskvScanExec;

/// Encodes and decodes plans as another node would.
#[derive(Clone, Copy)]
pub(super) struct RoundTrip<'a> {
    /// Has the functions that other nodes know.
    pub(super) known: &'a SessionState,
    pub(super) options: &'a ConfigOptions,
}

impl RoundTrip<'_> {
    /// Returns whether the operators of a stage arrive as they are sent.
    pub(super) fn keeps(self, plan: &Arc<dyn ExecutionPlan>) -> bool {
        let codec = SameInputs::default();
        // A function is another one where its options are.
        let config = SessionConfig::from(self.options.clone());
        let Some(known) = Arc::into_inner(self.known.task_ctx()) else { return false };
        let known = known.with_session_config(config);
        let arrived = physical_plan_to_bytes_with_extension_codec(Arc::clone(plan), &codec)
            .and_then(|bytes| physical_plan_from_bytes_with_extension_codec(&bytes, &known, &codec))
            .and_then(|arrived| are_equal(plan, &arrived));
        match arrived {
            Ok(equal) => equal,
            Err(error) => {
                tracing::debug!(%error, "a plan stays here");
                false
            }
        }
    }
}

/// Returns whether two plans do the same.
fn are_equal(ours: &Arc<dyn ExecutionPlan>, theirs: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    if Arc::ptr_eq(ours, theirs) {
        return Ok(true);
    }
    let line = |plan: &Arc<dyn ExecutionPlan>| displayable(plan.as_ref()).one_line().to_string();
    if line(ours) != line(theirs) || ours.schema() != theirs.schema() {
        return Ok(false);
    }
    // What a sort learns while it runs is no part of it.
    let equal = match (ours.downcast_ref::<SortExec>(), theirs.downcast_ref::<SortExec>()) {
        (Some(ours), Some(theirs)) => ours.expr() == theirs.expr(),
        _ => expressions(ours)? == expressions(theirs)?,
    };
    if !equal {
        return Ok(false);
    }
    if let (Some(ours), Some(theirs)) =
        (ours.downcast_ref::<AggregateExec>(), theirs.downcast_ref::<AggregateExec>())
        && ours.aggr_expr() != theirs.aggr_expr()
    {
        return Ok(false);
    }
    let (ours, theirs) = (ours.children(), theirs.children());
    let mut pairs = ours.iter().zip(&theirs);
    pairs.try_fold(ours.len() == theirs.len(), |all, (ours, theirs)| {
        Ok(all && are_equal(ours, theirs)?)
    })
}

fn expressions(plan: &Arc<dyn ExecutionPlan>) -> Result<Vec<Arc<dyn PhysicalExpr>>> {
    let mut found = Vec::new();
    plan.apply_expressions(&mut |expression| {
        found.push(Arc::clone(expression));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Leaves the inputs of a stage as they are: each is encoded as its index in this list.
#[derive(Debug, Default)]
struct SameInputs(Mutex<Vec<Arc<dyn ExecutionPlan>>>);

impl PhysicalExtensionCodec for SameInputs {
    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if let ([], [input]) = (bytes, inputs) {
            return Ok(Arc::new(AnyOrderExec::new(Arc::clone(input))));
        }
        let index = bytes.try_into().ok().map(usize::from_le_bytes);
        let input = index.and_then(|index| self.0.lock().get(index).cloned());
        input.ok_or_else(|| Error::internal("an input of a stage was not encoded").into())
    }

    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        if node.is::<AnyOrderExec>() {
            return Ok(());
        }
        if node.is::<TskvScanExec>()
            || node.is::<DistributedLeafExec>()
            || node.is::<NetworkShuffleExec>()
        {
            let mut inputs = self.0.lock();
            out.extend(inputs.len().to_le_bytes());
            inputs.push(node);
            return Ok(());
        }
        Err(Error::internal(format!("{} cannot be sent", node.name())).into())
    }
}
