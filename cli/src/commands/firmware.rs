//! `bessemer firmware`: the fleet's firmware versions and BIOS settings.

use std::time::SystemTime;

use bessemer_domain::selector::Selector;
use bessemer_proto::message;
use bessemer_proto::v1::{
    DriftGroup, FleetFirmware, GetFleetFirmwareRequest, ModelFirmware, RefreshFirmwareRequest,
};
use bessemer_wire::firmware::{ages_in_words, differences_in_words};
use clap::Subcommand;
use futures::{StreamExt, stream};
use serde_json::json;

use crate::commands::node::selection::{SelectedNodes, Selection};
use crate::failure::Failure;
use crate::output::{Format, Table, escaped, json, print, quantity};
use crate::session::Session;

/// The most nodes that a row names, unless the output is wide.
const NAMED_MAX: usize = 4;

/// The most BMCs that are read at a time.
const READINGS_MAX: usize = 32;

#[derive(Debug, Subcommand)]
pub(crate) enum FirmwareCommand {
    /// Show the versions of each model, and what differs from the baselines.
    Status(Status),
    /// Read versions and BIOS settings from the BMCs now. Reboots nothing.
    Refresh(Selection),
}

/// `firmware status`.
#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Show only these nodes, as in `drift=different,extra.rack=r1`
    #[arg(long, value_name = "SELECTOR")]
    select: Option<Selector>,
    /// Compare the nodes that this runbook suits with it, and not with their baselines
    #[arg(long, value_name = "NAME|ID")]
    runbook: Option<String>,
    /// Show all components, and not only the BIOS, the BMC and those of the baseline
    #[arg(long)]
    all_components: bool,
}

impl FirmwareCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Status(status) => status.run(session).await,
            Self::Refresh(selection) => refresh(session, &selection).await,
        }
    }
}

impl Status {
    async fn run(self, session: &Session) -> Result<(), Failure> {
        let request = message!(GetFleetFirmwareRequest {
            selector: self.select.map(|it| it.to_string()).unwrap_or_default(),
            runbook: self.runbook.clone().unwrap_or_default(),
            all_components: self.all_components
        });
        let fleet = session.client.get_fleet_firmware(request).await?;
        for warning in &fleet.warnings {
            eprintln!("warning: {}", escaped(warning));
        }
        if session.format.is_data() {
            return session.format.data(&json(&fleet));
        }
        let groups = || fleet.models.iter().flat_map(|it| &it.groups);
        if session.format == Format::Name {
            let nodes = groups().filter(|it| it.drift != "equal").flat_map(|it| &it.nodes);
            return print(&nodes.map(|it| format!("{it}\n")).collect::<String>());
        }
        print(&versions(&fleet).render())?;
        if groups().next().is_some() {
            print(&format!("\n{}", drift(&fleet, session.format == Format::Wide).render()))?;
        }
        if session.format == Format::Wide {
            print(&format!("\n{}", readings(&fleet).render()))?;
        }
        let count = |of: fn(&ModelFirmware) -> u32| fleet.models.iter().map(of).sum::<u32>();
        let compared: usize = groups().map(|it| it.nodes.len()).sum();
        let total = count(|it| it.node_count);
        match (total as usize - compared, self.runbook) {
            (0, _) => {}
            (rest, Some(name)) => eprintln!("note: {rest} of {total} lack the traits of {name}"),
            (rest, None) => eprintln!(
                "note: {rest} of {total} have no baseline; give --runbook, or list runbooks that \
                 suit their traits in the setting firmware.baselines"
            ),
        }
        if let unread @ 1.. = count(|it| it.unread_count) {
            eprintln!(
                "note: {unread} of {total} are not read yet; run `bessemer firmware refresh`"
            );
        }
        Ok(())
    }
}

fn name_of(model: &ModelFirmware) -> String {
    if model.model.is_empty() { "(unknown)".to_owned() } else { model.model.clone() }
}

fn versions(fleet: &FleetFirmware) -> Table {
    let mut table = Table::new(["MODEL", "COMPONENT", "VERSION", "NODES", "READ"]);
    for model in &fleet.models {
        let ages = ages_in_words(model, None, SystemTime::now());
        for it in &model.versions {
            let count = it.node_count.to_string();
            table.row(vec![
                name_of(model),
                it.component.clone(),
                it.version.clone(),
                count,
                ages.clone(),
            ]);
        }
        if model.unread_count > 0 {
            let count = model.unread_count.to_string();
            table.row(vec![
                name_of(model),
                String::new(),
                "(not read)".to_owned(),
                count,
                String::new(),
            ]);
        }
    }
    table
}

fn drift(fleet: &FleetFirmware, is_wide: bool) -> Table {
    let mut table =
        Table::new(["MODEL", "BASELINE", "DRIFT", "COUNT", "NODES", "READ", "DIFFERENCES"]);
    for model in &fleet.models {
        for group @ DriftGroup { baseline, drift, nodes, .. } in &model.groups {
            let named = if is_wide { nodes.len() } else { nodes.len().min(NAMED_MAX) };
            let more = if named < nodes.len() { ",…" } else { "" };
            table.row(vec![
                name_of(model),
                baseline.clone(),
                drift.clone(),
                nodes.len().to_string(),
                nodes[..named].join(",") + more,
                ages_in_words(model, Some(group), SystemTime::now()),
                differences_in_words(group).join("; "),
            ]);
        }
    }
    table
}

fn readings(fleet: &FleetFirmware) -> Table {
    let mut table = Table::new(["NODE", "READ", "STALE"]);
    for it in fleet.models.iter().flat_map(|it| &it.readings) {
        let age = quantity::age(it.read_at.as_ref(), SystemTime::now());
        table.row(vec![it.node.clone(), age, if it.stale { "yes" } else { "no" }.to_owned()]);
    }
    table
}

/// Reads every node, also if some cannot be read.
async fn refresh(session: &Session, selection: &Selection) -> Result<(), Failure> {
    let selected = selection.resolve_for(session, "read").await?;
    let label = |node: &String| match &selected {
        SelectedNodes::Many(batch) => batch.labels.get(node).unwrap_or(node).clone(),
        SelectedNodes::One(_) => node.clone(),
    };
    let nodes = selected.clone().names();
    if selection.is_dry_run() {
        return print(&nodes.iter().map(|it| label(it) + "\n").collect::<String>());
    }
    let read = |node: &String| {
        let label = label(node);
        let request = message!(RefreshFirmwareRequest { node: node.clone() });
        async move { (label, session.client.refresh_firmware(request).await) }
    };
    let mut readings = stream::iter(&nodes).map(read).buffered(READINGS_MAX);
    let mut results = Vec::new();
    let mut failed = 0;
    while let Some((node, result)) = readings.next().await {
        let changed = match result {
            Ok(response) => response.changed,
            Err(error) if nodes.len() == 1 => return Err(error.into()),
            Err(error) => {
                failed += 1;
                eprintln!("error: {node}: {}", escaped(&error.to_string()));
                results.push(json!({ "node": node, "error": error.to_string() }));
                continue;
            }
        };
        match session.format {
            Format::Json | Format::Yaml => {
                results.push(json!({ "node": node, "changed": changed }))
            }
            Format::Name => print(&format!("{node}\n"))?,
            Format::Table | Format::Wide => {
                print(&format!("{node}: {}\n", if changed { "changed" } else { "unchanged" }))?;
            }
        }
    }
    if session.format.is_data() {
        session.format.data(&results)?;
    }
    match failed {
        0 => Ok(()),
        _ => Err(Failure::failed(format!("{failed} of {} nodes were not read", nodes.len()))),
    }
}
