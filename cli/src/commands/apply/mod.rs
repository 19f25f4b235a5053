//! `bessemer apply`: reconciles nodes and deployments with Metal3 or Bessemer manifests. It prints
//! the plan first, is idempotent, and never removes anything from a machine just because a manifest
//! omits it.

mod binding;
mod claims;
mod comparison;
mod difference;
mod dry_run;
mod fields;
mod firmware;
mod plan;
mod raid;
mod runbooks;
mod work;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Once;
use std::time::{Duration, Instant};

use bessemer_proto::v1::NodeOrder;
use futures::{StreamExt, stream};
use serde::Serialize;

use self::binding::Occupant;
use self::difference::Step;
use self::plan::Reconciler;
use crate::arguments::{DigestWait, duration};
use crate::commands::node::fan_out::report;
use crate::commands::node::preview;
use crate::confirm::{self, Confirm};
use crate::failure::Failure;
use crate::files::manifests::{Machine, Usage, Wanted, manifest};
use crate::output::{Format, Table, escaped, print};
use crate::session::Session;

/// `apply`.
#[derive(Debug, clap::Args)]
pub(crate) struct Apply {
    /// Manifests in YAML or JSON: Metal3's BareMetalHost, HostFirmwareSettings,
    /// HostFirmwareComponents, HostUpdatePolicy, Metal3Machine, Metal3MachineTemplate and their
    /// Secrets, or Bessemer's kinds Node and Runbook. Repeatable; `-` reads standard input.
    #[arg(short, long = "filename", value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, exit with code 2 if the run would be refused (the default). With `false`, a
    /// refused cleaning or deployment of an enrolled node, and --max-nodes, only give a warning.
    #[arg(
        long,
        requires = "dry_run",
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    strict: Option<bool>,
    #[command(flatten)]
    yes: confirm::Yes,
    /// Overwrite a running system that has pending changes or cannot be compared: a Metal3 host
    /// whose image URL has not changed, or an adopted system.
    #[arg(long)]
    reinstall: bool,
    /// Refuse to start if more nodes than this would change.
    #[arg(long, value_name = "N", default_value_t = 100)]
    max_nodes: usize,
    /// Timeout for each state transition, such as 90, 90s, 10m or 2h.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    digest: DigestWait,
}

/// The machines that are compared with their nodes at a time.
const LOOKS_AT_ONCE: usize = 64;

/// The plan for one node or claim.
#[derive(Debug, Default, Serialize)]
struct Planned {
    name: String,
    steps: Vec<String>,
    /// Whether the running system is overwritten. A run never rebuilds unless its plan says so.
    #[serde(skip)]
    is_rebuild: bool,
    #[serde(skip)]
    destroys_data: bool,
    #[serde(skip)]
    cleans: bool,
    #[serde(skip)]
    deploys: bool,
    #[serde(skip)]
    builds_raid: bool,
    #[serde(skip)]
    changes_firmware: bool,
    /// Whether a deployed machine is restarted for its firmware.
    #[serde(skip)]
    services: bool,
    /// The reason that nothing is done, though the node may differ from its manifest.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_alone: Option<&'static str>,
    /// Why it is neither offered nor deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    off_offer: Option<String>,
    /// The parts of the deployment that differ from the manifest, and that need `--reinstall`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pending: Vec<String>,
    /// Whether the machine runs a system that is not adopted, and is therefore not cleaned.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_unadopted: bool,
    /// Whether the node records the manifest that it has come from.
    #[serde(skip)]
    has_origin: bool,
    /// The occupant for which the plan was made. `None` if the node is not known yet.
    #[serde(skip)]
    occupant: Option<Occupant>,
    /// The facts of the first step's preview, if a person has confirmed that.
    #[serde(skip)]
    facts: Option<String>,
}

