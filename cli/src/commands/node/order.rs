//! Sends the orders that can destroy data or stop a running system.

use bessemer_client::{Client, Error};
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{Node, NodeOrder};

pub(crate) async fn send(client: &Client, action: Action, reset: &[String]) -> Result<Node, Error> {
    // Members of every version know these RPCs.
    match action {
        action if !reset.is_empty() => client.submit_order(NodeOrder::new(action, reset)).await,
        Action::Deploy(it) => client.deploy_node(it).await,
        Action::ProvideAndDeploy(it) => client.provide_and_deploy_node(it).await,
        Action::Rebuild(it) => client.rebuild_node(it).await,
        Action::Stage(it) => client.stage_image(it).await,
        Action::Undeploy(it) => client.undeploy_node(it).await,
        Action::Provide(it) => client.provide_node(it).await,
        Action::Inspect(it) => client.inspect_node(it).await,
        Action::Clean(it) => client.clean_node(it).await,
        Action::Service(it) => client.service_node(it).await,
        Action::Rescue(it) => client.rescue_node(it).await,
        Action::Power(it) => client.set_node_power(it).await,
        action => client.submit_order(NodeOrder::new(action, reset)).await,
    }
}
