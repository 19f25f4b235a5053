//! Asks the cluster which steps of a plan it would refuse.

use std::collections::BTreeMap;

use bessemer_client::Error;
use bessemer_domain::Reason;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::preview_changes_request::Change;
use bessemer_proto::v1::preview_changes_request::change::Request;
use bessemer_proto::v1::preview_changes_response::Outcome;
use bessemer_proto::v1::{DeploymentSpec, NodeOrder, OrderPreview, PreviewChangesRequest};
use tonic::Code;

use super::difference::Step;
use super::plan::{NodeDiff, Reconciler};
use super::work;
use crate::failure::Failure;
use crate::files::manifests::{Claim, Machine, Wanted};
use crate::output::escaped;

/// The most changes that one request takes.
const CHANGES_MAX: usize = 1000;

const FULL_CHECK_NEEDS: &str = "needs an operator without a project";

/// A fault of the site, which does not make the manifest invalid.
fn lacks_ramdisk(outcome: &Outcome) -> bool {
    outcome.failure_reason == Reason::NoDeployRamdisk.as_str()
}

/// The requests for one manifest.
struct Trial {
    name: String,
    edits: Vec<Request>,
    order: Option<Request>,
    /// Whether the manifest describes a node that exists already.
    is_enrolled: bool,
    /// Whether the order's preview, which has its warnings, is printed anyway.
    is_previewed: bool,
}

