"""Runs the commands of `bessemer`, and records their exit codes and the resulting deployments.

Each part gets a cluster of its own. A case must have the same result however slow the host is.
"""

import json
import subprocess

from behaviour.images import DISKS
from behaviour.lab import Lab
from behaviour.origin import ADDRESS, URL

SITE = "needs a site; tests/site/systemd and test_site.py cover it"
NOT_RUN = {
    "init": SITE,
    "serve": SITE,
    "host join-token": SITE,
    "host prepare-reboot": SITE,
    "host retire": SITE,
    "host renew-certificates": SITE,
    "host rotate-authority": SITE,
    "dev": "the manual's examples run against it",
    "demo": "generates and deploys a large image",
    "event tail": "never exits",
}

CLOSED_PORT = "http://127.0.0.1:1"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEJlc3NlbWVyIGNvbXBhdGliaWxpdHkgdGVzdCBrZXku anna"
POWER = ["status.power_state"]


def steps(*names: str, priority: int | None = None) -> str:
    """Returns a quoted list of steps."""
    extra = {} if priority is None else {"priority": priority}
    return "'" + json.dumps([{"step": name, **extra} for name in names]) + "'"


def image(lab: Lab, name: str) -> str:
    return f"--image {URL}/{name} --checksum {lab.name_digest(name)}"


def write_user_data(lab: Lab) -> None:
    for name in ("first", "second"):
        lab.write(f"{name}.yaml", f"#cloud-config\nhostname: {name}\n")


def life_cycle(lab: Lab) -> None:
    lab.start_all()
    write_user_data(lab)
    a, case = image(lab, "a.raw"), lab.case
    create = "node create --name n --driver fake --port 52:54:00:00:00:01 --driver-info disk_bytes=134217728"
    case(create, "n", fields=["spec"])
    case(create, note="again")
    case("node create --name other --driver unknown", "other")
    case("node show absent")
    for verb in ("provide", "inspect", "undeploy", "rebuild", "abort", "unrescue", "unhold", f"deploy {a}"):
        case(f"node {verb} n", "n", note="in enroll")
    case("node manage n --dry-run", "n")
    case("node manage n --wait", "n")
    case("node inspect n --dry-run", "n")
    case("node inspect n --wait", "n", fields=["status.inventory.disks.size_bytes"])
    case("node clean n --clean-step erase_devices_metadata --dry-run", "n")
    case("node clean n --clean-step erase_devices_metadata --wait", "n")
    case("node provide n --dry-run", "n")
    case("node provide n --wait", "n")
    case(f"node validate n {a}")
    case(f"node deploy n {a} --dry-run", "n")
    case(f"node deploy n {a} --version 1", "n")
    case(f"node deploy n {a} --user-data first.yaml --meta-data hostname=one --wait", "n", fields=POWER)
    for verb in ("manage", "provide", "delete", f"deploy {a}", f"adopt {a}"):
        case(f"node {verb} n", "n", note="in active")
    case("node rescue n --password-file password --dry-run", "n")
    case("node rescue n --password-file password --wait", "n", fields=POWER)
    case("node unrescue n --wait", "n", fields=POWER)
    case(f"node service n --service-steps {steps('flash_nic')} --dry-run", "n")
    case(f"node service n --service-steps {steps('flash_nic')} --wait", "n", fields=POWER)
    case("node set n --protected true --protected-reason database", "n", fields=["spec.protected"])
    for verb in ("rebuild", "undeploy"):
        case(f"node {verb} n", "n", note="protected")
    case("node set n --protected false")
    case("node undeploy n --dry-run", "n")
    case("node undeploy n --wait", "n", fields=POWER)
    case("node undeploy n --dry-run", "n", note="would be refused")
    case("node undeploy n --dry-run", output=["metadata.name"], note="would be refused, as JSON")
    for query in ("show", "history", "firmware", "changes", "health", "erase-report"):
        case(f"node {query} n")
    case("node manage n", "n")
    case(f"node adopt n {a} --wait", "n")
    case("node maintenance on n --reason fan", "n", fields=["status.maintenance", "status.maintenance_reason"])
    case("node delete n --dry-run", "n")
    case("node delete n", "n", note="in maintenance")


