//! Inspection rules in Ironic's format. Paths are Python format fields, such as
//! `{inventory[cpu][count]}`, into the document of `GET …/inventory`.

use bessemer_domain::State;
use bessemer_domain::inspection::{
    Action, ActionOperation, Condition, InspectionRule, InspectionRuleSpec, Multiple,
};
use bessemer_proto::v1;
use bessemer_wire::{inspection_rule, json as wire_json};
use serde_json::{Value, json};

use super::collection::{Collection, Test};
use super::fault::Fault;
use super::query::Query;
use super::resource::{Field, Resource};
use super::shown::{FieldValue, text};
use super::value::Fields;
use crate::handlers::inspection_rule::INSPECTION_RULES;
use crate::handlers::resource::Kind;

/// `/v1/inspection_rules`
pub(super) struct InspectionRules;

type F = Field<InspectionRule>;

const SINCE: u16 = 96;

const FIELDS: &[F] = &[
    F::uuid(SINCE),
    F::new("description", SINCE, |it, _| text(&it.spec.description)).summary().settable(),
    F::new("priority", SINCE, |it, _| it.spec.priority.into()).summary().settable(),
    F::new("phase", SINCE, |_, _| PHASE.into()).summary().settable(),
    F::new("sensitive", SINCE, |it, _| is_sensitive(&it.spec).into()).settable(),
    F::new("conditions", SINCE, |it, _| shown(&it.spec, conditions(&it.spec)))
        .unsortable()
        .settable(),
    F::new("actions", SINCE, |it, _| shown(&it.spec, actions(&it.spec))).unsortable().settable(),
    F::created_at(SINCE),
    F::updated_at(SINCE),
];

fn is_sensitive(spec: &InspectionRuleSpec) -> bool {
    spec.ironic.as_ref().is_some_and(|rule| rule.sensitive)
}

fn shown(spec: &InspectionRuleSpec, list: Vec<Value>) -> FieldValue<'static> {
    if is_sensitive(spec) { FieldValue::Nothing } else { FieldValue::Made(list.into()) }
}

fn conditions(spec: &InspectionRuleSpec) -> Vec<Value> {
    spec.ironic.as_ref().map_or_else(
        || spec.conditions.iter().map(condition_shown).collect(),
        |rule| rule.conditions.clone(),
    )
}

fn actions(spec: &InspectionRuleSpec) -> Vec<Value> {
    spec.ironic.as_ref().map_or_else(
        || spec.actions.iter().map(action_shown).collect(),
        |rule| rule.actions.clone(),
    )
}

/// The rule in the core's own syntax, if that loses nothing. A path through a list exists only
/// there.
fn translated(fields: &Fields, base: &v1::InspectionRuleSpec) -> Option<InspectionRuleSpec> {
    let (given_conditions, given_actions) =
        (fields.list("conditions", condition).ok()?, fields.list("actions", action).ok()?);
    let spec = v1::InspectionRuleSpec {
        conditions: given_conditions,
        actions: given_actions,
        ..base.clone()
    };
    let spec = inspection_rule::spec_from_proto(Some(&spec)).ok()?;
    let is_in_list = |condition: &Condition| {
        ROOTS[1..]
            .iter()
            .filter_map(|root| condition.field.strip_prefix(root))
            .any(|rest| !rest.starts_with(char::is_numeric))
    };
    let is_same = |field, list: Vec<Value>| {
        fields.get(field).as_array().map_or(&[][..], Vec::as_slice) == list
    };
    let is_lossless =
        is_same("conditions", conditions(&spec)) && is_same("actions", actions(&spec));
    (is_lossless || spec.conditions.iter().any(is_in_list)).then_some(spec)
}

/// Ironic's only phase.
const PHASE: &str = "main";

impl Collection for InspectionRules {
    type Spec = InspectionRuleSpec;
    type Message = v1::InspectionRule;
    const KIND: &'static Kind<InspectionRuleSpec, v1::InspectionRule> = &INSPECTION_RULES;
    const RESOURCE: &'static Resource<InspectionRule> =
        &Resource::new("inspection_rules", FIELDS, |it| it.id.to_string());
    const SINCE: u16 = SINCE;
    const WRITES_ARE_405: bool = true;

