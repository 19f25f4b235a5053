//! The table columns and detail fields of nodes.

use std::time::SystemTime;

use bessemer_proto::v1::{Claim, Node, NodeSpec, NodeStatus, PowerState};
use bessemer_wire::fitness;
use bessemer_wire::inventory::disk_from_proto;
use serde_json::Value;

use super::steps;
use crate::failure::Failure;
use crate::output::{Column, Format, View, json, print, quantity};

pub(crate) const NODES: View<Node> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |node, _| super::name::label(node).to_owned() },
        Column { title: "STATE", wide: false, cell: |node, _| state(node) },
        Column { title: "POWER", wide: false, cell: |node, _| power(node) },
        Column { title: "PROGRESS", wide: false, cell: |node, _| progress(node) },
        Column {
            title: "IN-STATE",
            wide: false,
            cell: |node, now| quantity::age(status(node).provision_state_since.as_ref(), now),
        },
        Column { title: "IMAGE", wide: false, cell: |node, _| image(node) },
        Column { title: "CONDUCTOR", wide: false, cell: |node, _| status(node).conductor.clone() },
        Column { title: "ID", wide: true, cell: |node, _| id(node).to_owned() },
        Column { title: "DRIVER", wide: true, cell: |node, _| spec(node).driver.clone() },
        Column {
            title: "RESOURCE CLASS",
            wide: true,
            cell: |node, _| spec(node).resource_class.clone(),
        },
        Column { title: "OWNER", wide: true, cell: |node, _| spec(node).owner.clone() },
        Column { title: "LESSEE", wide: true, cell: |node, _| spec(node).lessee.clone() },
        Column { title: "HEALTH", wide: true, cell: |node, _| status(node).health.clone() },
        Column { title: "VERSION", wide: true, cell: |node, _| node.version.to_string() },
        Column { title: "ADDRESS", wide: true, cell: |node, _| addresses(node) },
        Column {
            title: "LAST ERROR",
            wide: false,
            cell: |node, _| quantity::with_units(&status(node).last_error),
        },
    ],
    name: |node| super::name::label(node).to_owned(),
    fields: details,
};

static NO_SPEC: std::sync::LazyLock<NodeSpec> = std::sync::LazyLock::new(NodeSpec::default);
static NO_STATUS: std::sync::LazyLock<NodeStatus> = std::sync::LazyLock::new(NodeStatus::default);

fn spec(node: &Node) -> &NodeSpec {
    node.spec.as_ref().unwrap_or(&NO_SPEC)
}

fn status(node: &Node) -> &NodeStatus {
    node.status.as_ref().unwrap_or(&NO_STATUS)
}

fn id(node: &Node) -> &str {
    node.metadata.as_ref().map_or("", |metadata| &metadata.id)
}

fn state(node: &Node) -> String {
    let status = status(node);
    let maintenance = if status.maintenance { " (maintenance)" } else { "" };
    let unfit = if status.availability == "unfit" { " (unfit)" } else { "" };
    format!("{}{maintenance}{unfit}", status.provision_state)
}

fn power(node: &Node) -> String {
    let status = status(node);
    let now = power_word(status.power_state());
    match status.target_power_state() {
        PowerState::Unspecified => now.to_owned(),
        target => format!("{} → {}", if now.is_empty() { "?" } else { now }, power_word(target)),
    }
}

/// The running step, and its progress if known.
fn progress(node: &Node) -> String {
    let status = status(node);
    if let Some(turn) = status.progress.as_ref().and_then(|progress| progress.turn) {
        return format!("queued, {} of {}", turn.position, turn.waiting);
    }
    let Some(step) = steps::running(status) else { return String::new() };
    match steps::transfer(status) {
        Some(transfer) => {
            format!("{} {}", step.name, transfer.figures().split_whitespace().next().unwrap_or(""))
        }
        None => step.name.clone(),
    }
}

