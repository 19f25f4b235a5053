//! Commands about running plans and their templates.

pub(crate) mod step;
pub(crate) mod template;
