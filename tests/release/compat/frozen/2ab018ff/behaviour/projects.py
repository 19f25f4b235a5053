"""Runs commands with the tokens of projects, on a cluster with TLS and sealed secrets.

The project `owner` owns the nodes, `lessee` leases some of them, and `stranger` has none.
"""

import json
import re
import shutil
import tempfile
from functools import partial

from behaviour.lab import Lab

NAMES = ["metadata.name"]
POWER = ["status.power_state"]
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEJlc3NlbWVyIGNvbXBhdGliaWxpdHkgdGVzdCBrZXku anna"


def start(lab: Lab) -> None:
    keys = {"secret_keys_file": lab.write("keys", lab.prepare("secrets key"))}
    lab.start_all(api=keys, conductor=keys)
    for project in ("owner", "lessee", "stranger"):
        lab.add_caller(project, f"--role operator --project {project}")
        lab.write(f"{project}.yaml", f"#cloud-config\nhostname: {project}\n")
    lab.write("key.pub", f"{KEY}\n")


def owner_with_tls(lab: Lab) -> None:
    start(lab)
    a, b, case = lab.image("a.raw"), lab.image("b.raw"), partial(lab.case, caller="owner")
    lab.add_nodes("n", "enroll", "--owner owner --resource-class gold --automated-clean true")
    lab.add_nodes("site", options="--resource-class gold")
    lab.name_nodes()
    case("node list", output=NAMES)
    case("node show n", output=["spec.owner", "spec.driver_info.disk_bytes"])
    for verb in ("manage", "inspect", "clean --clean-step erase_devices_metadata", "provide"):
        case(f"node {verb} n --wait", "n")
    changed = ["spec.extra.row", "spec.description", "spec.traits"]
    case("node set n --extra row=7 --description web --trait CUSTOM_GPU", output=changed)
    for change in ("--owner stranger", "--conductor-group other", "--automated-clean false"):
        case(f"node set n {change}")
    case("node show n", output=["spec.owner", "spec.automated_clean"], note="after refused changes")
    for switch in ("on", "off"):
        case(f"node maintenance {switch} n", "n", fields=["status.maintenance"])

    case("allocation create --name job --resource-class gold", output=["spec.owner", "status.node_id"])
    case("allocation create --name more --resource-class gold")
    case("allocation show more", output=["status.state", "status.failed_condition"])
    case("allocation create --name other --resource-class gold --owner stranger")
    case(f"node deploy n {a} --dry-run", "n")
    case(f"node deploy n {a} --allocation job --user-data owner.yaml --ssh-key key.pub --wait", "n", fields=POWER)
    case(f"node rebuild n {b} --wait", "n")
    case("node power off n --wait", "n", fields=POWER)
    case("node history n")
    case("node set n --protected true")
    case("node undeploy n", "n", note="protected")
    case("node set n --protected false")
    case("node undeploy n --allocation job --wait", "n")
    case("allocation list", output=NAMES)
    case("node erase-report n")
    case("node set n --lessee lessee", output=["spec.lessee"])
    case("allocation create --name leased --resource-class gold")
    case("node set n --unset lessee")

    for verb in ("show", "power on", "set --extra row=7", "delete"):
        case(f"node {verb} site")
    case(f"node deploy site {a}", "site")
    for command in ("cluster settings projects.steps=owner:*", "token revoke lessee", "cluster backup file"):
        case(command)


