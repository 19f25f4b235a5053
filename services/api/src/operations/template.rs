//! Deploy templates and runbooks.

use bessemer_domain::model::ids::{NodeId, TemplateId};
use bessemer_domain::model::node::{DeploymentSpec, RequestedStep, Trait};
use bessemer_domain::model::resource::Edit;
use bessemer_domain::model::template::{Template, TemplateKind, TemplateSpec, add_steps};
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::template;

use crate::operations::api::{Api, Freshness};
use crate::operations::caller::Requester;
use crate::operations::page;
use crate::operations::redaction::Clearance;
use crate::operations::reference::new_id;
use crate::operations::resource::{Kind, expected};

pub(crate) const TEMPLATES: Kind<TemplateSpec, v1::Template> = Kind {
    all: State::templates,
    command: |_, edit| match edit {
        Edit::Create { id, spec } => CommandBody::CreateTemplate { template: id, spec },
        Edit::Update { id, expected_version, spec } => {
            CommandBody::UpdateTemplate { template: id, expected_version, spec }
        }
        Edit::Delete { id } => CommandBody::DeleteTemplate { template: id },
    },
    message: template::to_proto,
};

impl Api {
    pub(crate) async fn create_template(
        &self,
        requester: &Requester,
        request: v1::CreateTemplateRequest,
    ) -> Result<v1::Template, RequestError> {
        let (caller, request) = requester.identify("create_template", request)?;
        let id = new_id(&request.id)?.into();
        let spec = template::spec_from_proto(request.spec.as_ref())?;
        let create = |_: &State| Ok(Edit::Create { id, spec: Box::new(spec) });
        TEMPLATES.edited(self, caller, create).await
    }

    pub(crate) async fn get_template(
        &self,
        requester: &Requester,
        request: v1::GetTemplateRequest,
    ) -> Result<v1::Template, RequestError> {
        let freshness = Freshness::unless_stale_ok(request.stale_ok);
        let clearance = Clearance::of(&requester.who);
        let look = |state: &State| {
            find(state, &request.template, &request.kind)
                .map(|it| clearance.template(self.keys.as_ref(), it))
        };
        self.look(freshness, look).await?
    }

    pub(crate) async fn list_templates(
        &self,
        requester: &Requester,
        request: v1::ListTemplatesRequest,
    ) -> Result<v1::ListTemplatesResponse, RequestError> {
        self.template_page(Clearance::of(&requester.who), request).await
    }

    pub(crate) async fn update_template(
        &self,
        requester: &Requester,
        request: v1::UpdateTemplateRequest,
    ) -> Result<v1::Template, RequestError> {
        let (caller, request) = requester.identify("update_template", request)?;
        let spec = template::spec_from_proto(request.spec.as_ref())?;
        let update = |state: &State| {
            let id = find(state, &request.template, spec.kind.as_str())?.id;
            let expected_version = expected(request.version);
            Ok(Edit::Update { id, expected_version, spec: Box::new(spec) })
        };
        TEMPLATES.edited(self, caller, update).await
    }

    pub(crate) async fn delete_template(
        &self,
        requester: &Requester,
        request: v1::DeleteTemplateRequest,
    ) -> Result<v1::DeleteTemplateResponse, RequestError> {
        let (caller, request) = requester.identify("delete_template", request)?;
        let delete = |state: &State| {
            Ok(Edit::Delete { id: find(state, &request.template, &request.kind)?.id })
        };
        TEMPLATES.edit(self, caller, delete).await?;
        Ok(v1::DeleteTemplateResponse {})
    }
}

impl Api {
    async fn template_page(
        &self,
        clearance: Clearance,
        request: v1::ListTemplatesRequest,
    ) -> Result<v1::ListTemplatesResponse, RequestError> {
        let size = page::size(request.page_size);
        let after = page::after(&request.page_token)?.map(TemplateId::new);
        let kind = match request.kind.as_str() {
            "" => None,
            kind => Some(kind.parse::<TemplateKind>()?),
        };
        let state = self.state(Freshness::unless_stale_ok(request.stale_ok)).await?;
        let all = state.templates().after(after);
        let of_kind = all.filter(|it| kind.is_none_or(|kind| it.spec.kind == kind));
        let templates =
            of_kind.map(|it| (it.id.as_uuid(), clearance.template(self.keys.as_ref(), it)));
        let (templates, next_page_token, revision) =
            page::fill_at(&state, &request.page_token, templates, size);
        Ok(v1::ListTemplatesResponse { templates, next_page_token, revision })
    }
}

