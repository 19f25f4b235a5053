//! What a step can use.

use std::time::SystemTime;

use bessemer_domain::Timestamp;
use bessemer_domain::effects::{Begun, begun};
use bessemer_domain::node::{Deployment, Node};
use bessemer_runtime::chain;

use super::job::{Failure, Job};
use crate::Context;
use crate::bmc::gate::Bmc;

/// The node as it is now.
pub(super) fn node_of(context: &Context, job: &Job) -> Result<Node, Failure> {
    context
        .replica
        .state()
        .node(job.node)
        .cloned()
        .ok_or_else(|| Failure::new("NODE_NOT_FOUND", format!("node {} is gone", job.node)))
}

pub(super) fn begun_here(context: &Context, job: &Job) -> Option<Begun> {
    begun(context.replica.state().node(job.node)?, Timestamp::from(SystemTime::now()))
}

/// The BMC of the job's node, under the job's claim.
pub(super) fn bmc<'a>(context: &'a Context, job: &Job) -> Result<Bmc<'a>, Failure> {
    context.bmc(job.node, job.epoch).map_err(|error| Failure::new("HARDWARE", chain(&error)))
}

pub(super) fn deployment_of(context: &Context, job: &Job) -> Result<Deployment, Failure> {
    node_of(context, job)?.deployment.map(|deployment| *deployment).ok_or_else(|| {
        Failure::new("DEPLOYMENT_MISSING", format!("node {} holds no deployment", job.node))
    })
}
