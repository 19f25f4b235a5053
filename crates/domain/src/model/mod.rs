//! Values: ids, specs, deployments, disks, networks and reasons. Imports no other layer.

pub mod allocation;
pub mod baseline;
pub mod chassis;
pub mod cleaning;
pub mod conductor;
pub mod disks;
pub mod erasure;
mod error;
mod feature;
pub mod firmware_values;
pub mod ids;
pub mod inspection;
pub(crate) mod json;
pub mod json_limits;
pub mod kexec;
pub mod network;
pub mod node;
pub mod observation;
pub mod operation;
pub mod order;
pub mod port;
pub mod portgroup;
mod problem;
pub mod progress;
mod reason;
pub mod resource;
mod revision;
pub mod rollout;
pub mod secret;
pub mod selector;
pub mod site;
pub mod survey;
pub mod template;
pub mod tenure;
mod timestamp;
pub mod url_secrets;
pub mod volume;
mod warning;

pub use self::error::{
    Category, Cause, Details, ErrorCode, ErrorKind, Invalid, Remedy, RequestError,
};
pub(crate) use self::error::{HAS_ALLOCATION, describe_group};
pub use self::feature::FeatureLevel;
pub use self::problem::Problem;
pub use self::reason::Reason;
pub use self::revision::{EventHash, Revision};
pub use self::timestamp::Timestamp;
pub use self::warning::Topic;
