//! The nodes whose machines another system controls, and that are therefore only read.

use serde_json::Value;

use crate::machine::{CommandBody, State};
use crate::model::json::{parse_bool, text_of};
use crate::model::node::{Node, NodeSpec};
use crate::model::site::settings::OBSERVE_ONLY;
use crate::model::{Cause, FeatureLevel, Invalid, Refused};

/// The key in `driver_info`.
pub const KEY: &str = "observe_only";

pub(crate) const FIELD: &str = "driver_info.observe_only";

/// Follows the node's name in a refusal. Events store this text.
pub const REFUSAL: &str = "is observe_only, so nothing may change its machine or its switch \
                           ports; take it over with `bessemer import ironic --take-over`, or set \
                           driver_info.observe_only=false once no other system controls it";

/// The node's own setting, which overrides the site's.
pub(crate) fn own_setting(spec: &NodeSpec) -> Result<Option<bool>, Invalid> {
    let parse = |value: &Value| {
        let text = text_of(value).unwrap_or_default();
        parse_bool(&text).ok_or_else(|| Invalid::new(FIELD, &text, "must be true or false"))
    };
    spec.driver_info.get(KEY).filter(|it| !it.is_null()).map(parse).transpose()
}

/// Refuses the key while a conductor might ignore it. Members call this before they propose a
/// command, because the rules of released levels cannot change.
///
/// # Errors
/// If the command sets the key below its feature level.
pub fn check_level(body: &CommandBody, level: FeatureLevel) -> Result<(), Invalid> {
    if level >= FeatureLevel::OBSERVES_ONLY {
        return Ok(());
    }
    let mut updated = NodeSpec::default();
    if let CommandBody::UpdateNode { changes, .. } = body.order() {
        changes.iter().for_each(|change| change.apply(&mut None, &mut updated));
    }
    let setting = if let CommandBody::CreateNode { spec, .. } = body.order() {
        own_setting(spec)
    } else {
        own_setting(&updated)
    };
    if setting? == Some(true) {
        let reason = "can be set once all members and conductors are upgraded";
        return Err(Invalid::new(FIELD, "true", reason));
    }
    Ok(())
}

impl State {
    /// Whether nothing may change the machine or the switch ports of a node with this spec.
    #[must_use]
    pub fn is_observe_only(&self, spec: &NodeSpec) -> bool {
        self.feature_level >= FeatureLevel::OBSERVES_ONLY
            && own_setting(spec)
                .unwrap_or(Some(true))
                .or_else(|| self.site.override_of(OBSERVE_ONLY))
                .unwrap_or_default()
    }

    /// Checks that the node's machine may be changed.
    ///
    /// # Errors
    /// If the node is only observed.
    pub fn check_controlled(&self, node: &Node) -> Result<(), Refused> {
        if self.is_observe_only(&node.spec) {
            return Err(Refused::of_node(&node.label(), Cause::ObserveOnly, REFUSAL));
        }
        Ok(())
    }
}