    fn spec(
        fields: &Fields,
        _state: &State,
        found: Option<&InspectionRuleSpec>,
    ) -> Result<InspectionRuleSpec, Fault> {
        let phase = fields.text("phase")?;
        if !["", PHASE].contains(&phase.as_str()) {
            return Err(Fault::bad_request(format!("phase `{phase}` is not `{PHASE}`")));
        }
        let sensitive = fields.flag("sensitive")? == Some(true);
        let hidden = found.filter(|found| is_sensitive(found));
        if hidden.is_some() && !sensitive {
            return Err(Fault::bad_request("sensitive cannot be unset; create a new rule"));
        }
        // Ironic's rules have no names.
        let name = match found {
            Some(found) => found.name.to_string(),
            None => format!("rule-{}", fields.text("uuid")?),
        };
        let mut spec = v1::InspectionRuleSpec {
            name,
            description: fields.text("description")?,
            priority: fields.number("priority")?.unwrap_or_default(),
            ..v1::InspectionRuleSpec::default()
        };
        if let Some(translated) = translated(fields, &spec).filter(|_| !sensitive) {
            return Ok(translated);
        }
        let list = |field, stored: fn(&InspectionRuleSpec) -> Vec<Value>| match hidden {
            Some(hidden) if fields.get(field).is_null() => Ok(stored(hidden)),
            Some(_) | None => fields.list(field, |item| Ok(item.clone())),
        };
        let rule = json!({ "conditions": list("conditions", conditions)?, "actions": list("actions", actions)?, "sensitive": sensitive });
        spec.ironic = rule.as_object().map(wire_json::to_proto);
        Ok(inspection_rule::spec_from_proto(Some(&spec))?)
    }

    fn test(query: &mut Query, _state: &State) -> Result<Test<Self>, Fault> {
        let is_main = query.take("phase").is_none_or(|phase| phase == PHASE);
        Ok(Box::new(move |_: &InspectionRuleSpec| is_main))
    }
}

/// Inventory paths that differ: Ironic's, then ours.
const PATHS: &[(&str, &str)] = &[
    ("inventory.cpu.architecture", "inventory.cpu_architecture"),
    ("inventory.cpu.count", "inventory.cpu_count"),
    ("inventory.cpu.model_name", "inventory.cpu_model"),
    ("inventory.memory.total", "inventory.memory_bytes"),
    ("inventory.system_vendor.manufacturer", "inventory.system_vendor"),
    ("inventory.system_vendor.product_name", "inventory.system_product"),
    ("inventory.system_vendor.serial_number", "inventory.system_serial"),
];

/// Path prefixes that are the same in both.
const ROOTS: [&str; 3] = ["node.", "inventory.disks.", "inventory.interfaces."];

/// Translates an Ironic path to the core's.
fn path_in(path: &str) -> Result<String, Fault> {
    let path = path.replace('[', ".").replace(']', "");
    if let Some((_, ours)) = PATHS.iter().find(|(theirs, _)| *theirs == path) {
        return Ok((*ours).to_owned());
    }
    if !ROOTS.iter().any(|root| path.starts_with(root)) {
        let known: Vec<_> = PATHS.iter().map(|(theirs, _)| *theirs).chain(ROOTS).collect();
        let message = format!("`{path}` is not a valid path; available: {}", known.join(", "));
        return Err(Fault::bad_request(message));
    }
    Ok(match path.strip_suffix(".size") {
        Some(disk) => format!("{disk}.size_bytes"),
        None => path,
    })
}

/// Translates a path of the core to Ironic's.
fn path_out(path: &str) -> String {
    let theirs = PATHS.iter().find(|(_, ours)| *ours == path).map_or(path, |(theirs, _)| theirs);
    let size = theirs.strip_suffix(".size_bytes").map(|disk| format!("{disk}.size"));
    let theirs = size.as_deref().unwrap_or(theirs);
    let mut keys = theirs.split('.');
    let root = keys.next().unwrap_or_default();
    // The node is an object, whose attributes are not in brackets.
    let attribute = keys.next().map(|key| match root {
        "node" => format!(".{key}"),
        _ => format!("[{key}]"),
    });
    let rest: String = keys.map(|key| format!("[{key}]")).collect();
    format!("{root}{}{rest}", attribute.unwrap_or_default())
}

