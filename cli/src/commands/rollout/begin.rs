//! `rollout plan` and `rollout apply`.

use std::str::FromStr;
use std::time::Duration;

use bessemer_client::Error;
use bessemer_domain::Invalid;
use bessemer_domain::firmware::baseline::Drift;
use bessemer_domain::selector::{Field, NodeKey, Selector};
use bessemer_proto::message;
use bessemer_proto::v1::health_check::{CallBack, Kind};
use bessemer_proto::v1::{
    CreateRolloutRequest, GetFleetFirmwareRequest, GetRolloutRequest, HealthCheck, KeyLimit,
    Rollout, RolloutNode, RolloutSpec,
};

use super::{follow, label, status, view};
use crate::arguments::{Mutation, Wait, duration};
use crate::commands::node::deploy::{DeploymentArguments, Reset};
use crate::commands::node::order::OrderOptions;
use crate::commands::node::preview;
use crate::commands::node::refusal::with_options;
use crate::commands::node::selection::{Selection, skipped};
use crate::confirm::{self, Confirm};
use crate::failure::Failure;
use crate::output::print;
use crate::session::Session;

/// Options of `rollout plan` and `rollout apply`.
#[derive(Debug, clap::Args)]
pub(crate) struct RolloutArguments {
    #[command(flatten)]
    selection: Selection,
    /// Name of the rollout.
    #[arg(long, default_value = "", hide_default_value = true)]
    name: String,
    /// Rebuild deployed nodes. The data on their disks is lost.
    #[arg(long)]
    rebuild: bool,
    /// Run this runbook, and deploy nothing. Repeatable: each node runs the first that suits its
    /// traits. Nodes without drift are skipped. The others are restarted if their steps need that.
    #[arg(long = "runbook", value_name = "NAME|ID")]
    #[arg(conflicts_with_all = ["image", "rebuild", "reset", "node_network_data", "kexec"])]
    runbooks: Vec<String>,
    /// URL, file, or name or id of a prepared image. A file that the cache cannot read is uploaded
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: Option<String>,
    #[command(flatten)]
    details: DeploymentArguments,
    #[command(flatten)]
    options: OrderOptions,
    #[command(flatten)]
    reset: Reset,
    #[command(flatten)]
    limits: Limits,
}

/// Concurrency limits and stop conditions.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits")]
struct Limits {
    /// Number of nodes that must succeed before others start; one failure among them stops the
    /// rollout. In a rebuild without a health check, they must report their boot. 0 means none.
    #[arg(long, value_name = "N", default_value_t = 1)]
    canary: u32,
    /// Maximum concurrent nodes. After the canary, concurrency grows as nodes succeed.
    #[arg(long, value_name = "N", default_value_t = 20)]
    max_in_flight: u32,
    /// Maximum concurrent nodes for each value of a key, as in `extra.rack=1`; repeatable. A failed
    /// node keeps its place.
    #[arg(long, value_name = "KEY=N")]
    max_per: Vec<MaxPer>,
    /// Let each node wait at its turn until `rollout release` names it, so that it can be drained.
    #[arg(long)]
    wait_for_release: bool,
    /// Release a node that has waited for this long, such as `4h`
    #[arg(long, value_name = "DURATION", value_parser = crate::arguments::duration, requires = "wait_for_release")]
    release_within: Option<std::time::Duration>,
    /// Stop the rollout when more than this percentage of its nodes has failed.
    #[arg(long, value_name = "PERCENT", default_value_t = 10)]
    max_failed: u32,
    /// URL that returns 200 to 299 once the deployed system is healthy, polled by the node's
    /// conductor. `{name}` and `{id}` are replaced by the node's.
    #[arg(long, value_name = "URL", group = "health")]
    health_url: Option<String>,
    /// Name of a health check command on the node's conductor, which exits with 0 once the deployed
    /// system is healthy.
    #[arg(long, value_name = "NAME", group = "health")]
    health_command: Option<String>,
    /// Wait for `rollout report` to report each node's health.
    #[arg(long, group = "health")]
    health_call_back: bool,
    /// Timeout for a node to become healthy. Default: 5 minutes.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "health")]
    health_limit: Option<Duration>,
}

