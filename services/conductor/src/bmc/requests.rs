//! Serves the members' requests that need no claim: readings, subscriptions and VIFs.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_hardware::Subscriptions;
use bessemer_hardware::redfish::{Redfish, Timeouts};
use bessemer_proto::v1::conductor_bmc_service_server::ConductorBmcService;
use bessemer_proto::v1::{
    CallVendorMethodRequest, CallVendorMethodResponse, DescribeVifRequest, DescribeVifResponse,
    GetNodeHealthRequest, IdentifyRequest, IdentifyResponse, NodeHealth, ProbeBmcRequest,
    ProbeBmcResponse, ProbeObservedNodesRequest, ProbeObservedNodesResponse,
    RefreshFirmwareRequest, RefreshFirmwareResponse,
};
use bessemer_runtime::{chain, deadline};
use bessemer_wire::{ERROR_DOMAIN, json, to_status};
use serde_json::Value;
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::firmware_sync::FirmwareSync;
use super::gate::Gate;
use super::observed::ObservedNodes;
use super::probe::probe_bmc;
use crate::bmc::sensors;
use crate::cluster::epoch::Epoch;
use crate::network::{Call, NetworkError, Services};

/// The arguments of `create_subscription`.
const PROPERTIES: [&str; 5] = ["Destination", "Context", "Protocol", "EventTypes", "HttpHeaders"];

/// An invalid call of a vendor method.
#[derive(Debug, thiserror::Error)]
enum MethodError {
    #[error("`{key}` is required, as text")]
    Missing { key: String },
    #[error("`{key}` is not one of {}", PROPERTIES.join(", "))]
    UnknownArgument { key: String },
    #[error("there is no such method")]
    Unknown,
}

pub(crate) struct BmcRequests {
    pub(crate) gate: Gate,
    pub(crate) readings: Arc<sensors::Readings>,
    pub(crate) firmware: Arc<FirmwareSync>,
    pub(crate) networks: Arc<Services>,
    pub(crate) observed: ObservedNodes,
    pub(crate) timeouts: Timeouts,
}

