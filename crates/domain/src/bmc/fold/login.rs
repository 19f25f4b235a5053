//! The record of a node's login.

use crate::bmc::login::{
    self, Derivation, Doubt, DoubtCause, Login, PASSWORD_KEY, Rotation, USERNAME_KEY,
};
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Timestamp;
use crate::node::Node;

pub(crate) fn fold(login: &mut Login, node: &Node, change: &NodeChange<'_>) {
    let at = change.at();
    let new = |cause, derivation| Some(Box::new(Doubt::new(cause, derivation, at)));
    match (change.event(), &mut login.doubt) {
        (Event::PasswordChangeBegun { derivation }, doubt) => {
            *doubt = new(DoubtCause::Change, derivation.clone());
            login.is_only_copy = true;
        }
        (Event::PasswordRecoveryRequested { derivation }, doubt) => {
            *doubt = new(DoubtCause::Recovery, derivation.clone());
        }
        (Event::LoginTried { candidate }, Some(doubt)) => {
            doubt.attempts.retain(|(_, earlier)| at.since(*earlier) < login::ATTEMPT_PERIOD);
            doubt.attempts.push((*candidate, at));
            doubt.is_unchanged = false;
        }
        (Event::LoginAccepted { is_final: true }, doubt) => {
            *doubt = None;
            login.is_only_copy &= login.rotation.is_some();
        }
        (Event::LoginAccepted { is_final: false }, Some(doubt)) => {
            doubt.attempts.clear();
            doubt.is_unchanged = true;
        }
        (Event::LoginRejected {}, Some(doubt)) => doubt.is_rejected = true,
        (Event::PasswordChanged { digest }, doubt) => {
            let length = doubt.take().map_or(login::USUAL_LENGTH, |doubt| doubt.derivation.length);
            login.rotation = Some(Box::new(Rotation { digest: digest.clone(), length }));
            login.is_only_copy = true;
        }
        (Event::PasswordRevealed {}, _) => login.is_only_copy = false,
        (Event::NodeUpdated { spec, .. }, Some(doubt)) if doubt.is_rejected => {
            let differs =
                |key: &&str| spec.driver_info.get(*key) != node.spec.driver_info.get(*key);
            if [PASSWORD_KEY, USERNAME_KEY, "redfish_address"].iter().any(differs) {
                // Only the operator's new value is tried.
                let stored = Derivation { changes: 0, ..doubt.derivation.clone() };
                **doubt = Doubt::new(DoubtCause::Recovery, stored, at);
            }
        }
        _ => {}
    }
}

/// The site may have changed the password after the backup.
pub(crate) fn mark_restored(login: &mut Login, node: &Node, at: Timestamp) {
    if login::username(&node.spec).is_none() {
        return;
    }
    let derivation = match login.doubt.take() {
        Some(doubt) if doubt.derivation.changes > 0 => doubt.derivation,
        Some(_) | None => login.next_derivation(&node.spec),
    };
    login.doubt = Some(Box::new(Doubt::new(DoubtCause::Restore, derivation, at)));
}