def failures(lab: Lab) -> None:
    lab.start_all()
    a, case = image(lab, "a.raw"), lab.case
    lab.add_nodes("c", "manageable")
    case(f"node clean c --plugin-steps {steps('fail')} --wait", "c")
    case("node manage c --wait", "c")
    case(f"node clean c --plugin-steps {steps('hold')} --wait --timeout 1s")
    lab.settle(["c"])
    case("node unhold c --wait", "c")
    case(f"node clean c --plugin-steps {steps('hold')}", "c")
    case("node abort c --dry-run", "c")
    case("node abort c --wait", "c")

    lab.add_nodes("d e")
    case(f"node deploy d --image {URL}/a.raw --checksum {'0' * 64} --wait", "d")
    case(f"node deploy d --image {URL}/a.raw", "d", note="without a checksum")
    case(f"node deploy d {a} --deploy-steps {steps('fail', priority=90)} --wait", "d")
    case(f"node deploy d {a} --deploy-steps {steps('hold', priority=90)}", "d")
    case("node abort d --wait", "d")
    case(f"node deploy d {a}", "d", note="after a failure")
    case(f"node service d --service-steps {steps('fail')} --wait", "d")
    case(f"node deploy c e {a} --wait", "c e", note="one is refused")
    case("node undeploy --select state=active --wait", "d e")

    lab.prepare(f"node create --name bmc --driver redfish --driver-info redfish_address={CLOSED_PORT}")
    case("node validate bmc")
    case(f"node list --api {CLOSED_PORT}")
    case("node list --unknown-flag")


def provide_and_stage(lab: Lab) -> None:
    lab.start_all()
    a, case = image(lab, "a.raw"), lab.case
    lab.add_nodes("iso custom noop large", disk_mib=8192)
    case(f"node deploy iso --deploy-interface ramdisk --boot-iso {URL}/live.iso --wait", "iso")
    case(
        f"node deploy custom --deploy-interface custom-agent --deploy-steps {steps('burn_in', priority=80)} --wait",
        "custom",
    )
    case("node deploy noop --deploy-interface noop --wait", "noop")
    deploy_large_image(lab)
    lab.add_nodes("s")
    case(f"node stage s {a} --dry-run", "s")
    case(f"node stage s {a} --wait", "s", fields=["status.staged_image.source"])
    case(f"node deploy s {a} --wait", "s")
    case(f"node stage s {a}", "s", note="in active")
    lab.add_nodes("p q broken1 broken2", "manageable", "--automated-clean true")
    case(f"node deploy p {a} --provide --dry-run", "p")
    case(f"node deploy p {a} --provide --wait", "p")
    case(f"node deploy q {a} --provide", "q")
    for name, wait in (("broken1", ""), ("broken2", " --wait")):
        break_cleaning(lab, name)
        case(f"node deploy {name} {a} --provide{wait}", name, note="the cleaning fails")


def break_cleaning(lab: Lab, name: str) -> None:
    """Takes the machine's disk away. a985217 ignores the property, and waits for a minute."""
    lab.prepare(f"node set {name} --property disk_wait_seconds=1")
    lab.disk(lab.nodes()[name]).write_bytes(b"")


def deploy_large_image(lab: Lab) -> None:
    """Deploys an image that is large enough for the cache to compute its raw digest later."""
    script = "qemu-img convert -f raw -O qcow2 a.raw large.qcow2; qemu-img resize -q large.qcow2 4G"
    subprocess.run(["sh", "-ec", script], cwd=lab.dir, check=True)
    lab.names["94ecfc720fd7e8a1f37175a314f2aacda88da3293d129879aac7f24b06d54fef"] = "<sha256 of a.raw, padded to 4 GiB>"
    digest = ["status.deployment.image.raw_hash_algo", "status.deployment.image.raw_hash_value"]
    source = f"--image file://{lab.dir}/large.qcow2 --checksum {lab.name_digest('large.qcow2')}"
    lab.case(f"node deploy large {source} --wait", "large", output=digest)
    lab.wait_until(lambda: lab.nodes()["large"]["status"]["deployment"]["image"].get("raw_hash_value"), "the digest")
    lab.case("node show large", output=digest)


