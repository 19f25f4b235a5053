//! `import ironic`: copies Ironic's resources, and gives each node its state without changing its
//! machine.

mod control;
mod parts;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bessemer_client::{Error, Goal};
use bessemer_domain::FeatureLevel;
use bessemer_domain::machine::rules::observe_only;
use bessemer_proto::v1;
use bessemer_wire::mask::MASK;
use futures::{StreamExt, stream};
use serde_json::{Map, Value};

use super::ironic_api::{Ironic, Source};
use super::selection::Selection;
use super::{networks, takeover};
use crate::commands::import::skip::Skip;
use crate::commands::node::wait::{POLL_INTERVAL, follow};
use crate::commands::node::{label, state};
use crate::failure::Failure;
use crate::files::input::{self, yaml};
use crate::files::inventory::node::{self, is_empty, message};
use crate::output::{escaped, print};
use crate::session::Session;

/// The number of nodes that are verified concurrently.
const AT_ONCE: usize = 32;

const PORT: [&str; 12] = [
    "address",
    "pxe_enabled",
    "physical_network",
    "extra",
    "name",
    "description",
    "portgroup_uuid",
    "local_link_connection",
    "is_smartnic",
    "vendor",
    "category",
    "available_for_dynamic_portgroup",
];
const PORTGROUP: [&str; 8] = [
    "name",
    "address",
    "mode",
    "standalone_ports_supported",
    "properties",
    "physical_network",
    "category",
    "extra",
];

#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    #[command(flatten)]
    source: Source,
    /// The secrets that Ironic masks: a YAML or JSON map from a node's name or UUID, or "*", to a password or to keys of driver_info
    #[arg(long, value_name = "FILE")]
    passwords: Option<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    /// Leave the machines to Ironic: the new nodes refuse orders, and no change reaches their BMCs
    /// or switches. A map in --passwords can name a read-only BMC account
    #[arg(long)]
    observe_only: bool,
    /// Put the selected nodes into maintenance in Ironic, copy their current state, and control
    /// them from now on
    #[arg(long, requires = "selection", conflicts_with = "observe_only")]
    take_over: bool,
    /// The record that is right, for nodes that were taken over before. With `ironic`, the
    /// deployments, allocations and fields that only this site knows are forgotten
    #[arg(long, value_name = "SYSTEM", requires = "take_over")]
    prefer: Option<takeover::Prefer>,
    /// List what would be created and what does not carry over, and change nothing
    #[arg(long)]
    dry_run: bool,
}

/// Whether something was changed, or why the item is skipped.
type Outcome = Result<bool, Skip>;

struct Run<'a> {
    session: &'a Session,
    ironic: Ironic,
    selection: &'a Selection,
    dry_run: bool,
    observe_only: bool,
    take_over: bool,
    prefer: Option<takeover::Prefer>,
    /// Whether this run may have put a node into maintenance in Ironic.
    has_marked: std::cell::Cell<bool>,
    /// Ironic's nodes as they were at the start of that maintenance, by id.
    marked: BTreeMap<String, Value>,
    /// The observed nodes whose records a takeover replaces, by id.
    replaced: BTreeMap<String, v1::Node>,
    passwords: Map<String, Value>,
    settings: Vec<v1::SiteSetting>,
    skipped: std::cell::Cell<usize>,
}

pub(super) fn text(item: &Value, field: &str) -> String {
    item[field].as_str().unwrap_or_default().to_owned()
}

pub(super) fn has_mask(value: &Value) -> bool {
    value.to_string().contains(MASK)
}

fn is_observed(node: &v1::Node) -> bool {
    node.status.as_ref().is_some_and(|it| it.observe_only)
}

