//! A node that is `active` at the end of a run has the complete image that was requested last, and
//! has booted it from its disk.
//!
//! Users rely on `active` to describe the machine, not only the ledger.

use bessemer_domain::State;
use bessemer_domain::node::ProvisionState;

use super::{Verdict, Violation};
use crate::image_cache::image_of;
use crate::machine::Machine;

const NAME: &str = "deployed_as_asked";

#[derive(Debug, Default)]
pub(crate) struct DeployedAsAsked;

impl DeployedAsAsked {
    pub(crate) fn check(&self, state: &State, machine: &Machine) -> Verdict {
        let Some(node) = state.node(machine.node) else { return Ok(()) };
        if node.provision.state != ProvisionState::Active {
            return Ok(());
        }
        let asked = node
            .deployment
            .as_ref()
            .and_then(|deployment| image_of(&deployment.spec.image.as_ref()?.source));
        let is_whole = asked.is_some_and(|image| machine.disk.borrow().holds(image));
        if is_whole && machine.booted.get() == asked {
            return Ok(());
        }
        let booted = machine.booted.get();
        let what = format!("node {} is active with {asked:?}, runs {booted:?}", node.id);
        Err(Violation::new(NAME, what))
    }
}
