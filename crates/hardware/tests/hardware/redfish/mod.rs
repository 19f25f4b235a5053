//! Hardware type `redfish` against BMCs of many shapes, and against faults that sushy-tools does
//! not have.

mod boot_mode;
mod claim;
mod dell;
mod faults;
mod firmware;
mod recovery;
mod reported;
mod scope;
mod server;
mod shapes;
