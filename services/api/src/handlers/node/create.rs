//! Creates a node, with the site's defaults.

use bessemer_domain::model::ids::{NodeId, PortId};
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::site::settings;
use bessemer_domain::tenant::queries::check_enrollment;
use bessemer_domain::{CommandBody, Invalid, RequestError, Subject};
use bessemer_proto::v1;
use bessemer_wire::spec;
use uuid::Uuid;

use super::{mistakes, order};
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::reference::new_id;

/// Most ports of a new node; a machine with more interfaces gets the rest one by one.
const PORTS_MAX: usize = 64;

impl Api {
    pub(crate) async fn create_node(
        &self,
        requester: &Requester,
        request: v1::CreateNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("create_node", request)?;
        let node = self.create(caller, request).await?;
        let warnings = self.mistakes_of(requester, node, &mistakes::whole_spec());
        Ok(order::with_warnings(self.committed_node(requester, node)?, warnings))
    }

    pub(in crate::handlers) fn create_command(
        &self,
        mut request: v1::CreateNodeRequest,
    ) -> Result<(NodeId, CommandBody), RequestError> {
        if let Some(spec) = &mut request.spec {
            self.fill_in(spec);
            let default: Option<String> = self.setting(settings::DEFAULT_NETWORK_INTERFACE);
            if let Some(name) = default.filter(|it| it != "noop") {
                spec.interfaces.entry("network".to_owned()).or_insert(name);
            }
        }
        let node = NodeId::new(new_id(&request.id)?);
        let spec = spec::from_proto(request.spec.as_ref())?;
        if let Some(interface) = spec.deploy_interface {
            self.check_enabled("spec.deploy_interface", interface)?;
        }
        let body = CommandBody::CreateNode {
            node,
            name: spec::name_from_proto(&request.name)?,
            spec: Box::new(spec),
            ports: ports(&request.port_addresses)?,
            has_system: request.has_system,
            has_automatic_lessee: request.spec.is_some_and(|spec| spec.automatic_lessee),
        };
        Ok((node, body))
    }

    async fn create(
        &self,
        caller: Caller,
        request: v1::CreateNodeRequest,
    ) -> Result<NodeId, RequestError> {
        self.confirm_site().await?;
        let (node, body) = match &caller.project {
            Some(project) => self.create_own(&caller, project, request).await?,
            None => self.create_command(request)?,
        };
        let accepted = self.submit(caller, body).await?;
        // A retry returns the node that the first attempt created.
        Ok(match accepted.subject {
            Some(Subject::Node(first)) => first,
            Some(_) | None => node,
        })
    }

    /// [`Self::create_command`] for a node that the caller's project will own.
    async fn create_own(
        &self,
        caller: &Caller,
        project: &str,
        mut request: v1::CreateNodeRequest,
    ) -> Result<(NodeId, CommandBody), RequestError> {
        let given = request.spec.get_or_insert_default();
        if given.owner.is_empty() {
            project.clone_into(&mut given.owner);
        }
        let spec = Some(v1::NodeSpec { driver: given.driver.clone(), ..Default::default() });
        let (_, plain) =
            self.create_command(v1::CreateNodeRequest { spec, ..Default::default() })?;
        let (id, body) = self.create_command(request)?;
        let state = self.state(Freshness::Latest).await?;
        // A retry would find its own node on the BMC.
        if state.first_outcome(caller.command_id, caller.fingerprint).is_none()
            && let CommandBody::CreateNode { spec: defaults, .. } = plain
            && let CommandBody::CreateNode { name, spec, .. } = &body
        {
            check_enrollment(project, &state, (id, name.as_ref()), *defaults, spec)?;
        }
        Ok((id, body))
    }

    /// Applies the site's defaults.
    pub(super) fn fill_in(&self, spec: &mut v1::NodeSpec) {
        spec.erase_devices = spec.erase_devices.or_else(|| self.setting(settings::ERASE_DEVICES));
        if spec.deploy_interface.is_empty() {
            let default = self.setting(settings::DEFAULT_DEPLOY_INTERFACE);
            spec.deploy_interface = default.map(|it| it.to_string()).unwrap_or_default();
        }
    }
}

pub(super) fn ports(addresses: &[String]) -> Result<Vec<(PortId, MacAddress)>, Invalid> {
    if addresses.len() > PORTS_MAX {
        let reason = format!("are more than {PORTS_MAX}; add the others with CreatePort");
        return Err(Invalid::new("port_addresses", &addresses.len().to_string(), reason));
    }
    addresses
        .iter()
        .map(|address| {
            let address = address
                .parse()
                .map_err(|invalid| Invalid { field: "port_addresses".to_owned(), ..invalid })?;
            Ok((PortId::new(Uuid::now_v7()), address))
        })
        .collect()
}
