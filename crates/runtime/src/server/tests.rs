//! The server's limits, over in-memory connections and in virtual time.

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{Instant, sleep};

use super::*;

fn server(protocol: Protocol) -> Arc<Server> {
    let router = Router::new()
        .route("/", post(async |body: Bytes| body.len().to_string()))
        .route("/slow", get(async || sleep(10 * HTTP_IDLE_TIMEOUT).await))
        .layer(DefaultBodyLimit::disable());
    let service = BoxCloneSyncService::new(router);
    Arc::new(Server {
        protocol,
        service,
        budget: Budget::default(),
        stop: CancellationToken::new(),
    })
}

async fn send(server: &Arc<Server>, bytes: &[u8]) -> DuplexStream {
    let (mut client, stream) = duplex(1 << 20);
    let peer = Peer { address: ([127, 0, 0, 1], 1).into(), uris: Arc::default() };
    tokio::spawn(Arc::clone(server).connection(stream, peer));
    // The server may close the connection before it has read all.
    client.write_all(bytes).await.ok();
    client
}

/// The server's output until it closes the connection, and the seconds that this takes.
async fn rest(mut client: DuplexStream) -> (String, u64) {
    let (began, mut bytes) = (Instant::now(), Vec::new());
    client.read_to_end(&mut bytes).await.unwrap();
    (String::from_utf8_lossy(&bytes).into_owned(), began.elapsed().as_secs())
}

fn upload(announced_bytes: usize, sent_bytes: usize) -> Vec<u8> {
    let head = format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {announced_bytes}\r\n\r\n");
    [head.into_bytes(), vec![b'x'; sent_bytes]].concat()
}

#[tokio::test(start_paused = true)]
async fn unfinished_headers_time_out() {
    for (protocol, timeout) in [(Protocol::HTTP, 10), (Protocol::GRPC, 30)] {
        let (_, seconds) = rest(send(&server(protocol), b"PRI").await).await;
        assert!((timeout..=timeout + 1).contains(&seconds), "{protocol:?}: {seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_time_counts_from_the_last_response() {
    let request = b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n";
    let (response, seconds) = rest(send(&server(Protocol::HTTP), request).await).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert_eq!(seconds, 11 * HTTP_IDLE_TIMEOUT.as_secs());
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_body_times_out() {
    let (response, seconds) = rest(send(&server(Protocol::HTTP), &upload(100, 10)).await).await;
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    assert_eq!(seconds, 30);
}

#[tokio::test(start_paused = true)]
async fn unfinished_bodies_share_a_budget_that_leaves_room_for_small_requests() {
    let (server, large) = (server(Protocol::HTTP), upload(64 << 20, 60 << 20));
    let held = [send(&server, &large).await, send(&server, &large).await];
    let (refused, _) = rest(send(&server, &large).await).await;
    assert!(refused.starts_with("HTTP/1.1 503"), "{refused}");

    let mut small = send(&server, &upload(20, 10)).await;
    sleep(Duration::from_secs(1)).await;
    small.write_all(&[b'x'; 10]).await.unwrap();
    assert!(rest(small).await.0.starts_with("HTTP/1.1 200"));

    drop(held);
    let (accepted, _) = rest(send(&server, &upload(60 << 20, 60 << 20)).await).await;
    assert!(accepted.starts_with("HTTP/1.1 200"), "{accepted}");
}