impl Planned {
    fn new(name: &str, machine: &Machine, steps: &[Step]) -> Self {
        let destroys = |step: &Step| match step {
            Step::Provide => machine.spec.automated_clean != Some(false),
            step => matches!(step, Step::Raid(_) | Step::Deploy(_) | Step::Rebuild(_)),
        };
        Self {
            name: name.to_owned(),
            steps: steps.iter().map(Step::to_string).collect(),
            is_rebuild: steps.iter().any(|step| matches!(step, Step::Rebuild(_))),
            destroys_data: steps.iter().any(destroys),
            cleans: steps.contains(&Step::Provide),
            deploys: steps.iter().any(|step| matches!(step, Step::Deploy(_) | Step::Rebuild(_))),
            builds_raid: steps.iter().any(|step| matches!(step, Step::Raid(_))),
            changes_firmware: steps.iter().any(|step| matches!(step, Step::Firmware(_))),
            services: steps.iter().any(|step| matches!(step, Step::Service(_))),
            off_offer: None,
            left_alone: match machine.usage {
                Usage::Free => None,
                Usage::InUse => steps.is_empty().then_some("in use"),
                Usage::LeftAlone(reason) => Some(reason),
            },
            ..Self::default()
        }
    }
}

impl Apply {
    /// Prints the plan, and applies it.
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut wanted = Wanted::read(&manifest::read(&self.files)?)?;
        wanted.machines.iter_mut().for_each(|machine| machine.reinstalls = self.reinstall);
        print_notes(&wanted.machines);
        let applied = Reconciler {
            session,
            timeout: self.timeout,
            awaits_digest: self.digest.wait_for_digest,
            reinstalls: self.reinstall,
            uncompared: Once::new(),
        };
        let mut plan = Vec::new();
        let mut orders = Vec::new();
        let looks = stream::iter(&wanted.machines).map(|machine| Box::pin(applied.look(machine)));
        let mut looks = looks.buffered(LOOKS_AT_ONCE).zip(stream::iter(&wanted.machines));
        while let Some((look, machine)) = looks.next().await {
            let (steps, planned) = Reconciler::plan_from(&machine.name, machine, look?);
            orders.extend(work::first_order(machine, &steps).map(|order| (plan.len(), order)));
            plan.push(planned);
        }
        for claim in &wanted.claims {
            plan.push(applied.plan_of(claim, &wanted.machines).await?);
        }
        let count = plan.iter().filter(|planned| !planned.steps.is_empty()).count();
        let mut runbooks = Vec::new();
        for runbook in &wanted.runbooks {
            let change = runbooks::Change::of(session, runbook).await?;
            plan.push(change.planned(runbook));
            runbooks.push(change);
        }
        show(session.format, &plan, self.dry_run)?;
        if self.dry_run {
            let previews = orders.iter().map(|it| session.client.preview_order(it.1.clone()));
            let previews = preview::fetch(previews).await;
            if session.format.is_prose() {
                preview::print_all(&previews)?;
            }
            Box::pin(applied.check_plan(&wanted, &previews, self.strict)).await?;
            if count > self.max_nodes {
                let message = format!("a run needs --max-nodes {count}");
                if self.strict != Some(false) {
                    return Err(Failure::refused(message));
                }
                eprintln!("warning: {message}");
            }
            return Ok(());
        }
        if count > self.max_nodes {
            let message =
                format!("{count} machines would change, more than --max-nodes {}", self.max_nodes);
            return Err(
                Failure::refused(message).hint("nothing was done; raise --max-nodes to allow this")
            );
        }
        let erased = wanted.machines.iter().zip(&plan).filter(|it| it.1.destroys_data);
        Box::pin(applied.warn_of_edits(erased.map(|it| it.0).collect())).await;
        if self.yes.at_terminal(session) != Confirm::Never && plan.iter().any(|it| it.destroys_data)
        {
            bind_to_previews(session, &mut plan, orders).await?;
            let names: Vec<_> =
                plan.iter().filter(|it| it.destroys_data).map(|it| it.name.as_str()).collect();
            confirm::destruction(&names)?;
        }
        for (change, runbook) in runbooks.into_iter().zip(&wanted.runbooks) {
            change.make(session).await.map_err(|failure| failure.about(runbook.name()))?;
        }
        // Machine-readable output lists the nodes even if nothing changes.
        if count == 0 && session.format.is_prose() {
            applied.record_origins(&wanted, &plan).await?;
            return check_deployed(&wanted.machines, &plan);
        }
        let began = Instant::now();
        let mut outcomes = applied.machines(&wanted.machines, &plan).await;
        outcomes.extend(applied.claims(&wanted, &plan).await);
        report(session, outcomes, 0, began.elapsed())?;
        check_deployed(&wanted.machines, &plan)
    }
}