/// The addresses that the deployed system has reported, or else those of an idle agent.
fn addresses(node: &Node) -> String {
    let status = status(node);
    let of_system = status.deployment.iter().flat_map(|it| &it.addresses);
    let inventory = status.inventory.iter().filter(|_| status.idle_until.is_some());
    let of_agent = inventory.flat_map(|it| &it.interfaces).flat_map(|it| &it.addresses);
    let all = of_system.chain(of_agent).map(|it| it.split('/').next().unwrap_or_default());
    all.filter(|it| !it.starts_with("fe80:")).collect::<Vec<_>>().join(",")
}

/// The last path segment of the image's source.
fn image(node: &Node) -> String {
    let deployment = status(node).deployment.as_ref();
    let source = deployment
        .and_then(|deployment| deployment.spec.as_ref())
        .and_then(|spec| spec.image.as_ref())
        .map_or("", |image| &image.source);
    crate::commands::image_argument::file_name(source).to_owned()
}

fn network(status: &NodeStatus) -> String {
    let Some(network) = &status.network else { return String::new() };
    let mut lines = vec![bessemer_wire::network::summary(network)];
    lines.extend(network.bindings.iter().cloned());
    let is_bound = |id: &str| network.bindings.iter().any(|it| it.contains(id));
    let unbound = network.vifs.iter().filter(|vif| !is_bound(&vif.id));
    lines.extend(unbound.map(|vif| format!("VIF {}, not bound", vif.id)));
    lines.join("\n")
}

fn staged_image(node: &Node) -> String {
    let staged = status(node).staged_image.as_ref();
    staged.map(|image| format!("{} on {}", image.source, image.device)).unwrap_or_default()
}

#[expect(clippy::too_many_lines, reason = "it has one line for each field")]
fn details(node: &Node, now: SystemTime) -> Vec<(&'static str, String)> {
    let (spec, status) = (spec(node), status(node));
    let metadata = node.metadata.clone().unwrap_or_default();
    let shown = json(node);
    let management = status.management.clone().unwrap_or_default();
    let secure_boot = status.secure_boot.map(|on| if on { "on" } else { "off" });
    let root_disk = status.root_disk.clone().map(|it| disk_from_proto(it).to_string());
    let mut fields = vec![
        ("Name", metadata.name),
        ("ID", metadata.id),
        ("State", state_with_age(node, now)),
        ("Power", power(node)),
        ("Network", network(status)),
        ("Idle agent", status.idle_until.map(|until| format!("until {until}")).unwrap_or_default()),
        ("Staged image", staged_image(node)),
        ("Health", status.health.clone()),
        ("Alerts", Vec::from_iter(status.alerts.iter().map(fitness::describe_alert)).join("\n")),
        (
            "Last checked",
            status.fitness_checked_at.map(|at| quantity::instant(Some(&at))).unwrap_or_default(),
        ),
        ("Firmware drift", status.drift.clone()),
        ("Rollout", fitness::describe_turn(status)),
        ("GPUs", status.inventory.as_ref().map(fitness::gpus).unwrap_or_default()),
        ("Model", format!("{} {}", status.vendor, status.product).trim().to_owned()),
        ("Architecture", status.architecture.clone()),
        ("Boot mode", status.boot_mode.clone()),
        ("Secure Boot", secure_boot.unwrap_or_default().to_owned()),
        ("System UUID", status.system_uuid.clone()),
        ("Serial numbers", status.serial_numbers.join(", ")),
        ("Lookup conflict", status.lookup_conflict.clone()),
        ("On the machine", bessemer_wire::node::other_system(status).unwrap_or_default()),
        ("Root disk", root_disk.unwrap_or_default()),
        ("Last disk survey", bessemer_wire::survey::lines(status).join("\n")),
        ("Warning", status.warnings.join("\n")),
        ("Indicator", management.indicator),
        ("Virtual CD", management.virtual_media_url),
        ("BMC's last error", management.last_error),
        ("Last error", status.last_error.clone()),
        ("Failure reason", status.failure_reason.clone()),
        ("Remedy", status.failure_remedy.clone()),
        ("Fault", status.fault.clone()),
        ("Operation", status.running_operations.join(", ")),
        ("Waiting for", waiting(status)),
        ("Maintenance", status.maintenance_reason.clone()),
        ("Observe only", if status.observe_only { "yes" } else { "" }.to_owned()),
        ("Conductor", status.conductor.clone()),
        ("Claim", status.claim.as_ref().map(claim).unwrap_or_default()),
        ("Driver", spec.driver.clone()),
        ("Driver info", object(shown.pointer("/spec/driver_info"))),
        ("Properties", object(shown.pointer("/spec/properties"))),
        ("Deploy interface", chosen(&spec.deploy_interface, &status.deploy_interface)),
        ("Boot interface", chosen(&spec.boot_interface, &status.boot_interface)),
        (
            "Other interfaces",
            spec.interfaces
                .iter()
                .map(|(kind, name)| format!("{kind}={name}"))
                .collect::<Vec<_>>()
                .join(", "),
        ),
        ("Instance name", spec.instance_name.clone()),
        ("Stays powered on", marked(spec.disable_power_off, "")),
        ("RAID", status.raid.iter().map(array).collect::<Vec<_>>().join("\n")),
        ("Automated clean", cleaning(spec).to_owned()),
        ("Resource class", spec.resource_class.clone()),
        ("Conductor group", spec.conductor_group.clone()),
        ("Owner", spec.owner.clone()),
        ("Lessee", lessee(spec)),
        ("Allocation", status.allocation_name.clone()),
        ("Shard", spec.shard.clone()),
        ("Parent node", spec.parent_node.clone()),
        ("Chassis", spec.chassis_id.clone()),
        ("Boots next", spec.boot_device.clone()),
        ("Traits", spec.traits.join(", ")),
        ("Protected", marked(spec.protected, &spec.protected_reason)),
        ("Retired", marked(spec.retired, &spec.retired_reason)),
        ("Description", spec.description.clone()),
        ("Extra", object(shown.pointer("/spec/extra"))),
    ];
    fields.extend(deployment(status));
    if let Some(plan) = &status.plan {
        fields.push(("Plan", plan_lines(node, &plan.kind, now)));
    }
    fields.push(("Inventory", inventory(status)));
    fields.push(("Created", quantity::instant(metadata.created_at.as_ref())));
    fields.push(("Updated", quantity::instant(metadata.updated_at.as_ref())));
    fields.push(("Version", node.version.to_string()));
    fields.retain(|(_, value)| !value.is_empty());
    fields.into_iter().map(|(title, value)| (title, quantity::with_units(&value))).collect()
}