def lessee_with_tls(lab: Lab) -> None:
    start(lab)
    a, b, case = lab.image("a.raw"), lab.image("b.raw"), partial(lab.case, caller="lessee")
    lab.add_nodes("n", options="--owner owner --resource-class gold --automated-clean true")
    lab.add_nodes("kept", options="--owner owner --resource-class gold")
    lab.name_nodes()
    case("node list", output=NAMES, note="before the lease")
    lab.prepare("node set n --lessee lessee")
    case("node list --select resource_class=gold", output=NAMES)
    case("node show n", output=["spec.owner", "spec.lessee", "spec.driver_info.disk_bytes"])
    for change in ("--lessee stranger", "--owner lessee", "--driver-info disk_bytes=1", "--automated-clean false"):
        case(f"node set n {change}")
    for command in ("maintenance on n", "delete n", "show kept"):
        case(f"node {command}")

    case("allocation create --name job --count 2 --resource-class gold")
    case("allocation create --name job --select resource_class=gold --ttl 1h")
    case("allocation renew job")
    case("allocation list", output=[*NAMES, "spec.owner", "status.node_id"])
    case("allocation list", output=NAMES, caller="stranger")
    case("allocation delete job", caller="stranger")
    case(f"node deploy --select allocated=any {a} --user-data lessee.yaml --ssh-key key.pub --wait", "n kept")
    case("node rebuild n --wait", "n")
    case(f"node rebuild n {b} --wait", "n")
    for verb in ("power off", "power on", "rescue --password-file password", "unrescue"):
        case(f"node {verb} n --wait", "n", fields=POWER)

    lab.add_caller("reader", "--role reader --project lessee")
    for caller in ("reader", "stranger"):
        case("node show n", output=["status.provision_state"], caller=caller)
        case("node power off n", caller=caller)
        case("node undeploy --select resource_class=gold", "n", fields=POWER, caller=caller)

    # The next lessee neither sees nor enters the system, and gets the node after a cleaning.
    lab.prepare("node set n --lessee stranger")
    case("node show n", note="after the lease")
    case = partial(lab.case, caller="stranger", note="the next lessee")
    case("node show n", output=["status.provision_state", "status.deployment.spec"])
    for verb in ("rescue --password-file password", "rebuild", "undeploy --wait", f"deploy {a} --wait"):
        case(f"node {verb} n", "n")


def grants_with_tls(lab: Lab) -> None:
    start(lab)
    a, case = lab.image("a.raw"), partial(lab.case, caller="lessee")
    lab.add_nodes("n m", options="--owner owner --lessee lessee")

    def steps(step: str, **more: object) -> str:
        return "'" + json.dumps([{"step": step, **more}]) + "'"

    deploy = f"node deploy n {a} --deploy-steps {steps('flash_nic', priority=90)} --wait"
    case(deploy, "n", note="no grant")
    lab.case("cluster settings projects.steps=stranger:flash_nic,lessee:burn_in")
    case(deploy, "n", note="other grants")
    lab.case("cluster settings projects.steps=lessee:flash_nic")
    case(deploy, "n", note="granted")
    lab.case("cluster settings --unset projects.steps")
    case("node rebuild n", "n", note="inherits a step that is no longer granted")

    service = f"node service n --service-steps {steps('burn_in')} --wait"
    case(service, "n", note="no grant")
    lab.prepare(f"deploy-template create CUSTOM_BURN_IN --steps {steps('burn_in', priority=90)}")
    case(service, "n", note="a template has the step")
    bios = f"node service n --service-steps {steps('factory_reset', interface='bios')} --dry-run"
    case(bios, note="no grant")
    lab.case("cluster settings projects.steps=*:*")
    case(bios, note="granted")

    # A file outside the cache's `file_roots` is uploaded.
    file = shutil.copy(lab.dir / "b.raw", lab.enter_context(tempfile.TemporaryDirectory()))
    lab.prepare(f"image prepare {file} --name upload")
    source = re.findall(r'file:///bessemer-uploads/[^"]+', lab.prepare("image show upload -o json"))[0]
    lab.names[source] = "<upload>"
    deploy = f"node deploy m --image {source} --checksum {lab.name_digest('b.raw')} --wait"
    case(deploy, "m", note="no grant")
    lab.case(f"cluster settings projects.sources=lessee:{source}")
    case(deploy, "m", note="granted")
    case(f"node rebuild m --image file://{lab.dir}/a.raw --wait", "m")

    lab.add_caller("auditor", "--role auditor")
    for command in ("event verify", "node list", "node power off n"):
        case(command, caller="auditor")
    case("event verify")
    lab.case("token list --join", output=["name"])


PARTS = (owner_with_tls, lessee_with_tls, grants_with_tls)