/// Fails if a machine that is off offer lacks the system of its manifest.
fn check_deployed(machines: &[Machine], plan: &[Planned]) -> Result<(), Failure> {
    let mut pairs = machines.iter().zip(plan).filter(|(machine, _)| machine.deployment.is_some());
    match pairs.find_map(|(machine, planned)| Some((machine, planned.off_offer.as_ref()?))) {
        Some((machine, reason)) => {
            Err(Failure::failed(format!("{} is not deployed: {reason}", machine.name)))
        }
        None => Ok(()),
    }
}

/// Prints each note once, with the machines that it is about.
fn print_notes(machines: &[Machine]) {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for machine in machines {
        machine.notes.iter().for_each(|it| names.entry(it).or_default().push(&*machine.name));
    }
    for (note, names) in names {
        let more =
            if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
        eprintln!("{}", escaped(&format!("note: {}{more}: {note}", names[0])));
    }
}

/// Shows the previews of the first steps, and holds those steps to them. `orders` has the index in
/// `plan` of each.
async fn bind_to_previews(
    session: &Session,
    plan: &mut [Planned],
    orders: Vec<(usize, NodeOrder)>,
) -> Result<(), Failure> {
    if !session.format.is_prose() {
        return Ok(());
    }
    let previews = orders.iter().map(|it| session.client.preview_order(it.1.clone()));
    let previews = preview::fetch(previews).await;
    preview::print_all(&previews)?;
    for ((index, _), preview) in orders.iter().zip(previews) {
        let Ok(preview) = preview else { continue };
        plan[*index].facts = Some(preview::confirmed_facts(&preview));
    }
    Ok(())
}

fn show(format: Format, plan: &[Planned], is_dry_run: bool) -> Result<(), Failure> {
    match format {
        Format::Table | Format::Wide => {}
        // These formats print the resulting nodes at the end instead.
        Format::Json | Format::Yaml | Format::Name if !is_dry_run => return Ok(()),
        Format::Json | Format::Yaml => return format.data(&plan),
        Format::Name => {
            let changed = plan.iter().filter(|planned| !planned.steps.is_empty());
            return print(&changed.map(|it| format!("{}\n", it.name)).collect::<String>());
        }
    }
    let mut table = Table::new(["NAME", "WHAT"]);
    for Planned { name, steps, left_alone, off_offer, pending, is_unadopted, .. } in plan {
        if let Some(reason) = left_alone {
            table.row(vec![
                name.clone(),
                format!("is left alone: its manifest says that it is {reason}"),
            ]);
        } else if let Some(reason) = off_offer {
            table.row(vec![name.clone(), format!("is left alone: {reason}")]);
        } else if *is_unadopted {
            let what = "is not cleaned: it runs a system that is not adopted; `bessemer node \
                        adopt` keeps that, and `node provide` erases it";
            table.row(vec![name.clone(), what.to_owned()]);
        } else if !pending.is_empty() {
            let what =
                format!("has pending changes, which need --reinstall: {}", pending.join(", "));
            table.row(vec![name.clone(), what]);
        } else if steps.is_empty() {
            table.row(vec![name.clone(), "is up to date".to_owned()]);
        }
        for (place, step) in steps.iter().enumerate() {
            let name = if place == 0 { name.clone() } else { String::new() };
            table.row(vec![name, step.clone()]);
        }
    }
    print(&table.render())
}