/// `KEY=N`.
#[derive(Debug, Clone)]
struct MaxPer(KeyLimit);

impl FromStr for MaxPer {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let malformed = || Invalid::new("limit", text, "must be KEY=N, as in `extra.rack=1`");
        let (key, max) = text.split_once('=').ok_or_else(malformed)?;
        let max = max.trim().parse().map_err(|_| malformed())?;
        Ok(Self(message!(KeyLimit { key: key.trim().parse::<NodeKey>()?.to_string(), max })))
    }
}

impl Limits {
    fn health_check(&self) -> Option<HealthCheck> {
        let url = self.health_url.clone().map(Kind::Url);
        let command = self.health_command.clone().map(Kind::Command);
        let call_back = self.health_call_back.then_some(Kind::CallBack(CallBack {}));
        let kind = url.or(command).or(call_back)?;
        let seconds = |limit: Duration| u32::try_from(limit.as_secs()).unwrap_or(u32::MAX);
        let limit_seconds = self.health_limit.map(seconds).unwrap_or_default();
        Some(HealthCheck { kind: Some(kind), limit_seconds })
    }
}

/// `rollout apply`.
#[derive(Debug, clap::Args)]
pub(crate) struct Apply {
    #[command(flatten)]
    asked: RolloutArguments,
    /// Refuse to start if the rollout would include more nodes than this.
    #[arg(long, value_name = "N", default_value_t = 100, help_heading = "Limits")]
    max_nodes: usize,
    #[command(flatten)]
    yes: confirm::Yes,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    mutation: Mutation,
}

