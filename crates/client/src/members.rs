//! Requests that are broadcast to all members.

use std::time::Duration;

use bessemer_proto::v1;
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use futures::future::join_all;
use tokio::time::timeout;

use crate::rpc::service;
use crate::{Client, Error};

/// A slower heartbeat would be too late to renew its lease.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// Sends a heartbeat to all members concurrently, because each tracks leases and may become
    /// leader. It is not retried, since the next follows soon. Returns one result for each
    /// endpoint, in order.
    pub async fn heartbeat(
        &self,
        request: v1::HeartbeatRequest,
    ) -> Vec<Result<v1::HeartbeatResponse, Error>> {
        join_all(self.endpoints.all().iter().map(|member| {
            let request = self.request(request.clone());
            async move {
                let mut service = service!(ConductorServiceClient on member.channel.clone());
                match timeout(HEARTBEAT_TIMEOUT, service.heartbeat(request)).await {
                    Ok(answer) => Ok(answer?.into_inner()),
                    Err(_elapsed) => Err(Error::Unreachable {
                        operation: "heartbeat",
                        endpoints: vec![member.address.clone()],
                        waited: HEARTBEAT_TIMEOUT,
                        last: "nothing".to_owned(),
                    }),
                }
            }
        }))
        .await
    }
}