def rebuilds(lab: Lab) -> None:
    lab.start_all()
    write_user_data(lab)
    a, b, case = image(lab, "a.raw"), image(lab, "b.raw"), lab.case
    lab.add_nodes("same new data steps tag file")
    keys = f"--meta-data 'public_keys={json.dumps({'anna': KEY})}'"
    case(f"node deploy same new data {a} {keys} --user-data first.yaml --wait", "same new data")
    case("node rebuild same --dry-run", "same")
    case("node rebuild same --wait", "same")
    case(f"node rebuild new {b} --wait", "new")
    case(f"node rebuild data {b} --user-data second.yaml --wait", "data")
    case(
        f"node deploy steps {a} --deploy-steps {steps('burn_in', priority=90)} --root-device 'size=>= 0' --wait",
        "steps",
    )
    case(f"node rebuild steps {b} --wait", "steps")

    def publish(name: str) -> None:
        lab.origin.push("disk", "stable", DISKS[name])
        lab.origin.put("/latest.raw", DISKS[name])
        lab.origin.put("/SHA256SUMS", f"{lab.name_digest(name)}  latest.raw\n".encode())

    publish("a.raw")
    tag = f"--image oci://{ADDRESS}/disk:stable"
    case(f"node deploy tag {tag} --wait", "tag")
    case(f"node deploy file --image {URL}/latest.raw --checksum {URL}/SHA256SUMS --wait", "file")
    publish("b.raw")
    case("node rebuild tag --wait", "tag", note="the tag has moved")
    case("node rebuild file --wait", "file", note="the file has changed")
    case(f"node rebuild tag {tag} --wait", "tag")
    case("node rebuild file --reset content --wait", "file")
    case("node rebuild same --reset config-drive --wait", "same")
    case("node rebuild same --expect 0123456789abcdef", "same")


def manifests(lab: Lab) -> None:
    lab.start_all()
    case = lab.case

    def write_node(name: str, **more: object) -> None:
        spec = {"driver": "fake", "driver_info": {"disk_bytes": 128 << 20}, "automated_clean": False}
        deployment = {"image": {"source": f"{URL}/{name}", "checksum": lab.name_digest(name)}, **more}
        node = {"kind": "Node", "metadata": {"name": "n"}, "spec": spec, "ports": ["52:54:00:00:00:01"]}
        lab.write("node.yaml", json.dumps(node | {"deployment": deployment}))

    write_node("a.raw")
    case("apply -f node.yaml --dry-run", "n", output=["name"])
    case("apply -f node.yaml", "n")
    case("apply -f node.yaml --dry-run", output=["steps"], note="unchanged")
    case("apply -f node.yaml", "n", note="unchanged")
    write_node("b.raw", config_drive={"meta_data": {"hostname": "two"}})
    case("apply -f node.yaml", "n", note="new image and host name")
    write_node("a.raw", deploy_steps=[{"step": "fail", "priority": 90}])
    case("apply -f node.yaml", note="a step fails")
    lab.write("invalid.yaml", "kind: Node\nmetadata: {name: invalid}\nspec: {unknown: 1}\n")
    case("apply -f invalid.yaml", "invalid")

    def write_machine(name: str, hostname: str) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "data"}}
        data = {"stringData": {"userData": f"#cloud-config\nhostname: {hostname}\n"}}
        machine = {"apiVersion": "infrastructure.cluster.x-k8s.io/v1beta1", "kind": "Metal3Machine"}
        source = {"url": f"{URL}/{name}", "checksum": lab.name_digest(name), "checksumType": "sha256"}
        spec = {"hostSelector": {"matchLabels": {"rack": "a"}}, "image": source, "userData": {"name": "data"}}
        documents = secret | data, machine | {"metadata": {"name": "machine"}, "spec": spec}
        lab.write("metal3.yaml", "\n---\n".join(map(json.dumps, documents)))

    lab.add_nodes("host", options="""--resource-class baremetal --extra 'labels={"rack": "a"}'""")
    write_machine("a.raw", "first")
    case("apply -f metal3.yaml", "host")
    write_machine("a.raw", "second")
    case("apply -f metal3.yaml", "host", note="new user data")
    case("apply -f metal3.yaml --reinstall", "host")
    write_machine("b.raw", "third")
    case("apply -f metal3.yaml", "host", note="new image")