impl RolloutArguments {
    const fn verb(&self) -> &'static str {
        match (self.runbooks.is_empty(), self.rebuild) {
            (false, _) => "service",
            (true, true) => "rebuild",
            (true, false) => "deploy",
        }
    }

    /// Fails if an option would be ignored.
    fn check(&self) -> Result<(), Failure> {
        if !self.runbooks.is_empty() && !self.details.is_bare() {
            return Err(Failure::refused("the options of a deployment do not apply to --runbook"));
        }

        Ok(())
    }

    /// Whether a selector by drift matches no node because the others are at their baselines. An
    /// empty match for another reason, such as a missing baseline, remains an error.
    pub(super) async fn has_nothing_to_do(&self, session: &Session) -> Result<bool, Failure> {
        let selector = self.selection.selector().filter(|it| it.mentions(Field::Drift));
        let Some(selector) = selector.filter(|_| !self.runbooks.is_empty()) else {
            return Ok(false);
        };
        let report = async |selector: &Selector| {
            let request = message!(GetFleetFirmwareRequest { selector: selector.to_string() });
            session.client.get_fleet_firmware(request).await.map(|it| it.models)
        };
        if !report(selector).await?.is_empty() {
            return Ok(false);
        }
        let mut others = selector.clone();
        others.requirements.retain(|it| it.key != NodeKey::Field(Field::Drift));
        let groups: Vec<_> = report(&others).await?.into_iter().flat_map(|it| it.groups).collect();
        let count = |drift: Drift| -> usize {
            groups.iter().filter(|it| it.drift == drift.into_str()).map(|it| it.nodes.len()).sum()
        };
        let is_done = count(Drift::Equal) > 0 && count(Drift::Different) == 0;
        if is_done {
            let [equal, unknown] = [Drift::Equal, Drift::Unknown].map(count);
            eprintln!(
                "note: nothing to do; the drift is equal on {equal}, and unknown on {unknown}"
            );
        }
        Ok(is_done)
    }

    /// The request, without a command id.
    pub(super) async fn request(&self, session: &Session) -> Result<CreateRolloutRequest, Failure> {
        self.check()?;
        let verb = self.verb();
        let (nodes, skip_allocated) = match self.selection.matches(session, verb).await? {
            // The rollout gets all nodes, so that it records those that it skips.
            Some(found) => {
                for (phrase, remedy) in skipped(&found) {
                    eprintln!("note: skipping {phrase}; {remedy}");
                }
                (found.nodes.into_iter().map(|it| it.id).collect(), found.unallocated)
            }
            None => (self.selection.resolve_for(session, verb).await?.names(), false),
        };
        let deployment = match self.runbooks.is_empty() {
            true => Some(self.details.spec(self.image.as_deref())?),
            false => None,
        };
        let limits = &self.limits;
        Ok(CreateRolloutRequest {
            name: self.name.clone(),
            reset: self.reset.reset.clone(),
            skip_allocated,
            selector: self.selection.selector().map(ToString::to_string).unwrap_or_default(),
            node_network_data: self.options.node_network_data,
            kexec: self.options.kexec,
            exact_boot_timeout: self.details.boot_timeout.is_some(),
            nodes,
            spec: Some(RolloutSpec {
                verb: verb.to_owned(),
                deployment,
                canary: limits.canary,
                no_canary: limits.canary == 0,
                max_in_flight: limits.max_in_flight,
                max_failed_percent: Some(limits.max_failed),
                health_check: limits.health_check(),
                runbooks: self.runbooks.clone(),
                key_limits: limits.max_per.iter().map(|it| it.0.clone()).collect(),
                wait_for_release: limits.wait_for_release,
                release_within_seconds: limits
                    .release_within
                    .map_or(0, |limit| limit.as_secs().clamp(1, u32::MAX.into()) as u32),
            }),
            ..CreateRolloutRequest::default()
        })
    }

    /// A request for the turn of each node that the plan includes.
    fn turns(
        &self,
        mut request: CreateRolloutRequest,
        plan: &Rollout,
    ) -> Result<Vec<CreateRolloutRequest>, Failure> {
        let image = request.spec.as_mut().and_then(|spec| spec.deployment.as_mut()?.image.as_mut());
        if let Some((argument, image)) = self.image.as_deref().zip(image) {
            crate::commands::upload::add_digest(argument, image)?;
        }
        request.nodes.clear();
        let turn =
            |id: &String| CreateRolloutRequest { nodes: vec![id.clone()], ..request.clone() };
        Ok(pending(plan).map(|it| turn(&it.node_id)).collect())
    }

    /// Shows the previews, and asks once. A rollout is bound to its nodes and its image only from
    /// its start, so the previews must be the same after the answer.
    async fn confirm(
        &self,
        session: &Session,
        request: &CreateRolloutRequest,
        plan: &Rollout,
        asks: Confirm,
    ) -> Result<(), Failure> {
        let turns = self.turns(request.clone(), plan)?;
        let read = async || {
            let requests = turns.iter().map(|it| session.client.preview_rollout_turn(it.clone()));
            let previews = preview::fetch(requests).await;
            let loses_data = previews.iter().flatten().any(|it| it.loses_data);
            let text = |it: Result<_, Error>| match it {
                Ok(preview) => preview::text(&preview, false),
                Err(error) => format!("warning: {error}\n\n"),
            };
            (previews.into_iter().map(text).collect::<String>(), loses_data)
        };
        let (shown, loses_data) = read().await;
        // A turn that cannot be previewed now may still replace a system.
        if asks == Confirm::OnLoss && !loses_data && !self.rebuild {
            return Ok(());
        }
        let names: Vec<_> = pending(plan)
            .map(|it| if it.name.is_empty() { &*it.node_id } else { &it.name })
            .collect();
        confirm::action(&format!("\n{shown}"), self.verb(), &names)?;
        // A node that the plan skips must not join after the question.
        let now = session.client.plan_rollout(request.clone()).await.map_err(with_options)?;
        let ids = |plan| Vec::from_iter(pending(plan).map(|it| &it.node_id));
        if ids(&now) != ids(plan) || read().await.0 != shown {
            let message = "a node or the image has changed since the preview; nothing was done";
            return Err(confirm::outdated(message));
        }
        Ok(())
    }
}

