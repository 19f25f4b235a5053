//! `node firmware`: the firmware versions and settings last read from the BMC.

use bessemer_proto::v1::{GetNodeFirmwareRequest, NodeFirmware};
use serde_json::Value;

use crate::failure::Failure;
use crate::output::{View, json, quantity};
use crate::session::Session;

/// `node firmware`.
#[derive(Debug, clap::Args)]
pub(crate) struct Firmware {
    /// Name or id
    node: String,
}

const FIRMWARE: View<NodeFirmware> = View {
    columns: &[],
    name: |it| it.revision.to_string(),
    fields: |it, now| {
        let secure_boot = match it.secure_boot {
            None => "not reported",
            Some(true) => "on",
            Some(false) => "off",
        };
        let components = it.components.iter().map(|part| match part.slots.as_slice() {
            [] => format!("{} {}", part.name, part.version),
            slots => format!("{} {} (in {})", part.name, part.version, slots.join(", ")),
        });
        let stale = if it.stale { ", and stale" } else { "" };
        vec![
            ("Reported", quantity::instant(it.at.as_ref())),
            ("Last read", format!("{} ago{stale}", quantity::age(it.read_at.as_ref(), now))),
            ("Components", lines(components)),
            ("Secure boot", secure_boot.to_owned()),
            ("BMC settings", lines(settings(it, "bmc_settings"))),
            ("BIOS settings", lines(settings(it, "bios"))),
        ]
    },
};

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.collect::<Vec<_>>().join("\n")
}

fn settings(firmware: &NodeFirmware, field: &str) -> impl Iterator<Item = String> + use<> {
    let Value::Object(settings) = json(firmware)[field].take() else {
        return Vec::new().into_iter();
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let settings = settings.iter().map(|(name, value)| format!("{name} = {}", text(value)));
    settings.collect::<Vec<_>>().into_iter()
}

impl Firmware {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let request = GetNodeFirmwareRequest { node: self.node };
        let firmware = session.client.get_node_firmware(request).await?;
        session.format.show(&firmware, &FIRMWARE)
    }
}
