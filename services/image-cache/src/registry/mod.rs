//! Container registries: reference resolution and authentication.

mod challenge;
mod pin;
mod pull_secret;
mod reference;
mod resolve;

pub(crate) use challenge::{Challenge, Token};
pub(crate) use pin::pin;
pub(crate) use pull_secret::PullSecret;
pub(crate) use reference::{DOCKER_HUB, Reference};
pub(crate) use resolve::{container, is_bootable_container, resolve};
