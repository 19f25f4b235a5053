//! Node patches. A patch is applied to the client's view of the node, and submitted as changes of
//! single fields and keys, so that concurrent patches of different keys do not overwrite each
//! other.

use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::{CommandBody, ErrorKind, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::mask::MASK;
use prost_types::FieldMask;
use serde_json::{Map, Value, json};

use super::fields::NODE;
use super::instance::Association;
use super::interfaces::{KINDS, kind};
use super::settings::{self, Draft, Setting, setting};
use crate::handlers::project::{check_change, check_owner, view};
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::patch::{OPERATIONS_MAX, Patch};
use crate::rest::resource::Context;
use crate::rest::version::Microversion;

const NAME_CHARACTERS_MAX: usize = 255;

/// The changes that a patch makes.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) name: String,
    pub(super) spec: v1::NodeSpec,
    /// Empty if no field changes.
    pub(super) mask: FieldMask,
    /// The new maintenance flag, if the patch sets it.
    pub(super) maintenance: Option<bool>,
    /// The change of `instance_uuid`, if any.
    pub(super) association: Option<Association>,
}

/// Fields that are changed by commands of their own, after the others.
pub(super) const APART: &[&str] = &["maintenance", "instance_uuid"];

impl Change {
    pub(super) fn changes(&self, path: &str) -> bool {
        self.mask.paths.iter().any(|changed| changed == path)
    }

    /// Gives each interface that the patch does not name the default of the hardware type.
    pub(super) fn reset_interfaces(&mut self, patch: &Patch) {
        let is_named =
            |kind: &str| patch.fields().any(|field| field == format!("{kind}_interface"));
        let kinds = KINDS.iter().map(|(field, _)| kind(field)).chain(["boot"]);
        self.mask.paths.extend(
            kinds.filter(|kind| !is_named(kind)).map(|kind| format!("spec.interfaces.{kind}")),
        );
        self.mask.paths.extend(
            ["boot", "deploy"]
                .into_iter()
                .filter(|kind| !is_named(kind))
                .map(|kind| format!("spec.{kind}_interface")),
        );
    }

    /// Whether the patch both sets maintenance and releases the instance. Maintenance must then
    /// come first, because it permits the release.
    pub(super) fn is_freed(&self) -> bool {
        self.maintenance == Some(true) && matches!(self.association, Some(Association::End(_)))
    }

    /// Validates the later commands in advance, so that a patch applies fully or not at all.
    /// `expected` is the node's expected version; 0 for any.
    pub(super) fn precheck(
        &self,
        state: &State,
        asked: &RequestContext,
        body: &Body,
        id: NodeId,
        expected: u64,
    ) -> Result<(), Fault> {
        if self.maintenance.is_some() {
            let set =
                CommandBody::SetMaintenance { node: id, expected_version: None, reason: None };
            check_change(asked.project(), state, id, &set)?;
        }
        let Some(association) = &self.association else { return Ok(()) };
        if let Some(node) = state.node(id) {
            check_owner(asked.project(), "set the instance_uuid of", node)?;
        }
        // Allocation commands do not check the node's version.
        if let Some(node) = state.node(id).filter(|node| ![0, node.version].contains(&expected)) {
            let (node, current) = (node.label(), node.version);
            let conflict = ErrorKind::VersionConflict { node, expected, current };
            return Err(RequestError::from(conflict).into());
        }
        if self.is_freed() { Ok(()) } else { association.precheck(state, asked, body, id) }
    }
}

/// The node's patchable fields of all microversions, with secrets masked.
pub(super) fn patchable(node: &Node, context: &Context<'_>) -> Map<String, Value> {
    let node = &*view(context.asked.project(), context.state, node);
    let is_patchable =
        |name: &str| name == "maintenance" || settings::all().any(|(field, _)| field == name);
    let fields = NODE.fields.iter().filter(|field| is_patchable(field.name));
    fields.map(|it| (it.name.to_owned(), (it.show)(node, context).into_value())).collect()
}

