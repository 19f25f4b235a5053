//! The member's client of the conductors.

use std::time::Duration;

use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::node::Node;
use bessemer_domain::{ErrorKind, Invalid, Reason, RequestError};
use bessemer_proto::v1::conductor_bmc_service_client::ConductorBmcServiceClient;
use bessemer_proto::v1::conductor_console_service_client::ConductorConsoleServiceClient;
use bessemer_proto::v1::conductor_log_service_client::ConductorLogServiceClient;
use bessemer_proto::v1::python_agent_relay_service_client::PythonAgentRelayServiceClient;
use bessemer_proto::v1::{
    CallVendorMethodRequest, ConsoleRequest, ConsoleResponse, DescribeVifRequest,
    DescribeVifResponse, GetNodeHealthRequest, IdentifyRequest, NodeHealth, NodeProbe,
    ProbeBmcRequest, ProbeBmcResponse, ProbeObservedNodesRequest, ReadLogsRequest,
    ReadLogsResponse, RefreshFirmwareRequest, RefreshFirmwareResponse, RelayHeartbeatRequest,
    RelayInventoryRequest,
};
use bessemer_runtime::tls::Transport;
use bessemer_runtime::{chain, deadline};
use bessemer_wire::from_status;
use futures::{Stream, StreamExt, TryStreamExt};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tonic_types::StatusExt;

use super::{Relayed, within};

/// Clients try another member after five seconds.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A conductor waits up to 20 s for an inventory to be recorded, and the agent gives up after 30 s.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(25);

/// A request may ask twice, within the five seconds of [`TIMEOUT`].
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// An operation can have several plans, and a log for each.
const LOG_BYTES_MAX: usize = 32 << 20;

/// A vendor method takes several requests to a BMC.
const VENDOR_TIMEOUT: Duration = Duration::from_secs(60);

/// Less than a client waits for a slow RPC.
const PROBE_TIMEOUT: Duration = Duration::from_secs(120);

async fn call<T, F>(
    transport: &Transport,
    address: &str,
    limit: Duration,
    request: impl FnOnce(Channel) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let call = async {
        let channel = bessemer_session::connect(transport, address).await;
        request(channel.map_err(|error| Status::unavailable(chain(&error)))?).await
    };
    Ok(within(limit, call).await?.into_inner())
}

/// The error of the BMC if the conductor reports one, and otherwise that of the connection.
fn unreachable(status: &Status, address: &str) -> RequestError {
    if status.get_details_error_info().is_some_and(|it| it.reason == Reason::Hardware.as_str()) {
        return from_status(status.clone());
    }
    let reason =
        if status.message().is_empty() { status.code().description() } else { status.message() };
    ErrorKind::ConductorUnreachable { address: address.to_owned(), reason: reason.to_owned() }
        .into()
}

pub(crate) async fn open_console(
    transport: &Transport,
    address: String,
    requests: impl Stream<Item = ConsoleRequest> + Send + 'static,
) -> Result<Relayed<ConsoleResponse>, RequestError> {
    let open = |channel| async move {
        ConductorConsoleServiceClient::new(channel).open_console(requests).await
    };
    let opened = call(transport, &address, TIMEOUT, open).await;
    // A conductor's own errors have a reason; the others come from the connection.
    let explain = move |status: Status| match status.get_details_error_info() {
        Some(_) => from_status(status),
        None => unreachable(&status, &address),
    };
    Ok(opened.map_err(&explain)?.map_err(explain).boxed())
}

pub(crate) async fn relay_heartbeat(
    transport: &Transport,
    address: &str,
    heartbeat: RelayHeartbeatRequest,
) -> Result<(), RequestError> {
    let relay = |channel| async move {
        PythonAgentRelayServiceClient::new(channel).relay_heartbeat(heartbeat).await
    };
    call(transport, address, TIMEOUT, relay).await.map(drop).map_err(|status| {
        if status.code() == Code::InvalidArgument {
            Invalid::new("heartbeat", "…", format!("is refused: {}", status.message())).into()
        } else {
            unreachable(&status, address)
        }
    })
}

pub(crate) async fn relay_inventory(
    transport: &Transport,
    address: &str,
    inventory: RelayInventoryRequest,
) -> Result<(), RequestError> {
    let relay = |channel| async move {
        PythonAgentRelayServiceClient::new(channel).relay_inventory(inventory).await
    };
    call(transport, address, INVENTORY_TIMEOUT, relay)
        .await
        .map(drop)
        .map_err(|status| unreachable(&status, address))
}

pub(crate) async fn health(
    transport: &Transport,
    address: &str,
    request: GetNodeHealthRequest,
) -> Result<NodeHealth, RequestError> {
    let relay =
        |channel| async move { ConductorBmcServiceClient::new(channel).get_health(request).await };
    call(transport, address, TIMEOUT, relay).await.map_err(|status| unreachable(&status, address))
}

