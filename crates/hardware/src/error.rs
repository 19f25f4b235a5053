//! The errors of all drivers.

use std::io::ErrorKind;
use std::path::PathBuf;

pub(crate) const LOGIN_ADVICE: &str = "the BMC rejects the login";

/// What a BMC has done with a request, where the caller acts on that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reaction {
    /// It has rejected the credentials.
    RejectsLogin,
    /// It has accepted the credentials, and serves nothing until the password is changed.
    DemandsNewPassword,
    /// It has got the request, and has not answered in time.
    Silence,
    /// It has refused the request with this HTTP status.
    Status(u16),
}

/// A failed hardware operation.
#[derive(Debug, thiserror::Error)]
pub enum HardwareError {
    /// This conductor does not have the hardware type.
    #[error("driver `{driver}` is not a hardware type of this conductor, which has: {known}")]
    UnknownDriver {
        /// The node's driver.
        driver: String,
        /// The available hardware types.
        known: String,
    },
    /// A value in the node's `driver_info` is invalid.
    #[error("driver_info.{key} `{value}` {reason}")]
    DriverInfo {
        key: &'static str,
        /// The value, masked if it is a secret.
        value: String,
        /// The rule that the value violates.
        reason: &'static str,
    },
    /// A required key of `driver_info` is missing.
    #[error("driver_info.{key} is missing{hint}")]
    DriverInfoMissing {
        key: &'static str,
        /// Names other places where the value can be set; may be empty.
        hint: &'static str,
    },
    /// A secret of the node cannot be read.
    #[error("{reason}")]
    Secret {
        /// Names the secret and a fix.
        reason: String,
    },
    /// No request is sent, because the BMC's password is not known for certain.
    #[error("{reason}")]
    LoginInDoubt {
        /// Names the cause and a fix.
        reason: String,
        /// Whether the doubt may end without an operator.
        retryable: bool,
    },
    /// The BMC is unreachable, refused the request, or sent an invalid response.
    #[error("BMC {address}: {request}: {answer}")]
    Bmc {
        /// The BMC's address.
        address: String,
        /// Method and path, or the command.
        request: String,
        /// The response, with the BMC's own message if it sent one.
        answer: String,
        /// Whether a retry may succeed.
        retryable: bool,
        reaction: Option<Reaction>,
    },
    /// The hardware type does not support the operation.
    #[error("{} cannot {operation}", hardware_type(driver))]
    NotSupported {
        /// The hardware type. Empty where it is not known.
        driver: &'static str,
        /// The requested operation.
        operation: &'static str,
    },
    /// A required program cannot be started.
    #[error("cannot run `{program}`; it is in the package of the same name")]
    Program {
        /// Its name or path.
        program: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The simulated machine's files cannot be read or written.
    #[error("cannot {action} {path}")]
    Io {
        /// The failed file operation.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

fn hardware_type(driver: &str) -> String {
    match driver {
        "" => "this node's hardware type".to_owned(),
        driver => format!("hardware type `{driver}`"),
    }
}

impl HardwareError {
    /// Adds the BMC's reaction.
    pub(crate) const fn after(mut self, observed: Reaction) -> Self {
        if let Self::Bmc { reaction, .. } = &mut self {
            *reaction = Some(observed);
        }
        self
    }

    /// Whether the BMC rejected the credentials. Each repeat brings the account closer to being
    /// locked.
    #[must_use]
    pub fn is_login_rejected(&self) -> bool {
        matches!(self, Self::Bmc { reaction: Some(Reaction::RejectsLogin), retryable: false, .. })
    }

    /// Whether the BMC has rejected a login that has worked before, which is tried again after a pause.
    #[must_use]
    pub const fn is_login_paused(&self) -> bool {
        matches!(self, Self::Bmc { reaction: Some(Reaction::RejectsLogin), retryable: true, .. })
    }

    /// Whether the BMC serves nothing until the account has a new password.
    #[must_use]
    pub fn demands_new_password(&self) -> bool {
        matches!(self, Self::Bmc { reaction: Some(Reaction::DemandsNewPassword), .. })
    }

    /// Whether the request has timed out, so that the BMC may still carry it out.
    #[must_use]
    pub fn is_unanswered(&self) -> bool {
        matches!(self, Self::Bmc { reaction: Some(Reaction::Silence), .. })
    }

    /// Whether trying again without a change by the operator can help.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::UnknownDriver { .. }
            | Self::Secret { .. }
            | Self::DriverInfo { .. }
            | Self::NotSupported { .. }
            | Self::DriverInfoMissing { .. } => false,
            // Running out of processes is transient, but a missing program is not.
            Self::Program { source, .. } => {
                !matches!(source.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)
            }
            Self::Io { .. } => true,
            Self::Bmc { retryable, .. } | Self::LoginInDoubt { retryable, .. } => *retryable,
        }
    }
}