def rollouts(lab: Lab) -> None:
    lab.start_all()
    a, b, case = image(lab, "a.raw"), image(lab, "b.raw"), lab.case
    lab.add_nodes("r1 r2")
    case(f"rollout plan r[1-2] {a}", "r1 r2")
    case(f"rollout apply r[1-2] {a} --dry-run", "r1 r2")
    case(f"rollout apply r[1-2] {a} --max-nodes 1", "r1 r2")
    case(f"rollout apply r[1-2] {a} --name first --wait", "r1 r2")
    case("rollout status first", output=["status.state"])
    case("rollout pause first", note="completed")
    case("rollout status absent")

    def start_checked(name: str, node: str) -> None:
        case(f"rollout apply {node} {b} --name {name} --rebuild --health-call-back")
        lab.wait_until(
            lambda: '"checking"' in lab.prepare(f"rollout status {name} -o json"), f"{name} to wait for a report"
        )

    start_checked("healthy", "r1")
    case("rollout pause healthy", output=["status.state"])
    case("rollout resume healthy", output=["status.state"])
    case("rollout report healthy r1 --healthy")
    case("rollout status healthy --wait", "r1")
    start_checked("unhealthy", "r2")
    case("rollout report unhealthy r2 --failed broken")
    case("rollout status unhealthy --wait", "r2")
    start_checked("aborted", "r1")
    case("rollout abort aborted")
    case("rollout list", output=["metadata.name"])


def machine_control(lab: Lab) -> None:
    lab.start_all()
    case = lab.case
    lab.add_nodes("n", "manageable")
    case("node power on n --dry-run", "n", fields=POWER)
    case("node power nmi n --wait", note="off")
    for target in ("on", "nmi", "soft-reboot", "soft-off", "reboot --boot-device setup", "off"):
        case(f"node power {target} n --wait", "n", fields=POWER)
    case("node power on n", "n", fields=POWER)
    case("node power on absent")
    for request in ("indicator blinking n", f"media n --attach {URL}/tools.iso", "media n --detach"):
        case(
            f"node {request} --wait", "n", fields=["status.management.indicator", "status.management.virtual_media_url"]
        )
    for request in ("boot-mode bios", "boot-mode uefi", "secure-boot on"):
        case(f"node {request} n --wait", "n", fields=["status.boot_mode", "status.secure_boot"])
    case("node console n")
    case("node console absent")
    for switch in ("on", "off"):
        case(f"node maintenance {switch} n", "n", fields=["status.maintenance"])
    case("node set n --extra row=7 --dry-run", "n", fields=["spec.extra.row"])
    case("node set n --extra row=7 --trait CUSTOM_GPU --owner a", "n", fields=["spec"])
    case("node set n --unset extra.row", "n", fields=["spec.extra.row"])
    case("node set n --retired true")
    case("node provide n", "n", note="retired")
    case("node list --retired true", output=["metadata.name"])
    case("node accept-machine n", "n")
    for verb in ("attach", "detach"):
        case(f"node vif {verb} n 00000000-0000-4000-8000-000000000001", note="without Neutron")
    case("node vif list n")
    case("node delete n", "n")
    resources(lab)


