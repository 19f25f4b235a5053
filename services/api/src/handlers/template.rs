//! Deploy templates and runbooks.

use bessemer_domain::model::ids::{NodeId, TemplateId};
use bessemer_domain::node::Trait;
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::plan::template::{Template, TemplateKind, TemplateSpec};
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::template;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::page;
use crate::handlers::redaction::Clearance;
use crate::handlers::reference::new_id;
use crate::handlers::resource::{Kind, expected};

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
            let id = find(state, &request.template, spec.kind.into_str())?.id;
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
) -> Result<Vec<RequestedStep>, RequestError> {
    let refuse = |reason: String| Err(Invalid::new("runbook", reference, reason).into());
    let runbook = &find(state, reference, TemplateKind::Runbook.into_str())?.spec;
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
