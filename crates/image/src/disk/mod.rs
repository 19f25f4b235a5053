//! Reads untrusted disk images of all supported formats as raw disks.
//!
//! Each format implements [`Layout`], which maps guest ranges to plain data, compressed blocks or
//! zeros. [`Disk`] reads them. Only self-contained images are supported. External dependencies (a
//! backing or parent file, a data file, a key, a log to replay) and unknown features are rejected
//! with an error that names them. No file other than the source is opened.
//!
//! Memory is bounded: tables are paged into a fixed-size cache, and sizes are checked against the
//! source before allocating. The tests use `qemu-img convert` as their oracle.

mod error;
mod fields;
mod flat;
mod image;
mod layout;
mod pages;
mod qcow2;
mod unpack;
mod vdi;
mod vhd;
mod vhdx;
mod vmdk;

pub use error::{DiskError, DiskFault};
pub use image::Disk;

use layout::{Extent, Layout, Origin, check_within};
