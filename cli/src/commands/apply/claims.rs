//! Finds the host of each Metal3Machine, through an allocation of its name.

use bessemer_client::Error;
use bessemer_domain::allocation::CANDIDATE_NODES_MAX;
use bessemer_proto::v1::{
    Allocation, AllocationSpec, CreateAllocationRequest, DeleteAllocationRequest,
    GetAllocationRequest, GetNodeRequest, Node, NodeFilter, NodeSpec, UpdateAllocationRequest,
};
use tonic::Code;

use super::binding::{check_origin, is_in_reach, origin_in, origin_of_deployment, with_origin};
use super::plan::{Reconciler, found};
use super::work::creation;
use super::{Planned, difference};
use crate::commands::node::fan_out::{Outcomes, Show, together};
use crate::failure::Failure;
use crate::files::manifests::metal3::RESOURCE_CLASS;
use crate::files::manifests::{Claim, Machine, Usage, Wanted};
use crate::output::json;

/// The host allocated to a claim.
struct Host {
    id: String,
    /// Whether its allocation is known to be the claim's.
    has_origin: bool,
}

impl Reconciler<'_> {
    /// The plan for a claim.
    pub(super) async fn plan_of(
        &self,
        claim: &Claim,
        machines: &[Machine],
    ) -> Result<Planned, Failure> {
        if let Some(machine) = self.claimed_host(claim, machines).await? {
            return Ok(self.plan(&claim.name, &machine).await?.1);
        }
        let labels = claim.labels.iter().map(|(name, value)| format!(" with {name}={value}"));
        let host = format!("take a host{}", labels.collect::<String>());
        let deploy = format!("deploy {}", difference::what(&claim.deployment));
        Ok(Planned {
            name: claim.name.clone(),
            steps: vec![host, deploy],
            destroys_data: true,
            deploys: true,
            ..Planned::default()
        })
    }

    /// The claim's deployment on the host that it already has.
    pub(super) async fn claimed_host(
        &self,
        claim: &Claim,
        machines: &[Machine],
    ) -> Result<Option<Machine>, Failure> {
        let Some(host) = self.allocated(claim).await? else { return Ok(None) };
        self.host_of(claim, host, machines).await.map(Some)
    }

    /// Whether a host in the cluster, or among `machines`, has the claim's labels.
    pub(super) async fn is_selectable(
        &self,
        claim: &Claim,
        machines: &[Machine],
    ) -> Result<bool, Failure> {
        let mut hosts = self.hosts_for(claim).await?;
        // A manifest's labels replace those of its host.
        hosts.retain(|host| {
            manifest_of(host, machines)
                .is_none_or(|it| !json(&it.spec)["extra"]["labels"].is_object())
        });
        hosts.extend(machines.iter().map(|it| Node { spec: creation(it).spec, ..Node::default() }));
        Ok(hosts.iter().any(|host| is_in_reach(host, &claim.origin) && has_labels(host, claim)))
    }

    async fn hosts_for(&self, claim: &Claim) -> Result<Vec<Node>, Failure> {
        let filter =
            NodeFilter { resource_class: RESOURCE_CLASS.to_owned(), ..NodeFilter::default() };
        let mut hosts = self.session.client.all_nodes(&filter).await?;
        hosts.retain(|host| is_in_reach(host, &claim.origin));
        Ok(hosts)
    }

    /// Allocates and deploys a host for each claim. `plan` is the plan that the user has seen.
    pub(super) async fn claims(&self, wanted: &Wanted, plan: &[Planned]) -> Outcomes {
        let claims = &wanted.claims;
        let names: Vec<_> = claims.iter().map(|claim| claim.name.clone()).collect();
        let work = async |name: &str, show: Show<'_>| {
            let claim = claims.iter().find(|claim| claim.name == name);
            let Some((claim, planned)) = claim.zip(plan.iter().find(|it| it.name == name)) else {
                return Err(Failure::refused(format!("no manifest describes `{name}`")));
            };
            let host = match self.allocated(claim).await? {
                Some(host) => host,
                None => {
                    Host { id: self.allocate(claim, &wanted.machines).await?, has_origin: true }
                }
            };
            let machine = self.host_of(claim, host, &wanted.machines).await?;
            self.record_claim(claim).await?;
            Box::pin(self.bring(&machine, planned, names.len(), show)).await
        };
        together(&names, work).await
    }

    /// The desired state of the claim's host.
    async fn host_of(
        &self,
        claim: &Claim,
        host: Host,
        machines: &[Machine],
    ) -> Result<Machine, Failure> {
        let request = GetNodeRequest { node: host.id.clone(), ..GetNodeRequest::default() };
        let node = self.session.client.get_node(request).await?;
        // The preprovisioning network of a BareMetalHost, from its manifest if that is given.
        let own = node.spec.as_ref().filter(|it| origin_in(it.extra.as_ref()).is_some());
        let own = own.map(|stored| manifest_of(&node, machines).map_or(stored, |it| &it.spec));
        let network_data =
            own.and_then(|it| it.network_data.clone()).filter(|it| !it.fields.is_empty());
        let machine = Machine {
            name: host.id,
            spec: NodeSpec { network_data, ..NodeSpec::default() },
            deployment: Some(claim.deployment.clone()),
            legacy_deployment: claim.legacy_deployment.clone(),
            has_stored_network: manifest_of(&node, machines).is_none(),
            follows_url: true,
            reinstalls: self.reinstalls,
            namespace: Some(claim.namespace.clone()),
            usage: usage(&node, machines),
            ..Machine::default()
        };
        // An earlier version, or another client, has made the allocation.
        let running = node.status.as_ref().filter(|it| it.deployment.is_some());
        if !host.has_origin && running.is_some_and(|it| !machine.describes(&it.manifest_digest)) {
            let by_labels = (!has_labels(&node, claim)).then(|| "another hostSelector".to_owned());
            let origin = origin_of_deployment(&node, &machine, &claim.origin).or(by_labels);
            check_origin(("allocation", &claim.name), origin.as_deref(), &claim.origin)?;
        }
        Ok(machine)
    }

    /// Marks an allocation that an earlier version or another client has made.
    pub(super) async fn record_claim(&self, claim: &Claim) -> Result<(), Failure> {
        let client = &self.session.client;
        let request = GetAllocationRequest { allocation: claim.name.clone(), ..Default::default() };
        let Allocation { version, spec, .. } = client.get_allocation(request).await?;
        let extra = spec.and_then(|it| it.extra);
        if origin_in(extra.as_ref()).is_some() {
            return Ok(());
        }
        let request = UpdateAllocationRequest {
            allocation: claim.name.clone(),
            version,
            name: claim.name.clone(),
            extra: with_origin(extra, &claim.origin),
            ..Default::default()
        };
        match client.update_allocation(request).await {
            Err(Error::Refused(it)) if it.code == Code::PermissionDenied => Ok(()),
            updated => Ok(updated.map(drop)?),
        }
    }

    async fn allocated(&self, claim: &Claim) -> Result<Option<Host>, Failure> {
        let request = GetAllocationRequest { allocation: claim.name.clone(), ..Default::default() };
        let known = found(self.session.client.get_allocation(request).await)?;
        let Allocation { spec, status, .. } = known.unwrap_or_default();
        let id = status.unwrap_or_default().node_id;
        if id.is_empty() {
            return Ok(None);
        }
        let origin = origin_in(spec.as_ref().and_then(|it| it.extra.as_ref()));
        check_origin(("allocation", &claim.name), origin, &claim.origin)?;
        Ok(Some(Host { id, has_origin: origin.is_some() }))
    }

    /// Takes a host that has the claim's labels, and is not in use according to `machines`.
    async fn allocate(&self, claim: &Claim, machines: &[Machine]) -> Result<String, Failure> {
        let client = &self.session.client;
        // A failed allocation from an earlier run may still hold the name.
        let request =
            DeleteAllocationRequest { allocation: claim.name.clone(), ..Default::default() };
        found(client.delete_allocation(request).await)?;
        let hosts = self.hosts_for(claim).await?;
        let labelled: Vec<_> = hosts.iter().filter(|host| has_labels(host, claim)).collect();
        let offered =
            labelled.iter().filter(|host| is_offered(host) && usage(host, machines) == Usage::Free);
        let ids = offered.filter_map(|host| Some(host.metadata.as_ref()?.id.clone()));
        let candidate_nodes: Vec<_> = ids.take(CANDIDATE_NODES_MAX).collect();
        let none = |reason: &str| {
            Failure::failed(format!("no host for `{}`: {reason}", claim.name))
                .hint("`bessemer node list --state available --resource-class baremetal` shows which are available")
        };
        if labelled.is_empty() {
            let count = hosts.len();
            return Err(none(&format!("none of {count} hosts has the labels of its hostSelector")));
        }
        // An empty candidate list would match any host.
        if candidate_nodes.is_empty() {
            let count = labelled.len();
            return Err(none(&format!("none of {count} hosts with its labels is available")));
        }
        let spec = AllocationSpec {
            resource_class: RESOURCE_CLASS.to_owned(),
            candidate_nodes,
            extra: with_origin(None, &claim.origin),
            ..AllocationSpec::default()
        };
        let request = CreateAllocationRequest {
            name: claim.name.clone(),
            spec: Some(spec),
            ..CreateAllocationRequest::default()
        };
        let Allocation { status, .. } = client.create_allocation(request).await?;
        let status = status.unwrap_or_default();
        if status.node_id.is_empty() { Err(none(&status.last_error)) } else { Ok(status.node_id) }
    }
}

/// Whether the host is in use, according to its own manifest.
fn usage(host: &Node, machines: &[Machine]) -> Usage {
    manifest_of(host, machines).map_or(Usage::Free, |machine| machine.usage)
}

fn manifest_of<'a>(host: &Node, machines: &'a [Machine]) -> Option<&'a Machine> {
    let name = &host.metadata.as_ref()?.name;
    machines.iter().find(|machine| machine.name == *name)
}

/// Whether the host can be allocated.
fn is_offered(host: &Node) -> bool {
    host.status.as_ref().is_some_and(|status| {
        status.provision_state == "available"
            && !status.maintenance
            && status.allocation_id.is_empty()
    })
}

fn has_labels(host: &Node, claim: &Claim) -> bool {
    let spec = host.spec.as_ref().map(json).unwrap_or_default();
    claim.labels.iter().all(|(name, value)| spec["extra"]["labels"][name] == **value)
}