def resources(lab: Lab) -> None:
    case = lab.case
    lab.add_nodes("r", options="--resource-class gold")
    rule = """--actions '[{"op": "add-trait", "value": "CUSTOM_SEEN"}]'"""
    for kind, create, update in (
        ("port", "r 52:54:00:00:00:02", "set --pxe-enabled false"),
        ("portgroup", "r --name bond --mode 802.3ad", "set --extra rack=7"),
        ("volume connector", "r --type iqn --connector-id iqn.2026-01.org.example:r", "set --extra rack=7"),
        ("volume target", "r --type iscsi --boot-index 0 --volume-id v", "set --boot-index 1"),
        ("chassis", "--description rack", "set --extra rack=7"),
        (
            "deploy-template",
            f"CUSTOM_T --steps {steps('burn_in', priority=90)}",
            f"replace --steps {steps('fail', priority=90)}",
        ),
        ("runbook", f"CUSTOM_R --steps {steps('burn_in')}", f"replace --steps {steps('reboot')}"),
        ("inspection-rule", f"seen {rule}", f"replace --priority 5 {rule}"),
        ("allocation", "--name web --resource-class gold", ""),
    ):
        created = json.loads(case(f"{kind} create {create}", output=["spec"]).stdout)["metadata"]["id"]
        if update.startswith("replace"):
            # It takes the name.
            created = create.split()[0]
        case(f"{kind} create {create}", note="again")
        if update:
            verb, options = update.split(" ", 1)
            case(f"{kind} {verb} {created} {options}", output=["spec"])
        if kind != "port":
            case(f"{kind} show {created}", output=["spec", "status"])
        case(f"{kind} list")
        case(f"{kind} delete {created}")
        case(f"{kind} delete {created}", note="again")
    case("allocation create --name none --resource-class silver")
    case("allocation show none", output=["status.state"])


def images_and_imports(lab: Lab) -> None:
    lab.start_all()
    case = lab.case
    described = ["name", "resolved.raw_hash_value", "resolved.raw_size_bytes", "resolved.source_format"]
    case(f"image prepare {URL}/a.raw --checksum {lab.name_digest('a.raw')} --name a")
    case(f"image prepare {URL}/absent.raw --checksum {'1' * 64}")
    case(f"image prepare {URL}/b.raw --checksum {'0' * 64}")
    case("image prefetch ./b.raw")
    case("image show a", output=described)
    lab.add_nodes("named local")
    case("node deploy named --image a --wait", "named")
    case("node deploy local --image ./b.raw --wait", "local")
    for command in ("list", "verify a", "pin a", "evict a", "unpin a", "evict a --force", "show absent"):
        case(f"image {command}")
    case("image sample sample.qcow2")
    imports(lab)


def imports(lab: Lab) -> None:
    case = lab.case
    lab.write("rack.csv", "Name,BMC,User,Password,MAC\nlisted,127.0.0.1:2,root,secret,52:54:00:00:00:03\n")
    case("node import rack.csv --dry-run", "listed")
    case("node import rack.csv", "listed", fields=["spec"])
    case("node import rack.csv", "listed", note="again")
    case("node import password")
    bmc = lab.add_bmc()
    for address, user in ((CLOSED_PORT, "root"), (bmc, "unknown"), (bmc, "root")):
        login = f"{address} --username {user} --password-file password"
        case(f"bmc probe {login}")
        case(f"node enroll {login} --name enrolled --yes", "enrolled")
    lab.write("ironic.conf", "[conductor]\nautomated_clean = true\n")
    case("import ironic-config ironic.conf")
    case("import ironic-config absent.conf")

    node = {"uuid": "00000000-0000-4000-8000-000000000001", "name": "imported", "driver": "fake-hardware"}
    lab.origin.put_json("/", {"default_version": {"version": "1.11"}})
    lab.origin.put_json("/v1/nodes/detail", {"nodes": [node | {"provision_state": "available", "extra": {"row": 7}}]})
    for collection in ("chassis", "ports"):
        lab.origin.put_json(f"/v1/{collection}/detail", {collection: []})
    case(f"import ironic --url {URL} --dry-run", "imported")
    case(f"import ironic --url {URL}", "imported", fields=["spec"])
    # This Ironic can be reached only through the proxy.
    hidden = f"import ironic --url {CLOSED_PORT} --dry-run"
    case(hidden)
    for variable in ("HTTP_PROXY", "http_proxy", "ALL_PROXY"):
        case(hidden, env={variable: URL}, note=variable)
    case(hidden, env={"HTTP_PROXY": URL, "NO_PROXY": "127.0.0.1"}, note="NO_PROXY")
    case(f"{hidden} --ironic-proxy {URL}")


