//! The first message of a console stream.

use bessemer_domain::Invalid;
use bessemer_proto::v1::console_request::Request;
use bessemer_proto::v1::{ConsoleRequest, OpenConsole};

/// Extracts the `open` request.
///
/// # Errors
/// If the first message is missing, or is not `open`.
pub fn opening(first: Option<ConsoleRequest>) -> Result<OpenConsole, Invalid> {
    match first.and_then(|first| first.request) {
        Some(Request::Open(open)) => Ok(open),
        Some(Request::Typed(_)) | None => Err(Invalid::new("request.open", "", "must come first")),
    }
}
