//! Disk formats against `qemu-img`, compressed sources, and packs.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod archive;
mod arriving;
mod boot;
mod compression;
mod damage;
mod fuzz;
mod huge;
mod matrix;
mod pack;
mod qcow2;
mod sample;
mod vdi;
mod vhd;
mod vhdx;
mod vmdk;
