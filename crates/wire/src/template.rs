//! Deploy templates and runbooks.

use bessemer_domain::Invalid;
use bessemer_domain::node::Trait;
use bessemer_domain::plan::template::{Template, TemplateKind, TemplateSpec};
use bessemer_proto::v1;

use crate::resource::metadata;
use crate::text::{DESCRIPTION_CHARACTERS_MAX, SHORT_CHARACTERS_MAX, bounded};
use crate::{json, spec, step};

/// The list of steps as a message.
#[must_use]
pub fn to_proto(template: &Template) -> v1::Template {
    v1::Template {
        metadata: Some(metadata(template, template.spec.name.as_str())),
        spec: Some(spec_to_proto(&template.spec)),
        version: template.version,
    }
}

/// The spec as a message, with its secrets unmasked.
#[must_use]
pub fn spec_to_proto(spec: &TemplateSpec) -> v1::TemplateSpec {
    v1::TemplateSpec {
        kind: spec.kind.into_str().to_owned(),
        name: spec.name.to_string(),
        description: spec.description.clone(),
        steps: spec.steps.iter().map(step::requested_to_proto).collect(),
        traits: spec.traits.iter().map(ToString::to_string).collect(),
        owner: spec.owner.clone(),
        extra: Some(json::stored_to_proto(&spec.extra)),
        public: spec.public,
        defer_checks: spec.defer_checks,
        orders: spec.orders.clone(),
    }
}

/// Validates a template's spec.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(given: Option<&v1::TemplateSpec>) -> Result<TemplateSpec, Invalid> {
    let given = given.ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    let kind: TemplateKind = given.kind.parse().map_err(|it: Invalid| it.under("spec"))?;
    let steps = step::template_steps_from_proto(
        &given.steps,
        kind == TemplateKind::Runbook,
        given.defer_checks,
    )?;
    let name = match kind {
        TemplateKind::DeployTemplate => given.name.parse(),
        TemplateKind::Runbook => Trait::runbook_name(&given.name),
    };
    let description = "spec.description";
    let asked = TemplateSpec {
        kind,
        name: name.map_err(|invalid| Invalid { field: "spec.name".to_owned(), ..invalid })?,
        description: bounded(description, &given.description, DESCRIPTION_CHARACTERS_MAX)?,
        steps,
        traits: spec::traits_from_proto(&given.traits)?,
        owner: bounded("spec.owner", &given.owner, SHORT_CHARACTERS_MAX)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
        public: given.public,
        defer_checks: given.defer_checks,
        orders: given.orders.iter().copied().take(given.steps.len()).collect(),
    };
    asked.check()?;
    Ok(asked)
}
