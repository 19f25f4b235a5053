"""Covers operations, retries, what `apply` checks and records, and the commands of a pilot."""

import json

from behaviour.lab import Lab
from behaviour.origin import URL

CLOSED_PORT = "http://127.0.0.1:1"
NAMES = ["metadata.name"]


def operations(lab: Lab) -> None:
    lab.start_all()
    a, b, case = lab.image("a.raw"), lab.image("b.raw"), lab.case
    shown = ["kind", "state"]
    deployment, rebuild, held, absent = (f"00000000-0000-4000-8000-00000000000{number}" for number in range(4))
    lab.add_nodes("n", "manageable", "--automated-clean true")
    case(f"node deploy n {a} --provide --no-wait --command-id {deployment}")
    case(f"operation show {deployment} --wait", "n", output=shown)
    case(f"operation show {absent}", note="absent")
    case(f"operation cancel {deployment}", "n", note="ended")
    case(f"operation cancel {absent}", note="absent")
    case(f"node logs n --operation {deployment}")
    case("node logs n --source conductor --follow")
    case("node logs absent")

    failing = f"node rebuild n --image {URL}/b.raw --checksum {'0' * 64} --wait"
    case(f"{failing} --command-id {rebuild}", "n", fields=["status.failed"])
    case(f"operation show {rebuild} --wait", note="failed")
    for selection in ("--failed", "--failed false", "--select failed=true"):
        case(f"node list {selection}", output=NAMES)
    case(f"node deploy n {b} --wait", "n", note="after a failed rebuild")
    case("node abort n --wait", "n", note="after a failed rebuild")
    case(failing, "n")
    case(f"node rebuild n {b} --wait", "n", note="after a failed rebuild")

    case(f"""node service n --service-steps '[{{"step": "hold"}}]' --command-id {held}""", "n")
    case(f"operation show {held} --wait --timeout 1s")
    case("operation list --state running", output=shown)
    case("node unhold n --wait", "n")
    for options in ("--node n", "--node n --state succeeded", "--state failed --limit 1"):
        case(f"operation list {options}", output=shown)
    for setting in ("boot_seconds=600", "boot_seconds=0", "allocations.exclude_critical_health=true"):
        case(f"cluster settings {setting}")
    case(f"node rebuild n {a} --kexec --wait --no-wait-for-digest", "n")


def checked_manifests(lab: Lab) -> None:
    lab.start_all()
    case = lab.case

    def write(name: str, **more: object) -> None:
        node = {"kind": "Node", "metadata": {"name": name}, "spec": {"driver": "fake"}}
        lab.write(f"{name}.yaml", json.dumps(node | more))

    deployment = {"image": {"source": f"{URL}/a.raw", "checksum": lab.name_digest("a.raw")}}
    lab.add_nodes("adopted", "manageable", "--extra row=7")
    case("node adopt adopted --deploy-interface noop --wait", "adopted")
    write("adopted", deployment=deployment)
    case("apply -f adopted.yaml", "adopted")
    case("apply -f adopted.yaml --reinstall", "adopted", fields=["spec.extra"])
    # A comparison of objects would accept added keys.
    lab.record("keys of extra after apply", {"keys": sorted(lab.nodes()["adopted"]["spec"]["extra"])})
    case("apply -f adopted.yaml --dry-run --strict", output=["steps"])

    write("twin", ports=[lab.json("port", "list")[0]["spec"]["address"]])
    case("apply -f twin.yaml --dry-run", "twin", note="its port is taken")
    lab.add_nodes("paused")
    lab.prepare("node maintenance on paused")
    write("paused", deployment=deployment)
    for options in ("--dry-run", "--dry-run --strict"):
        case(f"apply -f paused.yaml {options}", "paused", note="in maintenance")


def pilot(lab: Lab) -> None:
    lab.start_all()
    case = lab.case
    bmc = lab.add_bmc()
    for number, (address, user) in enumerate(((CLOSED_PORT, "root"), (bmc, "unknown"), (bmc, "root"))):
        qualify = f"qualify {address} --username {user} --password-file password"
        case(f"{qualify} --archive {number}.tar.gz")
    case(f"{qualify} --erase OTHER")

    common = {"driver": "fake-hardware", "provision_state": "available"}
    nodes = [
        {"uuid": f"00000000-0000-4000-8000-00000000000{row}", "name": f"n{row}", "extra": {"row": row}, **common}
        for row in (1, 2, 3)
    ]
    lab.origin.put_json("/", {"default_version": {"version": "1.11"}})
    for collection, items in (("nodes", nodes), ("chassis", []), ("ports", [])):
        lab.origin.put_json(f"/v1/{collection}/detail", {collection: items})
    for options in ("--node absent", "--select extra.row=1 --observe-only", "--node n2"):
        case(f"import ironic --url {URL} {options}", "n1 n2 n3")
    case("node list --select observe_only", output=NAMES)
    for verb in ("power on", f"deploy {lab.image('a.raw')}"):
        case(f"node {verb} n1", "n1", note="observed")
    case("node set n1 --driver-info observe_only=false")
    case("cluster settings observe_only=true")
    for name in ("n1", "n2"):
        case(f"node power on {name} --wait", note="the site observes")


PARTS = (operations, checked_manifests, pilot)
