//! `import ironic`: copies Ironic's resources, and gives each node its state without changing its
//! machine.

mod control;
mod enroll;
mod parts;
mod passwords;
mod records;
mod run;
mod shared;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bessemer_domain::FeatureLevel;
use bessemer_proto::v1;
use futures::{StreamExt, stream};
use serde_json::Value;

use self::run::{AT_ONCE, Run};
use super::ironic_api::Source;
use super::item::text;
use super::selection::Selection;
use super::{networks, takeover};
use crate::commands::import::skip::Skip;
use crate::failure::Failure;
use crate::files::input::{self, yaml};
use crate::files::inventory::node::is_empty;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    #[command(flatten)]
    source: Source,
    /// The secrets that Ironic masks: a YAML or JSON map from a node's name or UUID, or "*", to a password or to keys of driver_info
    #[arg(long, value_name = "FILE")]
    passwords: Option<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    /// Leave the machines to Ironic: the nodes refuse operations, and no change reaches their
    /// BMCs or switches. A map in --passwords can name a read-only BMC account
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

impl Import {
    async fn prepare<'a>(&'a self, session: &'a Session) -> Result<Run<'a>, Failure> {
        // A member of an earlier release may ignore the key, and change the other system's machines.
        if (self.observe_only || self.take_over)
            && session.client.get_status(v1::GetStatusRequest {}).await?.feature_level
                < FeatureLevel::CURRENT.0
        {
            let message = "--observe-only and --take-over need a site of this version; run `bessemer cluster upgrade`";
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
}
