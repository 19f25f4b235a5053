//! The faults, warnings and hold of a node.

pub(crate) mod faults;
pub(crate) mod hold;
pub(crate) mod warnings;