/// A value with the paths in it renamed.
fn renamed(value: &Value, rename: impl Fn(&str) -> Result<String, Fault>) -> Result<Value, Fault> {
    let Value::String(text) = value else { return Ok(value.clone()) };
    let mut parts = text.split('{');
    let mut whole = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        whole.push('{');
        match part.split_once('}') {
            Some((path, rest)) => whole.push_str(&format!("{}}}{rest}", rename(path)?)),
            None => whole.push_str(part),
        }
    }
    Ok(whole.into())
}

/// The names of a condition's arguments: the tested value and the operand.
fn arguments(op: &str) -> (&'static str, Option<&'static str>) {
    match op {
        "in-net" => ("address", Some("subnet")),
        "one-of" => ("value", Some("values")),
        "matches" | "contains" => ("value", Some("regex")),
        _ => ("value", None),
    }
}

/// Whether both arguments are in one list, `values`.
fn is_comparison(op: &str) -> bool {
    matches!(op, "eq" | "ne" | "lt" | "le" | "gt" | "ge")
}

fn condition(given: &Value) -> Result<v1::InspectionCondition, Fault> {
    let wrong = |what: &str| Fault::bad_request(format!("conditions holds {given}, {what}"));
    let op = given["op"].as_str().ok_or_else(|| wrong("which lacks `op`"))?.replace(' ', "");
    let (bare, args) = (op.trim_start_matches('!'), &given["args"]);
    if !given["loop"].is_null() {
        return Err(wrong("whose `loop` is not supported: a path leads to every item of a list"));
    }
    let (looked_at, value) = if is_comparison(bare) {
        (&args["values"][0], &args["values"][1])
    } else {
        let (looked_at, value) = arguments(bare);
        (&args[looked_at], value.map_or(&Value::Null, |value| &args[value]))
    };
    let path = looked_at.as_str().and_then(|it| it.strip_prefix('{')?.strip_suffix('}'));
    let path = path.ok_or_else(|| {
        wrong("whose `args` do not begin with a path such as {inventory[cpu][count]}")
    })?;
    Ok(v1::InspectionCondition {
        filter: None,
        field: path_in(path)?,
        value: (!value.is_null()).then(|| wire_json::value_to_proto(value)),
        multiple: given["multiple"].as_str().unwrap_or_default().to_owned(),
        op,
    })
}

fn condition_shown(condition: &Condition) -> Value {
    let (op, not) = (condition.op.into_str(), if condition.negated { "!" } else { "" });
    let path = format!("{{{}}}", path_out(&condition.field));
    let args = if is_comparison(op) {
        json!({ "values": [path, condition.value] })
    } else {
        let (looked_at, value) = arguments(op);
        let mut args = json!({ looked_at: path });
        if let Some(value) = value {
            args[value] = condition.value.clone();
        }
        args
    };
    let mut shown = json!({ "op": format!("{not}{op}"), "args": args });
    if condition.multiple == Multiple::All {
        shown["multiple"] = "all".into();
    }
    shown
}

/// Ironic's actions, the core's, and the argument that holds the value.
const ACTIONS: [(&str, ActionOperation, &str); 5] = [
    ("set-attribute", ActionOperation::Set, "value"),
    ("del-attribute", ActionOperation::Unset, ""),
    ("add-trait", ActionOperation::AddTrait, "name"),
    ("remove-trait", ActionOperation::RemoveTrait, "name"),
    ("fail", ActionOperation::Fail, "msg"),
];