fn pending(plan: &Rollout) -> impl Iterator<Item = &RolloutNode> {
    plan.status
        .iter()
        .flat_map(|it| &it.nodes)
        .filter(|it| it.state == "pending" && !it.awaits_reading)
}

impl Apply {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let begun = match self.start(session).await {
            Ok(Some(begun)) => begun,
            Ok(None) => return Ok(()),
            Err(failure) => return Err(self.as_repeat(session, failure).await),
        };
        let id = begun.metadata.clone().unwrap_or_default().id;
        if self.wait.wait || self.asked.details.wait_for_boot {
            follow::until_ended(session, &id, &self.wait).await?;
        } else if session.format.is_prose() {
            let name = label(&begun);
            print(&format!(
                "\nrollout {name} has begun; `bessemer rollout status {name} --wait` follows it\n"
            ))?;
        } else {
            session.format.show(&begun, &view::ROLLOUTS)?;
        }
        follow::check_missed(&begun)
    }

    /// A rollout takes its nodes out of the state that selected them, so its repeat can fail before
    /// the member sees the command id. The error then names that rollout.
    async fn as_repeat(&self, session: &Session, failure: Failure) -> Failure {
        if !self.mutation.is_given() || !failure.is_refusal() {
            return failure;
        }
        let request = message!(GetRolloutRequest { rollout: self.mutation.command_id() });
        let Ok(earlier) = session.client.get_rollout(request).await else { return failure };
        let name = label(&earlier);
        Failure::refused(format!("this --command-id has started rollout {name}; nothing was done"))
            .hint(format!("`bessemer rollout status {name} --wait` follows it"))
    }

    /// Shows the plan, and starts the rollout unless this is a dry run.
    async fn start(&self, session: &Session) -> Result<Option<Rollout>, Failure> {
        if self.asked.has_nothing_to_do(session).await? {
            return Ok(None);
        }
        let command_id = self.mutation.command_id();
        let mut request = CreateRolloutRequest { command_id, ..self.asked.request(session).await? };
        let plan = session.client.plan_rollout(request.clone()).await.map_err(with_options)?;
        let is_dry_run = self.asked.selection.is_dry_run();
        if is_dry_run || session.format.is_prose() {
            view::show_plan(session.format, &plan)?;
        } else {
            view::warn(&plan);
        }

        if is_dry_run {
            let turns = self.asked.turns(request.clone(), &plan)?.into_iter();
            let previews = turns.map(|it| session.client.preview_rollout_turn(it));
            preview::append(session, previews).await?;
            let refusal = &status(&plan).refusal;
            if !refusal.is_empty() {
                return Err(Failure::refused(refusal));
            }
        }
        let count = pending(&plan).count();
        if count > self.max_nodes {
            let message = format!(
                "the rollout would include {count} machines, more than --max-nodes {}",
                self.max_nodes
            );
            return Err(
                Failure::refused(message).hint("nothing was done; raise --max-nodes to allow this")
            );
        }
        if is_dry_run {
            return follow::check_missed(&plan).map(|()| None);
        }
        let asks = self.yes.at_terminal(session);
        // A rollout of runbooks erases nothing.
        let may_lose = asks == Confirm::OnLoss && self.asked.runbooks.is_empty();
        if (asks == Confirm::Always || may_lose) && count > 0 {
            Box::pin(self.asked.confirm(session, &request, &plan, asks)).await?;
        }
        let image = request.spec.as_mut().and_then(|spec| spec.deployment.as_mut()?.image.as_mut());
        if let Some((argument, image)) = self.asked.image.as_deref().zip(image) {
            crate::commands::upload::if_needed(session, argument, image).await?;
        }
        Ok(Some(session.client.create_rollout(request).await?))
    }
}
