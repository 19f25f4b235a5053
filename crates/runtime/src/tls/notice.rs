//! A fixed response for HTTP/1 clients that have reached a gRPC port.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// The time that such a client gets to read the response and to close.
const LINGER: Duration = Duration::from_secs(2);

/// The first two bytes of the methods of HTTP/1. Neither TLS nor HTTP/2 begins with one.
const METHODS: [&[u8]; 7] = [b"GE", b"PO", b"PU", b"PA", b"DE", b"HE", b"OP"];

#[derive(Clone)]
pub(super) struct Notice(Arc<str>);

impl Notice {
    pub(super) fn new(json: &str) -> Self {
        let head =
            "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close";
        Self(format!("{head}\r\nContent-Length: {}\r\n\r\n{json}", json.len()).into())
    }

    /// Reads the request too: closing with unread data would reset the connection.
    pub(super) async fn send(&self, mut connection: impl AsyncRead + AsyncWrite + Unpin) {
        let respond = async {
            // A client discards a response that arrives before its request has left.
            connection.read_u8().await?;
            connection.write_all(self.0.as_bytes()).await?;
            connection.shutdown().await?;
            tokio::io::copy(&mut connection, &mut tokio::io::sink()).await
        };
        tokio::time::timeout(LINGER, respond).await.ok();
    }
}

/// Waits for the client's first bytes, and leaves them unread.
pub(super) async fn is_plain_http(connection: &TcpStream) -> bool {
    let mut start = [0; 2];
    connection.peek(&mut start).await.is_ok() && METHODS.contains(&&start[..])
}
