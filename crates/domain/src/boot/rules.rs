//! Reads the record of a [kexec](crate::boot::kexec).

use crate::boot::kexec::KexecPhase;
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::node::Node;

impl State {
    /// The phase of the kexec of the node's running deployment, if that has asked for one.
    #[must_use]
    pub fn kexec(&self, node: NodeId) -> Option<KexecPhase> {
        self.parts(node).agent.kexec
    }

    /// Whether the agent with this token has loaded a kernel, and is to jump to it. That is never
    /// true of a token that is still valid.
    #[must_use]
    pub fn awaits_jump(&self, node: &Node, token_digest: &str) -> bool {
        let agent = &self.parts(node.id).agent;
        agent.kexec == Some(KexecPhase::Loaded)
            && node.agent.is_none()
            && agent.revoked_tokens.first().is_some_and(|it| it == token_digest)
    }
}