/// Applies `patch` to the node's [`patchable`] fields.
pub(super) fn apply(
    before: Map<String, Value>,
    patch: &Patch,
    version: Microversion,
) -> Result<Change, Fault> {
    for field in patch.fields().filter(|field| field != "maintenance") {
        setting(&field, version)?;
    }
    let after = patch.apply(before.clone())?;
    let mut before = before;
    // `fake` is shown as a default, but means more when it is chosen.
    for field in
        patch.fields().filter(|field| field.ends_with("_interface") && field != "boot_interface")
    {
        before.insert(field, Value::Bool(false));
    }
    if ["owner", "lessee"].iter().any(|field| before.get(*field) != after.get(*field)) {
        forget_repeated(&mut before, &after, patch);
    }
    difference(&before, &after, version)
}

/// A change of owner or lessee can clear these fields, so a value that the patch repeats counts as
/// a change. A masked value cannot be sent.
fn forget_repeated(before: &mut Map<String, Value>, after: &Map<String, Value>, patch: &Patch) {
    for field in ["instance_info", "driver_info"] {
        let Some(Value::Object(old)) = before.get_mut(field) else { continue };
        old.retain(|key, value| {
            let is_repeated = after.get(field).and_then(|it| it.get(key)) == Some(value);
            !is_repeated || !patch.writes(field, key) || value.to_string().contains(MASK)
        });
    }
    if patch.fields().any(|field| field == "instance_name") {
        before.insert("instance_name".to_owned(), Value::Bool(false));
    }
}

fn difference(
    before: &Map<String, Value>,
    after: &Map<String, Value>,
    version: Microversion,
) -> Result<Change, Fault> {
    let mut draft = Draft::default();
    let mut change = Change::default();
    for (field, old) in before {
        let new = after.get(field).unwrap_or(&Value::Null);
        if new == old {
            continue;
        }
        if field == "maintenance" {
            let wanted = new.as_bool();
            let wrong = || Fault::bad_request(format!("maintenance `{new}` is not true or false"));
            change.maintenance = Some(wanted.ok_or_else(wrong)?);
            continue;
        }
        if field == "instance_uuid" {
            change.association = Association::between(old, new)?;
            continue;
        }
        let setting = setting(field, version)?;
        draft.set(field, setting, new)?;
        match (setting, old, new) {
            (Setting::Name, _, _) => change.mask.paths.push(field.clone()),
            (Setting::Object(_), Value::Object(old), Value::Object(new)) => {
                change.mask.paths.extend(keys(field, old, new));
            }
            (Setting::Interface, _, _) => {
                change.mask.paths.push(format!("spec.interfaces.{}", kind(field)))
            }
            (Setting::BootInterface, _, _) => change
                .mask
                .paths
                .extend(["spec.boot_interface", "spec.interfaces.boot"].map(str::to_owned)),
            _ if field == "chassis_uuid" => change.mask.paths.push("spec.chassis_id".to_owned()),
            _ => change.mask.paths.push(format!("spec.{field}")),
        }
    }
    let has = |field: &str| {
        after
            .get(field)
            .is_some_and(|value| ![json!(null), json!(""), json!(false)].contains(value))
    };
    if !has("protected")
        && has("protected_reason")
        && after.get("protected_reason") != before.get("protected_reason")
    {
        return Err(Fault::bad_request("protected_reason can only be set while protected is true"));
    }
    // Nova names its instances only there.
    let display_name = |node: &Map<String, Value>| {
        Some(node.get("instance_info")?.get("display_name")?.as_str()?.to_owned())
    };
    if let Some(name) = display_name(after)
        .filter(|name| !has("instance_name") && Some(name) != display_name(before).as_ref())
    {
        draft.spec.instance_name = name.chars().take(NAME_CHARACTERS_MAX).collect();
        change.mask.paths.push("spec.instance_name".to_owned());
    }
    Ok(Change { name: draft.name, spec: draft.spec, ..change })
}

