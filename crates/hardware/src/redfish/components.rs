//! The firmware inventory (DSP0268, `SoftwareInventory`), with names that a baseline can use.
//!
//! A name follows from its own entry, and so not from what else the machine has. It is the entry's
//! `Name` without addresses, versions and list numbers. If that says nothing, it is the `Id`, and if
//! that changes between machines or versions, the `Description`.

use super::resource::{Resource, same_path};
use super::service::Service;
use crate::component::{has_word, slot_in_id, without_address};
use crate::{Component, HardwareError, Role};

/// Words in the id or name of an image that is not the running one.
const SPARE_WORDS: [&str; 7] =
    ["previous", "backup", "golden", "staging", "pending", "redundant", "available"];

/// A name that has only these words does not tell one kind of part from another.
const GENERIC_WORDS: [&str; 7] =
    ["bundle", "component", "device", "firmware", "inventory", "networkadapter", "software"];

/// The places that HPE gives to parts without a slot.
const NO_SLOTS: [&str; 3] = ["", "System Board", "Embedded Device"];

/// The entries of the inventory. `manager` tells which image the BMC runs.
pub(super) async fn read(
    service: &Service,
    updates: &Resource,
    manager: Option<&Resource>,
) -> Result<Vec<Component>, HardwareError> {
    let mut entries = service.members(updates, "/FirmwareInventory").await?;
    // An iDRAC lists an installed image again as `Current-…`.
    let ids: Vec<_> = entries.iter().map(Resource::id).collect();
    let place = |id: &str, prefix| {
        id.strip_prefix(prefix).map(|rest| slot_in_id(rest).unwrap_or(rest).to_owned())
    };
    let installed: Vec<_> = ids.iter().filter_map(|id| place(id, "Installed-")).collect();
    entries.retain(|it| place(&it.id(), "Current-").is_none_or(|it| !installed.contains(&it)));

    let active = manager.map(|it| it.label("/Links/ActiveSoftwareImage/@odata.id"));
    let active = active.filter(|path| entries.iter().any(|it| same_path(&it.path, path)));
    let former: Vec<_> = entries.iter().map(|it| marked(&it.label("/Name"), it)).collect();
    // NVIDIA's variant of OpenBMC numbers its devices, and keeps those numbers.
    let is_nvidia = ids.iter().any(|id| id.starts_with("FW_") || id.starts_with("HGX_"));
    let named = entries.iter().zip(&former).map(|(entry, name)| {
        let is_unique = !name.is_empty() && former.iter().filter(|it| *it == name).count() == 1;
        let former_name = if is_unique { name.clone() } else { entry.id() };
        let component = component(entry, active.as_deref(), is_nvidia);
        let is_other =
            former_name != component.name && Some(&former_name) != component.slot.as_ref();
        Component { former_name: is_other.then_some(former_name), ..component }
    });
    Ok(named.collect())
}

fn component(entry: &Resource, active: Option<&str>, is_nvidia: bool) -> Component {
    let (id, version) = (entry.id(), entry.label("/Version"));
    let (kind, is_id_a_number) = kind(entry);
    let slot = match slot_in_id(&id).or_else(|| openbmc_device(entry, &id).filter(|_| !is_nvidia)) {
        Some(slot) => Some(slot.to_owned()),
        None if is_opaque(&id) || is_id_a_number => {
            Some(entry.label("/Oem/Hpe/DeviceContext")).filter(|it| !NO_SLOTS.contains(&&**it))
        }
        None => Some(id.clone()),
    };
    let description = Some(entry.label("/Description")).filter(|it| !is_generic(it));
    let name = match is_generic(&kind) {
        true => slot.clone().or(description).unwrap_or_else(|| id.clone()),
        false => kind,
    };
    let is_active = active.map(|path| same_path(path, &entry.path));
    let role = match is_active {
        Some(true) => Role::Bmc,
        _ if entry.label("/Description") == "Host image" => Role::Bios,
        Some(false) | None => Role::named(&format!("{name} {id}")),
    };
    // OpenBMC describes the image that it runs and its backup alike.
    let is_backup = role == Role::Bmc && is_active == Some(false) && slot.is_none();
    let is_spare = spare_word(entry).is_some() || (is_backup && name == "BMC image");
    let name = match spare_word(entry) {
        None if is_spare => format!("{name} (backup)"),
        Some(_) | None => marked(&name, entry),
    };
    // Dell's rollback image has the slot of the running one.
    let slot = slot.filter(|it| *it != name && (!is_spare || *it == id));
    let path = Some(entry.path.clone());
    Component { name, version, role, is_spare, slot, former_name: None, id, path }
}

