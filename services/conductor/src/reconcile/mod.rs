//! Turns the effects that the state requires into running tasks.

pub(crate) mod health_checks;
pub(crate) mod perform;
pub(crate) mod work;
