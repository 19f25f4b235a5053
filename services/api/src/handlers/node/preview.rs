//! Previews an order.

use bessemer_domain::boot::queries::kexec::{Start, firmware_note};
use bessemer_domain::identity::rules::{describe_change, describe_unknown};
use bessemer_domain::identity::{Likeness, likeness};
use bessemer_domain::model::secret::Private;
use bessemer_domain::model::{Problem, Topic};
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::preview::{Preview, are_facts_of, preview};
use bessemer_domain::order::queries::readiness;
use bessemer_domain::order::queries::warnings::of_login;
use bessemer_domain::plan::PlanKind;
use bessemer_domain::{Cause, CommandBody, Invalid, Reason, RequestError, State};
use bessemer_proto::v1;
use bessemer_runtime::deadline;
use bessemer_wire::boot_report::{lacks_cloud_init, unread_drive};

use super::order::Target;
use super::order_message::parse;
use super::{Api, Caller, Freshness, Requester};
use crate::handlers::deployment::preflight::{refusal, unless_unidentified};
use crate::handlers::lookup::conductor_address;
use crate::handlers::project;
use crate::upstream::conductors;

const NOT_VERIFIED: &str = "the BMC cannot be read now, so the machine is not verified";

impl Api {
    pub(crate) async fn preview_order(
        &self,
        requester: &Requester,
        request: v1::NodeOrder,
    ) -> Result<v1::OrderPreview, RequestError> {
        deadline::scope(deadline::BRIEF, async {
            let state = self.state(Freshness::Latest).await?;
            let request = parse(requester, &state, request).await?;
            let target =
                Target { needs_digest: true, ..Target::find(requester, &state, &request.node)? };
            let (order, warnings) = Box::pin(self.order_for(target, request)).await?;
            let warning = order.action.deployment().and_then(|it| it.first_boot_warning.clone());
            let body = CommandBody::from(order);
            project::check_change(requester.who.project(), &state, target.node.id, &body)?;
            let mut preview = preview(&state, &self.sealed(Caller::once(String::new()), body)?)?;
            preview.notes.extend(warning.into_iter().chain(warnings));
            Box::pin(self.checked_preview(requester, &state, preview)).await
        })
        .await
    }

    /// Adds the checks that a conductor makes when the work starts.
    pub(crate) async fn checked_preview(
        &self,
        requester: &Requester,
        state: &State,
        mut preview: Preview,
    ) -> Result<v1::OrderPreview, RequestError> {
        let target = Target::find(requester, state, &preview.node.id.to_string())?;
        let node = target.node;
        for plan in &preview.plans {
            let checked =
                readiness::check_order(state, &preview.node, plan, self.ramdisks(state, node));
            unless_unidentified(checked).map_err(|problem| refusal(node, &problem))?;
        }
        let deploys = preview.plans.iter().any(|it| it.kind == PlanKind::Deploy);
        let deployment = preview.node.deployment.as_deref().filter(|_| deploys);
        preview.notes.extend(deployment.and_then(|it| of_login(&it.spec)));
        if deploys {
            self.note_image(&mut preview).await;
        }
        preview.notes.extend(self.confirm_machine(target).await?);
        if let Some(source) = &mut preview.source {
            bessemer_secrets::open_text(self.keys.as_ref(), Private::Url, source);
        }
        let mut message = self.node_message_for(requester.who.project(), state, node);
        // It is about the deployment that this one replaces.
        let outdated = state.warnings(node.id).get(&Topic::FirstBoot).filter(|_| deploys);
        if let Some((status, outdated)) = message.status.as_mut().zip(outdated) {
            status.warnings.retain(|it| it != outdated);
        }
        Ok(bessemer_wire::preview::to_proto(preview, message))
    }

    /// Adds what follows from an image without cloud-init, if a cache has prepared it.
    async fn note_image(&self, preview: &mut Preview) {
        let node = bessemer_secrets::shown_node(self.keys.as_ref(), &preview.node);
        let Some(spec) = node.deployment.as_ref().map(|it| &it.spec) else { return };
        if spec.config_drive.is_none() {
            return;
        }
        let image = self.find_prepared(spec).await.and_then(|it| it.boot);
        preview.notes.extend(unread_drive(spec, image.as_ref()).map(str::to_owned));
        if preview.start == Some(Start::Kexec) && lacks_cloud_init(image.as_ref()) {
            preview.start = None;
            preview.boots += 1;
            preview
                .notes
                .push(firmware_note(&"the image has no cloud-init, which confirms a kexec"));
        }
    }

    /// Returns a note if the BMC cannot be asked.
    async fn confirm_machine(
        &self,
        Target { requester, state, node, .. }: Target<'_>,
    ) -> Result<Option<String>, RequestError> {
        let recorded = &node.machine.identity;
        if recorded.uuid.is_none() && recorded.serials.is_empty() {
            return Ok(None);
        }
        let read = async {
            conductors::identify(&self.transport, &conductor_address(state, node)?, node).await
        };
        match read.await {
            Ok(seen) => match likeness(recorded, &seen) {
                Likeness::Same => Ok(None),
                Likeness::Unknown => Ok(Some(describe_unknown(node, &seen))),
                _ => {
                    let message = describe_change(state, node, "BMC", recorded, &seen);
                    Err(refusal(node, &Problem::new(Reason::MachineChanged, message)))
                }
            },
            // The error has the BMC's address.
            Err(_) if requester.who.project().is_some() => Ok(Some(NOT_VERIFIED.to_owned())),
            Err(error) => Ok(Some(format!("{NOT_VERIFIED}: {error}"))),
        }
    }
}

/// This node's facts among those of the previews that a caller has seen; `None` if it has seen none.
pub(super) fn own_facts<'a>(
    node: &Node,
    all: &'a [String],
) -> Result<Option<&'a str>, RequestError> {
    let mut listed = all.iter().flat_map(|facts| facts.split(',')).map(str::trim);
    match listed.find(|facts| are_facts_of(facts, node.id)) {
        None if !all.is_empty() => {
            let reason = format!("has no preview of node {}; preview it again", node.label());
            Err(RequestError::from(Invalid::new("expected_facts", "", reason))
                .because(Cause::PreviewOutdated))
        }
        own => Ok(own),
    }
}
