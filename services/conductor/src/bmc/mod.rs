//! Requests to BMCs: the gate that they pass, power, sensors and consoles.

pub(crate) mod boot_source;
pub(crate) mod consoles;
pub(crate) mod drivers;
pub(crate) mod false_off;
pub(crate) mod firmware_sync;
pub(crate) mod gate;
pub(crate) mod identity;
pub(crate) mod management;
pub(crate) mod observed;
pub(crate) mod power;
pub(crate) mod power_sync;
pub(crate) mod probe;
pub(crate) mod rejected_logins;
pub(crate) mod requests;
pub(crate) mod sensors;
pub(crate) mod stop;
pub(crate) mod storage;
