//! Checks the addresses at which a host is to listen.

use std::net::{IpAddr, UdpSocket};

use crate::failure::Failure;

/// Fails unless this host has the values of `--address` and `--bmc-address`.
pub(crate) fn check(address: Option<IpAddr>, bmc_address: Option<IpAddr>) -> Result<(), Failure> {
    for (option, given) in [("--address", address), ("--bmc-address", bmc_address)] {
        if let Some(given) = given
            && (given.is_unspecified() || UdpSocket::bind((given, 0)).is_err())
        {
            let message = format!("{option} {given} is not an address of this host");
            return Err(Failure::refused(message).hint("`ip -brief address` lists them"));
        }
    }
    Ok(())
}