fn array(array: &bessemer_proto::v1::RaidArray) -> String {
    let size = bessemer_wire::quantity::bytes(array.size_bytes);
    format!(
        "{} {}: RAID {}, {size}, of {}",
        array.controller,
        array.device,
        array.raid_level,
        array.disks.join(", ")
    )
    .trim()
    .to_owned()
}

/// Formats a flag with its reason. Empty if the flag is unset.
fn marked(is_set: bool, reason: &str) -> String {
    match (is_set, reason) {
        (false, _) => String::new(),
        (true, "") => "yes".to_owned(),
        (true, reason) => format!("yes: {reason}"),
    }
}

/// What automated cleaning is set to erase.
const fn cleaning(spec: &NodeSpec) -> &'static str {
    match (spec.automated_clean, spec.erase_devices) {
        (Some(false), _) => "no",
        (_, Some(true)) => "metadata and all data",
        _ => "metadata",
    }
}

/// The configured interface, or else the default.
fn chosen(chosen: &str, default: &str) -> String {
    if chosen.is_empty() { format!("{default} (by default)") } else { chosen.to_owned() }
}

fn state_with_age(node: &Node, now: SystemTime) -> String {
    let status = status(node);
    let age = quantity::age(status.provision_state_since.as_ref(), now);
    let target = match status.target_provision_state.as_str() {
        "" => String::new(),
        target => format!(" → {target}"),
    };
    format!("{}{target}, for {age}", state(node))
}

