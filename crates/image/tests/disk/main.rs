//! The readers of disk images against `qemu-img`, and against images that they must refuse.

#![expect(clippy::unwrap_used, reason = "what fails here fails its test")]

mod arriving;
mod damage;
mod huge;
mod matrix;
mod qcow2;
mod sample;
mod vdi;
mod vhd;
mod vhdx;
mod vmdk;
