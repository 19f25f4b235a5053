//! The cache's servers: gRPC for preparing images, and HTTP for downloading them.

mod blocks;
mod containers;
mod frames;
mod grpc;
mod http;
mod maintenance;
mod pace;
mod problem;
pub(crate) mod range;
mod reader;
mod sources;
mod uploads;

pub(crate) use blocks::BlockLists;
pub(crate) use containers::Containers;
pub(crate) use grpc::Images;
pub(crate) use http::router;
pub(crate) use maintenance::Maintenance;
pub(crate) use pace::Shares;
pub(crate) use sources::Sources;
pub(crate) use uploads::Uploads;
