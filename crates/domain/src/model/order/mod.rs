//! What an order for a machine is bound to.

mod content;
mod terms;

pub use self::content::Content;
pub use self::terms::{Part, Terms};
