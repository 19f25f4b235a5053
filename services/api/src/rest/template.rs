//! Deploy templates and runbooks: the same lists of steps, told in two ways.

use bessemer_access::Who;
use bessemer_domain::State;
use bessemer_domain::template::{Template, TemplateKind, TemplateSpec};
use bessemer_proto::v1;
use bessemer_wire::{Failure, mask, template};
use serde_json::{Value, json};

use super::collection::{Collection, Test};
use super::fault::Fault;
use super::node::steps::{requested, steps_of};
use super::query::Query;
use super::resource::{Field, Resource};
use super::shown::{Shown, text, texts};
use super::value::{self, Fields};
use crate::operations::reader::is_reader;
use crate::operations::resource::Kind;
use crate::operations::template::{TEMPLATES, find};

type F = Field<Template>;

const DEPLOY_TEMPLATES_SINCE: u16 = 55;
const RUNBOOKS_SINCE: u16 = 92;
pub(super) const RUNBOOK_TRAITS_SINCE: u16 = 112;

const DEPLOY_TEMPLATE: Resource<Template> = Resource::new(
    "deploy_templates",
    &[
        F::uuid(DEPLOY_TEMPLATES_SINCE),
        F::new("name", DEPLOY_TEMPLATES_SINCE, |it, _| it.spec.name.as_str().into())
            .summary()
            .settable(),
        F::new("steps", DEPLOY_TEMPLATES_SINCE, |it, context| {
            visible_steps(&it.spec, &context.asked.who).into()
        })
        .unsortable()
        .settable(),
        F::new("extra", DEPLOY_TEMPLATES_SINCE, |it, _| Shown::Object(&it.spec.extra))
            .unsortable()
            .settable(),
        F::created_at(DEPLOY_TEMPLATES_SINCE),
        F::updated_at(DEPLOY_TEMPLATES_SINCE),
    ],
    |it| it.id.to_string(),
);

const RUNBOOK: Resource<Template> = Resource::new(
    "runbooks",
    &[
        F::uuid(RUNBOOKS_SINCE),
        F::new("name", RUNBOOKS_SINCE, |it, _| it.spec.name.as_str().into()).summary().settable(),
        F::new("description", RUNBOOKS_SINCE, |it, _| it.spec.description.as_str().into())
            .settable(),
        F::new("steps", RUNBOOKS_SINCE, |it, context| {
            visible_steps(&it.spec, &context.asked.who).into()
        })
        .unsortable()
        .settable(),
        // Everybody who may see nodes sees them.
        F::new("public", RUNBOOKS_SINCE, |_, _| true.into()).settable(),
        F::new("disable_ramdisk", RUNBOOKS_SINCE, |_, _| false.into()).settable(),
        F::new("owner", RUNBOOKS_SINCE, |it, _| text(&it.spec.owner)).settable(),
        F::new("traits", RUNBOOK_TRAITS_SINCE, |it, _| texts(&it.spec.traits))
            .unsortable()
            .settable(),
        F::new("extra", RUNBOOKS_SINCE, |it, _| Shown::Object(&it.spec.extra))
            .unsortable()
            .settable(),
        F::created_at(RUNBOOKS_SINCE),
        F::updated_at(RUNBOOKS_SINCE),
    ],
    |it| it.id.to_string(),
);

fn visible_steps(spec: &TemplateSpec, who: &Who) -> Value {
    let mut steps = steps(spec);
    if is_reader(who) {
        bessemer_wire::redact::value(&mut steps);
    }
    steps
}

/// By their priorities in a template, by their places in a runbook.
fn steps(spec: &TemplateSpec) -> Value {
    let is_runbook = spec.kind == TemplateKind::Runbook;
    let mut steps: Vec<_> = spec.steps.iter().collect();
    if is_runbook {
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority));
    }
    let shown = steps.into_iter().zip(1..).map(|(step, place)| {
        let (interface, name) = step.by_interface();
        let (key, number) = if is_runbook { ("order", place) } else { ("priority", step.priority) };
        let args = mask::masked(&step.args);
        json!({ "interface": interface, "step": name, "args": args, key: number })
    });
    shown.collect()
}

/// `/v1/deploy_templates`
pub(super) type DeployTemplates = Templates<false>;

/// `/v1/runbooks`
pub(super) type Runbooks = Templates<true>;

pub(super) struct Templates<const IS_RUNBOOK: bool>;

impl<const IS_RUNBOOK: bool> Templates<IS_RUNBOOK> {
    const PURPOSE: TemplateKind =
        if IS_RUNBOOK { TemplateKind::Runbook } else { TemplateKind::DeployTemplate };
}

impl<const IS_RUNBOOK: bool> Collection for Templates<IS_RUNBOOK> {
    type Spec = TemplateSpec;
    type Message = v1::Template;
    const KIND: &'static Kind<TemplateSpec, v1::Template> = &TEMPLATES;
    const RESOURCE: &'static Resource<Template> =
        if IS_RUNBOOK { &RUNBOOK } else { &DEPLOY_TEMPLATE };
    const SINCE: u16 = if IS_RUNBOOK { RUNBOOKS_SINCE } else { DEPLOY_TEMPLATES_SINCE };

    fn spec(
        fields: &Fields,
        _state: &State,
        found: Option<&TemplateSpec>,
    ) -> Result<TemplateSpec, Fault> {
        for (field, only) in [("public", true), ("disable_ramdisk", false)] {
            if fields.flag(field)?.is_some_and(|given| given != only) {
                return Err(Fault::bad_request(format!("{field} can only be `{only}`")));
            }
        }
        let given = steps_of("steps", fields.get("steps"))?;
        let steps = match found.filter(|found| steps(found) == *fields.get("steps")) {
            // As they were shown, with masks for their secrets.
            Some(found) => template::spec_to_proto(found).steps,
            None if IS_RUNBOOK => ordered(given)?,
            None => given.iter().map(|step| requested("steps", step)).collect::<Result<_, _>>()?,
        };
        let spec = v1::TemplateSpec {
            kind: Self::PURPOSE.to_string(),
            name: fields.text("name")?,
            description: fields.text("description")?,
            steps,
            traits: value::texts("traits", fields.get("traits"))?,
            owner: fields.text("owner")?,
            extra: fields.object("extra")?,
        };
        Ok(template::spec_from_proto(Some(&spec))?)
    }

    fn find<'a>(state: &'a State, reference: &str) -> Result<&'a Template, Failure> {
        let found = find(state, reference, Self::PURPOSE.as_str())?;
        let is_meant = found.spec.kind == Self::PURPOSE;
        is_meant
            .then_some(found)
            .ok_or_else(|| Failure::not_found(Self::PURPOSE.as_str(), reference))
    }

    fn test(_query: &mut Query, _state: &State) -> Result<Test<Self>, Fault> {
        Ok(Box::new(|template: &TemplateSpec| template.kind == Self::PURPOSE))
    }
}

/// A runbook's steps come by their `order`.
fn ordered(steps: &[Value]) -> Result<Vec<v1::RequestedStep>, Fault> {
    let mut ordered = Vec::new();
    for step in steps {
        let mut step = step.clone();
        let order = step.as_object_mut().and_then(|step| step.remove("order"));
        let Some(order) = order.as_ref().and_then(Value::as_u64) else {
            return Err(Fault::bad_request(format!("steps holds {step}, which lacks `order`")));
        };
        ordered.push((order, requested("steps", &step)?));
    }
    ordered.sort_by_key(|(order, _)| *order);
    Ok(ordered.into_iter().map(|(_, step)| step).collect())
}
