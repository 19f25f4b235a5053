//! Decodes untrusted images in a separate process, so that an image that triggers a bug or exceeds
//! a resource limit fails only its own preparation.
//!
//! The decoder is this program under another name ([`is_decoder`]). It inherits the open source,
//! opens its outputs and enters a sandbox ([`confine`]) before it reads any data. The cache sends
//! the source's available length, and the decoder sends its progress and result ([`job`]). A raw
//! image needs a decoder only for its file systems, which are read once it is packed.

mod child;
mod confine;
mod expand;
mod growing;
mod job;
mod process;
mod repair;

pub use child::{decode, is_decoder};
pub(crate) use job::{Growth, Job, Work};
pub(crate) use process::{Answer, run};
pub(crate) use repair::frame_is_whole;
