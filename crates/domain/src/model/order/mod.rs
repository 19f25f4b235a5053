//! What an order for a machine is bound to.

mod content;
mod expectation;
mod private;
mod rebuild;
mod request;
mod terms;

pub use self::content::Content;
pub use self::expectation::{Expectation, PreviewedWork};
pub(crate) use self::expectation::{ExpectedDisks, ExpectedMachine, ExpectedOccupant};
pub(crate) use self::private::{PRIVATE_PARTS, is_signed};
pub use self::request::{ImageRequest, InstallerRequest, PartitionRequest, SourceRequest};
pub use self::terms::{AllocationCondition, Part, Selection, Terms};
