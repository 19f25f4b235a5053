//! The steps that operators request, and those that agents' plug-ins offer.

use bessemer_domain::Invalid;
use bessemer_domain::agent::{Argument, ArgumentType, OfferedStep};
use bessemer_domain::disk::{RaidConfig, RaidKind, RaidLayout};
use bessemer_domain::model::JsonMap;
use bessemer_domain::plan::{
    REQUESTED_STEPS_MAX, RequestedStep, STEP_INTERFACES, STEP_LIMIT_SECONDS_MAX, UniversalStep,
};
use bessemer_proto::v1;

use crate::{json, mask};

/// The interface that most steps belong to.
const INTERFACE: &str = "deploy";

/// The prefix of Ironic's burn-in steps. They end by themselves, after a day by default, so their
/// timeout defaults to the maximum.
const BURN_IN: &str = "burnin_";

pub(crate) fn requested_to_proto(step: &RequestedStep) -> v1::RequestedStep {
    let (interface, name) = step.by_interface();
    v1::RequestedStep {
        interface: interface.to_owned(),
        step: name.to_owned(),
        args: (!step.args.is_empty()).then(|| json::stored_to_proto(&step.args)),
        priority: Some(step.priority),
        limit_seconds: step.limit_seconds.unwrap_or_default(),
    }
}

/// The step as a message, with secret arguments masked.
pub(crate) fn masked_to_proto(step: &RequestedStep) -> v1::RequestedStep {
    let args = mask::masked(&step.args);
    requested_to_proto(&RequestedStep { args, ..step.clone() })
}

/// Converts the steps under `field`. The domain validates their names, sizes and priorities.
pub(crate) fn requested_from_proto(
    field: &str,
    steps: &[v1::RequestedStep],
) -> Result<Vec<RequestedStep>, Invalid> {
    converted(field, steps, |_| {
        let reason = "is required: higher comes first, 0 leaves a step out";
        Err(Invalid::new("priority", "", reason))
    })
}

/// As [`requested_from_proto`], but a missing priority is derived from the step's position.
pub(crate) fn ordered_from_proto(
    field: &str,
    steps: &[v1::RequestedStep],
) -> Result<Vec<RequestedStep>, Invalid> {
    let below = |place: usize| u32::try_from(place).map_or(1, |place| 98_u32.saturating_sub(place));
    converted(field, steps, |place| Ok(below(place)))
}

/// Converts the requested service steps. The domain validates their number and order.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn service_steps_from_proto(
    request: &v1::ServiceNodeRequest,
) -> Result<Vec<RequestedStep>, Invalid> {
    ordered_from_proto("service_steps", &request.service_steps)
}

/// The steps of a template. With `defer_checks`, one of an unknown interface keeps its full name.
pub(crate) fn template_steps_from_proto(
    steps: &[v1::RequestedStep],
    is_runbook: bool,
    defer_checks: bool,
) -> Result<Vec<RequestedStep>, Invalid> {
    let mut steps = steps.to_vec();
    for step in steps.iter_mut().filter(|step| defer_checks && name_from_proto(step).is_err()) {
        step.step = format!("{}.{}", std::mem::take(&mut step.interface), step.step);
    }
    if is_runbook {
        ordered_from_proto("spec.steps", &steps)
    } else {
        requested_from_proto("spec.steps", &steps)
    }
}

fn converted(
    field: &str,
    steps: &[v1::RequestedStep],
    priority_at: impl Fn(usize) -> Result<u32, Invalid>,
) -> Result<Vec<RequestedStep>, Invalid> {
    let count = steps.len();
    if count > REQUESTED_STEPS_MAX {
        let reason = format!("are more than {REQUESTED_STEPS_MAX}");
        return Err(Invalid::new(field, &count.to_string(), reason));
    }
    steps
        .iter()
        .enumerate()
        .map(|(place, step)| {
            one_from_proto(step, || priority_at(place))
                .map_err(|it| it.under(&format!("{field}[{place}]")))
        })
        .collect()
}

fn one_from_proto(
    step: &v1::RequestedStep,
    priority: impl FnOnce() -> Result<u32, Invalid>,
) -> Result<RequestedStep, Invalid> {
    let priority = step.priority.map_or_else(priority, Ok)?;
    let mut args = json::from_proto("args", step.args.as_ref())?;
    if let Some((name, _)) = args.iter().find(|(name, value)| mask::holds_mask(name, value)) {
        let reason =
            "is the mask of a secret, which a list of steps does not have; give the secret";
        return Err(Invalid::new(&format!("args.{name}"), mask::MASK, reason));
    }
    let is_sealed = |value: &serde_json::Value| value.to_string().contains(mask::SEALED_PREFIX);
    if let Some((name, _)) = args.iter().find(|(_, value)| is_sealed(value)) {
        let reason = "is a sealed value, which no request can bring; give the secret";
        return Err(Invalid::new(&format!("args.{name}"), mask::MASK, reason));
    }
    let name = name_from_proto(step)?;
    if name == "raid.apply_configuration" {
        read_raid_config(&mut args)?;
    }
    let unless_told = name.starts_with(BURN_IN).then_some(STEP_LIMIT_SECONDS_MAX);
    let limit_seconds = Some(step.limit_seconds).filter(|limit| *limit != 0).or(unless_told);
    Ok(RequestedStep { step: name, args, priority, limit_seconds })
}