impl Import {
    async fn prepare<'a>(&'a self, session: &'a Session) -> Result<Run<'a>, Failure> {
        // An older member would store the key, and ignore it.
        if (self.observe_only || self.take_over)
            && session.client.get_status(v1::GetStatusRequest {}).await?.feature_level
                < FeatureLevel::OBSERVES_ONLY.0
        {
            let message = "--observe-only and --take-over need all members and conductors upgraded";
            return Err(Failure::refused(message));
        }
        let passwords = self.passwords.as_ref().map(|path| {
            let parsed = input::file_or_stdin(path, input::MANIFEST_BYTES_MAX)
                .map_err(|error| error.to_string())
                .and_then(|text| yaml::parse(&text).map_err(|it| it.to_string()));
            parsed.map_err(|reason| {
                Failure::refused(format!("--passwords {}: {reason}", path.display()))
            })
        });
        Ok(Run {
            session,
            selection: &self.selection,
            dry_run: self.dry_run,
            observe_only: self.observe_only,
            take_over: self.take_over,
            prefer: self.prefer,
            has_marked: false.into(),
            marked: BTreeMap::new(),
            replaced: BTreeMap::new(),
            passwords: passwords.transpose()?.unwrap_or_default(),
            settings: session
                .client
                .get_site_settings(v1::GetSiteSettingsRequest::default())
                .await?
                .values,
            skipped: 0.into(),
            ironic: self.source.connect().await?,
        })
    }

    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut run = self.prepare(session).await?;
        if let Err(failure) = Box::pin(self.copy(&mut run)).await {
            let hint = "nodes may be left in maintenance in Ironic; repeat the command";
            let has_marked = run.has_marked.get();
            return Err(if has_marked { failure.after_change().hint(hint) } else { failure });
        }
        if self.observe_only && !self.dry_run {
            // Starts the probes, so that `doctor` has their results sooner.
            session.client.get_diagnosis(v1::GetDiagnosisRequest::default()).await.ok();
        }
        match run.skipped.get() {
            0 => Ok(()),
            count => Err(Failure::failed(format!("{count} items were skipped"))
                .hint("correct the causes above and repeat the command")),
        }
    }

    async fn copy(&self, run: &mut Run<'_>) -> Result<(), Failure> {
        let ironic = run.ironic.clone();
        let all = ironic.nodes().await?;
        let mut excluded: BTreeSet<_> = all.iter().map(|it| text(it, "uuid")).collect();
        let mut nodes = Box::pin(run.admit(self.selection.apply(all)?)).await?;
        nodes.sort_by_key(|node| node["parent_node"].is_string());
        let ids: BTreeSet<_> = nodes.iter().map(|it| text(it, "uuid")).collect();
        excluded.retain(|id| !ids.contains(id));
        let is_partial = self.selection.is_given();
        let list_of_nodes = async |path: &str, key: &str, since| {
            let mut items = ironic.list(path, key, since).await?;
            items.retain(|item| {
                let node = text(item, "node_uuid");
                ids.contains(&node) || !(is_partial || excluded.contains(&node))
            });
            Ok::<_, Failure>(items)
        };
        let mut chassis = ironic.list("chassis/detail", "chassis", 1).await?;
        chassis.retain(|it| {
            !is_partial || nodes.iter().any(|node| node["chassis_uuid"] == it["uuid"])
        });
        let portgroups = list_of_nodes("portgroups/detail", "portgroups", 23).await?;
        let ports = list_of_nodes("ports/detail", "ports", 1).await?;
        let mut allocations = list_of_nodes("allocations", "allocations", 52).await?;
        run.drop_outdated_conditions(&mut allocations, &nodes)?;
        let templates = ironic.list("deploy_templates?detail=true", "deploy_templates", 55).await?;
        let runbooks = ironic.list("runbooks?detail=true", "runbooks", 92).await?;
        for (path, key, kind) in [
            ("volume/connectors", "connectors", "volume connector"),
            ("volume/targets", "targets", "volume target"),
        ] {
            for item in list_of_nodes(path, key, 32).await? {
                run.lost(kind, &item, "create it with `bessemer volume`")?;
            }
        }
        // Reading inspection rules requires the admin role.
        for rule in
            ironic.list("inspection_rules", "inspection_rules", 96).await.unwrap_or_default()
        {
            run.lost("inspection rule", &rule, "create it through the REST API")?;
        }

        for item in &chassis {
            run.report("chassis", item, run.chassis(item).await)?;
        }
        for (kind, items) in [("deploy_template", &templates), ("runbook", &runbooks)] {
            for item in items {
                run.report(&kind.replace('_', " "), item, run.template(kind, item).await)?;
            }
        }
        let nodes =
            Box::pin(run.reset_replaced(nodes, &[&ports[..], &portgroups].concat())).await?;
        Box::pin(run.nodes(
            &nodes,
            [("port group", &portgroups), ("port", &ports), ("allocation", &allocations)],
        ))
        .await
    }
}

