//! The compact form of a node for the map and the table.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::fitness::Availability;
use bessemer_domain::inspection::Inventory;
use bessemer_domain::node::{HardwareType, Node, ProvisionState};
use bessemer_domain::{State, Timestamp, plan};
use bessemer_wire::{quantity, redact};
use serde_json::{Value, json};
use strum::VariantArray;

use super::attention;
use super::view::View;
use crate::dashboard::phase::Phase;

/// All rows, and the list of states that they index.
pub(super) fn snapshot(state: &State, view: &View) -> Value {
    let states: Vec<_> = ProvisionState::VARIANTS
        .iter()
        .map(|state| {
            let phase = Phase::of(*state);
            json!({ "name": state.into_str(), "phase": phase.into_str(), "mark": phase.mark() })
        })
        .collect();
    let rows: Vec<_> = view.nodes(state).map(|node| row(state, view, node)).collect();
    json!({ "revision": state.tip().revision.0, "states": states, "rows": rows })
}

/// `[id, name, version, state, since, group, class, conductor, flags, what it waits for, since,
/// until, details, search terms, group on the map]`. Times are milliseconds since 1970, or 0 for
/// none. Flags: 1 in maintenance, 2 has an error, 4 is drawn as failed, 8 free, 16 leased, 32 unfit.
pub(super) fn row(state: &State, view: &View, node: &Node) -> Value {
    let wait = plan::queries::waiting_on(state, node);
    let (what, since, until) = match &wait {
        Some(wait) => {
            (wait.what.as_str(), milliseconds(wait.since), wait.until.map_or(0, milliseconds))
        }
        None => ("", 0, 0),
    };
    let place = ProvisionState::VARIANTS.iter().position(|known| *known == node.provision.state);
    let flags = u8::from(node.maintenance.is_some())
        | u8::from(node.last_error.is_some()) << 1
        | u8::from(Phase::of_node(node) == Phase::Failed) << 2
        | match state.availability(node) {
            Availability::Free => 8,
            Availability::Leased => 16,
            Availability::Unfit => 32,
            Availability::Other => 0,
        };
    json!([
        node.id.to_string(),
        node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
        node.version,
        place.unwrap_or_default(),
        milliseconds(node.provision.since),
        node.spec.conductor_group,
        node.spec.resource_class,
        state.owner(node).map(ToString::to_string).unwrap_or_default(),
        flags,
        what,
        since,
        until,
        details(state, node),
        search_terms(state, node),
        view.group_of(state, node),
    ])
}

/// MAC addresses are written with colons, hyphens or nothing. `fleet.js` does the same.
pub(super) fn without_separators(text: &str) -> String {
    text.to_lowercase().replace([':', '-'], "")
}

/// The search terms besides name and id. The page's own redaction cannot recognize a URL
/// without its separators, and a match would reveal a secret, so the address is redacted here.
pub(super) fn search_terms(state: &State, node: &Node) -> String {
    let [_, image, addresses, _, reasons, owner, allocation] = details(state, node);
    let prefix = node.spec.hardware_type().and_then(HardwareType::key_prefix);
    let bmc = prefix.and_then(|it| node.spec.driver_info.get(&format!("{it}_address"))?.as_str());
    let mut terms =
        vec![image, addresses, reasons, owner, allocation, node.spec.resource_class.clone()];
    terms.extend(node.last_error.as_deref().map(redact::text));
    terms.extend(bmc.map(redact::address));
    terms.extend(state.ports().of(node.id).map(|port| port.spec.address.to_string()));
    without_separators(terms.join(" ").trim())
}

/// Power, image, address, hardware, the reasons for attention, owner and allocation. Readers see
/// them too, so URLs are redacted.
pub(super) fn details(state: &State, node: &Node) -> [String; 7] {
    let deployment = node.deployment.as_deref();
    let source = deployment.and_then(|it| {
        it.spec.image.as_ref().map(|image| &image.source).or(it.spec.boot_iso.as_ref())
    });
    let image =
        source.and_then(|source| source.split(['?', '#']).next()?.rsplit(['/', '@']).next());
    let addresses: Vec<_> = deployment
        .iter()
        .flat_map(|it| it.addresses.iter().flatten())
        .map(ToString::to_string)
        .collect();
    let product = node.machine.model.as_ref().map(|model| model.product.clone());
    let size = node
        .inventory
        .as_ref()
        .map(|it| format!("{} CPUs, {}", it.cpu_count, quantity::bytes(it.memory_bytes)));
    let gpus = match node.inventory.as_deref().map(Inventory::gpu_count) {
        None | Some(0) => String::new(),
        Some(1) => "1 GPU".to_owned(),
        Some(count) => format!("{count} GPUs"),
    };
    let hardware: Vec<_> =
        product.into_iter().chain([gpus]).chain(size).filter(|part| !part.is_empty()).collect();
    [
        node.power
            .state
            .map_or("", |state| if state == PowerState::On { "on" } else { "off" })
            .to_owned(),
        image.unwrap_or_default().to_owned(),
        addresses.join(", "),
        hardware.join(", "),
        attention::reasons(state, node),
        match (node.spec.owner.as_str(), node.spec.lessee.as_str()) {
            (owner, "") => owner.to_owned(),
            ("", lessee) => format!("leased to {lessee}"),
            (owner, lessee) => format!("{owner}, leased to {lessee}"),
        },
        node.allocation.map(|id| state.allocation_label(id)).unwrap_or_default(),
    ]
}

const fn milliseconds(at: Timestamp) -> u64 {
    at.as_micros() / 1000
}
