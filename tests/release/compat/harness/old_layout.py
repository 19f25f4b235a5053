"""A state in the layout of version 0.4.0, so that it can be compared with the states of that version."""

from typing import Any

Json = dict[str, Any]

# The parts of a node that 0.4.0 stored under another name than today's last one.
RENAMED = {
    ("identity", "of_agent"): "agent_identity",
    ("identity", "system"): "bmc_system",
    ("agent", "is_outdated"): "is_idle_agent_outdated",
    ("agent", "boot"): "agent_boot",
    ("disks", "protected"): "protected_disks",
    ("disks", "await_confirmation"): "expects_disks",
    ("disks", "missing"): "missing_disks",
    ("disks", "previewed"): "previewed_disks",
    ("firmware", "may_be_running"): "may_be_flashing",
    ("firmware", "installed"): "flashed",
    ("firmware", "digest"): "firmware_digest",
    ("erasure", "last"): "last_erasure",
    ("erasure", "ordered_by"): "cleaning_ordered_by",
}
GROUPS = {"identity", "agent", "storage", "disks", "deployment", "firmware", "erasure", "work"}
MAPS = [
    ("conductors", "http_url", "http_urls"),
    ("conductors", "publishes_to", "publishers"),
    ("allocations", "membership", "allocation_groups"),
    ("allocations", "expiry", "allocation_expiries"),
    ("rollouts", "turns", "rollout_turns"),
]
RESOURCES = ["ports", "portgroups", "volume_targets", "volume_connectors", "chassis", "templates", "inspection_rules"]
NO_CONTENT: dict[str, Any] = {"images": {}, "container": None, "checksum": None}


def flatten(group: str, parts: Json) -> Json:
    flat: dict[str, Any] = {}
    for name, value in parts.items():
        flat |= flatten(name, value) if name in GROUPS else {RENAMED.get((group, name), name): value}
    return flat


def split_rollout(spec: Json) -> Json | None:
    """Gives the spec its old form, and returns what 0.4.0 stored beside it."""
    work, selection = spec.pop("work"), spec.pop("selection")
    beside = {"allocation": "unallocated"} if spec.pop("skips_allocated") else {}
    beside |= {"selection": selection} if selection else {}
    if work == "runbooks":
        spec["verb"] = "service"
        spec["deployment"] = {"image": None, "deploy_interface": "noop", "image_download_source": "local"}
        spec["deployment"] |= {"config_drive": None, "root_device": {}}
    else:
        [(spec["verb"], order)] = work.items()
        spec["deployment"] = order.pop("spec")
        beside |= order.pop("options", {}) | order
    for name in "name", "health_check":
        if spec[name] is None:
            del spec[name]
    return {"reset": [], "replaces": None, "content": NO_CONTENT, "expected": None} | beside if beside else None


def drop_derived(value: Any) -> None:
    """Removes the fields that the conversion reads from an id or a text. Other tests cover them."""
    if isinstance(value, dict):
        for key in "manifest_digest", "failed_condition", "fitness", "alerts":
            value.pop(key, None)
        for item in value.values():
            drop_derived(item)


def in_old_layout(state: Json) -> Json:
    drop_derived(state)
    records = state.pop("records")
    state["nodes"] = {node: record["node"] for node, record in records.items()}
    facts = {node: flatten("", record.get("parts", {})) for node, record in records.items()}
    state["step_progress"] = {node: parts.pop("progress") for node, parts in facts.items() if "progress" in parts}
    state["facts"] = {node: parts for node, parts in facts.items() if parts}
    for name, field, beside in MAPS:
        state[beside] = {key: record.pop(field) for key, record in state[name].items() if field in record}
    terms = {key: split_rollout(rollout["spec"]) for key, rollout in state["rollouts"].items()}
    state["rollout_terms"] = {key: value for key, value in terms.items() if value}
    for name in RESOURCES:
        state[name], state[f"deleted_{name}"] = state[name]["known"], state[name]["deleted"]
    return state
