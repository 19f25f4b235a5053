//! The refusal of `AllocateNodes`. Its reason is not in `ErrorCode`, which is released and
//! exhaustive.

use bessemer_domain::Invalid;
use bessemer_domain::model::allocation::Shortage;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::ERROR_DOMAIN;

/// Too few nodes meet the request, and none was allocated.
///
/// Remedy: retry with a new command id when more nodes are free, or relax the `condition` that the
/// metadata names.
const NOT_ENOUGH_NODES: (&str, Code) = ("NOT_ENOUGH_NODES", Code::FailedPrecondition);

pub(super) fn status(invalid: &Invalid) -> Option<Status> {
    let shortage = Shortage::of_refusal(invalid)?;
    let (reason, code) = NOT_ENOUGH_NODES;
    let metadata = [
        ("condition".to_owned(), shortage.condition),
        ("found".to_owned(), shortage.found.to_string()),
        ("needed".to_owned(), shortage.needed.to_string()),
    ];
    let details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, metadata);
    Some(Status::with_error_details(code, format!("no node was allocated: {invalid}"), details))
}
