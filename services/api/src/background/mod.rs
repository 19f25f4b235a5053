//! Tasks that run for as long as the member does.

pub(crate) mod allocations;
pub(crate) mod clocks;
pub(crate) mod expiry;
pub(crate) mod health;
pub(crate) mod host_metrics;
pub(crate) mod hosts;
pub(crate) mod images;
pub(crate) mod metrics;
pub(crate) mod readings;
pub(crate) mod releases;
pub(crate) mod retention;
pub(crate) mod return_guard;
pub(crate) mod sealing;
pub(crate) mod site;
