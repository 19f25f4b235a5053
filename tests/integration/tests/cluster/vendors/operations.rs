//! The suite's operations. Each is checked against the simulated machine's state, and must succeed
//! if and only if `bmc probe` reports support for it.

use std::fs;

use bessemer_proto::v1::{GetNodeFirmwareRequest, NodeFirmware};
use bessemer_testkit::redfish::Recorded;
use serde_json::{Value, json};

use super::names::is_copy;
use super::{FIRMWARE, Lab};
use crate::redfish_site::{mac_address, said};

pub(super) struct Machine<'a> {
    pub(super) lab: &'a Lab,
    pub(super) number: usize,
    pub(super) name: String,
}

impl Machine<'_> {
    pub(super) fn bmc<T>(&self, look: impl FnOnce(&mut Recorded) -> T) -> T {
        self.lab.site.bmc(self.number).recorded(look)
    }

    fn booted(&self) -> String {
        self.bmc(|bmc| bmc.boots.last().cloned().unwrap_or_default())
    }

    /// Runs `bessemer node VERB NAME ARGUMENTS`.
    pub(super) async fn node(&self, verb: &str, arguments: &str) -> String {
        self.lab.site.succeeds(&format!("node {verb} {} {arguments}", self.name)).await
    }

    /// Runs a node verb that must succeed if and only if the BMC supports `operation`.
    async fn tries(&self, probe: &Value, operation: &str, verb: &str, arguments: &str) -> bool {
        let output = self.lab.site.run(&format!("node {verb} {} {arguments}", self.name)).await;
        let finding = &probe["operations"][operation];
        assert_eq!(
            output.status.success(),
            finding["offered"] == true,
            "{}: {operation} is {finding}, but: {}",
            self.name,
            said(&output)
        );
        output.status.success()
    }

    /// Tries a manual cleaning, and leaves the node manageable.
    async fn cleans(&self, probe: &Value, operation: &str, arguments: &str) -> bool {
        let succeeded = self.tries(probe, operation, "clean", &format!("--wait {arguments}")).await;
        if !succeeded {
            self.node("maintenance off", "").await;
            self.node("manage", "--wait").await;
        }
        succeeded
    }

    pub(super) async fn probe(&self, more: &str) -> Value {
        let (bmc, password) = (self.lab.site.bmc(self.number), self.lab.file("password"));
        let output = self
            .lab
            .site
            .succeeds(&format!(
                "bmc probe {} --username admin --password-file {password} -o json {more}",
                bmc.address
            ))
            .await;
        serde_json::from_str::<Value>(&output).unwrap()["systems"][0].take()
    }

    pub(super) async fn enroll(&self, more: &str) {
        let login = "--driver-info redfish_username=admin --driver-info redfish_password=secret";
        let arguments = format!(
            "{login} --port {} --automated-clean false --property skip_boot_check=true {more}",
            mac_address(self.number)
        );
        // Variants of one recording have the same identity.
        let arguments = format!("{arguments} --property system_serial=machine-{}", self.number);
        self.lab.site.enroll(self.number, &self.name, &arguments).await;
    }

    /// Runs all operations.
    pub(super) async fn row(self) -> String {
        let probe = self.probe("").await;
        let orders = self.lab.site.bmc(self.number).orders();
        assert!(
            orders.iter().all(|order| order.contains("/Sessions")),
            "{}: the probe sent {orders:?}",
            self.name
        );
        let system = probe["system"].as_str().unwrap();
        let has_several =
            self.bmc(|bmc| bmc.system()["Boot"].get("BootSourceOverrideTarget").is_none());
        let choice = if has_several {
            format!("--driver-info redfish_system_id={system}")
        } else {
            String::new()
        };
        self.enroll(&format!("--inspect-interface redfish {choice}")).await;
        let (inspection, sensors) = (self.inspection().await, self.sensors().await);
        self.power().await;
        let has_iso = probe["operations"]["ISO"]["offered"] == true;
        if !has_iso {
            self.node("set", "--boot-interface ipxe").await;
        }
        let (bios, listed) = (self.bios(&probe).await, self.firmware_list().await);
        let (update, raid) = (self.firmware_update(&probe).await, self.raid(&probe).await);
        self.node("provide", "--wait").await;
        let (pxe, disk) = (self.pxe(&probe).await, self.disk(&probe).await);
        self.node("set", "--boot-interface redfish-virtual-media").await;
        let (iso, config_drive) = (self.iso(&probe).await, self.config_drive(&probe).await);
        self.no_ignored_change_succeeds(&probe).await;
        let yes = |passed: bool| if passed { "yes" } else { "–" }.to_owned();
        let profile = probe["profile"].as_str().unwrap().to_owned();
        let cells = [
            self.name,
            profile,
            yes(true),
            yes(pxe),
            yes(iso),
            yes(config_drive),
            yes(disk),
            inspection,
            sensors,
            yes(bios),
            listed,
            update,
            yes(raid),
        ];
        format!("| {} |", cells.join(" | "))
    }

    async fn power(&self) {
        for (verb, state) in [("off", "Off"), ("on", "On"), ("off", "Off")] {
            self.node(&format!("power {verb}"), "--wait").await;
            assert_eq!(self.bmc(|bmc| bmc.system()["PowerState"].clone()), state, "{}", self.name);
        }
    }

    async fn inspection(&self) -> String {
        self.node("inspect", "--wait").await;
        let status = self.lab.site.status(&self.name).await;
        let (inventory, system) = (status.inventory.unwrap(), self.bmc(|bmc| bmc.system().clone()));
        assert!(self.bmc(|bmc| bmc.boots.is_empty()), "{} was booted", self.name);
        assert_eq!(
            status.system_uuid,
            system["UUID"].as_str().unwrap_or_default().to_lowercase(),
            "{}",
            self.name
        );
        assert_eq!(
            inventory.memory_bytes >> 30,
            system["MemorySummary"]["TotalSystemMemoryGiB"].as_f64().unwrap_or_default() as u64
        );
        assert_eq!(
            status.health,
            system["Status"]["HealthRollup"]
                .as_str()
                .or_else(|| system["Status"]["Health"].as_str())
                .unwrap()
        );
        let count = |count: usize, what: &str| {
            format!("{count} {what}{}", if count == 1 { "" } else { "s" })
        };
        format!(
            "{}, {}",
            count(inventory.interfaces.len(), "MAC"),
            count(inventory.disks.len(), "disk")
        )
    }

    async fn sensors(&self) -> String {
        let health: Value = serde_json::from_str(&self.node("health", "-o json").await).unwrap();
        health["sensors"]
            .as_array()
            .filter(|sensors| !sensors.is_empty())
            .map_or_else(|| "–".to_owned(), |sensors| sensors.len().to_string())
    }

    async fn firmware(&self) -> NodeFirmware {
        self.lab
            .site
            .cluster
            .client
            .get_node_firmware(GetNodeFirmwareRequest { node: self.name.clone() })
            .await
            .unwrap()
    }

    /// A setting, another value for it, and the step that sets that.
    pub(super) fn bios_change(&self) -> (String, Value, Value) {
        let settings = self.bmc(|bmc| bmc.bios().as_object().cloned().unwrap_or_default());
        let mut usable = settings
            .iter()
            .filter(|(name, _)| !name.to_lowercase().contains("password") && !name.contains(' '));
        let change = usable.find_map(|(name, value)| match value {
            Value::String(text) => Some((
                name.as_str(),
                json!(if text == "Disabled" { "Enabled" } else { "Disabled" }),
            )),
            // Ironic's clients send every value as text.
            Value::Number(number) => {
                Some((name.as_str(), json!((number.as_u64()? + 1).to_string())))
            }
            _ => None,
        });
        let (name, value) = change.unwrap_or_else(|| ("Any", json!("Disabled")));
        let steps = json!([{"interface": "bios", "step": "apply_configuration", "args": {"settings": [{"name": name, "value": value}]}}]);
        (name.to_owned(), value, steps)
    }

    async fn bios(&self, probe: &Value) -> bool {
        let settings = self.bmc(|bmc| bmc.bios().as_object().cloned().unwrap_or_default());
        let (name, value, steps) = self.bios_change();
        let passed = self.cleans(probe, "BIOS settings", &format!("--plugin-steps {steps}")).await;
        assert!(
            !passed || self.bmc(|bmc| bmc.bios()[&name].to_string()).trim_matches('"') == value,
            "{}: {name}",
            self.name
        );
        let shown = self.node("firmware", "").await;
        let mut hashes = settings
            .iter()
            .filter(|(name, _)| name.contains("SetupPassword"))
            .filter_map(|(_, value)| value.as_str());
        assert!(
            !hashes.any(|hash| hash.len() > 10 && shown.contains(hash)),
            "{} shows a password's hash",
            self.name
        );
        passed
    }

    async fn firmware_list(&self) -> String {
        let listed = self.firmware().await.components;
        for entry in self.bmc(|bmc| {
            bmc.tree
                .members(&bmc.updates()["FirmwareInventory"])
                .iter()
                .map(|path| bmc.tree.get(path).clone())
                .collect::<Vec<_>>()
        }) {
            let version = entry["Version"].as_str().unwrap_or_default().trim();
            assert!(
                version.is_empty()
                    || is_copy(&entry)
                    || listed.iter().any(|it| it.version == version),
                "{} does not list {entry}",
                self.name
            );
        }
        let distinct: std::collections::BTreeSet<_> =
            listed.iter().map(|component| (&component.name, &component.version)).collect();
        assert_eq!(distinct.len(), listed.len(), "{} lists a version twice: {listed:?}", self.name);
        let nics = listed.iter().filter(|it| it.name.starts_with("nic:")).count();
        assert!(nics > 0 || self.name != "hpe-dl380a-gen12", "{listed:?}");
        (listed.len() - nics).to_string()
    }

    async fn firmware_update(&self, probe: &Value) -> String {
        let listed = self.firmware().await.components;
        let component = ["BIOS", "UEFI", "Firmware:UEFI"]
            .into_iter()
            .find(|name| listed.iter().any(|it| it.name == *name))
            .unwrap_or("bios");
        let url = format!("{}/bios.bin", self.lab.web.url);
        let steps = json!([{"interface": "firmware", "step": "update", "args": {"settings": [{"component": component, "url": url}]}}]);
        if !self.cleans(probe, "firmware update", &format!("--plugin-steps {steps}")).await {
            return "–".to_owned();
        }
        let installed = self.bmc(|bmc| bmc.installed.clone());
        let [(image, targets)] = &installed[..] else {
            panic!("{} installed {installed:?}", self.name)
        };
        assert!([url.as_str(), FIRMWARE].contains(&image.as_str()), "{}: {image}", self.name);
        assert!(
            !["Previous", "Backup", "Golden", "Pending"]
                .iter()
                .any(|spare| targets.to_string().contains(spare)),
            "{}: {targets}",
            self.name
        );
        if self.name.starts_with("nvidia-gb200") && *image != url {
            assert_eq!(*targets, json!(["/redfish/v1/Chassis/HGX_Chassis_0"]));
        }
        if *image == url { "URL" } else { "upload" }.to_owned()
    }

    async fn raid(&self, probe: &Value) -> bool {
        let config = json!({"logical_disks": [{"size_gb": 100, "raid_level": "1", "controller": "hardware", "volume_name": "system"}]});
        self.node("set", &format!("--target-raid-config {config}")).await;
        let passed = self
            .cleans(
                probe,
                "RAID",
                "--clean-step delete_configuration --clean-step create_configuration",
            )
            .await;
        let volumes = self.bmc(|bmc| {
            bmc.volumes()
                .iter()
                .map(|it| json!([it["Name"], it["RAIDType"], it["CapacityBytes"]]))
                .collect::<Vec<_>>()
        });
        assert!(
            !passed || volumes == [json!(["system", "RAID1", 100_u64 << 30])],
            "{} has {volumes:?}",
            self.name
        );
        let status = self.lab.site.status(&self.name).await;
        // The agent's kernel may still show a deleted volume, which the next cleaning would miss.
        assert!(!passed || status.survey.is_empty(), "{}: {:?}", self.name, status.survey);
        assert_eq!(
            status.raid.len(),
            // That recording's boot device has a mirror that cannot be deleted.
            usize::from(passed || self.name == "hpe-dl380a-gen12"),
            "{}",
            self.name
        );
        passed
    }

    async fn pxe(&self, probe: &Value) -> bool {
        let passed = self.tries(probe, "PXE", "power reboot", "--boot-device network --wait").await;
        assert!(!passed || self.booted() == "network", "{} booted {}", self.name, self.booted());
        passed
    }

    async fn disk(&self, probe: &Value) -> bool {
        let passed = self
            .tries(
                probe,
                "disk",
                "deploy",
                &format!("--image {} --wait", self.lab.file("disk.raw")),
            )
            .await;
        if passed {
            assert_eq!(
                (self.booted().as_str(), self.bmc(|bmc| bmc.media())),
                ("disk", Vec::new()),
                "{}",
                self.name
            );
            let mut written = [0];
            std::os::unix::fs::FileExt::read_exact_at(
                &fs::File::open(self.lab.site.file(self.number, "a.img")).unwrap(),
                &mut written,
                2 << 20,
            )
            .unwrap();
            assert_eq!(written, [7], "{}", self.name);
        }
        self.node("undeploy", "--wait").await;
        passed
    }

    pub(super) fn live_iso(&self) -> String {
        format!("--deploy-interface ramdisk --boot-iso file://{} --wait", self.lab.file("live.iso"))
    }

    /// The machine must also boot the ISO after a reboot.
    async fn iso(&self, probe: &Value) -> bool {
        let passed = self.tries(probe, "ISO", "deploy", &self.live_iso()).await;
        if passed {
            self.node("power reboot", "--wait").await;
            let boots = self.bmc(|bmc| bmc.boots.clone());
            assert!(
                boots.iter().rev().take(2).all(|boot| boot.ends_with("/boot.iso")),
                "{} booted {boots:?}",
                self.name
            );
        }
        self.node("undeploy", "--wait").await;
        passed
    }

    async fn config_drive(&self, probe: &Value) -> bool {
        let passed = self
            .tries(
                probe,
                "config drive",
                "deploy",
                &format!("{} --meta-data name=a", self.live_iso()),
            )
            .await;
        let media = self.bmc(|bmc| bmc.media());
        assert!(
            !passed
                || (self.booted().ends_with("/boot.iso")
                    && media.iter().any(|url| url.contains("config-drives"))),
            "{}: {media:?}",
            self.name
        );
        self.node("undeploy", "--wait").await;
        assert_eq!(self.bmc(|bmc| bmc.media()), [""; 0], "{}", self.name);
        passed
    }
}
