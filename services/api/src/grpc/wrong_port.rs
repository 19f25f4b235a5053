//! Tells REST clients where their API is. Ironic has it on the port that gRPC has here.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Response, StatusCode};
use futures::future::{Either, ready};
use serde_json::json;
use tonic::body::Body;
use tower::{Service, ServiceExt, service_fn};

/// An error in the form that Ironic's clients print.
pub(crate) fn notice(rest: Option<SocketAddr>, scheme: &str) -> String {
    let place = match rest {
        Some(rest) if rest.ip().is_unspecified() => format!("is on port {}", rest.port()),
        Some(rest) => format!("is at {scheme}://{rest}"),
        None => "is off; set rest_listen in the API service's configuration".to_owned(),
    };
    let text = format!("this port serves gRPC; the Ironic REST API {place}");
    let fault = json!({"faultcode": "Client", "faultstring": text, "debuginfo": null});
    json!({"error_message": fault.to_string()}).to_string()
}

/// Responds with `notice` to the HTTP/2 requests that are no gRPC calls.
pub(crate) fn around<S>(
    grpc: S,
    notice: &str,
) -> impl Service<Request, Response = Response<Body>, Error = Infallible, Future: Send>
+ Clone
+ Send
+ Sync
+ use<S>
where
    S: Service<Request, Response = Response<Body>, Error = Infallible> + Clone + Send + Sync,
    S::Future: Send,
{
    let notice: Arc<str> = notice.into();
    service_fn(move |request: Request| {
        let kind = request.headers().get(CONTENT_TYPE);
        if kind.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc")) {
            return Either::Left(grpc.clone().oneshot(request));
        }
        let mut response = Response::new(Body::new(notice.to_string()));
        *response.status_mut() = StatusCode::BAD_REQUEST;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Either::Right(ready(Ok(response)))
    })
}
