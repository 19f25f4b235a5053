//! Commands about the machine that a node stands for.

pub(crate) mod accept;
pub(crate) mod duplicates;
pub(crate) mod machine;
