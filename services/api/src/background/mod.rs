//! Tasks that run for as long as the member does.

pub(crate) mod cleaning;
pub(crate) mod expiry;
pub(crate) mod health;
pub(crate) mod metrics;
pub(crate) mod retention;
