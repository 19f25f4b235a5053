//! Image formats, digests and the pack format.
//!
//! A *source image* is a user's disk image in some [`format`], optionally with [`compression`].
//! [`disk::Disk`] reads it as a raw disk. Agents write a *prepared image*: a pack (seekable zstd,
//! one frame per chunk) and its manifest, whose BLAKE3 is the image's id. [`pack::write_pack`]
//! converts a source in a single pass, and [`pack::ChunkDecoder`] decodes and verifies each chunk.
//! The crate also parses [`partition`] tables and the metadata of registries and mirrors ([`oci`],
//! [`checksum_file`]).
//!
//! The crate is independent of any transport: it has no HTTP, gRPC or async code.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

pub mod archive;
pub mod boot;
mod read_at;

pub mod checksum_file;
pub mod compression;
pub mod digest;
pub mod disk;
pub mod file_system;
pub mod format;
pub mod oci;
pub mod pack;
pub mod partition;
pub mod permit;

pub use read_at::{ReadAt, SequentialReader, SourceFile};