pub(crate) async fn read_firmware(
    transport: &Transport,
    address: &str,
    node: &Node,
) -> Result<RefreshFirmwareResponse, RequestError> {
    let mut request = RefreshFirmwareRequest::default();
    request.node = node.id.to_string();
    let relay = |channel| async move {
        ConductorBmcServiceClient::new(channel)
            .read_firmware(deadline::request(request, PROBE_TIMEOUT))
            .await
    };
    call(transport, address, PROBE_TIMEOUT, relay).await.map_err(|status| {
        if status.code() != Code::FailedPrecondition {
            return unreachable(&status, address);
        }
        let reason = format!("cannot be read: {}", status.message());
        RequestError::from(Invalid::new("node", &node.label(), reason)).because(Reason::Hardware)
    })
}

pub(crate) async fn probe_observed_nodes(
    transport: &Transport,
    address: &str,
) -> Result<Vec<NodeProbe>, Status> {
    let request = |channel| async move {
        ConductorBmcServiceClient::new(channel)
            .max_decoding_message_size(LOG_BYTES_MAX)
            .probe_observed_nodes(ProbeObservedNodesRequest::default())
            .await
    };
    Ok(call(transport, address, TIMEOUT, request).await?.nodes)
}

pub(crate) async fn read_logs(
    transport: &Transport,
    address: &str,
    request: ReadLogsRequest,
) -> Result<ReadLogsResponse, RequestError> {
    let relay = |channel| async move {
        let client = ConductorLogServiceClient::new(channel);
        client.max_decoding_message_size(LOG_BYTES_MAX).read_logs(request).await
    };
    call(transport, address, LOG_TIMEOUT, relay)
        .await
        .map_err(|status| unreachable(&status, address))
}

/// Returns the result as JSON.
pub(crate) async fn call_vendor_method(
    transport: &Transport,
    address: &str,
    request: CallVendorMethodRequest,
) -> Result<String, RequestError> {
    let method = request.method.clone();
    let relay = |channel| async move {
        ConductorBmcServiceClient::new(channel)
            .call_vendor_method(deadline::request(request, VENDOR_TIMEOUT))
            .await
    };
    match call(transport, address, VENDOR_TIMEOUT, relay).await {
        Ok(response) => Ok(response.result),
        Err(status) if status.code() == Code::InvalidArgument => {
            Err(Invalid::new("method", &method, format!("failed: {}", status.message())).into())
        }
        Err(status) => Err(unreachable(&status, address)),
    }
}

pub(crate) async fn probe(
    transport: &Transport,
    address: &str,
    request: ProbeBmcRequest,
) -> Result<ProbeBmcResponse, RequestError> {
    let relay =
        |channel| async move { ConductorBmcServiceClient::new(channel).probe(request).await };
    call(transport, address, PROBE_TIMEOUT, relay).await.or_else(|status| match status.code() {
        Code::InvalidArgument => {
            Err(Invalid::new("driver_info", "", format!("is invalid: {}", status.message())).into())
        }

        Code::DeadlineExceeded => {
            let mut response = ProbeBmcResponse::default();
            response.error = format!("the BMC was not read in time: {}", status.message());
            Ok(response)
        }
        _ => Err(unreachable(&status, address)),
    })
}

/// The identity that the node's BMC reports now.
pub(crate) async fn identify(
    transport: &Transport,
    address: &str,
    node: &Node,
) -> Result<SystemIdentity, RequestError> {
    let mut request = IdentifyRequest::default();
    request.node_id = node.id.to_string();
    let relay = |channel| async move {
        ConductorBmcServiceClient::new(channel)
            .identify(deadline::request(request, VENDOR_TIMEOUT))
            .await
    };
    match call(transport, address, VENDOR_TIMEOUT, relay).await {
        Ok(found) => Ok(SystemIdentity::new(&found.system_uuid, &found.serial_numbers)),
        Err(status) if status.code() == Code::InvalidArgument => {
            let reason = format!("cannot be identified: {}", status.message());
            Err(RequestError::from(Invalid::new("node", &node.label(), reason))
                .because(Reason::Hardware))
        }
        Err(status) => Err(unreachable(&status, address)),
    }
}

/// The physical networks of a Neutron port, if it may be attached.
pub(crate) async fn describe_vif(
    transport: &Transport,
    address: &str,
    request: DescribeVifRequest,
) -> Result<DescribeVifResponse, RequestError> {
    let vif = request.vif.clone();
    let relay = |channel| async move {
        ConductorBmcServiceClient::new(channel)
            .describe_vif(deadline::request(request, VENDOR_TIMEOUT))
            .await
    };
    match call(transport, address, VENDOR_TIMEOUT, relay).await {
        Ok(found) => Ok(found),
        Err(status) if status.code() == Code::InvalidArgument => {
            Err(Invalid::new("vif", &vif, format!("is refused: {}", status.message())).into())
        }
        Err(status) if status.code() == Code::FailedPrecondition => {
            let reason = format!("cannot be checked: {}", status.message());
            Err(RequestError::from(Invalid::new("vif", &vif, reason))
                .because(Reason::NetworkFailed))
        }
        Err(status) => Err(unreachable(&status, address)),
    }
}
