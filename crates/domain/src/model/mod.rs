//! Values that all subjects use: ids, errors, times and JSON. Imports no state.

pub(crate) mod choice;
mod error;
mod feature;
pub mod ids;
pub(crate) mod json;
pub mod json_limits;
mod problem;
mod reason;
mod revision;
pub mod secret;
mod shared;
mod small_map;
pub(crate) mod subject;
mod timestamp;
mod warning;

pub use self::error::{
    Category, Cause, Details, ErrorCode, ErrorKind, Invalid, Remedy, RequestError,
};
pub(crate) use self::error::{HAS_ALLOCATION, describe_group};
pub use self::feature::FeatureLevel;
pub use self::json::JsonMap;
pub use self::problem::Problem;
pub use self::reason::Reason;
pub use self::revision::{EventHash, Revision};
pub use self::shared::Shared;
pub use self::small_map::SmallMap;
pub use self::timestamp::Timestamp;
pub use self::warning::Topic;
