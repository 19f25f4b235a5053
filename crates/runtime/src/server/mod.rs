//! The HTTP and gRPC server behind every listener, with its timeouts and its bound on memory.

mod activity;
mod body;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request};
use axum::http::header::{CONNECTION, HeaderValue};
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt};

use self::activity::Activity;
use self::body::{Budget, Limited};
use crate::tls::{Listener, Peer};

/// The timeout for the first headers of a new HTTP connection.
const HTTP_HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The idle timeout of an HTTP connection: longer than the minute after which most clients and proxies close it.
const HTTP_IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// The header and idle timeouts for gRPC, whose clients connect ahead of their first call.
const GRPC_HEADER_TIMEOUT: Duration = Duration::from_secs(30);
const GRPC_IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The interval and the timeout of pings to a gRPC client.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// The timeout for an HTTP client that does not read its response.
const SEND_TIMEOUT: Duration = Duration::from_secs(600);

/// The grace period for closing an idle connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Most bytes of a call's metadata.
const HEADER_BYTES_MAX: u32 = 64 << 10;

/// RPCs whose request is a stream that lasts as long as the call. They have their own timeouts.
const STREAMING_METHODS: [&str; 4] =
    ["/OpenConsole", "/Session", "/StreamAppend", "/InstallSnapshot"];

/// The protocol of a listener.
#[derive(Debug, Clone, Copy)]
pub enum Protocol {
    /// HTTP/1.1.
    Http {
        /// Most bytes that wait in the kernel to be sent on one connection, if they are limited.
        unsent_bytes: Option<u32>,
    },
    /// gRPC over HTTP/2.
    Grpc {
        /// Most concurrent calls on one connection, if they are limited.
        streams: Option<u32>,
        /// Largest frame, if it is not the protocol's default.
        frame_bytes: Option<u32>,
    },
}

impl Protocol {
    /// HTTP with the defaults.
    pub const HTTP: Self = Self::Http { unsent_bytes: None };
    /// gRPC with the defaults.
    pub const GRPC: Self = Self::Grpc { streams: None, frame_bytes: None };
}

/// Closes the connection of a gRPC call, with its other calls. Nothing else frees a response that
/// the client does not read.
#[derive(Debug, Clone, Default)]
pub struct Disconnect(Arc<Notify>);

impl Disconnect {
    /// Closes the connection at once.
    pub fn now(&self) {
        self.0.notify_one();
    }
}

/// Serves connections until `stop` is cancelled and the requests in progress have ended. Dropping the future closes all
/// connections. Every request has the extensions [`Peer`] and, by HTTP,
/// [`ConnectInfo<Peer>`] or, by gRPC, [`Disconnect`].
pub fn serve<S, B>(
    listener: Listener,
    protocol: Protocol,
    service: S,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send + 'static
where
    S: Service<Request, Response = Response<B>, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    // Boxed, so that the connection code is compiled once.
    let service = BoxCloneSyncService::new(
        service.map_response(|response: Response<B>| response.map(Body::new)),
    );
    Box::pin(accept(listener, Server { protocol, service, budget: Budget::default(), stop }))
}

struct Server {
    protocol: Protocol,
    service: BoxCloneSyncService<Request, Response, Infallible>,
    budget: Budget,
    stop: CancellationToken,
}