impl Reconciler<'_> {
    /// Fails with every refusal that a run would meet, as far as the caller's role can check that.
    /// `strict` is the value of `--strict`, and `previews` are those of the first steps.
    pub(super) async fn check_plan(
        &self,
        wanted: &Wanted,
        previews: &[Result<OrderPreview, Error>],
        strict: Option<bool>,
    ) -> Result<(), Failure> {
        let is_strict = strict != Some(false);
        match self.try_all(Vec::new()).await {
            Err(Error::Refused(it)) if it.code == Code::PermissionDenied => {
                if strict == Some(true) {
                    return Err(Failure::refused(format!("--strict {FULL_CHECK_NEEDS}")));
                }
                self.check_partly(wanted).await?;
                let mut errors = previews.iter().filter_map(|it| it.as_ref().err());
                let refusal =
                    errors.find(|it| is_strict && it.reason() != Some("PERMISSION_DENIED"));
                return refusal.map_or(Ok(()), |it| Err(it.clone().into()));
            }
            result => drop(result?),
        }
        let mut refusals = BTreeMap::new();
        let mut trials = Vec::new();
        for machine in &wanted.machines {
            trials.push(self.trial(machine).await?);
        }
        for claim in &wanted.claims {
            trials.push(self.trial_of_claim(claim, wanted, &mut refusals).await?);
        }
        self.try_edits(&trials, &mut refusals).await?;
        // Config drives are too large for one request.
        for Trial { name, mut edits, order, is_enrolled, is_previewed } in trials {
            let Some(order) = order.filter(|_| !refusals.contains_key(&name)) else { continue };
            edits.push(order);
            let outcome = self.try_all(edits).await?.pop().unwrap_or_default();
            for warning in outcome.warnings.iter().filter(|_| !is_previewed) {
                eprintln!("warning: {}", escaped(&format!("{name}: {warning}")));
            }
            if outcome.refusal.is_empty() {
                continue;
            }
            if (is_enrolled || lacks_ramdisk(&outcome)) && !is_strict {
                let warning = format!("{name} cannot be deployed: {}", outcome.refusal);
                eprintln!("warning: {}", escaped(&warning));
            } else {
                refusals.insert(name, outcome.refusal);
            }
        }
        for (name, refusal) in &refusals {
            eprintln!("error: {}", escaped(&format!("{name}: {refusal}")));
        }
        match refusals.len() {
            0 => Ok(()),
            count => Err(Failure::refused(format!("{count} of the manifests would be refused"))),
        }
    }

    /// Prints the warnings and refusals of these machines' edits, before a run asks to destroy data.
    /// The run skips a refused machine by itself, and does not need the right to try changes.
    pub(super) async fn warn_of_edits(&self, machines: Vec<&Machine>) {
        let mut trials = Vec::new();
        for machine in machines {
            trials.extend(self.trial(machine).await);
        }
        let mut refusals = BTreeMap::new();
        let _ = self.try_edits(&trials, &mut refusals).await;
        for (name, refusal) in refusals {
            eprintln!("note: {}", escaped(&format!("{name} will be refused: {refusal}")));
        }
    }

    /// Together, the edits also reveal conflicts between the manifests.
    async fn try_edits(
        &self,
        trials: &[Trial],
        refusals: &mut BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let edits = trials.iter().flat_map(|it| it.edits.iter().map(|edit| (&it.name, edit)));
        for batch in edits.collect::<Vec<_>>().chunks(CHANGES_MAX) {
            let outcomes = self.try_all(batch.iter().map(|it| it.1.clone()).collect()).await?;
            for ((name, _), outcome) in batch.iter().zip(outcomes) {
                for warning in &outcome.warnings {
                    eprintln!("warning: {}", escaped(&format!("{name}: {warning}")));
                }
                if !outcome.refusal.is_empty() {
                    refusals.entry(name.to_string()).or_insert(outcome.refusal);
                }
            }
        }
        Ok(())
    }

    async fn check_partly(&self, wanted: &Wanted) -> Result<(), Failure> {
        eprintln!("note: changes to nodes were not checked; that {FULL_CHECK_NEEDS}");
        for machine in &wanted.machines {
            self.validate(machine, &self.look(machine).await?.steps).await?;
        }
        Ok(())
    }

    async fn trial(&self, machine: &Machine) -> Result<Trial, Failure> {
        let NodeDiff { node, steps, .. } = self.look(machine).await?;
        let status = node.as_ref().and_then(|it| it.status.as_ref());
        if status.is_some_and(|it| it.maintenance) && steps.contains(&Step::Manage) {
            let name = escaped(&machine.name);
            eprintln!("warning: {name} is in maintenance; a run waits until that is ended");
        }
        let edits = steps.iter().filter_map(|step| match step {
            Step::Create => Some(Request::CreateNode(work::creation(machine))),
            Step::Set(it) => Some(Request::UpdateNode(work::update(machine, node.as_ref()?, it))),
            Step::AddPort(it) => Some(Request::CreatePort(work::new_port(&machine.name, it))),
            Step::Power(is_on) => {
                let request = work::power(&machine.name, 0, *is_on);
                Some(Request::Order(NodeOrder::new(Action::Power(request), &[])))
            }
            Step::Service(it) => {
                let request = work::service(&machine.name, 0, it);
                Some(Request::Order(NodeOrder::new(Action::Service(request), &[])))
            }
            // Only the first order can be tried, which then is the cleaning.
            Step::Deploy(_)
                if steps.iter().any(|it| matches!(it, Step::Raid(_) | Step::Firmware(_))) =>
            {
                machine.request(&machine.name).map(Request::Deployment)
            }
            // An adoption writes no config drive.
            Step::Adopt => Some(Request::Deployment(DeploymentSpec {
                config_drive: None,
                ..machine.deployment.clone()?
            })),
            _ => None,
        });
        let order = (0..steps.len()).find_map(|at| work::first_order(machine, &steps[at..]));
        Ok(Trial {
            name: machine.name.clone(),
            edits: edits.collect(),
            order: order.map(Request::Order),
            is_enrolled: node.is_some(),
            is_previewed: work::first_order(machine, &steps).is_some(),
        })
    }

    async fn trial_of_claim(
        &self,
        claim: &Claim,
        wanted: &Wanted,
        refusals: &mut BTreeMap<String, String>,
    ) -> Result<Trial, Failure> {
        let name = claim.name.clone();
        if let Some(host) = self.claimed_host(claim, &wanted.machines).await? {
            return Ok(Trial { name, is_previewed: false, ..self.trial(&host).await? });
        }
        if !self.is_selectable(claim, &wanted.machines).await? {
            refusals.insert(name.clone(), "no host has the labels of its hostSelector".to_owned());
        }
        let order = Some(Request::Deployment(claim.deployment.clone()));
        Ok(Trial { name, edits: Vec::new(), order, is_enrolled: false, is_previewed: false })
    }

    async fn try_all(&self, requests: Vec<Request>) -> Result<Vec<Outcome>, Error> {
        let changes = requests.into_iter().map(|it| Change { request: Some(it) }).collect();
        Ok(self.session.client.preview_changes(PreviewChangesRequest { changes }).await?.outcomes)
    }
}
