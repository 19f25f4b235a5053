//! Running Bessemer on this host: a site, a development cluster, and their credentials.

mod addresses;
pub(crate) mod demo;
pub(crate) mod dev;
pub(crate) mod machines;
pub(crate) mod pki;
pub(crate) mod qualify;
mod ramdisk;
pub(crate) mod site;
