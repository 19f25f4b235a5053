//! The errors of the network services, and which of them are retried.

use std::error::Error;
use std::path::PathBuf;

use bessemer_access::keystone::LoginError;
use bessemer_domain::model::Problem;
use bessemer_domain::network::Binding;
use bessemer_domain::{Reason, RequestError};
use bessemer_runtime::chain;
use bessemer_runtime::config::ConfigError;
use reqwest::StatusCode;
use tokio::task::JoinError;

/// A call that has not had its effect.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetworkError {
    /// A rule of tenant separation, or a missing setting.
    #[error("{}", .0.message)]
    Invalid(Problem),
    #[error(transparent)]
    ObserveOnly(RequestError),
    #[error("the node's network interface cannot set `{0}`")]
    Unsupported(Box<Binding>),
    #[error("ca_file {}: {}", path.display(), chain(&**error))]
    CaFile { path: PathBuf, error: Box<dyn Error + Send + Sync> },
    #[error("{}", chain(.0))]
    Client(reqwest::Error),
    #[error("{}", chain(.0))]
    Password(Box<ConfigError>),
    #[error(transparent)]
    Task(JoinError),
    #[error("{service} does not answer: {}", chain(error))]
    Unreachable { service: &'static str, error: reqwest::Error },
    #[error("{service} answers {status}")]
    Server { service: &'static str, status: StatusCode },

    #[error("neutron.url is not a URL: {url}")]
    NeutronUrl { url: String },
    #[error("{}; see [neutron] in the conductor's configuration", chain(.0))]
    Keystone(LoginError),
    #[error("Neutron rejects the login; check [neutron] in the conductor's configuration")]
    NeutronLogin,
    /// `is_own` is false for a response without Neutron's error body, such as a proxy's.
    #[error("Neutron answers {status} to {request}: {message}")]
    Neutron { status: StatusCode, request: String, message: String, is_own: bool },
    #[error(
        "Neutron's response is incomplete ({0}); check neutron.url, and that the conductor's user \
         has the role `service`"
    )]
    Incomplete(serde_json::Error),
    #[error("Neutron has not connected port {port}: {fault}")]
    NotConnected { port: String, fault: PortFault },
    #[error("Neutron port {port} is {status}")]
    PortPending { port: String, status: String },

    #[error(
        "the switch service rejects the login ({status}); check [ironic_networking] in the \
         conductor's configuration"
    )]
    SwitchLogin { status: StatusCode },
    #[error("the switch service failed at {request}: {message}")]
    Switch { request: String, message: String },
    #[error(
        "the switch service answers {status} without a JSON-RPC result; check ironic_networking.url"
    )]
    NoResult { status: StatusCode },
    #[error("the switch service knows no switch")]
    NoSwitch,
}

/// The state of a Neutron port that will not become active.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortFault {
    #[error("binding_failed; check the local_link_connection and Neutron's log")]
    BindingFailed,
    #[error("it is no longer bound to the node")]
    Unbound,
    #[error("it is disabled; enable it")]
    Disabled,
}

/// The time for which a failed call is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The service is unreachable or not ready.
    UntilDeadline,
    /// The service reported an error, which a busy switch can cause too.
    Briefly,
    /// A retry would not help, or would hide the error.
    Never,
}

impl NetworkError {
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Invalid(problem) => problem.reason.as_str(),
            _ => Reason::NetworkFailed.as_str(),
        }
    }

    pub(crate) fn retry(&self) -> Retry {
        match self {
            Self::Task(_)
            | Self::Unreachable { .. }
            | Self::Server { .. }
            | Self::Keystone(LoginError::Unreachable(_))
            | Self::PortPending { .. }
            | Self::NoSwitch => Retry::UntilDeadline,
            Self::Keystone(LoginError::Rejected(status))
            | Self::Neutron { status, is_own: false, .. }
                if status.is_server_error() =>
            {
                Retry::UntilDeadline
            }
            Self::Password(_)
            | Self::NeutronLogin
            | Self::Neutron {
                status: StatusCode::CONFLICT | StatusCode::TOO_MANY_REQUESTS, ..
            }
            | Self::Switch { .. } => Retry::Briefly,
            // Neutron has committed the change before its driver failed. A retry would succeed
            // without touching the switch.
            Self::Neutron { .. }
            | Self::Invalid(_)
            | Self::ObserveOnly(_)
            | Self::Unsupported(_)
            | Self::CaFile { .. }
            | Self::Client(_)
            | Self::NeutronUrl { .. }
            | Self::Keystone(_)
            | Self::Incomplete(_)
            | Self::NotConnected { .. }
            | Self::SwitchLogin { .. }
            | Self::NoResult { .. } => Retry::Never,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_neutron_only_where_it_has_changed_nothing() {
        for (status, is_own, retry) in [
            (502, false, Retry::UntilDeadline),
            (500, true, Retry::Never),
            (409, true, Retry::Briefly),
            (429, false, Retry::Briefly),
            (400, false, Retry::Never),
        ] {
            let error = NetworkError::Neutron {
                status: status.try_into().unwrap(),
                request: String::new(),
                message: String::new(),
                is_own,
            };
            assert_eq!(error.retry(), retry, "{status}");
        }
    }
}