async fn accept(mut listener: Listener, server: Server) {
    let (server, mut connections) = (Arc::new(server), JoinSet::new());
    while let Some(stream) = server.stop.run_until_cancelled(listener.next()).await {
        while connections.try_join_next().is_some() {}
        if let Protocol::Http { unsent_bytes } = server.protocol {
            let socket = SockRef::from(stream.tcp());
            // Both socket options are best effort.
            socket.set_tcp_user_timeout(Some(SEND_TIMEOUT)).ok();
            unsent_bytes.and_then(|bytes| socket.set_tcp_notsent_lowat(bytes).ok());
        }
        let peer = stream.peer().clone();
        connections.spawn(Arc::clone(&server).connection(stream, peer));
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

impl Server {
    async fn connection(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: Peer,
    ) {
        let activity = Activity::default();
        let disconnect = Disconnect::default();
        let service = {
            let (server, activity) = (Arc::clone(&self), activity.clone());
            let disconnect = disconnect.clone();
            hyper::service::service_fn(move |request| {
                server.respond(request, &peer, &activity, &disconnect)
            })
        };
        let stream = TokioIo::new(stream);
        match self.protocol {
            Protocol::Http { .. } => {
                let mut builder = http1::Builder::new();
                builder.header_read_timeout(None);
                let connection = pin!(builder.serve_connection(stream, service));
                let idle = activity.idle(HTTP_HEADER_TIMEOUT, HTTP_IDLE_TIMEOUT);
                self.drive(connection, http1::Connection::graceful_shutdown, idle, &activity).await;
            }
            Protocol::Grpc { streams, frame_bytes } => {
                let mut builder = http2::Builder::new(TokioExecutor::new());
                builder
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_INTERVAL)
                    .keep_alive_timeout(PING_INTERVAL);
                builder
                    .max_concurrent_streams(streams)
                    .max_frame_size(frame_bytes)
                    .max_header_list_size(HEADER_BYTES_MAX);
                let connection = pin!(builder.serve_connection(stream, service));
                let idle = activity.idle(GRPC_HEADER_TIMEOUT, GRPC_IDLE_TIMEOUT);
                let shut_down = http2::Connection::graceful_shutdown;
                tokio::select! {
                    biased;
                    () = self.drive(connection, shut_down, idle, &activity) => {}
                    () = disconnect.0.notified() => {}
                }
            }
        }
    }

    /// Runs a connection until it ends, is idle or the server stops. Requests in progress are completed.
    async fn drive<C: Future>(
        &self,
        mut connection: Pin<&mut C>,
        shut_down: fn(Pin<&mut C>),
        idle: impl Future<Output = ()>,
        activity: &Activity,
    ) {
        // A token of its own: polling a shared one would take a lock that all connections share.
        let closing = self.stop.child_token();
        tokio::select! {
            biased;
            _ = &mut connection => return,
            () = closing.cancelled() => {}
            () = idle => {}
        }
        shut_down(connection.as_mut());
        tokio::select! {
            _ = connection => {}
            () = activity.idle(CLOSE_TIMEOUT, CLOSE_TIMEOUT) => {}
        }
    }

    fn respond(
        &self,
        request: Request<Incoming>,
        peer: &Peer,
        activity: &Activity,
        disconnect: &Disconnect,
    ) -> impl Future<Output = Result<Response, Infallible>> + Send + use<> {
        let is_grpc = matches!(self.protocol, Protocol::Grpc { .. });
        let is_stream = is_grpc
            && STREAMING_METHODS.iter().any(|method| request.uri().path().ends_with(method));
        let (mut request, refusal) = if is_stream || request.body().is_end_stream() {
            (request.map(Body::new), None)
        } else {
            let refusal = Arc::default();
            (
                request.map(|body| {
                    Body::new(Limited::new(body, self.budget.clone(), Arc::clone(&refusal)))
                }),
                Some(refusal),
            )
        };
        request.extensions_mut().insert(peer.clone());
        if is_grpc {
            request.extensions_mut().insert(disconnect.clone());
        } else {
            request.extensions_mut().insert(ConnectInfo(peer.clone()));
        }
        let (in_progress, response) = (activity.begin(), self.service.clone().oneshot(request));
        async move {
            let mut response = response.await?;
            // Handlers report any body error as a bad request, which clients would not retry.
            if let Some(status) =
                refusal.filter(|_| !is_grpc).and_then(|refusal| refusal.get().copied())
            {
                *response.status_mut() = status;
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(response.map(|body| Body::new(in_progress.until_sent(body))))
        }
    }
}
