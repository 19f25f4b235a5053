//! The only reader of Bessemer's own sentences.
//!
//! Releases up to 0.3.0 stored or sent some facts as text alone, and some of their types and events
//! cannot gain a field. Code that needs such a fact prefers a value wherever there is one, and
//! otherwise asks this module. The wording that is read here never changes. Add no reader for a new
//! fact: give it a field.

/// A cause's name, and its fields.
pub type Cause<'a> = (&'static str, Vec<(&'static str, &'a str)>);

/// The starts of what follows a node's name in a rejection, with their causes.
const OF_NODES: [(&str, &str); 15] = [
    ("has allocation ", "NODE_ALLOCATED"),
    ("is allocated to ", "NODE_ALLOCATED"),
    ("is not the node of the order's allocation", "ALLOCATION_ENDED"),
    ("is not the node of allocation ", "ALLOCATION_MISMATCH"),
    ("has gone to another project", "ALLOCATION_MISMATCH"),
    ("is being undeployed, which would end", "NODE_NOT_ALLOCATABLE"),
    ("has resource class ", "NODE_NOT_ALLOCATABLE"),
    ("does not have all the traits", "NODE_NOT_ALLOCATABLE"),
    ("got another deployment", "DEPLOYMENT_CHANGED"),
    ("differs from the preview", "PREVIEW_OUTDATED"),
    ("has changed since the order was refused", "PREVIEW_OUTDATED"),
    ("is held since a restore", "RESTORE_HOLD"),
    ("is observe_only", "OBSERVE_ONLY"),
    ("has a BMC that reports the machine of", "MACHINE_TAKEN"),
    ("cannot be changed in this way", "NETWORK_CONFLICT"),
];

/// The cause of an invalid field that the ledger has stored below feature level 8.
#[must_use]
pub fn cause_of_invalid<'a>(field: &str, value: &'a str, reason: &'a str) -> Option<Cause<'a>> {
    if field == "condition" {
        let (found, rest) = reason.strip_prefix("leaves ")?.split_once(" of the ")?;
        let (needed, _) = rest.split_once(" needed: ")?;
        return Some((
            "NOT_ENOUGH_NODES",
            vec![("condition", value), ("found", found), ("needed", needed)],
        ));
    }
    let (_, cause) = OF_NODES.iter().find(|it| field == "node" && reason.starts_with(it.0))?;
    Some((cause, vec![("node", value)]))
}

/// The condition in the stored error of a failed allocation.
#[must_use]
pub fn failed_condition(error: &str) -> Option<&str> {
    Some(error.strip_prefix("no node fits: condition `")?.split_once("` leaves ")?.0)
}

/// The project in the `who` of the released `Failure::PermissionDenied`.
#[must_use]
pub fn project_of_caller(who: &str) -> Option<&str> {
    who.strip_prefix("project ")
}
