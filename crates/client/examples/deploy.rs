//! Enrols a simulated machine of `bessemer dev`, deploys an image to it, and prints its events.
//!
//!     deploy API[,API...] NODE IMAGE        deploy http://127.0.0.1:6385 m1 file:///srv/disk.raw

use std::error::Error;

use bessemer_client::Client;
use bessemer_proto::v1::{
    CreateNodeRequest, DeployNodeRequest, DeploymentSpec, EventFilter, GetNodeRequest, ImageSpec,
    NodeSpec, NodeVerbRequest, WatchRequest, WatchResponse,
};
use futures::{Stream, StreamExt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    bessemer_runtime::install_tls_provider();
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [api, name, image] = arguments.as_slice() else {
        return Err("usage: deploy API[,API...] NODE IMAGE".into());
    };
    let client = Client::new(&api.split(',').collect::<Vec<_>>())?;
    let spec = NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() };
    let new = CreateNodeRequest {
        name: name.clone(),
        spec: Some(spec),
        // An agent finds its node by the address of a port.
        port_addresses: vec!["52:54:00:ff:00:01".to_owned()],
        ..CreateNodeRequest::default()
    };
    let node = client.create_node(new).await?.metadata.unwrap_or_default().id;
    let filter = EventFilter { node, ..EventFilter::default() };
    let mut history = client.watch(WatchRequest { after_revision: Some(0), filter: Some(filter) });
    let verb = NodeVerbRequest { node: name.clone(), ..NodeVerbRequest::default() };
    client.manage_node(verb.clone()).await?;
    until(&client, &mut history, name, "manageable").await?;
    client.provide_node(verb).await?;
    until(&client, &mut history, name, "available").await?;
    let image = ImageSpec { source: image.clone(), ..ImageSpec::default() };
    let deployment = DeploymentSpec { image: Some(image), ..DeploymentSpec::default() };
    let request = DeployNodeRequest {
        node: name.clone(),
        deployment: Some(deployment),
        ..DeployNodeRequest::default()
    };
    client.deploy_node(request).await?;
    until(&client, &mut history, name, "active").await
}

/// Prints the node's events until it reaches `state`.
async fn until(
    client: &Client,
    history: &mut (impl Stream<Item = Result<WatchResponse, bessemer_client::Error>> + Unpin),
    name: &str,
    state: &str,
) -> Result<(), Box<dyn Error>> {
    while let Some(news) = history.next().await {
        for event in news?.events {
            println!("{} {}", event.revision, event.r#type);
        }
        let request = GetNodeRequest { node: name.to_owned(), ..GetNodeRequest::default() };
        let status = client.get_node(request).await?.status.unwrap_or_default();
        if status.provision_state == state {
            return Ok(());
        }
        if status.provision_state.ends_with(" failed") {
            return Err(status.last_error.into());
        }
    }
    Err("the history of a node has no end".into())
}
