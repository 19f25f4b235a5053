//! `node indicator`, `node media`, `node boot-mode` and `node secure-boot`.

use bessemer_client::Goal;
use bessemer_proto::v1::{
    SetNodeBootModeRequest, SetNodeIndicatorRequest, SetNodeSecureBootRequest,
    SetNodeVirtualMediaRequest,
};
use clap::ArgGroup;

use super::fan_out::{NodeRequest, Verb};
use crate::failure::Failure;
use crate::session::Session;

/// `node indicator`.
#[derive(Debug, clap::Args)]
pub(crate) struct Indicator {
    /// LED state; many machines do not distinguish `on` from `blinking`.
    #[arg(id = "light", value_name = "STATE", value_parser = ["on", "off", "blinking"])]
    state: String,
    #[command(flatten)]
    verb: Verb,
}

impl Indicator {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let ask = async |NodeRequest { node, command_id, version }| {
            let state = self.state.clone();
            let request = SetNodeIndicatorRequest { command_id, node, version, state };
            Ok((session.client.set_node_indicator(request).await?, Goal::Managed))
        };
        self.verb.each(session, ask).await
    }
}

/// `node media`.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("medium").required(true)))]
pub(crate) struct Media {
    #[command(flatten)]
    verb: Verb,
    /// Insert this image into the virtual CD drive; the BMC downloads it.
    #[arg(long, value_name = "URL", group = "medium")]
    attach: Option<String>,
    /// Eject the current image.
    #[arg(long, group = "medium")]
    detach: bool,
}

impl Media {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        if !self.detach && self.attach.as_deref().is_none_or(str::is_empty) {
            return Err(Failure::refused("--attach is empty; use --detach to eject the image"));
        }
        let ask = async |NodeRequest { node, command_id, version }| {
            let image_url = self.attach.clone().unwrap_or_default();
            let request = SetNodeVirtualMediaRequest { command_id, node, version, image_url };
            Ok((session.client.set_node_virtual_media(request).await?, Goal::Managed))
        };
        self.verb.each(session, ask).await
    }
}

/// `node boot-mode`.
#[derive(Debug, clap::Args)]
pub(crate) struct BootMode {
    /// Boot mode, from the next boot on.
    #[arg(value_parser = ["bios", "uefi"])]
    mode: String,
    #[command(flatten)]
    verb: Verb,
}

impl BootMode {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let ask = async |NodeRequest { node, command_id, version }| {
            let request =
                SetNodeBootModeRequest { command_id, node, version, boot_mode: self.mode.clone() };
            Ok((session.client.set_node_boot_mode(request).await?, Goal::Managed))
        };
        self.verb.each(session, ask).await
    }
}

/// `node secure-boot`.
#[derive(Debug, clap::Args)]
pub(crate) struct SecureBoot {
    /// Secure Boot state, from the next boot on.
    #[arg(id = "secure_boot", value_name = "STATE", value_parser = ["on", "off"])]
    state: String,
    #[command(flatten)]
    verb: Verb,
}

impl SecureBoot {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let ask = async |NodeRequest { node, command_id, version }| {
            let request =
                SetNodeSecureBootRequest { command_id, node, version, enabled: self.state == "on" };
            Ok((session.client.set_node_secure_boot(request).await?, Goal::Managed))
        };
        self.verb.each(session, ask).await
    }
}
