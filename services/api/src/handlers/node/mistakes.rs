//! The warnings about a node's settings, as far as the caller may see those.

use bessemer_domain::State;
use bessemer_domain::node::{self, Node};
use bessemer_hardware::HardwareError;
use bessemer_wire::redact;

use crate::handlers::project::{self, View};
use crate::handlers::validation::check_address;

/// The mask of a request that writes all of a node.
pub(crate) fn whole_spec() -> Vec<String> {
    vec!["spec".to_owned()]
}

/// `written` has the mask of a change, and is empty for an order or a preview.
pub(crate) fn of_node(
    project: Option<&str>,
    state: &State,
    node: &Node,
    written: &[String],
) -> Vec<String> {
    if project::is_lessee(project, node) {
        return Vec::new();
    }
    let view = View::new(project, state, node);
    let spec = &view.node_with_settings().spec;
    let mut found = node::queries::of_spec(spec);
    found.extend(node::queries::unsupported_keys(spec, written));
    // A key that is missing may follow in the next request.
    if let Err(error @ HardwareError::DriverInfo { .. }) = check_address(spec) {
        found.push(error.to_string());
    }
    found.iter().map(|it| redact::text(it)).collect()
}
