//! How a machine starts: its boot mode, the interface that loads the ramdisk, and kexec.
//!
//! The boot mode and Secure Boot follow from what the node requests, what its image supports and
//! what the machine has now. A deployed system keeps its settings, so that `abort` can start it again.

pub(crate) mod decide;
pub(crate) mod fold;
mod interface;
mod kernel_arguments;
pub mod kexec;
pub mod queries;
mod rules;
pub(crate) mod static_network;
pub mod url_secrets;

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{Display, IntoStaticStr, VariantArray};

use crate::inspection::Disk;
use crate::model::json::{JsonMap, parse_bool, text_of};
use crate::model::{Invalid, Problem, Reason, choice};
use crate::node::NodeSpec;

pub use self::interface::BootInterface;
pub use self::kernel_arguments::KernelArguments;
pub use self::static_network::{StaticNetwork, drive_network_problem};

/// The key of `instance_info` or `properties` that disables the boot checks of an image.
pub const SKIP_BOOT_CHECK: &str = "skip_boot_check";

/// How firmware starts an operating system. The names are Ironic's, and are stored.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum BootMode {
    /// Legacy BIOS: the code in the disk's first sector.
    Bios,
    /// UEFI: a loader on an EFI system partition.
    Uefi,
}

impl FromStr for BootMode {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("boot_mode", text)
    }
}

/// The last boot whose mode an agent has reported. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SeenBoot {
    /// The mode in which the agent ran.
    pub mode: BootMode,
    /// The mode that the BMC showed meanwhile, if any.
    pub shown: Option<BootMode>,
}

impl SeenBoot {
    /// A boot in `mode`, during which the BMC showed `shown`.
    #[must_use]
    pub const fn new(mode: BootMode, shown: Option<BootMode>) -> Self {
        Self { mode, shown }
    }
}

/// The boot settings that a node requests. `instance_info` takes precedence over `properties`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BootRequest {
    /// The mode; Secure Boot implies UEFI.
    pub mode: Option<BootMode>,
    /// Whether the deployed system boots with Secure Boot. `None` leaves the setting unchanged.
    pub secure_boot: Option<bool>,
    /// Whether to deploy an image that seems unable to boot.
    pub skips_check: bool,
}

impl BootRequest {
    /// Reads the request from a node's `capabilities`.
    ///
    /// # Errors
    /// [`Invalid`] naming the key whose value is not allowed.
    pub fn of(spec: &NodeSpec) -> Result<Self, Invalid> {
        let mut request = Self::default();
        for (section, map) in
            [("properties", &spec.properties), ("instance_info", &spec.instance_info)]
        {
            request.read(map).map_err(|invalid| invalid.under(section))?;
        }
        match (request.secure_boot, request.mode) {
            (Some(true), Some(BootMode::Bios)) => {
                let reason = "needs boot_mode `uefi`, and boot_mode is `bios`";
                Err(Invalid::new("capabilities.secure_boot", "true", reason))
            }
            (Some(true), _) => Ok(Self { mode: Some(BootMode::Uefi), ..request }),
            (_, _) => Ok(request),
        }
    }

    fn read(&mut self, map: &JsonMap) -> Result<(), Invalid> {
        let mode = |field: &str, text: &str| {
            let mode = text.to_ascii_lowercase().parse();
            mode.map_err(|invalid| Invalid { field: field.to_owned(), ..invalid })
        };
        let flag = |field: &str, text: &str| {
            parse_bool(text).ok_or_else(|| Invalid::new(field, text, "is neither true nor false"))
        };
        if let Some(text) = map.get("deploy_boot_mode").and_then(text_of) {
            self.mode = Some(mode("deploy_boot_mode", &text)?);
        }
        if let Some(text) = map.get(SKIP_BOOT_CHECK).and_then(text_of) {
            self.skips_check = flag(SKIP_BOOT_CHECK, &text)?;
        }
        let capabilities = capabilities(map)?;
        if let Some(text) = capabilities.get("boot_mode").and_then(text_of) {
            self.mode = Some(mode("capabilities.boot_mode", &text)?);
        }
        if let Some(text) = capabilities.get("secure_boot").and_then(text_of) {
            self.secure_boot = Some(flag("capabilities.secure_boot", &text)?);
        }
        Ok(())
    }
}

/// The `capabilities` of `properties` or `instance_info`, in any of Ironic's forms: an object, an
/// object as JSON text, or `name:value,name:value`.
///
/// # Errors
/// [`Invalid`] for any other form.
pub fn capabilities(map: &JsonMap) -> Result<JsonMap, Invalid> {
    let malformed = |value: &str| {
        Invalid::new("capabilities", value, "is neither an object nor `name:value,name:value`")
    };
    match map.get("capabilities") {
        None | Some(Value::Null) => Ok(JsonMap::new()),
        Some(Value::Object(object)) => Ok(object.clone()),
        Some(Value::String(text)) if text.trim_start().starts_with('{') => {
            serde_json::from_str(text).map_err(|_| malformed(text))
        }
        Some(Value::String(text)) => {
            let items = text.split(',').filter(|item| !item.trim().is_empty());
            let pair = |item: &str| {
                let (name, value) = item.split_once(':').ok_or_else(|| malformed(text))?;
                Ok((name.trim().to_owned(), value.trim().into()))
            };
            items.map(pair).collect()
        }
        Some(other) => Err(malformed(&other.to_string())),
    }
}