impl BmcRequests {
    fn node(&self, id: &str) -> Result<Node, Status> {
        let state = self.gate.cluster.replica.state();
        let node = id
            .parse()
            .ok()
            .and_then(|id| state.node(id))
            .filter(|node| state.owner(node) == Some(&self.gate.cluster.own.id));
        node.cloned().ok_or_else(|| Status::unavailable("this conductor does not manage the node"))
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ConductorBmcService for BmcRequests {
    async fn probe(
        &self,
        request: Request<ProbeBmcRequest>,
    ) -> Result<Response<ProbeBmcResponse>, Status> {
        let request = request.into_inner();
        let info =
            json::from_proto("driver_info", request.driver_info.as_ref()).map_err(to_status)?;
        let redfish = Redfish::default().with_timeouts(self.timeouts);
        // Spawned, so that the BMC's session is ended even if the caller goes away.
        match tokio::spawn(async move { probe_bmc(redfish, &info, &request).await }).await {
            Ok(Ok(response)) => Ok(Response::new(response)),
            Ok(Err(error)) => Err(Status::invalid_argument(chain(&error))),
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }

    async fn probe_observed_nodes(
        &self,
        _request: Request<ProbeObservedNodesRequest>,
    ) -> Result<Response<ProbeObservedNodesResponse>, Status> {
        let mut response = ProbeObservedNodesResponse::default();
        response.nodes = self.observed.probes().await;
        Ok(Response::new(response))
    }

    async fn get_health(
        &self,
        request: Request<GetNodeHealthRequest>,
    ) -> Result<Response<NodeHealth>, Status> {
        let request = request.into_inner();
        Ok(Response::new(
            sensors::latest(&self.readings, &self.node(&request.node)?, request.refresh).await,
        ))
    }

    async fn read_firmware(
        &self,
        request: Request<RefreshFirmwareRequest>,
    ) -> Result<Response<RefreshFirmwareResponse>, Status> {
        let reading = self.firmware.read(&self.node(&request.get_ref().node)?, true);
        let limit = deadline::of_call(request.metadata());
        let read = in_time(limit, "the BMC", Status::failed_precondition, reading).await?;
        let mut response = RefreshFirmwareResponse::default();
        response.changed = read.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(response))
    }

    async fn call_vendor_method(
        &self,
        request: Request<CallVendorMethodRequest>,
    ) -> Result<Response<CallVendorMethodResponse>, Status> {
        let limit = deadline::of_call(request.metadata());
        let request = request.into_inner();
        let node = self.node(&request.node_id)?;
        let mut arguments: JsonMap = serde_json::from_str(&request.arguments).unwrap_or_default();
        // Metal3 sends empty values for what its user has left out.
        arguments.retain(|_, value| {
            !value.is_null()
                && value != ""
                && value.as_array().is_none_or(|items| !items.is_empty())
        });
        let operation = operation(&request.method, &arguments)
            .map_err(|it| Status::invalid_argument(it.to_string()))?;
        let call = async {
            self.gate.connect(node.id, Epoch(node.epoch())).await?.subscriptions(operation).await
        };
        match in_time(limit, "the BMC", bmc_unavailable, call).await? {
            Ok(result) => {
                Ok(Response::new(CallVendorMethodResponse { result: result.to_string() }))
            }
            Err(error) if error.is_retryable() => Err(bmc_unavailable(chain(&error))),
            Err(error) => Err(Status::invalid_argument(chain(&error))),
        }
    }

    async fn describe_vif(
        &self,
        request: Request<DescribeVifRequest>,
    ) -> Result<Response<DescribeVifResponse>, Status> {
        let limit = deadline::of_call(request.metadata());
        let request = request.into_inner();
        let node = self.node(&request.node_id)?;
        let call = Call::new(&self.gate.cluster, &node, Epoch(node.epoch()))
            .ok_or_else(|| Status::unavailable("the node's network interface has just changed"))?;
        let described = self.networks.neutron.describe_vif(&call, &request.vif, &request.project);
        let mut response = DescribeVifResponse::default();
        let described = in_time(limit, "Neutron", Status::failed_precondition, described).await?;
        let found = described.map_err(|error| match error {
            NetworkError::Invalid(problem) => Status::invalid_argument(problem.message),
            error => Status::failed_precondition(error.to_string()),
        })?;
        response.physical_networks = found.names;
        found.missing_rules.unwrap_or_default().clone_into(&mut response.missing_policy_rules);
        Ok(Response::new(response))
    }

    async fn identify(
        &self,
        request: Request<IdentifyRequest>,
    ) -> Result<Response<IdentifyResponse>, Status> {
        let node = self.node(&request.get_ref().node_id)?;
        let read =
            async { self.gate.connect(node.id, Epoch(node.epoch())).await?.system_info().await };
        let limit = deadline::of_call(request.metadata());
        let read = in_time(limit, "the BMC", bmc_unavailable, read).await?;
        let info = read.map_err(|error| Status::invalid_argument(chain(&error)))?;
        let mut response = IdentifyResponse::default();
        response.system_uuid = info.uuid;
        response.serial_numbers = info.serials;
        Ok(Response::new(response))
    }
}

/// Names a silent peer before the member gives up, and would blame this conductor.
async fn in_time<T>(
    limit: Option<Duration>,
    peer: &str,
    error: fn(String) -> Status,
    call: impl Future<Output = T>,
) -> Result<T, Status> {
    let limit = limit.unwrap_or(Duration::MAX);
    let result = tokio::time::timeout(limit, Box::pin(call)).await;
    result.map_err(|_| error(format!("{peer} has not responded within {limit:.1?}")))
}

fn bmc_unavailable(message: String) -> Status {
    let details = ErrorDetails::with_error_info(Reason::Hardware.as_str(), ERROR_DOMAIN, []);
    Status::with_error_details(Code::Unavailable, message, details)
}

fn operation<'a>(method: &str, arguments: &'a JsonMap) -> Result<Subscriptions<'a>, MethodError> {
    let text = |key: &str| {
        arguments
            .get(key)
            .and_then(Value::as_str)
            .ok_or_else(|| MethodError::Missing { key: key.to_string() })
    };
    match method {
        "get_all_subscriptions" => Ok(Subscriptions::List),
        "get_subscription" => text("id").map(Subscriptions::Get),
        "delete_subscription" => text("id").map(Subscriptions::Delete),
        "create_subscription" => {
            match arguments.keys().find(|key| !PROPERTIES.contains(&key.as_str())) {
                Some(key) => Err(MethodError::UnknownArgument { key: key.to_string() }),
                None => text("Destination").map(|_| Subscriptions::Create(arguments)),
            }
        }
        _ => Err(MethodError::Unknown),
    }
}
