//! The nodes on which no work may start.

pub mod hold;
pub mod observe_only;
