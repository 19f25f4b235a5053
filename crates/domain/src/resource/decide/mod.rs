//! Commands about chassis and volumes.

pub(crate) mod chassis;
pub(crate) mod volume;