fn waiting(status: &NodeStatus) -> String {
    let Some(waiting) = &status.waiting_on else { return String::new() };
    let mut text = format!("{}, since {}", waiting.what, quantity::instant(waiting.since.as_ref()));
    if waiting.until.is_some() {
        text += &format!(", until {} at most", quantity::instant(waiting.until.as_ref()));
    }
    if !waiting.boot_progress.is_empty() {
        text += &format!("; this boot: {}", waiting.boot_progress);
    }
    text
}

fn claim(claim: &Claim) -> String {
    format!("{}, epoch {}", claim.conductor_id, claim.epoch)
}

/// Formats an object with one key per line.
fn object(object: Option<&Value>) -> String {
    let Some(Value::Object(object)) = object else { return String::new() };
    let lines = object.iter().map(|(key, value)| match value.as_str() {
        Some(text) => format!("{key}: {text}"),
        None => format!("{key}: {value}"),
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn deployment(status: &NodeStatus) -> Vec<(&'static str, String)> {
    let Some(deployment) = &status.deployment else { return Vec::new() };
    let spec = deployment.spec.clone().unwrap_or_default();
    let mut fields = vec![
        ("Deployment", format!("{} ({})", deployment.id, spec.deploy_interface)),
        ("Image", spec.image.unwrap_or_default().source),
        ("Addresses", deployment.addresses.join(", ")),
        ("Boot ISO", spec.boot_iso),
        ("Kernel", spec.kernel),
    ];
    if let Some(container) = &deployment.container {
        fields.push(("Container", container.reference.clone()));
    }
    if let Some(install) = &deployment.install {
        let end = install.log.lines().last().unwrap_or_default();
        fields.push(("Installed", format!("on {}: {end}", install.device)));
    }
    if let Some(said) = &deployment.installer {
        fields.push(("Installer", format!("{}: {}", said.status, said.message)));
    }
    if let Some(image) = &deployment.image {
        let size = quantity::bytes(image.raw_size_bytes);
        let pack = quantity::bytes(image.pack_size_bytes);
        fields.push(("Image size", format!("{size} ({}, {pack} packed)", image.source_format)));
        fields.push(("Image digest", bessemer_wire::deployment::raw_digest(image)));
    }
    if let Some(write) = &deployment.write {
        let took = write
            .duration
            .and_then(|duration| std::time::Duration::try_from(duration).ok())
            .unwrap_or_default();
        fields.push((
            "Written",
            format!(
                "{} to {} in {}, {} on the wire",
                quantity::bytes(write.image_bytes),
                write.device,
                quantity::duration(took),
                quantity::bytes(write.wire_bytes)
            ),
        ));
        if !write.root_uuid.is_empty() {
            fields.push(("Root file system", write.root_uuid.clone()));
        }
    }
    fields
}

fn plan_lines(node: &Node, kind: &str, now: SystemTime) -> String {
    let status = status(node);
    let mut lines = steps::step_lines(status, now);
    lines.extend(steps::message(status).map(String::from));
    let steps = lines.iter();
    let steps: Vec<_> =
        steps.map(|line| console::strip_ansi_codes(line).trim_start().to_owned()).collect();
    format!("{kind}\n{}", steps.join("\n"))
}

fn inventory(status: &NodeStatus) -> String {
    let Some(inventory) = &status.inventory else { return String::new() };
    let mut lines = vec![format!(
        "{} {} ({} {}), {} memory",
        inventory.cpu_count,
        if inventory.cpu_count == 1 { "CPU" } else { "CPUs" },
        inventory.cpu_architecture,
        inventory.cpu_model,
        quantity::bytes(inventory.memory_bytes)
    )];
    // The survey lists the disks.
    lines.extend(inventory.disks.iter().filter(|_| status.survey.is_empty()).map(|disk| {
        format!("disk {}  {}  {}", disk.name, quantity::bytes(disk.size_bytes), disk.model)
            .trim_end()
            .to_owned()
    }));
    lines.extend(
        inventory.interfaces.iter().map(|nic| format!("nic {}  {}", nic.name, nic.mac_address)),
    );
    lines.join("\n")
}

/// `on`, `off`, or empty if unknown.
pub(crate) fn power_word(power: PowerState) -> &'static str {
    match power {
        PowerState::Unspecified => "",
        PowerState::On => "on",
        PowerState::Off => "off",
    }
}

fn lessee(spec: &NodeSpec) -> String {
    let end = if spec.automatic_lessee { " (until undeployed)" } else { "" };
    format!("{}{end}", spec.lessee)
}

/// Prints a changed node: `sentence` in the table formats, and otherwise the node itself.
pub(super) fn answer(format: Format, node: &Node, sentence: &str) -> Result<(), Failure> {
    match format {
        Format::Table | Format::Wide => {
            print(&format!("node {} {sentence}\n", super::name::label(node)))
        }
        Format::Json | Format::Yaml | Format::Name => format.show(node, &NODES),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bessemer_proto::v1::{
        Deployment, DeploymentSpec, ImageSpec, Metadata, Plan, Progress, Step,
    };

    use super::*;

    fn nodes() -> Vec<Node> {
        let since = Some(prost_types::Timestamp { seconds: 1000, nanos: 0 });
        let named = |name: &str| {
            Some(Metadata { name: name.into(), id: "3f1c7a52".into(), ..Metadata::default() })
        };
        let resting = NodeStatus {
            provision_state: "deploy failed".into(),
            provision_state_since: since,
            power_state: PowerState::Off.into(),
            last_error: "checksum is wrong".into(),
            conductor: "c1".into(),
            ..NodeStatus::default()
        };
        let moving = NodeStatus {
            provision_state: "wait call-back".into(),
            target_provision_state: "active".into(),
            provision_state_since: since,
            power_state: PowerState::On.into(),
            target_power_state: PowerState::Off.into(),
            deployment: Some(Deployment {
                spec: Some(DeploymentSpec {
                    image: Some(ImageSpec {
                        source: "http://images.test/debian-12.qcow2".into(),
                        ..ImageSpec::default()
                    }),
                    ..DeploymentSpec::default()
                }),
                ..Deployment::default()
            }),
            plan: Some(Plan {
                steps: vec![Step {
                    interface: "deploy".into(),
                    name: "write_image".into(),
                    ..Step::default()
                }],
                ..Plan::default()
            }),
            progress: Some(Progress {
                step: "deploy.write_image".into(),
                done_bytes: 45,
                total_bytes: 100,
                ..Progress::default()
            }),
            ..NodeStatus::default()
        };
        vec![
            Node { metadata: named("m1"), status: Some(resting), ..Node::default() },
            Node { metadata: named(""), status: Some(moving), ..Node::default() },
        ]
    }

    #[test]
    fn formats_node_list() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1192);
        let table = NODES.table(&nodes(), false, now).render();
        let expected = "\
NAME      STATE           POWER     PROGRESS         IN-STATE  IMAGE            CONDUCTOR  LAST ERROR
m1        deploy failed   off       -                3m        -                c1         checksum is wrong
3f1c7a52  wait call-back  on → off  write_image 45%  3m        debian-12.qcow2  -          -
";
        assert_eq!(table, expected);
    }

    #[test]
    fn details_omit_empty_fields() {
        let fields = details(&nodes()[0], SystemTime::UNIX_EPOCH);
        assert!(fields.iter().all(|(_, value)| !value.is_empty()), "{fields:?}");
        assert!(fields.contains(&("Last error", "checksum is wrong".to_owned())));
    }

    #[test]
    fn wide_list_has_the_address_of_the_system() {
        let mut node = nodes().remove(1);
        node.status.as_mut().unwrap().deployment.as_mut().unwrap().addresses =
            vec!["10.0.7.100".to_owned(), "fe80::1".to_owned()];
        let table = NODES.table(&[node], true, SystemTime::UNIX_EPOCH).render();
        assert!(table.contains(" ADDRESS ") && table.contains(" 10.0.7.100 "), "{table}");
    }

    #[test]
    fn wide_list_has_id_and_error_last() {
        let table = NODES.table(&nodes(), true, SystemTime::UNIX_EPOCH).render();
        let headings = table.lines().next().unwrap();
        assert!(headings.contains("ID") && headings.ends_with("LAST ERROR"), "{headings}");
    }
}
