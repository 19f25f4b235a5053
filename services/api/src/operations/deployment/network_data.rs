//! The option that gives each node's config drive the node's own `network_data`.

use bessemer_domain::model::node::{DeploymentSpec, Node};
use bessemer_domain::queries::warnings::of_network_cards;
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::json;

const FIELD: &str = "node_network_data";

/// Refuses the option where it would be ignored.
pub(crate) fn check(given: Option<&v1::DeploymentSpec>) -> Result<(), Invalid> {
    let Some(drive) = given.and_then(|it| it.config_drive.as_ref()) else { return Ok(()) };
    let mut paths = drive.files.iter().flat_map(|it| &it.paths);
    if drive.network_data.as_ref().is_some_and(|it| !it.fields.is_empty())
        || paths.any(|it| it.ends_with("/network_data.json") || it.ends_with("/meta_data.json"))
    {
        let reason = "conflicts with the config drive's own network data, or with a drive that is \
                      given as a whole volume; omit one of them";
        return Err(Invalid::new(FIELD, "true", reason));
    }
    Ok(())
}

/// Adds the node's network data to the request for that node.
pub(crate) fn add(node: &Node, given: &mut Option<v1::DeploymentSpec>) -> Result<(), Invalid> {
    check(given.as_ref())?;
    let data = json::stored_to_proto(&node.own_network_data()?);
    given.get_or_insert_default().config_drive.get_or_insert_default().network_data = Some(data);
    Ok(())
}

/// Refuses a rollout with a node that has no network data. Returns the first warning about any.
pub(crate) fn check_nodes(
    state: &State,
    spec: &DeploymentSpec,
    nodes: &[&Node],
) -> Result<Option<String>, Invalid> {
    let mut spec = spec.clone();
    let mut warning = None;
    for node in nodes {
        spec.config_drive.get_or_insert_default().network_data = Some(node.own_network_data()?);
        warning = warning.or_else(|| of_network_cards(state, &spec, &[node]));
    }
    Ok(warning)
}
