//! Rate limits.

use std::num::NonZeroU32;

use bessemer_access::RateLimit;
use bessemer_proto::v1::node_service_client::NodeServiceClient;
use bessemer_proto::v1::{GetStatusRequest, ListNodesRequest};
use tonic::Code;

use crate::member::Running;

const LIMIT: &str = "rate_limits.people allows 2 requests a second and 3 at once";

#[tokio::test]
async fn rate_limit_returns_retry_delay() {
    bessemer_runtime::install_tls_provider();
    let dir = tempfile::tempdir().unwrap();
    let number = |number| NonZeroU32::new(number).unwrap();
    let limit = RateLimit { requests_per_second: number(2), burst: number(3) };
    let running =
        Running::start_by(dir.path(), |config| config.rate_limits.people = Some(limit)).await;

    for url in [format!("{}/v1/nodes", running.rest), format!("{}/cluster", running.dashboard)] {
        let mut answers = Vec::new();
        for _ in 0..20 {
            answers.push(reqwest::get(&url).await.unwrap());
        }
        let refused = answers.into_iter().find(|answer| answer.status() == 429);
        let refused = refused.unwrap_or_else(|| panic!("20 requests came through to {url}"));
        assert_eq!(refused.headers()["retry-after"], "1");
        let text = refused.text().await.unwrap();
        assert!(text.contains(LIMIT), "{text}");
    }
    let mut nodes = NodeServiceClient::new(running.channel());
    let mut last = None;
    for _ in 0..20 {
        last = nodes.list_nodes(ListNodesRequest::default()).await.err().or(last);
    }
    let status = last.expect("20 requests are too many");
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().contains(LIMIT), "{status}");

    // Our client honours the retry delay, and conductors are not throttled.
    for _ in 0..3 {
        running.client.get_status(GetStatusRequest {}).await.unwrap();
    }
    for _ in 0..20 {
        running.heartbeat(Vec::new()).await;
    }
    let metrics = reqwest::get(format!("{}/metrics", running.metrics)).await.unwrap();
    let metrics = metrics.text().await.unwrap();
    let counted = "access_refused_total{call=\"GET /v1/nodes\",reason=\"rate_limited\"}";
    assert!(metrics.contains(counted), "{metrics}");
    running.stop().await;
}
