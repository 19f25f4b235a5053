//! `bessemer node`.

mod accept;
mod alert;
mod changes;
pub(crate) mod columns;
mod console;
mod count;
pub(crate) mod deploy;
mod edit;
pub(crate) mod enroll;
mod erase_report;
pub(crate) mod fan_out;
mod firmware;
mod hand_over;
mod health;
pub(crate) mod history;
mod import;
mod logs;
mod management;
mod name;
pub(crate) mod operations;
pub(crate) mod order;
mod password;
mod power;
pub(crate) mod preview;
mod protect;
mod provision;
pub(crate) mod query;
pub(crate) mod range;
mod raw_digest;
pub(crate) mod refusal;
mod rescue;
pub(crate) mod selection;
mod spec;
mod stage;
pub(crate) mod steps;
mod validate;
mod vif;
pub(crate) mod wait;
mod watch;

use clap::Subcommand;

use crate::failure::Failure;
use crate::session::Session;

pub(crate) use self::name::{label, state};

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Enroll the machines behind Redfish BMCs and make them `manageable`. Erases nothing
    Enroll(enroll::Enroll),
    /// Enroll machines from a spreadsheet (CSV, XLSX), instackenv.json, a Bifrost inventory or a
    /// `baremetal create` file
    Import(self::import::Import),
    /// Create a node.
    Create(edit::Create),
    /// List nodes.
    List(query::List),
    /// Show a node's details.
    Show(query::Show),
    /// Update node fields.
    Set(edit::Set),
    /// Delete nodes.
    Delete(edit::Delete),
    /// Make nodes manageable: enroll → manageable; available → manageable.
    Manage(fan_out::Verb),
    /// Record the hardware inventory: manageable → inspecting → manageable.
    Inspect(order::Order),
    /// Adopt a running machine without changing it: manageable → active.
    Adopt(deploy::Adopt),
    /// Run clean steps: manageable → cleaning → manageable.
    Clean(provision::Clean),
    /// Clean nodes and make them available: manageable → available.
    Provide(order::Order),
    /// Write an image before its deployment, without partition tables: available → cleaning →
    /// available.
    Stage(stage::Stage),
    /// Deploy an image: available → active.
    Deploy(deploy::Deploy),
    /// Redeploy a node; without --image, repeat its last deployment.
    Rebuild(deploy::Rebuild),
    /// Remove the deployment and clean the node: active → available.
    Undeploy(order::Order),
    /// Abort the current operation.
    Abort(fan_out::Verb),
    /// Boot the ramdisk, and let user `rescue` log in: active → rescue
    Rescue(rescue::Rescue),
    /// Boot the deployed system again: rescue → active.
    Unrescue(fan_out::Verb),
    /// Run service steps and keep the deployment: active → servicing → active.
    Service(provision::Service),
    /// Continue after a `hold` step.
    Unhold(fan_out::Verb),
    /// Accept the machine that the node's BMC reports now, after its board was replaced.
    AcceptMachine(accept::AcceptMachine),
    /// Power on, power off, reboot, shut down or send an NMI.
    Power(power::Power),
    /// Set the identification LED.
    Indicator(management::Indicator),
    /// Insert or eject virtual media.
    Media(management::Media),
    /// Change between legacy BIOS and UEFI, without a reboot
    BootMode(management::BootMode),
    /// Enable or disable Secure Boot, without a reboot
    SecureBoot(management::SecureBoot),
    /// Attach, detach or list the tenant's Neutron ports.
    #[command(subcommand)]
    Vif(vif::VifCommand),
    /// Attach to the serial console.
    Console(console::Console),
    /// Raise or clear an alert. A critical one keeps the node from allocations
    Alert(alert::Alert),
    /// Print the password of the node's BMC. Only admins may, and the history records it
    Password(password::Password),
    /// Turn maintenance mode on or off.
    Maintenance(power::Maintenance),
    /// Report the settings that a node lacks for each operation. Changes nothing.
    Validate(validate::Validate),
    /// Show a node's operations and their steps, or all of its events.
    History(history::History),
    /// Show the firmware versions and BIOS settings last read from the BMC.
    Firmware(firmware::Firmware),
    /// Show how each disk was last erased, and the record's place in the hash chain.
    EraseReport(erase_report::EraseReport),
    /// Show an operation's steps, BMC requests, and agent, kernel and console logs, or the deployed system's console.
    Logs(logs::Logs),
    /// Read the machine's sensors and event log from its BMC
    Health(health::Health),
    /// Show hardware changes between inspections.
    Changes(changes::Changes),
}

impl NodeCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Enroll(enroll) => Box::pin(enroll.run(session)).await,
            Self::Import(import) => Box::pin(import.run(session)).await,
            Self::Create(create) => create.run(session).await,
            Self::List(list) => list.run(session).await,
            Self::Show(show) => show.run(session).await,
            Self::Set(set) => set.run(session).await,
            Self::Delete(delete) => delete.run(session).await,
            Self::Manage(verb) => Box::pin(verb.manage(session)).await,
            Self::Inspect(verb) => Box::pin(verb.inspect(session)).await,
            Self::Adopt(adopt) => Box::pin(adopt.run(session)).await,
            Self::Clean(clean) => Box::pin(clean.run(session)).await,
            Self::Provide(verb) => Box::pin(verb.provide(session)).await,
            Self::Stage(stage) => Box::pin(stage.run(session)).await,
            Self::Deploy(deploy) => Box::pin(deploy.run(session)).await,
            Self::Rebuild(rebuild) => Box::pin(rebuild.run(session)).await,
            Self::Undeploy(verb) => Box::pin(verb.undeploy(session)).await,
            Self::Abort(verb) => Box::pin(verb.abort(session)).await,
            Self::Rescue(rescue) => Box::pin(rescue.run(session)).await,
            Self::Unrescue(verb) => Box::pin(verb.unrescue(session)).await,
            Self::Service(service) => Box::pin(service.run(session)).await,
            Self::Unhold(verb) => Box::pin(verb.unhold(session)).await,
            Self::AcceptMachine(accept) => Box::pin(accept.run(session)).await,
            Self::Power(power) => Box::pin(power.run(session)).await,
            Self::Indicator(indicator) => Box::pin(indicator.run(session)).await,
            Self::Media(media) => Box::pin(media.run(session)).await,
            Self::BootMode(mode) => Box::pin(mode.run(session)).await,
            Self::SecureBoot(state) => Box::pin(state.run(session)).await,
            Self::Vif(vif) => Box::pin(vif.run(session)).await,
            Self::Console(console) => console.run(session).await,
            Self::Password(password) => password.run(session).await,
            Self::Alert(alert) => alert.run(session).await,
            Self::Maintenance(maintenance) => maintenance.run(session).await,
            Self::Validate(validate) => validate.run(session).await,
            Self::History(history) => history.run(session).await,
            Self::EraseReport(report) => report.run(session).await,
            Self::Logs(logs) => logs.run(session).await,
            Self::Firmware(firmware) => firmware.run(session).await,
            Self::Health(health) => health.run(session).await,
            Self::Changes(changes) => changes.run(session).await,
        }
    }
}
