//! Shows an admin the password of a node's BMC, and recovers one that a restore has lost.

use bessemer_domain::bmc::login::{Derivation, PASSWORD_KEY};
use bessemer_domain::node::{HardwareType, Node, NodeSpec};
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::{message, v1};
use bessemer_secrets::{Section, node_values, stored_password};
use bessemer_wire::mask;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::reference::NodeReference;

impl Api {
    /// Every call records an event, so the request has no command id to repeat.
    pub(crate) async fn reveal_node_password(
        &self,
        requester: &Requester,
        request: v1::RevealNodePasswordRequest,
    ) -> Result<v1::NodePassword, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let node =
            request.node.parse::<NodeReference>()?.find_for(requester.who.project(), &state)?;
        self.password_of(&state, node)?;
        let command = Caller::once(requester.who.actor())
            .command(CommandBody::RevealPassword { node: node.id });
        self.commit(vec![command]).await?;
        // The event allows the node's deletion, so the answer must not be older than that.
        let state = self.state(Freshness::Latest).await?;
        self.password_of(&state, NodeReference::Id(node.id).find(&state)?)
    }

    fn password_of(&self, state: &State, node: &Node) -> Result<v1::NodePassword, RequestError> {
        let refuse = |reason: String| Invalid::new("node", &node.label(), reason);
        let Some(prefix) = node.spec.hardware_type().and_then(HardwareType::key_prefix) else {
            return Err(refuse("has no BMC with a password".to_owned()).into());
        };
        let names = ["username", "password"].map(|name| format!("{prefix}_{name}"));
        let values = node_values(self.keys.as_ref(), node, Section::DriverInfo, |key| {
            names.iter().any(|name| name == key)
        })
        .map_err(|error| refuse(format!("has a password that cannot be read: {error}")))?;
        let [username, password] = names.map(|name| {
            values.get(&name).and_then(|value| value.as_str()).unwrap_or_default().to_owned()
        });
        let login = state.login(node.id);
        let next = self.keys.as_ref().zip(login.doubt.as_ref());
        let next = next
            .and_then(|(keys, doubt)| keys.derived_password(node, login, &doubt.derivation).ok());
        let next_password = next.filter(|next| *next != password).unwrap_or_default();
        Ok(message!(v1::NodePassword { username, password, next_password }))
    }

    pub(crate) async fn recover_node_password(
        &self,
        requester: &Requester,
        request: v1::RecoverNodePasswordRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("recover_node_password", request)?;
        let body = |state: &State, id| {
            let node = NodeReference::Id(id).find(state)?;
            let names = self.keys.as_ref().map(|keys| keys.names()).unwrap_or_default();
            let Some(key) =
                names.iter().find(|name| request.key.is_empty() || **name == request.key)
            else {
                let reason =
                    format!("is not one of the site's sealing keys: [{}]", names.join(", "));
                return Err(Invalid::new("key", &request.key, reason).into());
            };
            let small = |field, number: u32| {
                u8::try_from(number)
                    .map_err(|_| Invalid::new(field, &number.to_string(), "is too large"))
            };
            let next = state.login(id).next_derivation(&node.spec);
            let derivation = Derivation {
                key: Some(key.clone()),
                changes: small("changes", request.changes)?,
                length: if request.length == 0 {
                    next.length
                } else {
                    small("length", request.length)?
                },
                ..next
            };
            Ok(CommandBody::RecoverPassword { node: id, derivation, force: request.force })
        };
        let node = self.mutate(caller, &request.node, Freshness::Latest, body).await?;
        self.committed_node(requester, node)
    }

    /// Refuses to overwrite or remove a password that Bessemer has set, and that nobody has read.
    pub(super) fn check_keeps_only_copy(&self, body: &CommandBody) -> Result<(), Invalid> {
        let CommandBody::UpdateNode { node, changes, .. } = body else { return Ok(()) };
        if !self.ledger.look(|state| state.login(*node).is_only_copy) {
            return Ok(());
        }
        let state = self.ledger.state();
        let Some(node) = state.node(*node) else { return Ok(()) };
        let mut spec = NodeSpec::clone(&node.spec);
        changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
        let (old, new) =
            (node.spec.driver_info.get(PASSWORD_KEY), spec.driver_info.get(PASSWORD_KEY));
        let Ok(password) = stored_password(self.keys.as_ref(), node) else { return Ok(()) };
        let login = state.login(node.id);
        let is_kept = new == old || new.is_some_and(|new| *new == password || new == mask::MASK);
        if is_kept || !(login.is_rotated(&password) || login.doubt.is_some()) {
            return Ok(());
        }
        let reason = format!(
            "would replace the only copy of a password that Bessemer has set. Leave it out, or have an \
             admin read that password first, with `bessemer node password {}`",
            node.label()
        );
        Err(Invalid::new("driver_info.redfish_password", mask::MASK, reason))
    }

    /// The node's password, if Bessemer has set it.
    pub(crate) fn rotated_password(&self, state: &State, node: &Node) -> Option<String> {
        let login = state.login(node.id);
        login.rotation.as_ref()?;
        stored_password(self.keys.as_ref(), node).ok().filter(|password| login.is_rotated(password))
    }
}
