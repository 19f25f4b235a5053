//! Commands about inspection rules, and the ports that an inspection finds.

pub(crate) mod ports;
pub(crate) mod rule;
