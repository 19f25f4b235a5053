//! The nodes whose machines another system controls, and that are therefore only read.

use serde_json::Value;

use crate::machine::State;
use crate::model::json::{parse_bool, text_of};
use crate::model::{Cause, Invalid, RequestError};
use crate::node::{Node, NodeSpec};
use crate::site::settings::OBSERVE_ONLY;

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

impl State {
    /// Whether nothing may change the machine or the switch ports of a node with this spec.
    #[must_use]
    pub fn is_observe_only(&self, spec: &NodeSpec) -> bool {
        own_setting(spec)
            .unwrap_or(Some(true))
            .or_else(|| self.site.setting(OBSERVE_ONLY))
            .unwrap_or_default()
    }

    /// Checks that the node's machine may be changed.
    ///
    /// # Errors
    /// If the node is only observed.
    pub fn check_controlled(&self, node: &Node) -> Result<(), RequestError> {
        if self.is_observe_only(&node.spec) {
            return Err(RequestError::of_node(&node.label(), Cause::ObserveOnly, REFUSAL));
        }
        Ok(())
    }
}
