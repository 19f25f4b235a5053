//! The member's client of the other members.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bessemer_domain::RequestError;
use bessemer_proto::v1::cluster_service_client::ClusterServiceClient;
use bessemer_proto::v1::{ClusterStatus, GetClockRequest, GetStatusRequest};
use bessemer_runtime::clock::Reading;
use bessemer_runtime::tls::Transport;
use bessemer_wire::from_status;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tonic::Status;
use tonic::transport::Channel;

use super::within;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The status of the member at `host:port`.
pub(crate) async fn status(
    transport: &Transport,
    address: &str,
) -> Result<ClusterStatus, RequestError> {
    let mut client = client(transport, address).map_err(from_status)?;
    Ok(within(TIMEOUT, client.get_peer_status(GetStatusRequest {}))
        .await
        .map_err(from_status)?
        .into_inner())
}

fn client(transport: &Transport, address: &str) -> Result<ClusterServiceClient<Channel>, Status> {
    let url = format!("{}://{address}", transport.scheme());
    let endpoint = transport.endpoint(&url).map_err(|it| Status::unavailable(it.to_string()))?;
    Ok(ClusterServiceClient::new(transport.channel(&endpoint.connect_timeout(TIMEOUT))))
}

/// Reads the clocks of other members, and keeps the connections that work.
#[derive(Default)]
pub(crate) struct ClockReader(BTreeMap<String, ClusterServiceClient<Channel>>);

impl ClockReader {
    /// Returns one entry for each member that responds; `None` if it is too slow. Waits
    /// for no more than `enough` of them.
    pub(crate) async fn read(
        &mut self,
        transport: &Transport,
        addresses: Vec<String>,
        enough: usize,
    ) -> Vec<Option<Reading>> {
        let mut known = std::mem::take(&mut self.0);
        let mut requests = FuturesUnordered::new();
        for address in addresses {
            let client = known.remove(&address).or_else(|| client(transport, &address).ok());
            requests.extend(client.map(|mut client| async move {
                let sent = Instant::now();
                let response = within(TIMEOUT, client.get_clock(GetClockRequest::default())).await;
                let time = response.ok()?.into_inner().time;
                Some((address, client, time.and_then(|time| Reading::of_response(time, sent))))
            }));
        }
        let mut readings = Vec::new();
        while readings.len() < enough
            && let Some(response) = requests.next().await
        {
            if let Some((address, client, reading)) = response {
                self.0.insert(address, client);
                readings.push(reading);
            }
        }
        readings
    }
}