/// The entry's `Name` without the parts that differ between machines and versions, and whether it
/// starts with a number from a list, as Supermicro's `NIC9 System Slot10 AOC-STGS-i2T` does.
fn kind(entry: &Resource) -> (String, bool) {
    let (id, name) = (entry.id(), without_address(&entry.label("/Name")));
    if let Some(rest) = name.strip_prefix(&format!("{id} ")).filter(|it| it.contains("Slot")) {
        let word = id.trim_end_matches(|digit: char| digit.is_ascii_digit());
        return (format!("{word} {rest}").trim().to_owned(), word != id);
    }
    let version = entry.label("/Version");
    let is_version = |word: &&str| {
        let word = word.trim_end_matches(',');
        version.len() > 3 && (word == version || word.strip_prefix('v') == Some(&version))
    };
    let words: Vec<_> = name.split(' ').take_while(|word| !is_version(word)).collect();
    if words.len() == name.split(' ').count() {
        return (name, false);
    }
    // Dell lists more numbers of the release after commas.
    (words.join(" ").split(',').next().unwrap_or_default().to_owned(), false)
}

/// OpenBMC's id is the device's name and a random number, which changes with each image and each
/// restart.
fn openbmc_device<'a>(entry: &Resource, id: &'a str) -> Option<&'a str> {
    let (device, number) = id.rsplit_once('_')?;
    let is_openbmc = entry.label("/Name") == "Software Inventory"
        && entry.label("/Description").ends_with(" image");
    (is_openbmc && number.parse::<u16>().is_ok() && !is_opaque(id)).then_some(device)
}

fn is_generic(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.all(|word| word.is_empty() || GENERIC_WORDS.contains(&word))
}

/// Whether an id is a position in a list, a digest of the version or a UUID.
fn is_opaque(id: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let is_hex = id.chars().all(|letter| letter.is_ascii_hexdigit() || "-_".contains(letter));
    id.chars().all(is_digit) || (is_hex && id.len() >= 8)
}

fn spare_word(entry: &Resource) -> Option<&'static str> {
    let words = format!("{} {}", entry.id(), entry.label("/Name")).to_ascii_lowercase();
    SPARE_WORDS.into_iter().find(|word| has_word(&words, word))
}

/// `name`, with the word that tells a spare image from the running one.
fn marked(name: &str, entry: &Resource) -> String {
    match spare_word(entry) {
        Some(word) if !has_word(&name.to_ascii_lowercase(), word) => format!("{name} ({word})"),
        Some(_) | None => name.to_owned(),
    }
}

/// The network cards that report a version, under Ironic's prefix `nic:`.
pub(super) fn of_adapters(adapters: &[Resource]) -> Vec<Component> {
    let mut cards = Vec::<Component>::new();
    for adapter in adapters {
        let version = adapter.label("/Controllers/0/FirmwarePackageVersion");
        let (id, model) = (adapter.id(), adapter.label("/Model"));
        let serial = Some(adapter.label("/SerialNumber")).filter(|it| !it.is_empty());
        let former_name = format!("nic:{}", serial.unwrap_or_else(|| id.clone()));
        // An iLO gives its adapters other ids at each boot.
        let name = match (is_opaque(&id), model.is_empty()) {
            (false, _) => format!("nic:{id}"),
            (true, false) => format!("nic:{model}"),
            (true, true) => former_name.clone(),
        };
        // Some BMCs list one card as several adapters.
        let is_known = |it: &Component| *it.former_name.as_ref().unwrap_or(&it.name) == former_name;
        if !version.is_empty() && !cards.iter().any(is_known) {
            let former_name = Some(former_name).filter(|it| *it != name);
            let id = format!("nic:{id}");
            cards.push(Component { name, version, former_name, id, ..Component::default() });
        }
    }
    cards
}
