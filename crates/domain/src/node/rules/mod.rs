//! The nodes on which no work may start.

#[cfg(test)]
mod fuzz;
pub mod hold;
pub mod observe_only;
