//! Deploy templates and runbooks: two representations of a list of steps.

use bessemer_domain::node::Trait;
use bessemer_domain::plan::STEP_INTERFACES;
use bessemer_domain::plan::template::{Template, TemplateKind, TemplateSpec};
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_secrets::{KeyRing, open_template};
use bessemer_wire::step_list::{self, StepList};
use bessemer_wire::{mask, template};
use serde_json::{Value, json};

use super::asked::RequestContext;
use super::collection::{Collection, Test};
use super::fault::Fault;
use super::query::Query;
use super::resource::{Context, Field, Resource};
use super::shown::{FieldValue, text, texts};
use super::value::{self, Fields};
use crate::handlers::resource::Kind;
use crate::handlers::template::{TEMPLATES, find};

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
        F::new("steps", DEPLOY_TEMPLATES_SINCE, shown_steps).unsortable().settable(),
        F::new("extra", DEPLOY_TEMPLATES_SINCE, |it, _| FieldValue::Object(&it.spec.extra))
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
        F::new("description", RUNBOOKS_SINCE, |it, _| text(&it.spec.description)).settable(),
        F::new("steps", RUNBOOKS_SINCE, shown_steps).unsortable().settable(),
        F::new("public", RUNBOOKS_SINCE, |it, _| it.spec.public.unwrap_or(true).into()).settable(),
        F::new("disable_ramdisk", RUNBOOKS_SINCE, |_, _| false.into()).settable(),
        F::new("owner", RUNBOOKS_SINCE, |it, _| text(&it.spec.owner)).settable(),
        F::new("traits", RUNBOOK_TRAITS_SINCE, |it, _| texts(&it.spec.traits))
            .unsortable()
            .settable(),
        F::new("extra", RUNBOOKS_SINCE, |it, _| FieldValue::Object(&it.spec.extra))
            .unsortable()
            .settable(),
        F::created_at(RUNBOOKS_SINCE),
        F::updated_at(RUNBOOKS_SINCE),
    ],
    |it| it.id.to_string(),
);

fn shown_steps<'a>(template: &'a Template, context: &Context<'_>) -> FieldValue<'a> {
    let mut spec = template.spec.clone();
    open_template(context.asked.keys.as_ref(), &mut spec);
    steps(&spec).into()
}

/// Gives a step its secrets back if the client has left its arguments as they were shown.
fn with_secrets(given: &Value, found: Option<&TemplateSpec>) -> Value {
    let Value::Array(given) = given else { return given.clone() };
    let restore = |mut step: Value| {
        let mut stored = found.iter().flat_map(|it| &it.steps).filter(|it| {
            step["step"] == it.by_interface().1 && step["args"] == json!(mask::masked(&it.args))
        });
        // Several such steps may differ in their secrets.
        if let (Some(own), None) = (stored.next(), stored.next()) {
            step["args"] = json!(own.args);
        }
        step
    };
    given.iter().cloned().map(restore).collect()
}

fn steps(spec: &TemplateSpec) -> Value {
    let is_runbook = spec.kind == TemplateKind::Runbook;
    let mut steps: Vec<_> = spec.steps.iter().collect();
    if is_runbook {
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority));
    }
    let orders = spec
        .orders
        .iter()
        .copied()
        .chain(u32::try_from(spec.orders.len()).unwrap_or_default() + 1..);
    let shown = steps.into_iter().zip(orders).map(|(step, place)| {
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
    const WRITES_ARE_405: bool = true;

    fn open(keys: Option<&KeyRing>, stored: &mut TemplateSpec) {
        open_template(keys, stored);
    }

    /// Before runbooks had traits, their names had to be traits.
    fn check_new(fields: &Fields, asked: &RequestContext) -> Result<(), Fault> {
        if asked.version.0 < RUNBOOK_TRAITS_SINCE {
            fields
                .text("name")?
                .parse::<Trait>()
                .map_err(|invalid| Invalid { field: "name".to_owned(), ..invalid })?;
        }
        Ok(())
    }

    fn spec(
        fields: &Fields,
        _state: &State,
        found: Option<&TemplateSpec>,
    ) -> Result<TemplateSpec, Fault> {
        if fields.flag("disable_ramdisk")? == Some(true) {
            return Err(Fault::bad_request(
                "disable_ramdisk can only be `false`: the agent is booted only for steps that need it",
            ));
        }
        let (public, mut owner) = (fields.flag("public")?, fields.text("owner")?);
        let is_unchanged =
            found.is_some_and(|found| found.public != Some(false) && found.owner == owner);
        if public == Some(true) && !is_unchanged && !owner.is_empty() {
            if found.is_none_or(|found| found.owner != owner) {
                return Err(Fault::bad_request("a public runbook has no owner; unset one of them"));
            }
            owner.clear();
        }
        let StepList { steps, orders } = match found.filter(|it| steps(it) == *fields.get("steps"))
        {
            // The client sent the steps back unchanged, with their secrets masked.
            Some(found) => StepList {
                steps: template::spec_to_proto(found).steps,
                orders: found.orders.clone(),
            },
            None => {
                let required: &[_] =
                    if IS_RUNBOOK { &["interface", "order"] } else { &["interface"] };
                step_list::read("steps", &with_secrets(fields.get("steps"), found), required)?
            }
        };
        if let Some(step) =
            steps.iter().find(|it| !STEP_INTERFACES.contains(&it.interface.as_str()))
        {
            return Err(Fault::bad_request(format!(
                "interface `{}` of a step is not one of: {}",
                step.interface,
                STEP_INTERFACES.join(", ")
            )));
        }
        let mut spec = v1::TemplateSpec {
            kind: Self::PURPOSE.to_string(),
            name: fields.text("name")?,
            description: fields.text("description")?,
            steps,
            traits: value::texts("traits", fields.get("traits"))?,
            owner,

            public: (IS_RUNBOOK && !public.unwrap_or(false)).then_some(false),
            defer_checks: false,
            orders,
            extra: fields.object("extra")?,
        };
        spec.defer_checks = template::spec_from_proto(Some(&spec)).is_err();
        Ok(template::spec_from_proto(Some(&spec))?)
    }

    fn find<'a>(state: &'a State, reference: &str) -> Result<&'a Template, RequestError> {
        let found = find(state, reference, Self::PURPOSE.into_str())?;
        let is_meant = found.spec.kind == Self::PURPOSE;
        is_meant
            .then_some(found)
            .ok_or_else(|| RequestError::not_found(Self::PURPOSE.into_str(), reference))
    }

    fn test(_query: &mut Query, _state: &State) -> Result<Test<Self>, Fault> {
        Ok(Box::new(|template: &TemplateSpec| template.kind == Self::PURPOSE))
    }
}
