//! Code that the two HTTP front ends share.

pub(crate) mod origin;
pub(crate) mod routes;
