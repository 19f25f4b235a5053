//! Inspection rules.

use bessemer_domain::Invalid;
use bessemer_domain::inspection::{
    Action, Condition, InspectionRule, InspectionRuleSpec, IronicRule, Multiple,
};
use bessemer_domain::model::ids::NodeName;
use bessemer_proto::v1;
use prost::Message;

use crate::json;
use crate::resource::metadata;
use crate::text::{DESCRIPTION_CHARACTERS_MAX, SHORT_CHARACTERS_MAX, bounded};

/// Largest rule, encoded.
const RULE_BYTES_MAX: usize = 64 * 1024;

/// The rule as a message.
#[must_use]
pub fn to_proto(rule: &InspectionRule) -> v1::InspectionRule {
    let spec = &rule.spec;
    v1::InspectionRule {
        metadata: Some(metadata(rule, spec.name.as_str())),
        spec: Some(v1::InspectionRuleSpec {
            name: spec.name.to_string(),
            description: spec.description.clone(),
            priority: spec.priority,
            conditions: spec.conditions.iter().map(condition_to_proto).collect(),
            actions: spec.actions.iter().map(action_to_proto).collect(),
            ironic: spec.ironic.as_ref().map(ironic_to_proto),
        }),
        version: rule.version,
    }
}

fn ironic_to_proto(rule: &IronicRule) -> prost_types::Struct {
    let shown = if rule.sensitive {
        serde_json::json!({ "sensitive": true })
    } else {
        serde_json::json!(rule)
    };
    json::stored_to_proto(&serde_json::from_value(shown).unwrap_or_default())
}

fn ironic_from_proto(given: &prost_types::Struct) -> Result<IronicRule, Invalid> {
    serde_json::from_value(json::object_from_proto("spec.ironic", given)?.into())
        .map_err(|error| Invalid::new("spec.ironic", "…", format!("is not a rule: {error}")))
}

fn condition_to_proto(condition: &Condition) -> v1::InspectionCondition {
    let not = if condition.negated { "!" } else { "" };
    v1::InspectionCondition {
        field: condition.field.clone(),
        op: format!("{not}{}", condition.op.into_str()),
        value: value_to_proto(&condition.value),
        multiple: match condition.multiple {
            Multiple::Any => "any".to_owned(),
            Multiple::All => "all".to_owned(),
            Multiple::Count => "count".to_owned(),
        },
        filter: (!condition.filter.is_empty())
            .then(|| crate::json::stored_to_proto(&condition.filter)),
    }
}

fn action_to_proto(action: &Action) -> v1::InspectionAction {
    v1::InspectionAction {
        op: action.op.into_str().to_owned(),
        field: action.field.clone(),
        value: value_to_proto(&action.value),
    }
}

fn value_to_proto(value: &serde_json::Value) -> Option<prost_types::Value> {
    (!value.is_null()).then(|| json::value_to_proto(value))
}

/// Validates a rule's spec.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(
    given: Option<&v1::InspectionRuleSpec>,
) -> Result<InspectionRuleSpec, Invalid> {
    let given = given.ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    if given.encoded_len() > RULE_BYTES_MAX {
        let reason = format!("is larger than {RULE_BYTES_MAX} bytes");
        return Err(Invalid::new("spec", &format!("{} bytes", given.encoded_len()), reason));
    }
    let at = |list: &str, place: usize| format!("spec.{list}[{place}]");
    let conditions = given.conditions.iter().enumerate().map(|(place, condition)| {
        condition_from_proto(condition).map_err(|it| it.under(&at("conditions", place)))
    });
    let actions = given.actions.iter().enumerate().map(|(place, action)| {
        action_from_proto(action).map_err(|it| it.under(&at("actions", place)))
    });
    let spec = InspectionRuleSpec {
        name: NodeName::try_new(&given.name).map_err(|invalid| invalid.under("spec"))?,
        description: bounded("spec.description", &given.description, DESCRIPTION_CHARACTERS_MAX)?,
        priority: given.priority,
        conditions: conditions.collect::<Result<_, _>>()?,
        actions: actions.collect::<Result<_, _>>()?,
        ironic: given.ironic.as_ref().map(ironic_from_proto).transpose()?,
    };
    spec.check()?;
    spec.ironic.iter().try_for_each(|rule| rule.check_patterns())?;
    Ok(spec)
}

fn condition_from_proto(given: &v1::InspectionCondition) -> Result<Condition, Invalid> {
    let (negated, op) = match given.op.strip_prefix('!') {
        Some(op) => (true, op),
        None => (false, given.op.as_str()),
    };
    Ok(Condition {
        field: bounded("field", &given.field, SHORT_CHARACTERS_MAX)?,
        op: op.parse()?,
        negated,
        value: value_from_proto(given.value.as_ref())?,
        multiple: match given.multiple.as_str() {
            "" | "any" => Multiple::Any,
            "all" => Multiple::All,
            "count" => Multiple::Count,
            other => return Err(Invalid::new("multiple", other, "is not `any`, `all` or `count`")),
        },
        filter: crate::json::from_proto("filter", given.filter.as_ref())?,
    })
}

fn action_from_proto(given: &v1::InspectionAction) -> Result<Action, Invalid> {
    Ok(Action {
        op: given.op.parse()?,
        field: bounded("field", &given.field, SHORT_CHARACTERS_MAX)?,
        value: value_from_proto(given.value.as_ref())?,
    })
}

fn value_from_proto(value: Option<&prost_types::Value>) -> Result<serde_json::Value, Invalid> {
    value.map_or(Ok(serde_json::Value::Null), |value| json::value_from_proto("value", value))
}