def cluster(lab: Lab) -> None:
    case = lab.case
    keys = {"secret_keys_file": lab.write("keys", case("secrets key").stdout)}
    lab.start_all(api=keys, conductor=keys)
    lab.add_nodes("n")
    for command in (
        *("cluster status", "cluster snapshot", "cluster remove 1", "cluster promote 9", "cluster transfer-leader 9"),
        *("cluster add 2 127.0.0.1:1", "cluster remove 2", "secrets rotate", "conductor list"),
        *("conductor drain conductor", "conductor drain conductor --force --wait", "conductor resume conductor"),
        *("conductor drain absent", "support-bundle bundle.tar.gz", "completion bash", "manual ."),
        *("context save here", "context use here", "context list", "context delete here", "context use absent"),
        *("event verify", f"event verify --against {'0' * 64}@1", "event export events.jsonl"),
        *("event verify --file events.jsonl", "event replay events.jsonl", "cluster backup backup"),
        "cluster upgrade --dry-run",
    ):
        case(command)
    for command in ("", " cleaning.minimum_level=clear", " --unset cleaning.minimum_level", " unknown=1"):
        case(f"cluster settings{command}")
    case("host list")
    case("conductor forget conductor", note="online")
    lab.stop("conductor")
    lab.wait_until(lambda: not lab.is_online("conductor"), "the conductor to be offline")
    case("doctor", note="no conductor")
    case("version")
    case("conductor forget conductor")

    lab.stop("api")
    restore = f"cluster restore backup --data-dir restored --member-id 1 --address {lab.address('api')}"
    case(restore)
    case(restore, note="again")
    lab.start("api", data_dir="restored", secret_keys_file="keys")
    case("node list", "n", note="restored")
    case("cluster holds")
    case("cluster release --all", "n")
    lab.stop("api")
    case("cluster recover --data-dir restored")


def access_with_tls(lab: Lab) -> None:
    case = lab.case
    for command in ("init --dir other", "issue reader bob --dir other", "issue unknown bob --dir other"):
        case(f"pki {command}")
    for command in ("init --dir other", "issue reader bob --dir other"):
        case(f"pki {command}", note="again")

    def issue(name: str, role: str, options: str = "") -> str:
        """Saves a token in the file `name`, and returns its line for the token file."""
        issued = json.loads(case(f"token issue {name} --role {role} -o json{options}").stdout)
        lab.write(name, issued["token"])
        return f"{issued['line']}\n"

    def use(name: str, command: str, note: str) -> None:
        # The client would present its certificate too.
        certificate = {key: lab.client_env.pop(key) for key in ("BESSEMER_CERTIFICATE_FILE", "BESSEMER_KEY_FILE")}
        case(f"{command} --token-file {name}", note=note)
        lab.client_env |= certificate

    lab.start("api", token_file=lab.write("tokens", ""))
    case("token issue anna --role conductor")
    lines = issue("anna", "operator")
    use("anna", "node list", "not in the token file")
    lines += issue("bob", "reader")
    issue("carl", "reader", " --offline")
    use("carl", "node list", "offline")
    issue("dora", "reader")
    case("token list", output=["name"])
    case("token revoke dora")
    use("dora", "node list", "revoked")
    lab.stop("api")
    lab.start("api", token_file=lab.write("tokens", lines))
    for name in ("bob", "anna"):
        use(name, "node list", "in the token file")
        use(name, "chassis create", "in the token file")


PARTS = (
    life_cycle,
    rebuilds,
    failures,
    provide_and_stage,
    manifests,
    rollouts,
    machine_control,
    images_and_imports,
    cluster,
    access_with_tls,
)
