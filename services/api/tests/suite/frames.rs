//! Protocol violations: oversized, truncated and malformed input.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::Request;
use bessemer_proto::v1::{GetStatusRequest, ListNodesRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tower::ServiceExt;

use crate::member::Running;

/// The client preface and an empty SETTINGS frame (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Frame types (RFC 9113, 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const GOAWAY: u8 = 7;

#[tokio::test]
async fn malformed_frames_close_only_their_connection() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    let frame = |length: usize, kind: u8, stream: u32, payload: &[u8]| {
        let length = u32::try_from(length).unwrap().to_be_bytes();
        [&length[1..], &[kind, 0x4], &stream.to_be_bytes(), payload].concat()
    };
    for (what, sent) in [
        ("a frame of 16 MiB", frame((1 << 24) - 1, DATA, 1, &[0; 4096])),
        ("data of no stream", frame(0, DATA, 0, &[])),
        ("headers that cannot be unpacked", frame(4, HEADERS, 1, &[0xff; 4])),
    ] {
        let answer = said(&running.address, &[PREFACE, &sent].concat()).await;
        assert!(reason(&answer).is_some_and(|error| error > 0), "{what}: {answer:?}");
    }
    // No preface, on every listener.
    for face in [&running.address, &running.rest, &running.dashboard, &running.metrics] {
        for sent in
            [&[0xff; 64][..], b"\x16\x03\x01\x02\0\x01\0\x01\xfc", b"GET / HTTP/9.9\r\n\r\n"]
        {
            said(face, sent).await;
        }
    }
    // Unterminated headers.
    let endless =
        [b"GET / HTTP/1.1\r\nHost: localhost\r\nX: ".as_slice(), &[b'a'; 1 << 20]].concat();
    for face in [&running.rest, &running.dashboard, &running.metrics] {
        let answer = said(face, &endless).await;
        let status = answer.get(..12).map(String::from_utf8_lossy);
        assert!(
            status.is_none_or(|it| it == "HTTP/1.1 431" || it == "HTTP/1.1 400"),
            "{face}: {answer:?}"
        );
    }
    running.client.get_status(GetStatusRequest {}).await.unwrap();
    running.stop().await;
}

#[tokio::test]
async fn rejects_malformed_messages() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path()).await;
    let message = |compressed: u8, length: u32, payload: &[u8]| {
        Bytes::from([&[compressed], &length.to_be_bytes()[..], payload].concat())
    };
    for (what, body, expected) in [
        ("4 GiB announced", message(0, u32::MAX, b""), Code::OutOfRange),
        ("no protobuf", message(0, 4, &[0xff; 4]), Code::Internal),
        ("a field longer than the message", message(0, 3, &[0x0a, 0x7f, b'n']), Code::Internal),
        ("compressed by nothing that was agreed", message(1, 1, b"x"), Code::Internal),
        ("broken off", message(0, 100, b"x"), Code::Internal),
        ("nothing", Bytes::new(), Code::Internal),
    ] {
        let request = Request::post("/bessemer.v1.NodeService/CreateNode")
            .header("content-type", "application/grpc")
            .body(tonic::body::Body::new(Body::from(body)))
            .unwrap();
        let answer = running.channel().oneshot(request).await.unwrap();
        let status = tonic::Status::from_header_map(answer.headers()).expect("a refusal at once");
        assert_eq!(status.code(), expected, "{what}: {status}");
    }
    let stored = running.client.list_nodes(ListNodesRequest::default()).await.unwrap();
    assert_eq!(stored.nodes, Vec::new());
    running.stop().await;
}

/// Returns a listener's response, and checks that it closes the connection.
async fn said(face: &str, sent: &[u8]) -> Vec<u8> {
    let mut connection = TcpStream::connect(face.trim_start_matches("http://")).await.unwrap();
    // It may close before all is written.
    let _ = connection.write_all(sent).await;
    let _ = connection.shutdown().await;
    let mut answer = Vec::new();
    let read = connection.read_to_end(&mut answer);
    // A connection that is reset is closed too.
    let _ = timeout(Duration::from_secs(30), read).await.expect("the connection is closed");
    answer
}

/// The error code of the GOAWAY frame.
fn reason(mut frames: &[u8]) -> Option<u32> {
    while let [a, b, c, kind, rest @ ..] = frames {
        let length = usize::try_from(u32::from_be_bytes([0, *a, *b, *c])).ok()?;
        let payload = rest.get(5..5 + length)?;
        if *kind == GOAWAY {
            return Some(u32::from_be_bytes(payload.get(4..8)?.try_into().ok()?));
        }
        frames = &rest[5 + length..];
    }
    None
}
