//! The suite's second pass: the BMC accepts each change and does not apply it.

use bessemer_testkit::redfish::{Quirk, target};
use serde_json::{Value, json};

use super::operations::Machine;

impl Machine<'_> {
    /// Starts with an available node.
    pub(super) async fn no_ignored_change_succeeds(&self, probe: &Value) {
        let offers = |operation: &str| probe["operations"][operation]["offered"] == true;
        self.node("set", "--driver-info bmc_apply_timeout=1").await;
        self.bmc(|bmc| {
            bmc.quirks.insert(Quirk::IgnoresChanges);
            if !bmc.system()["SecureBoot"].is_null() {
                bmc.tree.edit(&target(&bmc.system()["SecureBoot"]))["SecureBootEnable"] =
                    false.into();
            }
        });
        if offers("ISO") {
            self.deployments(probe).await;
        } else {
            self.node("set", "--boot-interface ipxe").await;
        }
        self.node("manage", "--wait").await;
        let url = format!("{}/bios.bin", self.lab.web.url);
        // Without a version, an ignored update looks like one of the installed firmware.
        let image = json!({"component": "bios", "url": url, "version": "99.0"});
        let step =
            |interface, step, args| json!([{"interface": interface, "step": step, "args": args}]);
        let cleanings = [
            ("BIOS settings", self.bios_change().2),
            ("firmware update", step("firmware", "update", json!({"settings": [image]}))),
            ("Secure Boot", step("management", "set_secure_boot", json!({"enabled": true}))),
        ];
        for (_, steps) in cleanings.iter().filter(|it| offers(it.0)) {
            self.is_not_applied("clean", &format!("--wait --plugin-steps {steps}")).await;
        }
        if offers("RAID") {
            self.is_not_applied("clean", "--wait --clean-step delete_configuration").await;
            self.bmc(|bmc| bmc.tree.remove(&target(bmc.volumes()[0])));
            self.is_not_applied("clean", "--wait --clean-step create_configuration").await;
        }
    }

    async fn deployments(&self, probe: &Value) {
        let boot = self.bmc(|bmc| bmc.system()["Boot"].clone());
        let allows_legacy =
            boot["BootSourceOverrideMode@Redfish.AllowableValues"] != json!(["UEFI"]);
        let cases = [
            (probe["operations"]["Secure Boot"]["offered"] == true, "secure_boot:true"),
            (boot["BootSourceOverrideMode"] == "UEFI" && allows_legacy, "boot_mode:bios"),
        ];
        for (_, capability) in cases.iter().filter(|it| it.0) {
            self.node(
                "set",
                &format!("--property capabilities={capability} --property skip_boot_check=false"),
            )
            .await;
            self.is_not_applied("deploy", &self.live_iso()).await;
            assert_ne!(
                self.lab.site.status(&self.name).await.secure_boot,
                Some(true),
                "{}",
                self.name
            );
        }
        // That profile sets the boot device by an import, and its step says "not verified".
        if probe["profile"] != "dell-oem" {
            self.node("set", "--property capabilities=cpu_vt:true").await;
            self.bmc(|bmc| bmc.quirks.insert(Quirk::IgnoresBootDevice));
            self.is_not_applied("deploy", &self.live_iso()).await;
            self.bmc(|bmc| bmc.quirks.remove(&Quirk::IgnoresBootDevice));
        }
    }

    /// Also returns the node to its state before the verb.
    async fn is_not_applied(&self, verb: &str, arguments: &str) {
        self.lab
            .site
            .fails(
                &format!("node {verb} {} {arguments}", self.name),
                &["the BMC accepted the change, but"],
            )
            .await;
        assert_eq!(self.lab.site.status(&self.name).await.failure_reason, "NOT_APPLIED");
        self.node("maintenance off", "").await;
        self.node(if verb == "clean" { "manage" } else { "undeploy" }, "--wait").await;
    }
}
