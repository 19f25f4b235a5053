//! Resolves a request for a deployment of one node, with the checks that need a member.

use bessemer_domain::RequestError;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::disk::queries::{Destination, check_installer_disk};
use bessemer_domain::order::queries::preview::preview;
use bessemer_domain::order::queries::resolve::{Resolved, resolve, source_of};
use bessemer_domain::order::{Action, Content, DeployRequest, DeployVerb, Order, PreviewCondition};
use bessemer_domain::plan::PlanKind;
use bessemer_proto::v1;
use bessemer_wire::redact;

use super::order::{Checks, Target};
use crate::handlers::api::Api;
use crate::handlers::caller::Caller;
use crate::handlers::deployment::config_drive::check_first_boot;
use crate::handlers::deployment::facts::Found;
use crate::handlers::deployment::kept;
use crate::handlers::deployment::preflight::{check_networks, refusal};
use crate::handlers::project::View;

impl Api {
    /// The node's own requests must be open in the state of `target`. Returns the prepared image
    /// that the request names, too.
    pub(super) async fn resolve_deployment(
        &self,
        target: Target<'_>,
        request: DeployRequest,
        checks: Checks,
    ) -> Result<(Resolved, Option<v1::Image>), RequestError> {
        let Target { requester, state, node, needs_digest } = target;
        let project = requester.who.project();
        let (verb, origin) = (request.verb, request.origin);
        // An inherited drive has served the running system.
        let has_own_drive = request.options.node_network_data
            || request.input.as_ref().is_some_and(|input| input.config_drive.is_some());
        let Found { facts, image, warning } =
            match source_of(state, node, project, request.clone())? {
                Some(input) => {
                    let seen = View::new(project, state, node).node_with_settings();
                    let deploys = !matches!(verb, DeployVerb::Adopt | DeployVerb::Stage);
                    self.look_up(project, &input, deploys.then_some(&*seen), origin).await?
                }
                None => Found::default(),
            };
        let mut resolved = resolve(state, node, project, request, &facts)?;
        let Resolved { action, replaces, requested, same_content, warnings } = &mut resolved;
        let order = match action.deployment_mut() {
            Some(order)
                if verb != DeployVerb::Adopt && (!order.is_repeat || replaces.is_some()) =>
            {
                order
            }
            // An adoption writes nothing, and `decide` refuses the repeat of no deployment.
            Some(_) | None => return Ok((resolved, None)),
        };
        self.check_deployment_enabled(&order.spec)?;
        *warnings = warnings.iter().map(|warning| redact::text(warning)).collect();
        warnings.extend(warning);
        if replaces.is_some() {
            warnings.extend(kept::warnings(requested.as_ref(), &order.spec));
        }
        if checks == Checks::AtOnce {
            if let Some(old) = same_content {
                warnings.extend(Box::pin(self.changed_source_warning(project, node, old)).await);
            }
            order.spec.config_drive.iter().try_for_each(|drive| self.check_drive_opens(drive))?;
        }
        let booted = (verb != DeployVerb::Stage).then_some(node);
        let may_refuse = checks == Checks::AtOnce && has_own_drive;
        check_first_boot(state, order, booted.as_slice(), may_refuse).await?;
        if needs_digest && order.content == Content::default() {
            self.pin_digest(project, order, true).await?;
        }
        Ok((resolved, image))
    }

    /// Refuses an order for `spec` that the ledger would accept, and that would then fail.
    pub(super) fn check_preflight(
        &self,
        Target { state, node, .. }: Target<'_>,
        order: &Order,
        spec: &DeploymentSpec,
        image: Option<&v1::Image>,
    ) -> Result<(), RequestError> {
        if let Some(PreviewCondition::Refused(_)) = order.conditions.preview {
            return Ok(());
        }
        // The preview was confirmed with sealed values, and these are open.
        let mut unbound = order.clone();
        unbound.conditions.preview = None;
        let trial = Caller::once(String::new()).command(unbound.into());
        let accepted = || {
            let mut after = state.clone();
            after.apply(&trial).0.is_ok().then_some(after)
        };
        let is_staging = matches!(order.action, Action::Stage(_));
        let kind = if is_staging { PlanKind::Stage } else { PlanKind::Deploy };
        // The place to which the order would write its image.
        let destination = image
            .map(|_| preview(state, &trial).map_or(Destination::Inventory, |it| it.destination));
        let mut checked =
            self.preflight_for(state, node, spec, kind, image.zip(destination.as_ref()));
        // The new system may be another tenant's than the old one, and so have other networks.
        if checked.is_ok()
            && (state.has_changed_hands(node) || spec.installation.is_some())
            && let Some(after) = &accepted()
            && let Some(node) = after.node(node.id)
        {
            checked = check_installer_disk(after, node)
                .and_then(|()| check_networks(after, node, spec, kind));
        }
        match checked {
            // The ledger's own rejection, such as for a wrong state, comes first.
            Err(problem) if accepted().is_some() => Err(refusal(node, &problem)),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
