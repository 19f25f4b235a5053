//! Sessions with agents, and the adapter for ironic-python-agent.

pub(crate) mod python;
pub(crate) mod sessions;