impl Run<'_> {
    /// Creates the nodes and their dependent resources, then moves each node to its target state.
    async fn nodes(&self, nodes: &[Value], parts: [(&str, &[Value]); 3]) -> Result<(), Failure> {
        let mut copied = Vec::new();
        for item in nodes {
            let mut lost = Vec::new();
            match Box::pin(self.node(item, &mut lost)).await {
                Ok(is_new) => copied.push((item, is_new)),
                skipped if self.take_over => Box::pin(self.finish_takeover(item, skipped)).await?,
                skipped => self.report("node", item, skipped)?,
            }
            lost.iter().try_for_each(|what| self.lost("node", item, what))?;
        }
        let ids: BTreeSet<_> = copied.iter().map(|(node, _)| text(node, "uuid")).collect();
        // A node whose allocation is missing must not become available to others.
        let mut incomplete = BTreeSet::new();
        let mut new_ids = parts::NewIds::default();
        for (kind, items) in parts {
            for item in items {
                let outcome = match text(item, "node_uuid") {
                    node if node.is_empty() => {
                        self.lost(kind, item, "it has no node")?;
                        continue;
                    }
                    node if !ids.contains(&node) => Err(Skip::Node),
                    node if Box::pin(self.replaces_another(kind, item, &node)).await => {
                        self.lost(kind, item, "it replaces another; --take-over copies it")?;
                        continue;
                    }
                    node => Box::pin(self.copy_part(kind, item, &mut new_ids))
                        .await
                        .inspect_err(|_| incomplete.extend([node])),
                };
                if matches!(outcome, Ok(true)) && !is_empty(&item["candidate_nodes"]) {
                    self.lost(kind, item, "candidate_nodes")?;
                }
                self.report(kind, item, outcome)?;
            }
        }
        for (kind, items) in parts.into_iter().filter(|_| !self.dry_run) {
            for item in items.iter().filter(|item| ids.contains(&text(item, "node_uuid"))) {
                let item = &new_ids.apply(item);
                let outcome =
                    networks::attach_vif(&self.session.client, item, kind == "port group").await;
                incomplete.extend(outcome.is_err().then(|| text(item, "node_uuid")));
                if !matches!(outcome, Ok(false)) {
                    self.report(&format!("VIF of {kind}"), item, outcome)?;
                }
            }
        }
        let finish = async |(item, is_new): (&Value, bool)| {
            let outcome = if incomplete.contains(&text(item, "uuid")) {
                Err(Skip::Part)
            } else {
                Box::pin(self.reach_state(item)).await.map_err(Skip::Failed)
            };
            if self.take_over {
                let [(_, groups), (_, ports), _] = parts;
                let outcome = self.check_ports_unchanged(item, groups, ports).await.and(outcome);
                return Box::pin(self.finish_takeover(item, outcome)).await;
            }
            self.report("node", item, outcome.map(|has_moved| has_moved || is_new))
        };
        stream::iter(copied)
            .map(finish)
            .buffered(AT_ONCE)
            .collect::<Vec<_>>()
            .await
            .into_iter()
            .collect()
    }

    const fn is_pilot(&self) -> bool {
        self.observe_only || self.take_over
    }

    fn name(item: &Value) -> String {
        let name = ["name", "address", "uuid"]
            .into_iter()
            .map(|field| text(item, field))
            .find(|name| !name.is_empty());
        escaped(&name.unwrap_or_default()).to_string()
    }

    fn report(&self, kind: &str, item: &Value, outcome: Outcome) -> Result<(), Failure> {
        let name = Self::name(item);
        print(&match outcome {
            Ok(true) if self.dry_run => format!("would create {kind} {name}\n"),
            Ok(true) => format!("created {kind} {name}\n"),
            Ok(false) => format!("unchanged {kind} {name}\n"),
            Err(reason) => {
                self.skipped.set(self.skipped.get() + 1);
                format!("skipped {kind} {name}: {reason}\n")
            }
        })
    }

    #[expect(clippy::unused_self, reason = "it belongs with `report`")]
    fn lost(&self, kind: &str, item: &Value, what: &str) -> Result<(), Failure> {
        print(&format!("not carried over: {kind} {}: {what}\n", Self::name(item)))
    }

    /// Creates an item unless `get` finds it.
    async fn ensure<T>(
        &self,
        get: impl Future<Output = Result<T, Error>>,
        create: impl Future<Output = Result<T, Error>>,
    ) -> Outcome {
        match get.await {
            Ok(_) => Ok(false),
            Err(Error::Refused(refusal)) if refusal.code == tonic::Code::NotFound => {
                if self.dry_run { Ok(true) } else { create.await.map(|_| true).map_err(Skip::from) }
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn chassis(&self, item: &Value) -> Outcome {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let request = v1::CreateChassisRequest {
            id: id.clone(),
            spec: Some(message(item, &["description", "extra"])?),
            ..Default::default()
        };
        self.ensure(
            client.get_chassis(v1::GetChassisRequest { chassis: id, stale_ok: false }),
            client.create_chassis(request),
        )
        .await
    }

    async fn template(&self, kind: &str, item: &Value) -> Outcome {
        let by_name = v1::GetTemplateRequest {
            template: text(item, "name"),
            kind: kind.to_owned(),
            stale_ok: false,
        };
        let own = if self.is_pilot() {
            self.session.client.get_template(by_name).await.ok()
        } else {
            None
        };
        if has_mask(&item["steps"]) {
            if own.is_some() {
                return Ok(false);
            }
            return Err(Skip::MaskedSteps);
        }
        let mut steps: Vec<_> = item["steps"].as_array().into_iter().flatten().collect();
        steps.sort_by_key(|step| step["order"].as_u64());
        let spec = v1::TemplateSpec {
            kind: kind.to_owned(),
            defer_checks: true,
            orders: steps
                .iter()
                .filter_map(|step| u32::try_from(step["order"].as_u64()?).ok())
                .collect(),
            steps: steps
                .iter()
                .map(|step| message(step, &["interface", "step", "args", "priority"]))
                .collect::<Result<_, _>>()?,
            ..message(item, &["name", "description", "traits", "owner", "extra", "public"])?
        };
        let steps_of = |spec| bessemer_wire::template::spec_from_proto(spec).map(|it| it.steps);
        let steps = steps_of(Some(&spec))?;
        if own.as_ref().is_some_and(|own| steps_of(own.spec.as_ref()) != Ok(steps)) {
            self.lost(&kind.replace('_', " "), item, "its steps, which differ from those here")
                .map_err(Skip::Failed)?;
        }
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let request =
            v1::CreateTemplateRequest { id: id.clone(), spec: Some(spec), ..Default::default() };
        self.ensure(
            client.get_template(v1::GetTemplateRequest { template: id, ..Default::default() }),
            client.create_template(request),
        )
        .await
    }

    async fn part_of_node(&self, kind: &str, item: &Value, node: String) -> Outcome {
        if self.take_over
            && let Ok(other) =
                Box::pin(records::node_of(&self.session.client, kind, text(item, "uuid"))).await
            && other != node
        {
            return Err(Skip::OfAnotherNode { kind: kind.to_string(), other });
        }
        let (client, id, command_id) = (&self.session.client, text(item, "uuid"), String::new());
        match kind {
            "port" => {
                let get = client.get_port(v1::GetPortRequest { port: id.clone(), stale_ok: false });
                self.ensure(
                    get,
                    client.create_port(v1::CreatePortRequest {
                        command_id,
                        id,
                        node,
                        spec: Some(message(item, &PORT)?),
                    }),
                )
                .await
            }
            "port group" => {
                let get = client.get_portgroup(v1::GetPortgroupRequest {
                    portgroup: id.clone(),
                    stale_ok: false,
                });
                self.ensure(
                    get,
                    client.create_portgroup(v1::CreatePortgroupRequest {
                        command_id,
                        id,
                        node,
                        spec: Some(message(item, &PORTGROUP)?),
                    }),
                )
                .await
            }
            _ => {
                let get = client.get_allocation(v1::GetAllocationRequest {
                    allocation: id.clone(),
                    stale_ok: false,
                });
                let spec = Some(message(item, &["resource_class", "traits", "owner", "extra"])?);
                self.ensure(
                    get,
                    client.create_allocation(v1::CreateAllocationRequest {
                        command_id,
                        id,
                        name: text(item, "name"),
                        spec,
                        node,
                    }),
                )
                .await
            }
        }
    }

    async fn node(&self, item: &Value, lost: &mut Vec<String>) -> Outcome {
        let is_new = Box::pin(self.enroll(item, lost)).await?;
        if !self.dry_run {
            records::mark_automatic_lessee(&self.session.client, item).await?;
        }
        Ok(is_new)
    }

    /// Creates the node in `enroll`.
    async fn enroll(&self, item: &Value, lost: &mut Vec<String>) -> Outcome {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let get = || client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() });
        if let Ok(node) = get().await {
            // Without its own key, the node is observed only until the site's setting ends.
            let info = node.spec.as_ref().and_then(|it| it.driver_info.as_ref());
            let has_key = info.is_some_and(|it| it.fields.contains_key(observe_only::KEY));
            if self.observe_only && !has_key && !self.dry_run {
                records::set_observed(client, &id, true).await?;
            }
            return self.correct_passwords(item, &node).await.map(|()| false);
        }
        let request = self.request(item, lost)?;
        Box::pin(self.ensure(get(), client.create_node(request))).await
    }

    fn request(&self, item: &Value, lost: &mut Vec<String>) -> Result<v1::CreateNodeRequest, Skip> {
        let id = text(item, "uuid");
        let state = text(item, "provision_state");
        if !["enroll", "manageable", "available", "active"].contains(&state.as_str()) {
            return Err(Skip::State { state });
        }
        if item["storage_interface"] == "cinder" {
            let remedy = "keep it in Ironic, or set `noop` there";
            return Err(Skip::Cinder { remedy });
        }
        let network = text(item, "network_interface");
        let network = networks::interface(&network, &self.settings, lost)?;
        let mut item = item.clone();
        let replaced = self.replaced.get(&id).and_then(|it| it.spec.as_ref());
        replaced.into_iter().for_each(|own| takeover::keep_settings(&mut item, own));
        self.unmask(&mut item)?;
        if self.observe_only || self.take_over {
            item["driver_info"][observe_only::KEY] = true.into();
        }
        item["network_interface"] = Value::Null;
        if let Some(extra) = item["extra"].as_object_mut() {
            extra.remove(takeover::FINISHED);
        }
        if let Some(info) = item["instance_info"].as_object_mut() {
            lost.extend(
                info.iter()
                    .filter(|(_, value)| has_mask(value))
                    .map(|(key, _)| format!("instance_info.{key}, which Ironic masks")),
            );
            info.retain(|_, value| !has_mask(value));
        }
        lost.extend(
            ["raid_config", "last_error"]
                .into_iter()
                .filter(|field| !is_empty(&item[*field]))
                .map(str::to_owned),
        );
        lost.extend((item["console_enabled"] == true).then(|| "console_enabled".to_owned()));
        let mut spec = v1::NodeSpec {
            chassis_id: text(&item, "chassis_uuid"),
            parent_node: text(&item, "parent_node"),
            ..node::spec(&item, lost)?
        };
        spec.interfaces.insert("network".to_owned(), network.to_owned());
        Ok(v1::CreateNodeRequest {
            id,
            name: text(&item, "name"),
            spec: Some(spec),
            ..Default::default()
        })
    }

    /// Gives a node whose login may be wrong the secrets of this run.
    async fn correct_passwords(&self, item: &Value, node: &v1::Node) -> Result<(), Skip> {
        let mut unmasked = item.clone();
        let has_failed = state(node) == "enroll"
            && node.status.as_ref().is_some_and(|status| !status.last_error.is_empty());
        // An `available` node is imported without a verification.
        let is_unread = |it: &v1::NodeStatus| it.power_state == 0 || !it.fault.is_empty();
        let is_unread = self.observe_only && node.status.as_ref().is_some_and(is_unread);
        if self.dry_run
            || !(has_failed || is_unread)
            || !has_mask(&item["driver_info"])
            || self.unmask(&mut unmasked).is_err()
        {
            return Ok(());
        }
        let masked = item["driver_info"]
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(key, value)| has_mask(value) || self.may_replace_user(key));
        let update_mask = Some(prost_types::FieldMask {
            paths: masked.map(|(key, _)| format!("spec.driver_info.{key}")).collect(),
        });
        let request = v1::UpdateNodeRequest {
            node: text(item, "uuid"),
            spec: Some(message(&unmasked, &["driver_info"])?),
            update_mask,
            ..Default::default()
        };
        self.session.client.update_node(request).await.map(drop).map_err(Skip::from)
    }

    fn may_replace_user(&self, key: &str) -> bool {
        let is_site_observed =
            self.settings.iter().any(|it| it.key == observe_only::KEY && it.value == "true");
        (self.observe_only || self.take_over || is_site_observed) && key.ends_with("_username")
    }

    fn unmask(&self, node: &mut Value) -> Result<(), Skip> {
        let given: Vec<_> = [text(node, "uuid"), text(node, "name"), "*".to_owned()]
            .iter()
            .filter_map(|key| self.passwords.get(key))
            .collect();
        if let Some(level) = given.iter().find_map(|entry| entry.get(takeover::PRIVILEGE_LEVEL))
            && node["driver"] == "ipmi"
            && self.may_replace_user("ipmi_username")
        {
            node["driver_info"][takeover::PRIVILEGE_LEVEL] = level.clone();
        }
        for (key, value) in node["driver_info"].as_object_mut().into_iter().flatten() {
            let name = given.iter().find_map(|entry| entry.get(key));
            if let Some(name) = name.filter(|_| self.may_replace_user(key)) {
                value.clone_from(name);
            }
        }
        for (key, value) in node["driver_info"]
            .as_object_mut()
            .into_iter()
            .flatten()
            .filter(|(_, value)| has_mask(value))
        {
            let secret = given.iter().find_map(|entry| {
                if entry.is_object() {
                    entry.get(key)
                } else {
                    key.ends_with("_password").then_some(*entry)
                }
            });
            *value = match secret
                .filter(|secret| !secret.is_null())
                .ok_or_else(|| Skip::MaskedSecret { key: key.to_string() })?
            {
                scalar @ (Value::Number(_) | Value::Bool(_)) => scalar.to_string().into(),
                other => other.clone(),
            };
        }
        Ok(())
    }

    /// Continues from wherever an earlier run stopped. A node in any later state is left alone.
    async fn reach_state(&self, item: &Value) -> Result<bool, Failure> {
        if self.dry_run {
            return Ok(false);
        }
        let (client, id, target) =
            (&self.session.client, text(item, "uuid"), text(item, "provision_state"));
        let verb = || v1::NodeVerbRequest { node: id.clone(), ..Default::default() };
        let until = async |node, state| {
            follow(
                self.session,
                node,
                &Goal::State(state),
                Default::default(),
                POLL_INTERVAL * 4,
                |_| {},
            )
            .await
        };
        let mut node =
            client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() }).await?;
        let version = node.version;
        let is_unfinished = state(&node) == "enroll"
            || (target == "active" && ["manageable", "adopt failed"].contains(&state(&node)));
        // Maintenance would block the verbs below.
        let can_continue = is_unfinished && !node.status.as_ref().is_some_and(|it| it.maintenance);
        if is_observed(&node) && !can_continue && state(&node) != target {
            if self.take_over {
                return Err(Failure::failed("it was changed here meanwhile"));
            }
            self.lost(
                "node",
                item,
                &format!("its new state `{target}`, which --take-over copies"),
            )?;
            return Ok(false);
        }
        if state(&node) == "available" && target != "available" {
            return Err(Failure::failed(format!(
                "it is `{target}` in Ironic by now, and `available` here; set driver_info.observe_only=true here, and repeat with --take-over"
            )));
        }
        if !is_unfinished && state(&node) == target {
            return Ok(self.copy_flags(item).await?.version != version);
        }
        if !is_unfinished {
            return Ok(false);
        }
        if item["instance_uuid"].is_string() && item["allocation_uuid"].is_null() {
            self.part_of_node(
                "allocation",
                &serde_json::json!({"uuid": item["instance_uuid"]}),
                id.clone(),
            )
            .await
            .map_err(|it| Failure::failed(it.to_string()))?;
        }
        if ["manageable", "active"].contains(&target.as_str()) && state(&node) == "enroll" {
            let stays = |failure: Failure| {
                Failure::failed(format!(
                    "it stays in `enroll` here, though it is `{target}` in Ironic: {}",
                    failure.message()
                ))
            };
            node = until(client.manage_node(verb()).await?, "manageable").await.map_err(stays)?;
        }
        if target == "active" {
            until(self.adopt(item, &node).await?, "active").await?;
        }
        node = self.copy_flags(item).await?;
        if target == "available" {
            node = client.make_node_available(verb()).await?;
        }
        Ok(node.version != version)
    }

    /// Records the deployment that `instance_info` describes, for later rebuilds and reboots.
    async fn adopt(&self, item: &Value, node: &v1::Node) -> Result<v1::Node, Failure> {
        let info = |key: &str| {
            Some(text(&item["instance_info"], key))
                .filter(|value| !value.contains(MASK))
                .unwrap_or_default()
        };
        let mut deployment = v1::DeploymentSpec {
            deploy_interface: text(item, "deploy_interface"),
            ..Default::default()
        };
        let hints = item["instance_info"]["root_device"].as_object().into_iter().flatten();
        let root_device = hints.map(|(key, value)| {
            (key.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        });
        deployment.root_device = root_device.collect();
        if deployment.deploy_interface == "ramdisk" {
            (deployment.boot_iso, deployment.kernel, deployment.ramdisk) =
                (info("boot_iso"), info("kernel"), info("ramdisk"));
            deployment.kernel_arguments = info("ramdisk_kernel_arguments");
        } else if info("image_type") != "partition" {
            let os_hash_value = info("image_os_hash_value");
            let checksum =
                if os_hash_value.is_empty() { info("image_checksum") } else { String::new() };
            deployment.image = Some(v1::ImageSpec {
                source: info("image_source"),
                checksum,
                os_hash_algo: info("image_os_hash_algo"),
                os_hash_value,
                ..Default::default()
            });
        }
        let adopt = |deployment| {
            self.session.client.adopt_node(v1::DeployNodeRequest {
                node: label(node).to_owned(),
                deployment: Some(deployment),
                ..Default::default()
            })
        };
        match adopt(deployment).await {
            Err(Error::Refused(refusal)) if refusal.code == tonic::Code::InvalidArgument => {
                self.lost(
                    "node",
                    item,
                    &format!("what runs on it, so a rebuild needs --image: {}", refusal.message),
                )?;
                Ok(adopt(v1::DeploymentSpec {
                    deploy_interface: "noop".to_owned(),
                    ..Default::default()
                })
                .await?)
            }
            adopted => Ok(adopted?),
        }
    }

    /// Sets the flags that would have blocked the earlier verbs, or that need the final state.
    async fn copy_flags(&self, item: &Value) -> Result<v1::Node, Failure> {
        let (client, id) = (&self.session.client, text(item, "uuid"));
        let mut node =
            client.get_node(v1::GetNodeRequest { node: id.clone(), ..Default::default() }).await?;
        let spec = node.spec.clone().unwrap_or_default();
        for (flag, is_set) in [("protected", spec.protected), ("retired", spec.retired)] {
            if item[flag] == true && !is_set {
                let fields = [flag, &format!("{flag}_reason")];
                let update_mask = Some(prost_types::FieldMask {
                    paths: fields.iter().map(|field| format!("spec.{field}")).collect(),
                });
                let spec =
                    Some(message(item, &fields).map_err(|it| Failure::failed(it.to_string()))?);
                node = client
                    .update_node(v1::UpdateNodeRequest {
                        node: id.clone(),
                        spec,
                        update_mask,
                        ..Default::default()
                    })
                    .await?;
            }
        }
        // Ironic ends that maintenance by itself, and an observed node's copy would stay.
        let is_passing = self.observe_only && item["fault"] == "power failure";
        if item["maintenance"] == true
            && !is_passing
            && !node.status.as_ref().is_some_and(|status| status.maintenance)
        {
            let request = v1::SetNodeMaintenanceRequest {
                node: id,
                maintenance: true,
                reason: text(item, "maintenance_reason"),
                ..Default::default()
            };
            node = client.set_node_maintenance(request).await?;
        }
        Ok(node)
    }
}
