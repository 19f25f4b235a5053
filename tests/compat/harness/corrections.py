"""The results of release 0695960 that were wrong, and their correct values. The changelog announces each."""

import json
from pathlib import Path
from typing import Any

# Ironic's defaults for `fake-hardware`, by the value that the release reported.
FAKE_INTERFACES = {
    "console_interface": "no-console",
    "inspect_interface": "agent",
    "raid_interface": "agent",
    "rescue_interface": "agent",
    "vendor_interface": "no-vendor",
}


def read_corrected(file: Path) -> Any:
    """Reads a frozen output, with the corrections applied."""
    text = file.read_text(encoding="utf-8")
    if "0695960" not in file.parts:
        return json.loads(text)
    output = json.loads(text.replace("a conductor of group `` ", "a conductor of the default group "))
    if file.name == "rest-nodes.json":
        nodes = read_corrected(file.with_name("node-list.json"))
        deployed = {node["metadata"]["id"] for node in nodes if node["status"].get("deployment")}
        for node in output["nodes"]:
            correct_rest_node(node, node["uuid"] in deployed)
    return output


def correct_rest_node(node: dict[str, Any], is_deployed: bool) -> None:
    if node["provision_updated_at"] == node["created_at"]:
        node["provision_updated_at"] = None
    if node["driver"] != "fake-hardware":
        return
    node.update({field: "fake" for field, wrong in FAKE_INTERFACES.items() if node[field] == wrong})
    if node["deploy_interface"] == "direct" and not is_deployed and "image_source" not in node["instance_info"]:
        node["deploy_interface"] = "fake"