/// The boot capabilities of a whole-disk image. A mode is ruled out only where that is certain.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageBoot {
    /// Whether it has a partition table.
    pub has_table: bool,
    /// The sector size that the table was written for, if it can be determined.
    pub sector_bytes: Option<u32>,
    /// Whether its first sector has boot code.
    pub bios: bool,
    /// Whether it has, or may have, an EFI loader.
    pub uefi: bool,
    /// The architectures of its EFI loaders, such as `x86_64`; empty if they are not known.
    pub architectures: Vec<String>,
    /// A human-readable summary of the findings.
    pub summary: String,
}

impl ImageBoot {
    /// The disk that the agent lays out around a partition image: a GPT with an EFI system
    /// partition.
    #[must_use]
    pub fn of_partition_image() -> Self {
        let summary = "one file system, for which the agent creates an EFI system partition";
        Self { has_table: true, uefi: true, summary: summary.to_owned(), ..Self::default() }
    }

    /// Checks that the image is a disk, and was laid out for one of the `disks` that it may be
    /// written to.
    ///
    /// # Errors
    /// [`Problem`] if it has no partition table and cannot boot otherwise, or has another sector
    /// size.
    pub fn check_partition_table<'a>(
        &self,
        disks: impl IntoIterator<Item = &'a Disk>,
    ) -> Result<(), Problem> {
        if !self.has_table && !self.bios && !self.uefi {
            let problem = "has no partition table";
            let remedy = "Check that the source is a disk image; for a single file system, use image_type `partition`";
            return Err(self.unbootable(Reason::ImageNoPartitionTable, problem, remedy));
        }
        let Some(sector_bytes) = self.sector_bytes else { return Ok(()) };
        let disks: Vec<_> = disks.into_iter().collect();
        let fits = |disk: &&Disk| [0, sector_bytes].contains(&disk.logical_sector_bytes);
        match disks.first() {
            Some(Disk { name, logical_sector_bytes, .. }) if !disks.iter().any(fits) => {
                let problem = format!(
                    "is laid out for sectors of {sector_bytes} bytes, and disk {name} has sectors of {logical_sector_bytes}"
                );
                Err(self.unbootable(
                    Reason::ImageSectorSize,
                    &problem,
                    "Use an image made for such disks",
                ))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The mode for a deployment: the `named` one, else the machine's `current` one if the image
    /// boots in it, else the one that the image needs. `architecture` is the machine's, and may be
    /// empty.
    ///
    /// # Errors
    /// [`Problem`] if the image cannot boot in the named mode, or in any.
    pub fn boot_mode(
        &self,
        named: Option<BootMode>,
        current: Option<BootMode>,
        architecture: &str,
    ) -> Result<BootMode, Problem> {
        let first = named.or(current).unwrap_or(BootMode::Uefi);
        let Err(refused) = self.check_boots_in(first, architecture) else { return Ok(first) };
        let other = if first == BootMode::Uefi { BootMode::Bios } else { BootMode::Uefi };
        let may_switch = named.is_none() && self.check_boots_in(other, architecture).is_ok();
        if may_switch { Ok(other) } else { Err(refused) }
    }

    /// Checks that the image may boot in a mode on an architecture.
    ///
    /// # Errors
    /// [`Problem`] if it certainly cannot.
    pub fn check_boots_in(&self, mode: BootMode, architecture: &str) -> Result<(), Problem> {
        let architecture = match architecture.to_ascii_lowercase().as_str() {
            "x86_64" | "amd64" | "x86-64" => Some("x86_64"),
            "aarch64" | "arm64" => Some("aarch64"),
            "riscv64" => Some("riscv64"),
            _ => None,
        };
        // 64-bit x86 machines with 32-bit firmware exist.
        let runs = |loader: &String| {
            architecture
                .is_none_or(|own| loader == own || (own, loader.as_str()) == ("x86_64", "i386"))
        };
        let is_foreign = !self.architectures.is_empty() && !self.architectures.iter().any(runs);
        let has_no_bios = mode == BootMode::Bios && architecture.is_some_and(|own| own != "x86_64");
        if is_foreign || has_no_bios {
            let problem =
                format!("cannot boot on {} in {mode} mode", architecture.unwrap_or_default());
            let remedy = "Use an image for this architecture, or correct properties.cpu_arch";
            return Err(self.unbootable(Reason::ImageArchitecture, &problem, remedy));
        }
        let can_boot = if mode == BootMode::Bios { self.bios } else { self.uefi };
        if can_boot {
            return Ok(());
        }
        let remedy = "Use another image, or change boot_mode in the node's capabilities";
        Err(self.unbootable(
            Reason::ImageNotBootable,
            &format!("cannot boot in {mode} mode"),
            remedy,
        ))
    }

    fn unbootable(&self, reason: Reason, problem: &str, remedy: &str) -> Problem {
        let message = format!(
            "the image {problem} (found: {}). {remedy}. To deploy it anyway, set {SKIP_BOOT_CHECK}=true in instance_info or \
             properties",
            self.summary
        );
        Problem { reason, message }
    }
}

#[cfg(test)]
mod tests {
    use BootMode::{Bios, Uefi};
    use serde_json::json;

    use super::*;

    fn request(properties: &Value, instance_info: &Value) -> Result<BootRequest, Invalid> {
        let object = |value: &Value| value.as_object().cloned().unwrap_or_default();
        let (properties, instance_info) = (object(properties), object(instance_info));
        BootRequest::of(&NodeSpec { properties, instance_info, ..NodeSpec::default() })
    }

    fn image(bios: bool, uefi: bool) -> ImageBoot {
        ImageBoot { has_table: true, bios, uefi, ..ImageBoot::default() }
    }

    #[test]
    fn request_reads_every_form_and_prefers_instance_info() {
        let bios = json!({"capabilities": "cpu_vt:true, boot_mode: bios"});
        assert_eq!(request(&bios, &json!({})).unwrap().mode, Some(Bios));
        for instance in [
            json!({"capabilities": {"boot_mode": "uefi"}}),
            json!({"capabilities": "{\"boot_mode\": \"UEFI\"}"}),
            json!({"deploy_boot_mode": "uefi"}),
        ] {
            assert_eq!(request(&bios, &instance).unwrap().mode, Some(Uefi), "{instance}");
        }
        let secure =
            request(&json!({}), &json!({"capabilities": {"secure_boot": "true"}})).unwrap();
        assert_eq!((secure.mode, secure.secure_boot), (Some(Uefi), Some(true)));
    }

    #[test]
    fn request_names_the_wrong_key() {
        for (capabilities, field) in [
            (json!("boot_mode:legacy"), "properties.capabilities.boot_mode"),
            (json!("boot_mode=bios"), "properties.capabilities"),
            (json!({"secure_boot": "maybe"}), "properties.capabilities.secure_boot"),
            (json!("boot_mode:bios,secure_boot:true"), "capabilities.secure_boot"),
        ] {
            let refused = request(&json!({"capabilities": capabilities}), &json!({})).unwrap_err();
            assert_eq!(refused.field, field);
        }
    }

    #[test]
    fn boot_mode_prefers_named_then_current_then_supported() {
        let cases = [
            // (image boots in BIOS, in UEFI, named, current, chosen)
            (true, true, None, Some(Bios), Some(Bios)),
            (true, true, None, None, Some(Uefi)),
            (true, true, Some(Bios), Some(Uefi), Some(Bios)),
            (true, false, None, Some(Uefi), Some(Bios)),
            (false, true, None, Some(Bios), Some(Uefi)),
            (true, false, Some(Uefi), Some(Bios), None),
            (false, false, None, Some(Uefi), None),
        ];
        for (bios, uefi, named, current, chosen) in cases {
            let found = image(bios, uefi).boot_mode(named, current, "x86_64");
            assert_eq!(found.ok(), chosen, "{bios} {uefi} {named:?} {current:?}");
        }
    }

    #[test]
    fn boot_mode_rejects_loader_of_another_architecture() {
        let arm = ImageBoot { architectures: vec!["aarch64".to_owned()], ..image(true, true) };
        assert_eq!(
            arm.boot_mode(None, None, "x86_64").unwrap_err().reason.as_str(),
            "IMAGE_ARCHITECTURE"
        );
        assert_eq!(arm.boot_mode(None, None, "arm64"), Ok(Uefi));
        assert_eq!(arm.boot_mode(None, None, ""), Ok(Uefi));
        image(true, false).boot_mode(None, None, "aarch64").unwrap_err();
    }

    #[test]
    fn check_partition_table_requires_table_and_matching_sector_size() {
        let disk = |logical_sector_bytes| Disk { logical_sector_bytes, ..Disk::default() };
        let mbr = ImageBoot { sector_bytes: Some(512), ..image(true, false) };
        assert_eq!(
            mbr.check_partition_table(&[disk(4096)]).unwrap_err().reason.as_str(),
            "IMAGE_SECTOR_SIZE"
        );
        mbr.check_partition_table(&[disk(4096), disk(512)]).unwrap();
        let refused = ImageBoot::default().check_partition_table([]).unwrap_err();
        let remedy = "set skip_boot_check=true in instance_info or properties";
        assert!(refused.message.ends_with(remedy), "{refused:?}");
    }
}
