//! A disk that starts with a partition table holds that table's complete image at all times, even
//! right after a power loss. Cleaning is exempt, because it erases the table last.
//!
//! A partial image with a table would boot into an untested system.

use bessemer_domain::model::ids::NodeId;

use super::{Verdict, Violation};
use crate::disk::Disk;

const NAME: &str = "no_half_image";

#[derive(Debug, Default)]
pub(crate) struct NoHalfImage;

impl NoHalfImage {
    pub(crate) fn check(&self, node: NodeId, disk: &Disk) -> Verdict {
        match disk.table() {
            Some(image) if !disk.is_being_erased && !disk.holds(image) => {
                let what =
                    format!("node {node} has the table of {image:?} but only part of its data");
                Err(Violation::new(NAME, what))
            }
            Some(_) | None => Ok(()),
        }
    }
}