/// The paths of the keys that differ, or of the whole field if a key is not valid in a path.
fn keys(field: &str, old: &JsonMap, new: &JsonMap) -> Vec<String> {
    let all = old.keys().chain(new.keys().filter(|key| !old.contains_key(*key)));
    let changed: Vec<_> = all.filter(|key| old.get(*key) != new.get(*key)).collect();
    if changed.iter().any(|key| key.is_empty()) || changed.len() > OPERATIONS_MAX / 2 {
        return vec![format!("spec.{field}")];
    }
    changed.into_iter().map(|key| format!("spec.{field}.{key}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patched(patch: Value) -> Result<Change, Fault> {
        let before = json!({
            "name": "n1", "driver": "fake-hardware", "maintenance": false, "owner": null,
            "driver_info": {"fake_password": "******", "address": "a"}, "extra": {"a": {"b": 1}},
            "boot_interface": "fake", "management_interface": "fake", "resource_class": "x",
            "instance_uuid": null,
        });
        apply(before.as_object().unwrap().clone(), &Patch::read(patch)?, Microversion::MAX)
    }

    #[test]
    fn patch_changes_only_differing_fields() {
        let cases = [
            (json!([]), &[] as &[&str]),
            (json!([{"op": "add", "path": "/extra/c", "value": 1}]), &["spec.extra.c"]),
            (json!([{"op": "replace", "path": "/extra/a/b", "value": 2}]), &["spec.extra.a"]),
            (json!([{"op": "remove", "path": "/extra/a"}]), &["spec.extra.a"]),
            (json!([{"op": "remove", "path": "/extra"}]), &["spec.extra"]),
            (json!([{"op": "replace", "path": "/name", "value": "n2"}]), &["name"]),
            (json!([{"op": "remove", "path": "/resource_class"}]), &["spec.resource_class"]),
            // A masked value that is sent back keeps the stored secret.
            (
                json!([{"op": "replace", "path": "/driver_info",
                    "value": {"fake_password": "******", "address": "b"}}]),
                &["spec.driver_info.address"],
            ),
            (json!([{"op": "add", "path": "/boot_interface", "value": "fake"}]), &[]),
            (json!([{"op": "add", "path": "/owner", "value": "o"}]), &["spec.owner"]),
            (
                json!([{"op": "add", "path": "/owner", "value": "o"},
                    {"op": "replace", "path": "/driver_info",
                    "value": {"fake_password": "******", "address": "a"}}]),
                &["spec.driver_info.address", "spec.owner"],
            ),
        ];
        for (patch, expected) in cases {
            assert_eq!(patched(patch.clone()).unwrap().mask.paths, expected, "{patch}");
        }
        let patch = json!([{"op": "replace", "path": "/maintenance", "value": true}]);
        assert_eq!(patched(patch).unwrap().maintenance, Some(true));
    }

    #[test]
    fn rejects_invalid_patches() {
        let cases = [
            json!({}),
            json!("x"),
            json!([{"op": "jump", "path": "/extra/a"}]),
            json!([{"op": "remove", "path": "/extra/zzz"}]),
            json!([{"op": "test", "path": "/extra/a", "value": 7}]),
            json!([{"op": "replace", "path": "/uuid", "value": "x"}]),
            json!([{"op": "add", "path": "/colour", "value": "x"}]),
            json!([{"op": "replace", "path": "", "value": 1}]),
            json!([{"op": "replace", "path": "/extra", "value": 1}]),
            json!([{"op": "replace", "path": "/maintenance", "value": "perhaps"}]),
            json!([{"op": "add", "path": "/instance_uuid", "value": "web-1"}]),
        ];
        for patch in cases {
            assert_eq!(patched(patch.clone()).unwrap_err().status().as_u16(), 400, "{patch}");
        }
    }
}
