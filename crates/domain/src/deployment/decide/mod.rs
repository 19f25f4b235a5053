//! The commands about a deployment, other than the order that starts it.

pub(crate) mod installer;
pub(crate) mod provide_and_deploy;
pub(crate) mod request;
pub(crate) mod reseal;
pub(crate) mod stage;
