//! `node set --keep-system`.

use bessemer_proto::message;
use bessemer_proto::v1::{HandOverNodesRequest, UpdateNodeRequest};

use super::columns::NODES;
use super::fan_out::{Change, NodeRequest};
use super::selection::SelectedNodes;
use super::wait::print_warnings;
use crate::failure::Failure;
use crate::session::Session;

const OWNER: &str = "spec.owner";
const LESSEE: &str = "spec.lessee";

pub(super) async fn run(
    session: &Session,
    change: &Change,
    update: UpdateNodeRequest,
) -> Result<(), Failure> {
    let paths = update.update_mask.unwrap_or_default().paths;
    if let Some(other) = paths.iter().find(|it| ![OWNER, LESSEE].contains(&it.as_str())) {
        let field = other.trim_start_matches("spec.");
        return Err(Failure::refused(format!("--keep-system cannot also change `{field}`"))
            .hint("change that with another `bessemer node set`"));
    }
    if paths.is_empty() {
        return Err(Failure::refused("--keep-system requires --lessee, --owner or --unset lessee"));
    }
    let NodeRequest { command_id, version, .. } = change.asked(String::new());
    if version != 0 {
        return Err(Failure::refused("--keep-system does not take --version; omit that"));
    }
    let Some(meant) = change.meant(session).await? else { return Ok(()) };
    let is_single = matches!(meant, SelectedNodes::One(_));
    let spec = update.spec.unwrap_or_default();
    let request = message!(HandOverNodesRequest {
        command_id,
        nodes: meant.names(),
        owner: paths.iter().any(|it| it == OWNER).then_some(spec.owner),
        lessee: paths.iter().any(|it| it == LESSEE).then_some(spec.lessee),
    });
    let handed = session.client.hand_over_nodes(request).await?.nodes;
    let ids = handed.iter().map(|it| it.id.clone()).collect();
    let mut nodes = SelectedNodes::Many(ids).read(session).await.map_err(Failure::after_change)?;
    for (node, handed) in nodes.iter_mut().zip(handed) {
        print_warnings(node, handed.warnings.iter());
        node.status.get_or_insert_default().order_warnings = handed.warnings;
    }
    match nodes.first().filter(|_| is_single) {
        Some(node) => super::columns::answer(
            session.format,
            node,
            &format!("handed over, version {}", node.version),
        ),
        None => session.format.list(&nodes, &NODES),
    }
}