/// A list of steps by its id, or by kind and name.
pub(crate) fn find<'a>(
    state: &'a State,
    reference: &str,
    kind: &str,
) -> Result<&'a Template, RequestError> {
    let found = match reference.parse::<TemplateId>() {
        Ok(id) => state.templates().get(id),
        Err(_) => {
            let name = Trait::runbook_name(reference)
                .map_err(|invalid: Invalid| Invalid { field: "template".to_owned(), ..invalid })?;
            state.templates().find(&(kind.parse()?, name))
        }
    };
    found.ok_or_else(|| RequestError::not_found("template", reference))
}

/// The steps of a runbook that is to run on a node.
pub(crate) fn steps_of_runbook(
    state: &State,
    project: Option<&str>,
    node: NodeId,
    reference: &str,
    has_steps: bool,
) -> Result<Vec<RequestedStep>, RequestError> {
    let refuse = |reason: String| Err(Invalid::new("runbook", reference, reason).into());
    if has_steps {
        return refuse("is given together with steps: name one of them".to_owned());
    }
    let runbook = &find(state, reference, TemplateKind::Runbook.as_str())?.spec;
    if project.is_some_and(|project| !runbook.is_usable_by(project)) {
        return Err(RequestError::not_found("template", reference));
    }
    if runbook.kind != TemplateKind::Runbook {
        return refuse(format!("is a {}", runbook.kind));
    }
    let node =
        state.node(node).ok_or_else(|| RequestError::not_found("node", &node.to_string()))?;
    if !runbook.suits(&node.spec.traits) {
        let wanted: Vec<_> = runbook.traits.iter().map(Trait::as_str).collect();
        let wanted = if wanted.is_empty() { runbook.name.to_string() } else { wanted.join(" or ") };
        return refuse(format!("is not for node {}, which lacks trait {wanted}", node.label()));
    }
    Ok(runbook.steps.clone())
}

/// Adds the steps of the deploy templates that the traits select: the request's traits, or else
/// those of the node's allocation.
pub(crate) fn add_template_steps(
    state: &State,
    node: NodeId,
    traits: &[String],
    spec: &mut DeploymentSpec,
) -> Result<(), Invalid> {
    let of_allocation = || {
        let allocation = state.allocation(state.node(node)?.allocation?)?;
        Some(allocation.spec.traits.iter().cloned().collect::<Vec<_>>())
    };
    if !traits.is_empty() {
        check_known(state, node, traits)?;
        return add_steps_of_traits(state, traits, spec);
    }
    // A live system that replaces a deployment runs no steps.
    if !spec.uses_disks() && state.node(node).is_some_and(|it| it.deployment.is_some()) {
        return Ok(());
    }
    add_steps_of(state, &of_allocation().unwrap_or_default(), spec)
}

/// Refuses a trait that would select nothing and that the node does not have: most likely it is
/// misspelt.
fn check_known(state: &State, node: NodeId, traits: &[String]) -> Result<(), Invalid> {
    for text in traits {
        let name: Trait = text.parse().map_err(|invalid: Invalid| invalid.under("deployment"))?;
        let is_of_node = state.node(node).is_some_and(|node| node.spec.traits.contains(&name));
        if !is_of_node && state.templates().find(&(TemplateKind::DeployTemplate, name)).is_none() {
            let reason = "is neither a trait of the node nor the name of a deploy template";
            return Err(Invalid::new("deployment.traits", text, reason));
        }
    }
    Ok(())
}

/// Adds the template steps for the request's traits only.
pub(crate) fn add_steps_of_traits(
    state: &State,
    traits: &[String],
    spec: &mut DeploymentSpec,
) -> Result<(), Invalid> {
    let named =
        traits.iter().map(|name| name.parse().map_err(|it: Invalid| it.under("deployment")));
    add_steps_of(state, &named.collect::<Result<Vec<_>, _>>()?, spec)
}

fn add_steps_of(state: &State, traits: &[Trait], spec: &mut DeploymentSpec) -> Result<(), Invalid> {
    let templates = traits
        .iter()
        .filter_map(|name| state.templates().find(&(TemplateKind::DeployTemplate, name.clone())))
        .map(|template| &template.spec);
    add_steps(&mut spec.deploy_steps, templates);
    spec.check().map_err(|invalid| invalid.under("deployment"))
}
