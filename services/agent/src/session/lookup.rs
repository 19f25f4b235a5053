//! Looks up this machine's node and its conductor.

use std::time::Duration;

use bessemer_proto::v1::agent_lookup_service_client::AgentLookupServiceClient;
use bessemer_proto::v1::{LookupRequest, LookupResponse};
use bessemer_runtime::tls::{InvalidUrl, Transport};
use bessemer_runtime::{Backoff, chain};
use bessemer_wire::invalid_field;

use super::links::Links;

/// The timeout for connecting to an API member, and for its response.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The initial backoff after all members have failed. A leader election takes about a second.
const PAUSE_FIRST: Duration = Duration::from_millis(100);

/// The maximum backoff. After a takeover, a conductor waits 15 s for the agent before it reboots
/// the machine.
const PAUSE_LONGEST: Duration = Duration::from_secs(2);

/// Asks the members in turn until one answers. Returns `None` if this agent was given up.
/// The request is built for each attempt, because a network interface may appear meanwhile.
pub(super) async fn lookup(
    api_urls: &[String],
    transport: &Transport,
    links: &mut Links,
    request: impl Fn() -> LookupRequest,
) -> Option<LookupResponse> {
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_LONGEST);
    // Lookups may fail for days, so do not log the same error repeatedly.
    let mut logged = vec![String::new(); api_urls.len()];
    loop {
        for (url, logged) in api_urls.iter().zip(&mut logged) {
            let answer = ask(transport, url, request()).await;
            if matches!(answer, Ok(_) | Err(LookupError::Refused(_))) {
                links.keep().await;
            }
            match answer {
                Ok(found) => return Some(found),
                // The cluster has revoked the token.
                Err(LookupError::Refused(status))
                    if invalid_field(&status).as_deref() == Some("token") =>
                {
                    return None;
                }
                Err(error) => {
                    let error = chain(&error);
                    if *logged != error {
                        tracing::info!(api.url = url, error, "lookup not answered");
                        *logged = error;
                    }
                }
            }
        }
        links.try_next().await;
        backoff.wait().await;
    }
}

#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(transparent)]
    Url(#[from] InvalidUrl),
    #[error("cannot connect")]
    Connect(#[from] tonic::transport::Error),
    #[error("refused")]
    Refused(#[from] tonic::Status),
}

async fn ask(
    transport: &Transport,
    url: &str,
    request: LookupRequest,
) -> Result<LookupResponse, LookupError> {
    let endpoint = transport
        .endpoint(url)?
        .connect_timeout(ANSWER_LIMIT)
        .timeout(ANSWER_LIMIT)
        .tcp_nodelay(true);
    let mut client = AgentLookupServiceClient::new(transport.connect(&endpoint).await?);
    Ok(client.lookup(request).await?.into_inner())
}
