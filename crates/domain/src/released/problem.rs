//! The checks as they were released: their errors hold the reason as text.

use crate::machine::State;
use crate::machine::rules::identity;
use crate::model::node::{
    self, BootMode, DeploymentSpec, Disk, ImageBoot, Inventory, Node, OfferedStep, Plan,
    RequestedStep,
};
use crate::model::{self, Invalid};
use crate::queries::readiness::{self, Ramdisks};

macro_rules! text_errors {
    ($($name:ident),+) => {$(
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            pub reason: &'static str,
            pub message: String,
        }

        impl From<model::Problem> for $name {
            fn from(model::Problem { reason, message }: model::Problem) -> Self {
                Self { reason: reason.as_str(), message }
            }
        }
    )+};
}

text_errors!(Problem, Unbootable, NotOffered);

impl From<Invalid> for Problem {
    fn from(invalid: Invalid) -> Self {
        model::Problem::from(invalid).into()
    }
}

impl From<Unbootable> for Problem {
    fn from(Unbootable { reason, message }: Unbootable) -> Self {
        Self { reason, message }
    }
}

macro_rules! checks {
    ($module:ident: $($name:ident($($argument:ident: $type:ty),+) -> $value:ty;)+) => {$(
        pub fn $name($($argument: $type),+) -> Result<$value, Problem> {
            Ok($module::$name($($argument),+)?)
        }
    )+};
}

checks! { identity: check_bmc(state: &State, node: &Node) -> (); }

checks! { readiness:
    check_agent(state: &State, node: &Node, ramdisks: Option<Ramdisks>) -> ();
    check_boot_files(node: &Node, spec: &DeploymentSpec, ramdisks: Ramdisks) -> ();
    check_deployment(node: &Node, deployment: Option<&DeploymentSpec>) -> ();
    check_disks(node: &Node) -> ();
    check_order(state: &State, node: &Node, plan: &Plan, ramdisks: Option<Ramdisks>) -> ();
    check_plan(state: &State, node: &Node, plan: &Plan, ramdisks: Ramdisks) -> ();
    check_raid(node: &Node, creates: bool) -> ();
    check_request(
        state: &State, node: &Node, spec: &DeploymentSpec, ramdisks: Option<Ramdisks>
    ) -> ();
}

pub(super) mod image {
    use super::{BootMode, DeploymentSpec, ImageBoot, Inventory, Node, Problem};
    use crate::queries::readiness::image;

    checks! { image:
        check(
            node: &Node, inventory: Option<&Inventory>, spec: &DeploymentSpec, size_bytes: u64,
            boot: Option<ImageBoot>
        ) -> ();
        check_layout(spec: &DeploymentSpec, disk: &ImageBoot, inventory: Option<&Inventory>) -> ();
        choose_mode(
            node: &Node, current: Option<BootMode>, disk: Option<&ImageBoot>
        ) -> Option<BootMode>;
        written_disk(
            node: &Node, spec: &DeploymentSpec, boot: Option<ImageBoot>
        ) -> Option<ImageBoot>;
    }
}

pub(super) mod network {
    use super::{DeploymentSpec, Node, Plan, Problem, State};
    use crate::machine::rules::network as rules;
    use crate::queries::network;

    checks! { rules:
        check_deployment(state: &State, node: &Node, spec: &DeploymentSpec) -> ();
        check_plan(state: &State, node: &Node, plan: &Plan) -> ();
    }

    checks! { network: check_node(state: &State, node: &Node) -> (); }
}

pub fn check_offered<'a>(
    requested: impl IntoIterator<Item = &'a RequestedStep>,
    offered: &[OfferedStep],
) -> Result<(), NotOffered> {
    Ok(node::check_offered(requested, offered)?)
}

impl ImageBoot {
    pub fn check_layout<'a>(
        &self,
        disks: impl IntoIterator<Item = &'a Disk>,
    ) -> Result<(), Unbootable> {
        Ok(self.check_partition_table(disks)?)
    }

    pub fn choose_mode(
        &self,
        named: Option<BootMode>,
        current: Option<BootMode>,
        architecture: &str,
    ) -> Result<BootMode, Unbootable> {
        Ok(self.boot_mode(named, current, architecture)?)
    }

    pub fn check_mode(&self, mode: BootMode, architecture: &str) -> Result<(), Unbootable> {
        Ok(self.check_boots_in(mode, architecture)?)
    }
}
