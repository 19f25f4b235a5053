//! Binds a run of `apply` to the objects of its plan: their origin, and their occupant.

use bessemer_proto::v1::Node;
use prost_types::Struct;
use prost_types::value::Kind;

use crate::failure::Failure;
use crate::output::json;

/// The key of `extra` that has the kind and the namespace of an object's manifest.
pub(super) const ORIGIN_KEY: &str = "manifest_origin";

pub(super) fn origin_in(extra: Option<&Struct>) -> Option<&str> {
    match &extra?.fields.get(ORIGIN_KEY)?.kind {
        Some(Kind::StringValue(origin)) => Some(origin),
        _ => None,
    }
}

pub(super) fn with_origin(extra: Option<Struct>, origin: &str) -> Option<Struct> {
    let mut extra = extra.unwrap_or_default();
    extra.fields.insert(ORIGIN_KEY.to_owned(), origin.into());
    Some(extra)
}

/// The origin of a deployment that an earlier version has made for a Metal3 manifest of the same
/// kind as `own`. Only its config drive has the namespace.
pub(super) fn origin_of_deployment(node: &Node, own: &str) -> Option<String> {
    let kind = own.split_once('/')?.0;
    let spec = json(node.status.as_ref()?.deployment.as_ref()?.spec.as_ref()?);
    let namespace = spec["config_drive"]["meta_data"]["metal3-namespace"].as_str()?;
    (kind != "Node").then(|| format!("{kind}/{namespace}"))
}

/// Refuses an object that belongs to another manifest. `noun` is `node` or `allocation`.
pub(super) fn check_origin(
    (noun, name): (&str, &str),
    recorded: Option<&str>,
    own: &str,
) -> Result<(), Failure> {
    let Some(other) = recorded.filter(|it| *it != own) else { return Ok(()) };
    let message = format!(
        "{noun} {name} belongs to a manifest of `{other}` (kind/namespace), and this one is of \
         `{own}`; nothing was done for it"
    );
    let remedy = match noun {
        "node" => format!("run `bessemer node set {name} --extra {ORIGIN_KEY}={own}`"),
        _ => "undeploy its node first".to_owned(),
    };
    Err(Failure::refused(message).hint(format!(
        "all namespaces share the names, so rename one of the two. If this manifest replaces the \
         other, {remedy}"
    )))
}

/// The node, and who and what is on it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Occupant {
    node: String,
    owner: String,
    lessee: String,
    allocation: String,
    deployment: String,
    system: String,
}

impl Occupant {
    pub(super) fn of(node: &Node) -> Self {
        let status = node.status.clone().unwrap_or_default();
        let spec = node.spec.clone().unwrap_or_default();
        let deployment = status.deployment.map(|it| it.id).unwrap_or_default();
        // The system is the deployment's once that has succeeded, which is no change.
        let system = status.system.map(|it| it.deployment_id).filter(|_| deployment.is_empty());
        Self {
            node: node.metadata.as_ref().map(|it| it.id.clone()).unwrap_or_default(),
            owner: spec.owner,
            lessee: spec.lessee,
            allocation: status.allocation_id,
            system: system.unwrap_or_default(),
            deployment,
        }
    }

    pub(super) const fn is_vacant(&self) -> bool {
        self.deployment.is_empty() && self.system.is_empty()
    }

    /// The difference from the plan's occupant. `None` is a node that the plan did not know.
    pub(super) fn change_since(&self, planned: Option<&Self>) -> Option<&'static str> {
        let Some(planned) = planned else {
            return (!self.is_vacant()).then_some("another caller has deployed it");
        };
        if self.node != planned.node {
            Some("another node has taken its name")
        } else if (&self.deployment, &self.system) != (&planned.deployment, &planned.system) {
            Some("another caller has deployed or undeployed it")
        } else if (&self.owner, &self.lessee) != (&planned.owner, &planned.lessee) {
            Some("its owner or lessee has changed")
        } else {
            (self.allocation != planned.allocation).then_some("its allocation has changed")
        }
    }
}