fn action(given: &Value) -> Result<v1::InspectionAction, Fault> {
    let (op, args) = (given["op"].as_str().unwrap_or_default(), &given["args"]);
    let Some((_, operation, argument)) = ACTIONS.iter().find(|(name, ..)| *name == op) else {
        let names = ACTIONS.map(|(name, ..)| name).join(", ");
        let message = format!("actions holds {given}, whose `op` is not one of: {names}");
        return Err(Fault::bad_request(message));
    };
    if !given["loop"].is_null() {
        let message = format!("actions holds {given}, whose `loop` is not supported");
        return Err(Fault::bad_request(message));
    }
    let value = renamed(&args[*argument], path_in)?;
    Ok(v1::InspectionAction {
        op: operation.into_str().to_owned(),
        field: args["path"].as_str().unwrap_or_default().trim_matches('/').replace('/', "."),
        value: (!value.is_null()).then(|| wire_json::value_to_proto(&value)),
    })
}

fn action_shown(action: &Action) -> Value {
    let known = ACTIONS.iter().find(|(_, operation, _)| *operation == action.op);
    let (op, argument) = known.map_or(("", ""), |(name, _, argument)| (*name, *argument));
    let mut args = json!({});
    if !action.field.is_empty() {
        args["path"] = action.field.replace('.', "/").into();
    }
    if !argument.is_empty() {
        let value = renamed(&action.value, |path| Ok(path_out(path)));
        args[argument] = value.unwrap_or_else(|_| action.value.clone());
    }
    json!({ "op": op, "args": args })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ironic_rule_round_trips() {
        for given in [
            json!({"op": "!gt", "args": {"values": ["{inventory[cpu][count]}", 8]}}),
            json!({"op": "eq", "args": {"values": ["{node.driver}", "ipmi"]}, "multiple": "all"}),
            json!({"op": "is-empty", "args": {"value": "{node.properties[rack]}"}}),
            json!({"op": "gt", "args": {"values": ["{inventory[disks][0][size]}", 8]}}),
            json!({"op": "matches", "args": {"value": "{inventory[system_vendor][product_name]}", "regex": "R.*"}}),
            json!({"op": "in-net", "args": {"address": "{node.extra[bmc]}", "subnet": "10.0.0.0/8"}}),
        ] {
            let spec = rule(&given, &json!({"op": "fail", "args": {"msg": "no"}})).unwrap();
            assert_eq!(condition_shown(&spec.conditions[0]), given);
        }
        let any = json!({"op": "is-true", "args": {"value": "{node.extra[a]}"}});
        for given in [
            json!({"op": "set-attribute", "args": {"path": "extra/tag", "value": "a-{inventory[cpu][count]}"}}),
            json!({"op": "del-attribute", "args": {"path": "properties/rack"}}),
            json!({"op": "add-trait", "args": {"name": "CUSTOM_BIG"}}),
            json!({"op": "fail", "args": {"msg": "{node.driver} is not wanted"}}),
        ] {
            assert_eq!(action_shown(&rule(&any, &given).unwrap().actions[0]), given);
        }
    }

    fn rule(of: &Value, does: &Value) -> Result<InspectionRuleSpec, Fault> {
        let spec = v1::InspectionRuleSpec {
            name: "r".to_owned(),
            conditions: vec![condition(of)?],
            actions: vec![action(does)?],
            ..v1::InspectionRuleSpec::default()
        };
        Ok(inspection_rule::spec_from_proto(Some(&spec))?)
    }

    #[test]
    fn rejects_rule_that_can_never_match() {
        let does = json!({"op": "fail", "args": {"msg": "no"}});
        for (wrong, part) in [
            (
                json!({"op": "gt", "args": {"values": ["{inventory[memory][physical_mb]}", 8]}}),
                "memory.total",
            ),
            (json!({"op": "gt", "args": {"values": [8, 9]}}), "begin with a path"),
            (json!({"op": "eq", "args": [1, 2]}), "begin with a path"),
            (json!({"op": "is-true", "args": {"value": "{item}"}, "loop": [1]}), "loop"),
            (json!({}), "lacks `op`"),
        ] {
            let fault = rule(&wrong, &does).unwrap_err();
            assert!(fault.message().contains(part), "{}", fault.message());
        }
    }
}
