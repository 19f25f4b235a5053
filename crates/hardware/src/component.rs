//! Firmware components, and the names that select them.

use strum::{EnumString, IntoStaticStr};

/// The part of a machine that an image is for. It decides how the image becomes active.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, EnumString, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Role {
    /// The BMC that serves the requests.
    Bmc,
    /// The BIOS or UEFI.
    Bios,
    /// A CPLD or an FPGA.
    Logic,
    /// A card, a drive or any other part.
    #[default]
    Device,
}

impl Role {
    /// The role that the words of a name or an id indicate.
    #[must_use]
    pub fn named(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| has_word(&text, word));
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        // NVIDIA names a root of trust after the part that it guards, and has a second controller.
        if has(&["erot"]) {
            Self::Device
        } else if has(&["cpld", "cpldmb", "cpldmid", "fpga"]) || mentions(&["programmable logic"]) {
            Self::Logic
        } else if has(&["bios", "hostbios", "uefi"]) || mentions(&["system rom"]) {
            Self::Bios
        } else if has(&["bmc", "hostbmc", "idrac", "ilo", "xcc"]) && !has(&["hgx", "module"])
            || mentions(&["remote access controller", "lifecycle controller"])
        {
            Self::Bmc
        } else {
            Self::Device
        }
    }
}

/// Whether lower-case `text` has this run of letters.
pub(crate) fn has_word(text: &str, word: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphabetic()).any(|it| it == word)
}

/// One instance of a firmware component.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Component {
    /// Its kind or its slot, which is the same on all machines of a model and after an update.
    /// Several instances can share it.
    pub name: String,
    /// Empty if the BMC reports none.
    pub version: String,
    pub role: Role,
    /// Whether it is a backup, or an image that does not run yet.
    pub is_spare: bool,
    /// Its place, if `name` is a kind. It selects this instance.
    pub slot: Option<String>,
    /// The name under which releases up to 0.4.0 listed it, if that is another. Stored runbooks and
    /// Ironic's clients use it.
    pub former_name: Option<String>,
    /// The BMC's id.
    pub id: String,
    /// Its path in the BMC's inventory, if it has one.
    pub path: Option<String>,
}

impl Component {
    /// A running component that has only this name.
    #[must_use]
    pub fn new(name: &str, version: &str) -> Self {
        let (role, name) = (Role::named(name), name.to_owned());
        Self { name, version: version.to_owned(), role, ..Self::default() }
    }
}

/// The instances that a name, a slot or an id selects.
#[must_use]
pub(crate) fn select<'a>(components: &'a [Component], name: &str) -> Vec<&'a Component> {
    let matching = |test: &dyn Fn(&Component) -> bool| -> Vec<_> {
        components.iter().filter(|it| test(it)).collect()
    };
    let has_slot = |it: &Component, slot: &str| it.slot.as_deref() == Some(slot);
    let in_other_case = components.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    // A name that was copied from another machine, or from before an update.
    let kind = without_address(name);
    let slot = slot_in_id(name).filter(|_| name.starts_with("Installed-"));
    [
        matching(&|it| it.name == name),
        matching(&|it| {
            has_slot(it, name) || it.id == name || it.former_name.as_deref() == Some(name)
        }),
        matching(&|it| in_other_case.is_some_and(|first| first.name == it.name)),
        matching(&|it| it.name == kind || slot.is_some_and(|slot| has_slot(it, slot))),
    ]
    .into_iter()
    .find(|found| !found.is_empty())
    .unwrap_or_default()
}

/// An iDRAC's id is `Installed-KIND-VERSION__SLOT`.
pub(crate) fn slot_in_id(id: &str) -> Option<&str> {
    id.split_once("__").map(|it| it.1)
}

/// A name without the MAC address or the port's GUID that an iDRAC appends.
pub(crate) fn without_address(name: &str) -> String {
    let is_byte = |it: &str| it.len() == 2 && it.bytes().all(|digit| digit.is_ascii_hexdigit());
    let is_address = |word: &str| word.split(':').count() >= 6 && word.split(':').all(is_byte);
    if !name.split(' ').any(is_address) {
        return name.to_owned();
    }
    let words: Vec<_> = name.split(' ').filter(|word| !is_address(word)).collect();
    words.join(" ").trim_end_matches([' ', '-']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_follows_from_the_words_of_a_name() {
        let cases: [(Role, &[&str]); 4] = [
            (Role::Bmc, &["bmc", "iLO 5", "FW_BMC_0", "HostBMC_0", "Firmware:BMC"]),
            (Role::Bios, &["bios", "System ROM", "Firmware:UEFI", "HostBIOS_0"]),
            (Role::Logic, &["System CPLD", "CPLDMB_0", "System Programmable Logic Device"]),
            (Role::Device, &["HGX_FW_BMC_0", "FW_ERoT_BMC_0", "iDRAC Service Module", "nic:1"]),
        ];
        for (role, names) in cases {
            names.iter().for_each(|name| assert_eq!(Role::named(name), role, "{name}"));
        }
    }
}
