"""Builds requests for any endpoint, by the names of its fields and path parameters."""

import base64
import json
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from .audit import Audit, Json
from .client import Request, rpc_request
from .endpoints import DASHBOARD, Endpoint, node_actions
from .fixtures import TRAIT, References
from .origin import checksum
from .policy import MASKED, PROBE_REDACTED

MASK = "******"
#: Path parameters that name no fixture. Any other gets `unknown`.
PATH_VALUES = {
    "hostname": "conductor",
    "name": "redfish",
    "setting": "BootMode",
    "indicator": "led@system",
    "trait": TRAIT,
}


@dataclass(frozen=True)
class Values:
    """The values that a request sends besides its references."""

    url: str
    checksum: str
    password: str
    #: Invalid requests have none, because hashing it is slow.
    rescue_password: str
    user_data: str
    #: Only the invalid requests ask for a trait that no node has.
    traits: list[str]


class Requests:
    def __init__(self, audit: Audit) -> None:
        self._audit = audit
        self._actions = node_actions()
        self._uses: dict[tuple[str, str], bool] = {}
        markers = audit.markers
        password = audit.secret("password in a request")
        self._template_password = markers.new("password in a request for a template", MASKED)
        user_data = markers.new("user data in a request", PROBE_REDACTED)
        self.valid = Values(
            audit.signed("valid request", "/files/probe", PROBE_REDACTED, ()),
            checksum("probe"),
            password,
            password,
            f"#cloud-config\npassword: {user_data}\n",
            [],
        )
        login = audit.url("request with a login", "/missing/probe", PROBE_REDACTED, ())
        self.invalid = [
            Values(login, login, password, "", f"#cloud-config\npassword: [{user_data}\n", []),
            # The errors for these depend on the node: its secret keys and its traits.
            Values(self.valid.url, self.valid.checksum, MASK, "", "", ["CUSTOM_ABSENT"]),
        ]

    def uses(self, endpoint: Endpoint, references: References, key: str) -> bool:
        """Whether the requests for an endpoint depend on the reference `key`."""
        if (endpoint.name, key) not in self._uses:
            changed = self.build(endpoint, references | {key: "7"}, self.valid)
            self._uses[endpoint.name, key] = bool(set(changed) - set(self.build(endpoint, references, self.valid)))
        return self._uses[endpoint.name, key]

    def build(self, endpoint: Endpoint, references: References, values: Values) -> list[Request]:
        if endpoint.rpc:
            fields = self._fields(endpoint, references, values)
            return [rpc_request(endpoint, it) for it in _fill(endpoint.rpc.input_type, fields)]
        method, template = endpoint.name.split()
        known = PATH_VALUES | references
        requests = []
        actions = [""]
        if "{action}" in template or template == "/selection":
            actions = ["pause", "resume", "abort"] if "{rollout}" in template else self._actions
        for action in actions:
            known["action"] = action
            path = re.sub(r"\{\*?(\w+)\}", lambda it: quote(known.get(it[1], "unknown"), safe="@:"), template)
            if method == "GET":
                requests += [Request(endpoint, path + query, b"") for query in _queries(endpoint, references)]
            elif endpoint.listener == DASHBOARD:
                forms = _forms(template, known, values)
                requests += [Request(endpoint, path, urlencode(form).encode()) for form in forms]
            else:
                query = "?method=create_subscription" if path.endswith("passthru") else ""
                for body in self._bodies(method, template, references, values):
                    requests.append(Request(endpoint, path + query, b"" if body is None else json.dumps(body).encode()))
        return requests

    def _fields(self, endpoint: Endpoint, references: References, values: Values) -> Json:
        """Returns values by field name. `Message.field` takes precedence, and None leaves a field unset."""
        node, other = references["node"], references.get("other_node")
        password = self._template_password if "Template" in endpoint.name else values.password
        is_update = endpoint.rpc.name.startswith("Update")
        link = {"link": values.url}
        fields: Json = {
            **references,
            "nodes": [node],
            "source": values.url,
            "checksum": values.checksum,
            "image_url": values.url,
            "reason": values.url,
            "extra": link,
            "step": "record",
            "priority": 50,
            "args": {"password": password, "url": values.url},
            "rescue_password": values.rescue_password,
            "pull_secret": values.password,
            "user_data": base64.b64encode(values.user_data.encode()).decode(),
            "traits": values.traits,
            "driver": "fake",
            "driver_info": {"redfish_address": values.url, "redfish_password": values.password},
            "instance_info": link | {"database": {"password": values.password}},
            "update_mask": ["spec.extra"],
            "with_problems": True,
            "page_size": 1000,
            "after_revision": 0,
            "boot_mode": "uefi",
            "SetNodePowerRequest.target": "POWER_TARGET_ON",
            "SetNodeIndicatorRequest.state": "on",
            "UpdateNodeRequest.update_mask": ["spec.instance_info.link", "spec.instance_info.database"],
            "TemplateSpec.name": TRAIT if is_update else "CUSTOM_PROBE",
            "InspectionAction.op": "fail",
            "InspectionAction.value": values.url,
            "PortSpec.address": "52:54:00:00:01:01" if endpoint.rpc.name == "EnrollMachines" else "52:54:00:00:01:03",
            "VolumeConnectorSpec.type": "iqn",
            "connector_id": endpoint.rpc.name,
            "volume_type": "iscsi",
            "volume_id": "probe",
            "boot_index": 1,
            "AllocationSpec.resource_class": "absent" if other else None,
            "InspectionRuleSpec.name": "planted" if is_update else "probe",
            "InspectionCondition.field": "node.name",
            "InspectionCondition.op": "eq",
            "InspectionCondition.value": values.url,
            "port_addresses": ["52:54:00:00:01:01"] if endpoint.rpc.name == "EnrollMachines" else None,
            "ProbeBmcRequest.driver_info": {
                "redfish_address": self._audit.origin.url("") if values is self.valid else values.url,
                "redfish_username": "user",
                "redfish_password": values.password,
            },
            "read_systems": True,
            "GetEraseReportRequest.revision": references.get("at_revision"),
            "WatchNodesRequest.after_revision": references.get("at_revision"),
            "WatchOperationsRequest.after_revision": references.get("at_revision"),
            "NodeOrder.allocation": None,
            "NodeFilter.traits": None,
            "NodeFilter.driver": None,
        }
        if other:
            # The request acts on a node of the caller, and links it to another.
            fields |= {"parent_node": other, "candidate_nodes": [other], "CreateAllocationRequest.node": None}
            fields["UpdateNodeRequest.update_mask"] = ["spec.parent_node"]
        if references.get("unfiltered"):
            fields |= {f"{message}.node": None for message in (endpoint.rpc.input_type.name, "EventFilter")}
            fields["OperationFilter.node"] = None
        return fields

    def _bodies(self, method: str, template: str, references: References, values: Values) -> list[object]:
        """Returns REST bodies by the last fixed segment of the path."""
        name = re.findall(r"/(\w+)", template)[-1]
        node, other = references["node"], references.get("other_node")
        extra = {"extra": {"link": values.url}}
        if method == "DELETE":
            return [None]
        if method == "PATCH":
            changes: Json = {"/extra/link": values.url}
            if name == "nodes":
                changes |= {"/instance_info/link": values.url, "/instance_info/database": {"password": values.password}}
                changes |= {"/driver_info/ipmi_password": values.password}
                changes = {"/parent_node": other} if other else changes
            return [[{"op": "add", "path": path, "value": value}] for path, value in changes.items()]
        password = self._template_password if name in ("deploy_templates", "runbooks") else values.password
        step = {"interface": "deploy", "step": "record", "args": {"password": password, "url": values.url}}
        steps = [step | {"priority": 50}]
        drive = {"user_data": values.user_data}
        provision: list[object] = [
            {"target": "rebuild"},
            {"target": "active", "configdrive": drive, "deploy_steps": steps},
            {"target": "rebuild", "configdrive": values.url},
            {"target": "rescue", "rescue_password": values.rescue_password},
            {"target": "service", "service_steps": [step]},
            {"target": "clean", "clean_steps": [step]},
            {"target": "deleted"},
        ]
        allocation = {"candidate_nodes": [other], "resource_class": "absent"} if other else {"node": node}
        info = {"redfish_address": values.url, "redfish_password": values.password}
        bodies: dict[str, list[object]] = {
            "provision": provision,
            "nodes": [{"driver": "fake-hardware", "driver_info": info, "parent_node": other, **extra}],
            "maintenance": [{"reason": values.url}],
            "boot_device": [{"boot_device": "disk"}],
            "indicators": [{"state": "on"}],
            "boot_mode": [{"target": "uefi"}],
            "console": [{"enabled": False}],
            "power": [{"target": "power on"}],
            "secure_boot": [{"target": False}],
            "traits": [None if template.endswith("}") else {"traits": [TRAIT]}],
            "vendor_passthru": [{"Destination": values.url}],
            "vifs": [{"id": "probe"}],
            "vmedia": [{"device_type": "cdrom", "image_url": values.url}],
            "ports": [{"node_uuid": node, "address": "52:54:00:00:01:02", **extra}],
            "portgroups": [{"node_uuid": node, **extra}],
            "connectors": [{"node_uuid": node, "type": "iqn", "connector_id": "rest", **extra}],
            "targets": [{"node_uuid": node, "volume_type": "iscsi", "volume_id": "rest", "boot_index": 2, **extra}],
            "chassis": [extra],
            "deploy_templates": [{"name": "CUSTOM_REST", "steps": steps, **extra}],
            "runbooks": [{"name": "CUSTOM_REST", "steps": [step | {"order": 1}], **extra}],
            "inspection_rules": [{"actions": [{"op": "log", "args": [values.url]}]}],
            "allocations": [allocation | extra],
        }
        return bodies.get(name, [{}])


