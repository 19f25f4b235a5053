//! Tests every hardware type against the contract of `Bmc`, with simulated machines and third-party
//! BMCs: sushy-tools for Redfish, and OpenIPMI's `ipmi_sim`.

mod console;
mod contract;
mod fake;
mod ipmi;
mod redfish;
