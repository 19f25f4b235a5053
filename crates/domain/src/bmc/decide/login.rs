//! Changes of a BMC's password, and the logins that find out which one it has.

use std::sync::Arc;

use serde_json::Value;

use crate::bmc::login::{self, Derivation, LENGTHS, LoginReport, PASSWORD_KEY};
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{Invalid, RequestError, Topic};
use crate::node::{Node, NodeSpec};
use crate::plan::progress::Checkpoint;

/// The most changes that a recovery skips.
const CHANGES_MAX: u8 = 100;

/// The events of a conductor's report.
pub(crate) fn reported(
    state: &State,
    node: &Node,
    report: &LoginReport,
) -> Result<Vec<Event>, RequestError> {
    let refuse = |reason: &str| Err(Invalid::new("node", &node.label(), reason).into());
    let doubt = state.login(node.id).doubt.as_deref();
    let has_warning = state.warnings(node.id).contains_key(&Topic::Login);
    let repaired =
        has_warning.then_some(Event::WarningChanged { topic: Topic::Login, message: None });
    match (report, doubt) {
        (LoginReport::Changing(derivation), _) => {
            if doubt.is_some_and(|doubt| !doubt.is_unchanged) {
                return refuse("has a password change that is not settled");
            }
            check_change(state, node)?;
            Ok(vec![Event::PasswordChangeBegun { derivation: derivation.clone() }])
        }
        (_, None) => refuse("has no login in doubt"),
        (LoginReport::Trying(candidate), Some(doubt)) => {
            if !doubt.allows(*candidate, state.now()) {
                return refuse("could be locked out of its BMC by another login now");
            }
            Ok(vec![Event::LoginTried { candidate: *candidate }])
        }
        (&LoginReport::Unchanged { is_final }, Some(_)) => {
            Ok([Event::LoginAccepted { is_final }].into_iter().chain(repaired).collect())
        }
        (LoginReport::Changed { former, sealed, digest }, Some(_)) => {
            if node.spec.driver_info.get(PASSWORD_KEY).unwrap_or(&Value::Null) != former {
                return refuse("has got another password meanwhile");
            }
            let spec = Arc::new(with_password(&node.spec, sealed));
            let mut events = vec![
                Event::PasswordChanged { digest: digest.clone() },
                Event::NodeUpdated { name: node.name.clone(), spec },
            ];
            if node.is_changing_password() {
                let checkpoint = Checkpoint::new(Checkpoint::PASSWORD_CHANGED, Vec::new());
                events.push(Event::CheckpointReached { checkpoint });
            }
            events.extend(repaired);
            Ok(events)
        }
        (LoginReport::Rejected, Some(_)) => {
            let message = Some(login::REJECTED.to_owned());
            Ok(vec![
                Event::LoginRejected {},
                Event::WarningChanged { topic: Topic::Login, message },
            ])
        }
    }
}

/// Refuses a change that would lock another node out.
fn check_change(state: &State, node: &Node) -> Result<(), RequestError> {
    state.check_controlled(node)?;
    let username = login::username(&node.spec);
    let shares_account = |other: &&Node| {
        let names =
            ["redfish_username", "ipmi_username"].map(|key| other.spec.driver_info.get(key));
        other.id != node.id && names.into_iter().flatten().any(|name| name.as_str() == username)
    };
    let Some(other) = state.nodes_on_controller_of(&node.spec).find(shares_account) else {
        return Ok(());
    };
    let reason = format!(
        "shares its BMC's account with node {}, which a new password would lock out; give each node \
         an account of its own",
        other.label_for(node)
    );
    Err(Invalid::new("node", &node.label(), reason).into())
}

/// IPMI has the same accounts, and uses the Redfish login unless the node has one of its own.
fn with_password(spec: &NodeSpec, sealed: &Value) -> NodeSpec {
    let mut spec = spec.clone();
    let text = |key: &str| spec.driver_info.get(key).and_then(Value::as_str);
    let is_same_user =
        text("ipmi_username").is_none_or(|name| Some(name) == login::username(&spec));
    let is_same_bmc = text("ipmi_address").is_none_or(|address| {
        spec.bmc_host().is_some_and(|host| host.eq_ignore_ascii_case(address))
    });
    if is_same_user && is_same_bmc {
        spec.driver_info.remove("ipmi_password");
    }
    spec.driver_info.insert(PASSWORD_KEY.to_owned(), sealed.clone());
    spec
}

/// Records that an admin reads the node's password.
pub(crate) fn reveal(node: &Node) -> Decision {
    Ok(vec![(Subject::Node(node.id), Event::PasswordRevealed {})])
}

/// Marks the node's password as the one that Bessemer has set for `from`, which can then be deleted.
pub(crate) fn inherit(state: &State, node: &Node, from: &Node) -> Decision {
    let Some(rotation) = &state.login(from.id).rotation else {
        return Err(
            Invalid::new("from", &from.label(), "has no password that Bessemer has set").into()
        );
    };
    Ok(vec![(Subject::Node(node.id), Event::PasswordChanged { digest: rotation.digest.clone() })])
}

/// Has the conductor try the password that the BMC has after some more changes.
pub(crate) fn recover(
    state: &State,
    node: &Node,
    derivation: &Derivation,
    force: bool,
) -> Decision {
    let refuse =
        |field, value: String, reason: String| Err(Invalid::new(field, &value, reason).into());
    if login::username(&node.spec).is_none() {
        return refuse("node", node.label(), "has no login to a Redfish BMC".to_owned());
    }
    if node.current_step().is_some() {
        return refuse(
            "node",
            node.label(),
            "runs an operation; wait for it, or abort it".to_owned(),
        );
    }
    if derivation.changes > CHANGES_MAX {
        return refuse(
            "changes",
            derivation.changes.to_string(),
            format!("is more than {CHANGES_MAX}"),
        );
    }
    if !LENGTHS.contains(&derivation.length) {
        let reason = format!("is not between {} and {}", LENGTHS.start(), LENGTHS.end());
        return refuse("length", derivation.length.to_string(), reason);
    }
    let rest = state.login(node.id).doubt.as_ref().map(|doubt| doubt.rest(state.now()));
    if let Some(rest) = rest.filter(|rest| !rest.is_zero() && !force) {
        let minutes = rest.as_secs().div_ceil(60);
        let reason = format!(
            "has recent failed logins, so that a wrong guess could lock its BMC's account; wait {minutes} \
             minutes, or use --force if you are sure"
        );
        return refuse("node", node.label(), reason);
    }
    let event = Event::PasswordRecoveryRequested { derivation: derivation.clone() };
    Ok(vec![(Subject::Node(node.id), event)])
}

/// Refuses to delete the only copy of a password.
pub(crate) fn check_delete(state: &State, node: &Node) -> Result<(), Invalid> {
    let login = state.login(node.id);
    let digest = |id| state.login(id).rotation.as_ref().map(|rotation| &rotation.digest);
    let is_heir = |other: &Node| {
        other.id != node.id && digest(other.id).is_some_and(|it| Some(it) == digest(node.id))
    };
    if !login.is_only_copy
        || (login.doubt.is_none() && state.nodes_on_controller_of(&node.spec).any(is_heir))
    {
        return Ok(());
    }
    let name = node.label();
    let reason = format!(
        "has the only copy of its BMC's password, which Bessemer has set; an admin must read it first, \
         with `bessemer node password {name}`"
    );
    Err(Invalid::new("node", &name, reason))
}