def _fill(descriptor: Any, values: Json, parents: tuple[str, ...] = ()) -> list[Json]:
    """Returns a message with every field that `values` names, at any depth; one for each member of a oneof."""
    common: Json = {}
    members: list[Json] = []
    for field in descriptor.fields:
        key = next((it for it in (f"{descriptor.name}.{field.name}", field.name) if it in values), None)
        value, nested = values.get(key or ""), field.message_type
        if nested and not nested.full_name.startswith("google."):
            is_skipped = nested.GetOptions().map_entry or nested.full_name in parents
            value = None if is_skipped else _fill(nested, values, (*parents, descriptor.full_name))[0] or None
            value = [value] if value and field.is_repeated else value
        elif not nested and not _fits(field, value):
            value = None
        if value is not None:
            is_member = field.containing_oneof and len(field.containing_oneof.fields) > 1
            if is_member:
                members.append({field.name: value})
            else:
                common[field.name] = value
    return [common | member for member in members or [{}]]


def _fits(field: Any, value: object) -> bool:
    """Whether a scalar field can hold the value. Fields of one name can have different types."""
    if field.is_repeated != isinstance(value, list):
        return False
    if field.enum_type:
        return value in field.enum_type.values_by_name
    if field.cpp_type == field.CPPTYPE_STRING:
        return isinstance(value, str | list)
    return isinstance(value, bool) if field.cpp_type == field.CPPTYPE_BOOL else str(value).isdigit()


