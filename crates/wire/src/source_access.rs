//! The rights with which an image cache fetches a source.

use bessemer_domain::State;
use bessemer_domain::node::Node;
use bessemer_domain::site::Site;
use bessemer_proto::{message, v1};

/// The rights of a project. `None` stands for those of the site.
#[must_use]
pub fn of_project(site: &Site, project: Option<&str>) -> Option<v1::SourceAccess> {
    project.map(|project| {
        message!(v1::SourceAccess {
            project: project.to_owned(),
            granted_prefixes: site.granted_sources(project),
        })
    })
}

/// The rights for the sources of a node's deployment.
#[must_use]
pub fn of_deployment(state: &State, node: &Node) -> Option<v1::SourceAccess> {
    of_project(state.site(), state.project_of_sources(node))
}
