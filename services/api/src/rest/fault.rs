//! Error responses, in the two formats that Ironic's clients parse.
//!
//! Both are double-encoded: `error_message` is a string that holds JSON. As an extension, `reason`
//! and `cause` are those of the gRPC API.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bessemer_domain::{Cause, ErrorCode, Invalid, Remedy, RequestError, tenant};
use bessemer_runtime::text::mark_empty;
use serde_json::json;

use super::remedies::as_request;
use crate::handlers::instance_info::Malformed;

/// Why a request was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    status: StatusCode,
    reason: String,
    message: String,
    cause: Option<Cause>,
    remedy: Option<Remedy>,
    /// Rejected before reaching a resource, for which Ironic uses another format.
    before_resource: bool,
    retry_after_seconds: Option<u64>,
}

impl Fault {
    pub(super) fn new(status: StatusCode, reason: &str, message: impl Into<String>) -> Self {
        let message = message.into();
        let reason = reason.to_owned();
        Self {
            status,
            reason,
            message,
            cause: None,
            remedy: None,
            before_resource: false,
            retry_after_seconds: None,
        }
    }

    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::InvalidField.reason(), message)
    }

    /// 404 for something other than a ledger resource.
    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, ErrorCode::ResourceNotFound.reason(), message)
    }

    /// 406: the microversion does not support the request.
    pub(super) fn not_acceptable(message: impl Into<String>) -> Self {
        let fault = Self::new(StatusCode::NOT_ACCEPTABLE, "VERSION_NOT_ACCEPTABLE", message);
        Self { before_resource: true, ..fault }
    }

    /// 406 for a feature of a later microversion.
    pub(super) fn since(what: &str, version: u16) -> Self {
        Self::not_acceptable(format!("{what} needs version 1.{version} of the API or a later one"))
    }

    /// 404: no such route.
    pub(super) fn no_route(path: &str) -> Self {
        let fault = Self::not_found(format!("nothing is served at {path}"));
        Self { before_resource: true, ..fault }
    }

    pub(super) fn no_method(method: &str, path: &str) -> Self {
        let message = format!("{path} does not take {method}");
        let fault = Self::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", message);
        Self { before_resource: true, ..fault }
    }

    /// 400 for a vendor passthru call.
    pub(super) fn no_vendor() -> Self {
        Self::bad_request("vendor methods are not supported")
    }

    pub(super) fn unauthorized() -> Self {
        let message = "a valid user name and password are required";
        let fault = Self::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message);
        Self { before_resource: true, ..fault }
    }

    /// Uses the format of errors that occur before a resource is reached.
    pub(super) fn before_resource(self) -> Self {
        Self { before_resource: true, ..self }
    }

    pub(super) fn too_large(bytes_max: usize) -> Self {
        let message = format!("the body is larger than {bytes_max} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::InvalidField.reason(), message)
    }

    /// Overrides the status for `reason`, where Ironic uses another one.
    pub(super) fn with_status(self, reason: ErrorCode, status: StatusCode) -> Self {
        if self.reason == reason.reason() { Self { status, ..self } } else { self }
    }

    pub(super) fn because(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    /// Prefixes the message.
    pub(super) fn after(self, introduction: &str) -> Self {
        Self { message: format!("{introduction}: {}", self.message), ..self }
    }

    pub(super) const fn status(&self) -> StatusCode {
        self.status
    }

    #[cfg(test)]
    pub(super) fn message(&self) -> &str {
        &self.message
    }
}

impl From<RequestError> for Fault {
    fn from(error: RequestError) -> Self {
        let message = match error.metadata().get("field").filter(|_| error.code().is_some()) {
            Some(field) => error.to_string().replacen(field, &ironic_field(field), 1),
            None => error.to_string(),
        };
        let status = match error.code() {
            _ if is_conflict(&error) => StatusCode::CONFLICT,
            _ if error.cause() == Some(Cause::OperationExists) => StatusCode::BAD_REQUEST,
            Some(code) => http_status(code),
            None => StatusCode::from_u16(error.http_status()).unwrap_or(StatusCode::BAD_GATEWAY),
        };
        Self {
            cause: error.cause(),
            remedy: error.remedy(),
            retry_after_seconds: error.retry_after_seconds(),
            ..Self::new(status, &error.reason(), message)
        }
    }
}

impl From<Malformed> for Fault {
    fn from(error: Malformed) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<tenant::queries::Refusal> for Fault {
    fn from(refusal: tenant::queries::Refusal) -> Self {
        RequestError::from(refusal).into()
    }
}

impl From<Invalid> for Fault {
    fn from(invalid: Invalid) -> Self {
        RequestError::from(invalid).into()
    }
}

/// Whether Ironic answers 409 to a value that is valid in itself.
fn is_conflict(error: &RequestError) -> bool {
    let Some(invalid) = error.invalid().filter(|_| error.is_due_to_state()) else { return false };
    ["spec.protected", "spec.retired", "spec.physical_network", "spec.disable_power_off"]
        .contains(&invalid.field.as_str())
        || error.cause() == Some(Cause::NodeAllocated)
}

/// Ironic's codes.
const fn http_status(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::InvalidField
        | ErrorCode::NotEnoughNodes
        | ErrorCode::CommandIdReused
        | ErrorCode::IllegalTransition
        | ErrorCode::InMaintenance
        | ErrorCode::NodeRetired
        | ErrorCode::NoConductorForDriver => StatusCode::BAD_REQUEST,
        ErrorCode::NodeNotFound
        | ErrorCode::PortNotFound
        | ErrorCode::ResourceNotFound
        | ErrorCode::MemberNotFound
        | ErrorCode::EventsDropped
        // To an agent, a node that expects no agent does not exist.
        | ErrorCode::AgentNotExpected => StatusCode::NOT_FOUND,
        ErrorCode::AlreadyExists | ErrorCode::NodeBusy => StatusCode::CONFLICT,
        ErrorCode::VersionConflict => StatusCode::PRECONDITION_FAILED,
        ErrorCode::NoLeader
        | ErrorCode::TimedOut
        | ErrorCode::NoConductorOnline
        | ErrorCode::ConductorUnreachable
        | ErrorCode::NoImageCache
        | ErrorCode::Upgrading
        | ErrorCode::Stopping => StatusCode::SERVICE_UNAVAILABLE,
        // Not 503, which Ironic's clients retry.
        ErrorCode::OutcomeForgotten => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::PermissionDenied
        | ErrorCode::NodeProtected
        | ErrorCode::AgentAlreadyBound
        | ErrorCode::SessionNotAdmitted => StatusCode::FORBIDDEN,
        ErrorCode::RateLimited => StatusCode::TOO_MANY_REQUESTS,
        // These are internal errors, or concern conductors, members, rollouts and consoles, which
        // this API does not serve.
        ErrorCode::NoSuccessor
        | ErrorCode::ConsoleInUse
        | ErrorCode::ConsoleClosed
        | ErrorCode::StaleEpoch
        | ErrorCode::NotOwner
        | ErrorCode::StillClaimed
        | ErrorCode::ConductorNotRegistered
        | ErrorCode::StepNotInProgress
        | ErrorCode::RolloutNotRunning
        | ErrorCode::NodeNotChecking
        | ErrorCode::ClusterAlreadyInitialised
        | ErrorCode::MemberTaken
        | ErrorCode::MemberNotReady
        | ErrorCode::QuorumAtRisk
        | ErrorCode::ChangeUnfinished
        | ErrorCode::StorageFailed => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// A field's name in Ironic's API.
fn ironic_field(field: &str) -> String {
    const NAMES: &[(&str, &str)] = &[
        ("deployment.image.image_type", "instance_info/image_type"),
        ("deployment.image.os_hash", "instance_info/image_os_hash"),
        ("deployment.image.", "instance_info/image_"),
        ("deployment.image_download_source", "instance_info/image_download_source"),
        ("deployment.image", "instance_info/image_source"),
        ("deployment.partitions.", "instance_info/"),
        ("deployment.bootc.", "instance_info/bootc_"),
        ("deployment.config_drive", "configdrive"),
        ("deployment.kernel_arguments", "instance_info/ramdisk_kernel_arguments"),
        ("deployment.kernel", "instance_info/kernel"),
        ("deployment.ramdisk", "instance_info/ramdisk"),
        ("deployment.deploy_steps", "deploy_steps"),
        ("deployment.deploy_interface", "deploy_interface"),
        ("deployment.", "instance_info/"),
        ("deployment", "instance_info"),
        ("spec.chassis_id", "chassis_uuid"),
        ("spec.node_id", "node_uuid"),
        ("spec.portgroup_id", "portgroup_uuid"),
        ("spec.", ""),
    ];
    let renamed = NAMES.iter().find_map(|(prefix, to)| Some((field.strip_prefix(prefix)?, to)));
    renamed.map_or_else(|| field.to_owned(), |(rest, to)| format!("{to}{rest}"))
}

impl IntoResponse for Fault {
    fn into_response(self) -> Response {
        let mut fault = if self.before_resource {
            json!({
                "code": self.status.as_u16(),
                "title": self.status.canonical_reason(),
                "description": self.message,
                "reason": self.reason,
            })
        } else {
            let code = if self.status.is_server_error() { "Server" } else { "Client" };
            let request = self.remedy.and_then(as_request).map(|it| format!(" (by REST: {it})"));
            json!({
                "faultcode": code,
                "faultstring": mark_empty(&self.message) + &request.unwrap_or_default(),
                "debuginfo": null,
                "reason": self.reason,
            })
        };
        if let Some(cause) = self.cause {
            fault["cause"] = cause.as_str().into();
        }
        let body = json!({ "error_message": fault.to_string() }).to_string();
        let json = HeaderValue::from_static("application/json");
        let mut response = (self.status, [(CONTENT_TYPE, json)], body).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let basic = HeaderValue::from_static("Basic realm=\"Baremetal API\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, basic);
        }
        if let Some(seconds) = self.retry_after_seconds {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::ErrorKind;

    use super::*;

    #[test]
    fn fields_have_the_names_that_the_client_used() {
        let cases = [
            ("spec.driver_info.a.b", "driver_info.a.b"),
            ("deployment.image.checksum", "instance_info/image_checksum"),
            ("deployment.image.os_hash_algo", "instance_info/image_os_hash_algo"),
            ("deployment.image.image_type", "instance_info/image_type"),
            ("deployment.image", "instance_info/image_source"),
            ("deployment.image_download_source", "instance_info/image_download_source"),
            ("deployment.partitions.root_gb", "instance_info/root_gb"),
            ("deployment.bootc.authorized_keys", "instance_info/bootc_authorized_keys"),
            ("deployment.boot_iso", "instance_info/boot_iso"),
            ("deployment.config_drive.meta_data", "configdrive.meta_data"),
            ("clean_steps", "clean_steps"),
        ];
        for (field, expected) in cases {
            let fault = Fault::from(Invalid::new(field, "x", "is wrong"));
            assert_eq!(fault.message(), format!("{expected} `x` is wrong"));
            assert_eq!(fault.status(), StatusCode::BAD_REQUEST);
        }
    }

    #[test]
    fn maps_rejections_to_ironic_status_codes() {
        let conflict = ErrorKind::VersionConflict { node: "n".to_owned(), expected: 1, current: 2 };
        let fault = Fault::from(RequestError::from(conflict));
        assert_eq!(fault.status(), StatusCode::PRECONDITION_FAILED);
        let (node, reason, verb) = ("n".to_owned(), "old".to_owned(), "provide".to_owned());
        let retired = ErrorKind::Retired { node, reason, verb };
        assert_eq!(Fault::from(RequestError::from(retired)).status(), StatusCode::BAD_REQUEST);
        let (node, reason, verb) = ("n".to_owned(), "db".to_owned(), "undeploy".to_owned());
        let protected = ErrorKind::Protected { node, reason, verb };
        assert_eq!(Fault::from(RequestError::from(protected)).status(), StatusCode::FORBIDDEN);
        let fault = Fault::from(RequestError::not_found("node", "n"));
        assert_eq!(fault.status(), StatusCode::NOT_FOUND);
        assert_eq!(fault.message(), "no node `n`");
    }
}