def _queries(endpoint: Endpoint, references: References) -> list[str]:
    path, node = endpoint.name.split()[1], quote(references["node"])
    if path.endswith("passthru"):
        return ["?method=get_all_subscriptions", "?method=get_subscription&id=1"]
    if path == "/v1/lookup":
        return [f"?node_uuid={node}"]
    if path.endswith("erase-report"):
        return ["", f"?revision={references.get('at_revision', 0)}"]
    if other := references.get("other_node"):
        return [f"?parent_node={other}"] if path in ("/v1/nodes", "/v1/nodes/detail") else []
    queries = [""]
    if endpoint.listener != DASHBOARD and re.fullmatch(r"/v1/[\w/]+s|.*/(history|bios|volume/\w+)", path):
        queries.append("?detail=true")
    if path in ("/v1/nodes", "/v1/nodes/detail"):
        queries += ["?include_children=true", "?fields=driver_info,instance_info,driver_internal_info,last_error"]
        queries += [f"?marker={node}", f"?instance_uuid={references['allocation']}"]
    elif "{" not in path and re.search(r"/(ports|portgroups|connectors|targets|allocations|events)\b", path):
        queries.append(f"?node={node}")
    if path == "/v1/ports":
        queries += [f"?{key}={references[kind]}" for key, kind in (("portgroup",) * 2, ("marker", "port"))]
    if path == "/v1/allocations":
        queries.append(f"?marker={references['allocation']}")
    return queries


def _forms(template: str, known: References, values: Values) -> list[dict[str, str]]:
    node = known["node"]
    if template == "/selection":
        return [{"action": known["action"], "node": node}]
    if template == "/images/add":
        return [{"source": values.url, "checksum": values.checksum}]
    if template == "/sign-in":
        return [{"token": values.password}]
    if template.endswith(("/enroll", "/edit")):
        return [{"name": "probe", "driver": "redfish", "address": values.url, "password": values.password}]
    if "{action}" not in template or "{rollout}" in template:
        return [{}]
    form = {"image": values.url, "checksum": values.checksum, "user_data": values.user_data}
    form |= {"rescue_password": values.rescue_password, "reason": values.url, "step": "record"}
    return [form | ({"nodes": node} if template.startswith("/selection") else {})]
