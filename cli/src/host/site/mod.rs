//! `bessemer init` and `bessemer serve`: a member, a conductor, an image cache and the host manager
//! on each host of a site.

mod configs;
mod context;
mod init;
mod ready;
mod serve;

pub(crate) use self::context::{refresh_context, without_context};
pub(crate) use self::init::Init;
pub(crate) use self::serve::Serve;
use crate::failure::Failure;

impl From<bessemer_host::Error> for Failure {
    fn from(error: bessemer_host::Error) -> Self {
        match error {
            bessemer_host::Error::Cluster(error) => error.into(),
            error if error.is_refusal() => Self::refused(error.to_string()),
            error => Self::failed(error.to_string()),
        }
    }
}
