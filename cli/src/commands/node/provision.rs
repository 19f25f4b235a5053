//! `node manage|inspect|clean|provide|undeploy|abort|unrescue|service|unhold`.

use bessemer_client::Goal;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{CleanNodeRequest, Node, NodeVerbRequest, ServiceNodeRequest};

use super::fan_out::{NodeRequest, Verb};
use super::order::Order;
use crate::commands::step_argument::RequestedSteps;
use crate::failure::Failure;
use crate::session::Session;

impl From<NodeRequest> for NodeVerbRequest {
    fn from(NodeRequest { node, command_id, version }: NodeRequest) -> Self {
        Self { command_id, node, version }
    }
}

impl Verb {
    pub(super) async fn manage(self, session: &Session) -> Result<(), Failure> {
        let ask = async |asked: NodeRequest| {
            let node = session.client.manage_node(asked.into()).await?;
            Ok((node, Goal::State("manageable")))
        };
        Box::pin(self.each_of(session, self.change.meant_for(session, "manage").await?, ask)).await
    }

    pub(super) async fn unrescue(self, session: &Session) -> Result<(), Failure> {
        let ask = async |asked: NodeRequest| {
            let node = session.client.unrescue_node(asked.into()).await?;
            Ok((node, Goal::State("active")))
        };
        self.each(session, ask).await
    }

    pub(super) async fn unhold(self, session: &Session) -> Result<(), Failure> {
        let ask = async |asked: NodeRequest| {
            let node = session.client.unhold_node(asked.into()).await?;
            let provides = node.status.iter().any(|it| it.target_provision_state == "available");
            let goal = if provides { Goal::State("available") } else { Goal::of(&node) };
            Ok((node, goal))
        };
        self.each(session, ask).await
    }

    pub(super) async fn abort(self, session: &Session) -> Result<(), Failure> {
        let ask = async |asked: NodeRequest| {
            let node = session.client.abort_node(asked.into()).await?;
            // After a failed service operation, this boots the deployed system again.
            let goal = Goal::of(&node);
            Ok((node, goal))
        };
        self.each(session, ask).await
    }
}

impl Order {
    pub(super) async fn inspect(self, session: &Session) -> Result<(), Failure> {
        self.run(session, |asked| Action::Inspect(asked.into()), |_| Goal::State("manageable"))
            .await
    }

    pub(super) async fn provide(self, session: &Session) -> Result<(), Failure> {
        self.run(session, |asked| Action::Provide(asked.into()), |_| Goal::State("available")).await
    }

    pub(super) async fn undeploy(self, session: &Session) -> Result<(), Failure> {
        let goal = |node: &Node| {
            let is_retired = node.spec.as_ref().is_some_and(|spec| spec.retired);
            Goal::State(if is_retired { "manageable" } else { "available" })
        };
        self.run(session, |asked| Action::Undeploy(asked.into()), goal).await
    }
}

/// `node clean`.
#[derive(Debug, clap::Args)]
pub(crate) struct Clean {
    #[command(flatten)]
    order: Order,
    /// `erase_devices_metadata` (partition tables and signatures), `erase_devices` (overwrites the
    /// disks), `delete_configuration`, `create_configuration` (RAID) or `clear_tpm`; repeatable
    #[arg(
        long = "clean-step",
        value_name = "STEP",
        required_unless_present_any = ["plugin_steps", "runbook"]
    )]
    clean_steps: Vec<String>,
    /// Built-in steps and plug-in steps: a list of {step, args, priority, limit_seconds} as JSON,
    /// YAML or a file.
    #[arg(long, value_name = "FILE|JSON")]
    plugin_steps: Option<RequestedSteps>,
    /// Name or id of a runbook to run.
    #[arg(long, conflicts_with_all = ["clean_steps", "plugin_steps"])]
    runbook: Option<String>,
}

impl Clean {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let plugin_steps = self.plugin_steps.unwrap_or_default().0;
        let runbook = self.runbook.unwrap_or_default();
        let action = |NodeRequest { node, command_id, version }| {
            let request = CleanNodeRequest {
                command_id,
                node,
                version,
                clean_steps: self.clean_steps.clone(),
                plugin_steps: plugin_steps.clone(),
                runbook: runbook.clone(),
            };
            Action::Clean(request)
        };
        self.order.run(session, action, |_| Goal::State("manageable")).await
    }
}

/// `node service`.
#[derive(Debug, clap::Args)]
pub(crate) struct Service {
    #[command(flatten)]
    order: Order,
    /// Built-in steps (`reboot`, `power_on`, `power_off`, `hold`, `wait`) and plug-in steps: a list
    /// of {step, args, priority, limit_seconds} as JSON, YAML or a file.
    #[arg(long, value_name = "FILE|JSON", required_unless_present = "runbook")]
    service_steps: Option<RequestedSteps>,
    /// Name or id of a runbook to run.
    #[arg(long, conflicts_with = "service_steps")]
    runbook: Option<String>,
}

impl Service {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let service_steps = self.service_steps.unwrap_or_default().0;
        let runbook = self.runbook.unwrap_or_default();
        let action = |NodeRequest { node, command_id, version }| {
            let request = ServiceNodeRequest {
                command_id,
                node,
                version,
                service_steps: service_steps.clone(),
                runbook: runbook.clone(),
            };
            Action::Service(request)
        };
        self.order.run(session, action, |_| Goal::State("active")).await
    }
}
