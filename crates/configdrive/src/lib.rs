//! Config drives: the small ISO 9660 volume labelled `config-2` from which cloud-init and similar
//! tools read instance metadata.
//!
//! [`ConfigDrive::build`] creates the OpenStack layout, and [`read_file`] extracts one file. Both
//! work in memory, and do no disk I/O.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod build;
mod read;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use build::{BuildError, ConfigDrive, build_volume};
pub use read::{ReadError, read_file, read_files};

/// The contents of a volume's files by their relative paths.
pub type Files = BTreeMap<String, Arc<[u8]>>;

/// The document that every config drive has.
pub const META_DATA: &str = "openstack/latest/meta_data.json";

/// The volume label by which the guest finds its config drive; also the name of the partition
/// that holds it.
pub const LABEL: &str = "config-2";

/// The largest config drive, in bytes. Ironic refuses more, and its agent gives the partition
/// exactly this much.
pub const MAX_SIZE_BYTES: u64 = 64 * 1024 * 1024;

/// The block size that every ISO 9660 reader supports.
const BLOCK_SIZE_BYTES: u32 = 2048;
