//! Calls to other members that are silent, refusing or slow.

use std::net::SocketAddr;
use std::time::Duration;

use bessemer_runtime::deadline;
use bessemer_runtime::tls::Transport;
use tokio::net::TcpListener;

use super::members;

pub(crate) const BEHAVIOURS: [&str; 3] = ["silent", "refusing", "slow"];

/// Starts a peer. A slow one speaks HTTP, and never finishes a request.
pub(crate) async fn peer(behaviour: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        match behaviour {
            "silent" => std::future::pending().await,
            "refusing" => while listener.accept().await.is_ok() {},
            _ => axum::serve(listener, axum::Router::new().fallback(std::future::pending::<()>))
                .await
                .unwrap(),
        }
    });
    address
}

#[tokio::test]
async fn call_to_a_member_ends_at_the_deadline() {
    for behaviour in BEHAVIOURS {
        let address = peer(behaviour).await.to_string();
        let transport = Transport::plain();
        let status = deadline::scope(Duration::ZERO, members::status(&transport, &address));
        let error = status.await.unwrap_err();
        let has_timed_out = error.to_string() == "no response within 200.0ms";
        assert!(behaviour == "refusing" || has_timed_out, "{behaviour}: {error}");
    }
}
