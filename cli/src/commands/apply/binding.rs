//! Binds a run of `apply` to the objects of its plan: their origin, and their occupant.

use bessemer_proto::v1::{DeploymentSpec, Node};
use prost_types::Struct;
use prost_types::value::Kind;

use super::difference::Step;
use crate::failure::Failure;
use crate::files::manifests::Machine;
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
pub(super) fn origin_of_deployment(node: &Node, machine: &Machine, own: &str) -> Option<String> {
    let namespace = |spec: &DeploymentSpec| {
        json(spec)["config_drive"]["meta_data"]["metal3-namespace"].as_str().map(str::to_owned)
    };
    let kind = own.split_once('/')?.0;
    let deployed = namespace(node.status.as_ref()?.deployment.as_ref()?.spec.as_ref()?)?;
    // A manifest can set the key itself.
    let is_set = machine.deployment.as_ref().and_then(namespace).is_some();
    (kind != "Node" && !is_set).then(|| format!("{kind}/{deployed}"))
}

/// Whether a claim may take the host: as in Metal3, not from another namespace. A manifest without
/// one goes with any.
pub(super) fn is_in_reach(host: &Node, claim_origin: &str) -> bool {
    fn namespace(origin: &str) -> Option<&str> {
        origin.split_once('/').map(|it| it.1).filter(|it| *it != "default")
    }
    let own = origin_in(host.spec.as_ref().and_then(|it| it.extra.as_ref())).and_then(namespace);
    own.zip(namespace(claim_origin)).is_none_or(|(own, claim)| own == claim)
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

    /// Takes from `now` what our own step can have changed. Anything else is another caller's.
    pub(super) fn follow(&mut self, step: &Step, now: Self) {
        match step {
            Step::Create => *self = now,
            Step::Set(paths) => {
                // A change of projects ends the allocation of the earlier one.
                if paths.iter().any(|path| ["spec.owner", "spec.lessee"].contains(&path.as_str())) {
                    self.allocation.retain(|_| !now.allocation.is_empty());
                }
                if paths.iter().any(|path| path == "spec.owner") {
                    self.owner = now.owner;
                }
                if paths.iter().any(|path| path == "spec.lessee") {
                    self.lessee = now.lessee;
                }
            }
            // The work that was waited for may have been an undeployment.
            Step::Wait(_) if now.is_vacant() => {
                self.allocation.retain(|_| !now.allocation.is_empty());
                self.deployment.clear();
                self.system.clear();
            }
            Step::Wait(_)
            | Step::AddPort(_)
            | Step::Protect(_)
            | Step::Service(_)
            | Step::Power(_) => {}
            Step::Manage
            | Step::Adopt
            | Step::Raid(_)
            | Step::Firmware(_)
            | Step::Provide
            | Step::Deploy(_)
            | Step::Rebuild(_)
            | Step::Revert => {
                self.deployment = now.deployment;
                self.system = now.system;
            }
        }
    }

    const fn is_vacant(&self) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_step_does_not_hide_the_change_of_another_caller() {
        let now = Occupant { lessee: "blue".to_owned(), ..Occupant::default() };
        let set = |path: &str| Step::Set(vec![path.to_owned()]);
        for (step, is_ours) in [
            (Step::Manage, false),
            (Step::Wait(String::new()), false),
            (set("spec.owner"), false),
            (set("spec.lessee"), true),
        ] {
            let mut planned = Occupant::default();
            planned.follow(&step, now.clone());
            assert_eq!(now.change_since(Some(&planned)).is_none(), is_ours, "{step}");
        }
    }

    #[test]
    fn claim_takes_no_host_of_another_namespace() {
        let mut host = Node::default();
        assert!(is_in_reach(&host, "Metal3Machine/a"));
        host.spec.get_or_insert_default().extra = with_origin(None, "BareMetalHost/b");
        assert!(!is_in_reach(&host, "Metal3Machine/a"));
        assert!(
            is_in_reach(&host, "Metal3Machine/b") && is_in_reach(&host, "Metal3Machine/default")
        );
    }
}