/// Checks the layout of `raid.apply_configuration`, and gives it the form that is stored.
fn read_raid_config(args: &mut JsonMap) -> Result<(), Invalid> {
    if let Some(serde_json::Value::Object(document)) = args.get_mut("raid_config") {
        RaidLayout::parse(document).and_then(|it| it.check(RaidKind::Controller)).map_err(
            |it| {
                let reason = format!("{it} (this step makes only the volumes of controllers)");
                Invalid::new("args.raid_config", "…", reason)
            },
        )?;
        *document = RaidConfig::as_given(document.clone()).to_json();
    }
    Ok(())
}

/// The step's name, with its interface where that is not `deploy`. A step may also be given as
/// `interface.step`. The domain decides whether it exists.
fn name_from_proto(step: &v1::RequestedStep) -> Result<String, Invalid> {
    let (interface, name) = match step.step.split_once('.') {
        Some(both) if step.interface.is_empty() && STEP_INTERFACES.contains(&both.0) => both,
        Some(_) | None => (step.interface.as_str(), step.step.as_str()),
    };
    if !interface.is_empty() && !STEP_INTERFACES.contains(&interface) {
        let reason = format!("is not one of: {}", STEP_INTERFACES.join(", "));
        return Err(Invalid::new("interface", interface, reason));
    }
    // Universal steps have no interface.
    let is_bare = ["", INTERFACE].contains(&interface) || UniversalStep::named(name).is_some();
    Ok(if is_bare { name.to_owned() } else { format!("{interface}.{name}") })
}

/// A step of a plug-in as a message.
#[must_use]
pub fn offered_to_proto(step: &OfferedStep) -> v1::OfferedStep {
    let args = step.args.iter().map(|(name, argument)| {
        let argument = v1::StepArgument {
            r#type: argument.kind.into_str().to_owned(),
            required: argument.required,
            description: argument.description.clone(),
        };
        (name.clone(), argument)
    });
    v1::OfferedStep {
        name: step.name.clone(),
        priority: step.priority,
        description: step.description.clone(),
        args: args.collect(),
        repeatable: step.repeatable,
    }
}

/// The offered step in a message. Arguments of unknown types cannot be set, and are omitted.
#[must_use]
pub fn offered_from_proto(step: v1::OfferedStep) -> OfferedStep {
    let args = step.args.into_iter().filter_map(|(name, argument)| {
        let kind: ArgumentType = argument.r#type.parse().ok()?;
        let argument =
            Argument { kind, required: argument.required, description: argument.description };
        Some((name, argument))
    });
    OfferedStep {
        name: step.name,
        priority: step.priority,
        description: step.description,
        args: args.collect(),
        repeatable: step.repeatable,
    }
}

#[cfg(test)]
mod tests {
    use strum::VariantArray;

    use bessemer_domain::model::JsonMap;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn requests_round_trip(
            step in "[a-z_]{1,8}", version in ".{0,6}", priority: u32, limit in 0_u64..9,
        ) {
            let request = RequestedStep {
                step,
                args: JsonMap::from_iter([("version".to_owned(), version.into())]),
                priority,
                limit_seconds: Some(limit).filter(|limit| *limit != 0),
            };
            let back = requested_from_proto("deploy_steps", &[requested_to_proto(&request)]);
            prop_assert_eq!(back.unwrap(), vec![request]);
        }

        #[test]
        fn offers_round_trip(
            name in ".{0,6}", description in ".{0,6}", priority: u32, repeatable: bool, required: bool,
            kind in 0..ArgumentType::VARIANTS.len(), argument in ".{0,6}",
        ) {
            let kind = ArgumentType::VARIANTS[kind];
            let args = [(argument, Argument { kind, required, description: description.clone() })];
            let step =
                OfferedStep { name, priority, description, args: args.into(), repeatable };
            prop_assert_eq!(offered_from_proto(offered_to_proto(&step)), step);
        }
    }

    #[test]
    fn steps_of_the_bmc_have_interfaces_of_their_own() {
        let given = v1::RequestedStep {
            interface: "bios".into(),
            step: "factory_reset".into(),
            priority: Some(9),
            ..Default::default()
        };
        let read = requested_from_proto("deploy_steps", std::slice::from_ref(&given)).unwrap();
        assert_eq!(read[0].step, "bios.factory_reset");
        assert_eq!(requested_to_proto(&read[0]), given);
    }

    #[test]
    fn burn_in_defaults_to_longest_timeout() {
        let limit = |limit_seconds| {
            let step = v1::RequestedStep {
                step: "burnin_cpu".into(),
                limit_seconds,
                ..Default::default()
            };
            ordered_from_proto("plugin_steps", &[step]).unwrap()[0].limit()
        };
        assert_eq!([limit(0), limit(60)].map(|it| it.as_secs()), [STEP_LIMIT_SECONDS_MAX, 60]);
    }

    #[test]
    fn reports_index_of_invalid_step() {
        let step =
            || v1::RequestedStep { step: "a".into(), priority: Some(90), ..Default::default() };
        let cases = [
            (v1::RequestedStep { interface: "rade".into(), ..step() }, "deploy_steps[1].interface"),
            (v1::RequestedStep { priority: None, ..step() }, "deploy_steps[1].priority"),
        ];
        for (wrong, field) in cases {
            let error = requested_from_proto("deploy_steps", &[step(), wrong]).unwrap_err();
            assert_eq!(error.field, field);
        }
    }
}
