//! BMCs without a published recording, derived from that of a similar model.

use bessemer_testkit::redfish::{Behaviour, Quirk, Recorded, Tree, target};
use serde_json::Value;

/// The BMC of a recording, and its variants.
pub(super) fn of(name: &str, tree: &Tree) -> Vec<(String, Recorded)> {
    let with = |behaviours: &[Behaviour]| {
        let mut bmc = Recorded::new(tree.clone());
        bmc.behaviours.extend(behaviours);
        bmc
    };
    let variant = match name {
        "dell-idrac9-6.00" => Some(("as-idrac8", idrac8(tree))),
        "dell-idrac9-7.10" => Some(("as-idrac10", Recorded::new(with_version(tree, "1.20.25.00")))),
        "supermicro-x13" => Some(("unlicensed", with(&[Behaviour::Unlicensed]))),
        "nvidia-gb200" => {
            Some(("with-tasks-and-pages", with(&[Behaviour::InsertsByTask, Behaviour::Pages])))
        }
        _ => None,
    };
    let variant = variant.map(|(suffix, bmc)| (format!("{name}-{suffix}"), bmc));
    std::iter::once((name.to_owned(), with(&[]))).chain(variant).collect()
}

fn with_version(tree: &Tree, version: &str) -> Tree {
    let mut bmc = Recorded::new(tree.clone());
    bmc.tree.edit(&bmc.manager())["FirmwareVersion"] = version.into();
    bmc.tree
}

/// Only the manager has drives, and BIOS settings take no apply time.
fn idrac8(tree: &Tree) -> Recorded {
    let mut bmc = Recorded::new(with_version(tree, "2.86.86.86"));
    bmc.quirks.insert(Quirk::LacksAttributes);
    bmc.tree.edit(&bmc.system)["VirtualMedia"] = Value::Null;
    bmc.tree.edit(&target(&bmc.system()["Bios"]))["@Redfish.Settings"]["SupportedApplyTimes"] =
        Value::Null;
    bmc
}
