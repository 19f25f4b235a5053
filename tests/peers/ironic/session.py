"""A session of python-ironicclient's `baremetal` over everything that is served.

    session.py SERVER [PEER]

Each command must end as its line says, at SERVER. With PEER, a real Ironic, each command is run there too: exit code and
fields of the answer must be the same, but for DIFFERENCES. The client runs in this process, as its own `main`: starting it
anew for each command would take most of the time. `DEPLOYMENT` in the environment says what is deployed on which machine.
"""

import contextlib
import io
import json
import os
import re
import sys
import time

from ironicclient.common import utils
from ironicclient.shell import main

CHECKSUM = "a" * 64

# What is different on purpose: the command's first words, the fields, and why.
DIFFERENCES = [
    ("node validate", {"Reason"}, "reasons are our own words"),
    ("driver show", None, "interfaces that are enabled differ from site to site"),
]

# Names that stand for the UUIDs of what belongs to a node.
PARTS = ["group", "left", "connector", "target", "chassis", "rule"]

# Commands, what they end with, and what must be in the answer. `{a}` and `{b}` are the names of two nodes.
STEPS = [
    ("driver list", 0, "fake-hardware"),
    ("driver show fake-hardware", 0, "fake-hardware"),
    ("driver show abacus", 1, None),
    ("driver property list fake-hardware", 0, None),
    ("driver property list abacus", 1, None),
    ("driver raid property list fake-hardware", 0, "raid_level"),
    ("driver passthru list fake-hardware", 0, None),
    ("driver passthru call fake-hardware nothing", 1, None),
    ("conductor list", 0, None),
    ("conductor list --long", 0, None),
    ("node list", 0, None),
    ("node create --driver abacus", 1, None),
    ("node create --driver fake-hardware --name {a} --driver-info a=1 --property cpus=4 --extra rack=7"
     " --resource-class large --description first", 0, "enroll"),
    ("node create --driver fake-hardware --name {a}", 1, None),
    ("node create --driver fake-hardware --name {b} --no-automated-clean --deploy-interface direct"
     " --boot-interface fake --power-interface fake", 0, "enroll"),
    ("node create --driver fake-hardware --name {c} --boot-interface ipxe", 1, None),
    ("node show {a}", 0, "large"),
    ("node show nobody", 1, None),
    ("node show {a} --fields name driver", 0, "fake-hardware"),
    ("node show {a} --fields colour", 2, None),
    ("node list --long", 0, "{a}"),
    ("node list --fields uuid name provision_state", 0, "{b}"),
    ("node list --sort name:desc", 0, "{a}"),
    ("node list --limit 1", 0, None),
    ("node list --provision-state enroll", 0, "{a}"),
    ("node list --driver fake-hardware", 0, "{a}"),
    ("node list --driver abacus", 0, None),
    ("node list --resource-class large", 0, "{a}"),
    ("node list --description-contains fir", 0, "{a}"),
    ("node list --maintenance", 0, None),
    ("node list --no-maintenance", 0, "{a}"),
    ("node list --unassociated", 0, "{a}"),
    ("node list --conductor-group ''", 0, "{a}"),
    ("node set {a} --description second --resource-class huge", 0, None),
    ("node show {a} --fields description resource_class", 0, "second"),
    ("node set {a} --extra row=b --property memory_mb=1024", 0, None),
    ("node show {a} --fields extra properties", 0, "row"),
    ("node unset {a} --extra row", 0, None),
    ("node unset {a} --extra none", 1, None),
    ("node set {a} --name {c}", 0, None),
    ("node show {c} --fields name", 0, "{c}"),
    ("node set {c} --name {a}", 0, None),
    ("node set {a} --driver abacus", 1, None),
    ("node set {a} --driver-info image_download_source=local", 0, None),
    ("node set {a} --driver-info fake_password=secret", 0, None),
    ("node show {a} --fields driver_info", 0, "******"),
    ("node set {a} --deploy-interface direct", 0, None),
    ("node set {a} --boot-interface fake", 0, None),
    ("node set {a} --no-automated-clean", 0, None),
    ("node show {a} --fields automated_clean deploy_interface boot_interface", 0, "direct"),
    ("node set {a} --automated-clean", 0, None),
    ("node unset {a} --description", 0, None),
    ("node set {a} --owner me --lessee you", 0, None),
    ("node show {a} --fields owner lessee", 0, "you"),
    ("node set {a} --protected", 1, None),
    ("node set {a} --retired --retired-reason old", 0, None),
    ("node list --retired", 0, "{a}"),
    ("node unset {a} --retired", 0, None),
    ("node add trait {a} CUSTOM_GPU CUSTOM_SSD", 0, None),
    ("node trait list {a}", 0, "CUSTOM_SSD"),
    ("node remove trait {a} CUSTOM_GPU", 0, None),
    ("node remove trait {a} --all", 0, None),
    ("node maintenance set {a} --reason fan", 0, None),
    ("node show {a} --fields maintenance maintenance_reason", 0, "fan"),
    ("node list --maintenance", 0, "{a}"),
    ("node maintenance unset {a}", 0, None),
    ("port create 52:54:00:aa:00:01 --node {uuid}", 0, "52:54:00:aa:00:01"),
    ("port create 52:54:00:aa:00:01 --node {uuid}", 1, None),
    ("port create nonsense --node {uuid}", 1, None),
    ("port list", 0, "52:54:00:aa:00:01"),
    ("port list --long", 0, "52:54:00:aa:00:01"),
    ("port list --node {a}", 0, "52:54:00:aa:00:01"),
    ("port list --address 52:54:00:aa:00:01", 0, "52:54:00:aa:00:01"),
    ("port show --address 52:54:00:aa:00:01", 0, "52:54:00:aa:00:01"),
    ("port delete 0192f1a6-0000-7000-8000-000000000001", 1, None),
    ("port group create --node {uuid} --uuid {group} --name {a}-bond --address 52:54:00:aa:00:10 --mode 802.3ad"
     " --property miimon=100 --extra rack=7", 0, "802.3ad"),
    ("port group create --node {uuid} --name {a}-bond", 1, None),
    ("port group create --node {uuid} --address 52:54:00:aa:00:10", 1, None),
    ("port group create --node 0192f1a6-0000-7000-8000-000000000001", 1, None),
    ("port group list", 0, "{a}-bond"),
    ("port group list --long", 0, "miimon"),
    ("port group list --node {a}", 0, "{a}-bond"),
    ("port group list --address 52:54:00:aa:00:10", 0, "{a}-bond"),
    ("port group list --fields name mode", 0, "802.3ad"),
    ("port group set {a}-bond --mode active-backup --unsupport-standalone-ports --extra row=b", 0, None),
    ("port group show {a}-bond", 0, "active-backup"),
    ("port group unset {a}-bond --extra row --property miimon", 0, None),
    ("port create 52:54:00:aa:00:02 --node {uuid} --uuid {left} --port-group {group} --pxe-enabled false --name {a}-left"
     " --local-link-connection switch_id=0a:1b:2c:3d:4e:5f --local-link-connection port_id=Ethernet3/1",
     0, "Ethernet3/1"),
    ("port create 52:54:00:aa:00:03 --node {uuid} --port-group 0192f1a6-0000-7000-8000-000000000001", 1, None),
    ("port create 52:54:00:aa:00:03 --node {uuid} --local-link-connection port_id=1", 1, None),
    ("port list --port-group {group}", 0, "52:54:00:aa:00:02"),
    ("port group delete {a}-bond", 1, None),
    ("port unset {left} --port-group", 0, None),
    ("port group delete {a}-bond", 0, None),
    ("port group show {a}-bond", 1, None),
    ("volume connector create --node {uuid} --uuid {connector} --type iqn --connector-id iqn.{a} --extra rack=7", 0, "iqn.{a}"),
    ("volume connector create --node {uuid} --type iqn --connector-id iqn.{a}", 1, None),
    ("volume connector create --node {uuid} --type iqn", 2, None),
    ("volume connector list", 0, "iqn.{a}"),
    ("volume connector list --long", 0, "rack"),
    ("volume connector list --node {a}", 0, "iqn.{a}"),
    ("volume connector show {connector}", 0, "iqn.{a}"),
    ("volume connector delete {connector}", 0, None),
    ("volume connector show {connector}", 1, None),
    ("volume target create --node {uuid} --uuid {target} --type iscsi --boot-index 0 --volume-id v1"
     " --property auth_password=secret", 0, "******"),
    ("volume target create --node {uuid} --type iscsi --boot-index 0 --volume-id v2", 1, None),
    ("volume target list", 0, "v1"),
    ("volume target list --long", 0, "******"),
    ("volume target list --node {a} --fields volume_id", 0, "v1"),
    ("volume target show {target}", 0, "iscsi"),
    ("volume target delete {target}", 0, None),
    ("volume target delete {target}", 1, None),
    ("chassis create --uuid {chassis} --description rack-7 --extra unit=12", 0, "rack-7"),
    ("chassis create --uuid {chassis}", 1, None),
    ("chassis list", 0, "rack-7"),
    ("chassis list --long", 0, "unit"),
    ("node set {a} --chassis-uuid {chassis}", 0, None),
    ("node list --chassis {chassis}", 0, "{a}"),
    ("node show {a} --fields chassis_uuid", 0, "{chassis}"),
    ("chassis set {chassis} --description rack-8", 0, None),
    ("chassis unset {chassis} --extra unit", 0, None),
    ("chassis show {chassis}", 0, "rack-8"),
    ("chassis delete {chassis}", 1, None),
    ("node unset {a} --chassis-uuid", 0, None),
    ("chassis delete {chassis}", 0, None),
    ("chassis show {chassis}", 1, None),
    ("inspection rule create --uuid {rule} --description big --conditions [{condition}] --actions [{action}]", 0, "CUSTOM_BIG"),
    ("inspection rule create --actions []", 1, None),
    ("inspection rule list", 0, "big"),
    ("inspection rule list --long", 0, "CUSTOM_BIG"),
    ("inspection rule show {rule}", 0, "big"),
    ("inspection rule delete {rule}", 0, None),
    ("inspection rule show {rule}", 1, None),
    ("node vif list {a}", 0, None),
    ("node children list {a}", 0, None),
    ("node console show {a}", 0, "console_enabled"),
    ("node passthru list {a}", 0, None),
    ("node passthru call {a} nothing", 1, None),
    ("node vif attach {a} vif-1", 0, None),
    ("node vif detach {a} vif-1", 0, None),
    ("node set {a} --shard s1", 0, None),
    ("shard list", 0, "s1"),
    ("deploy template create CUSTOM_HT --steps [{template_step}]", 0, "factory_reset"),
    ("deploy template create CUSTOM_HT --steps [{template_step}]", 1, None),
    ("deploy template create nonsense --steps [{template_step}]", 1, None),
    ("deploy template create CUSTOM_EMPTY --steps []", 1, None),
    ("deploy template list", 0, "CUSTOM_HT"),
    ("deploy template list --long", 0, "factory_reset"),
    ("deploy template set CUSTOM_HT --extra rack=7", 0, None),
    ("deploy template show CUSTOM_HT", 0, "rack"),
    ("deploy template unset CUSTOM_HT --extra rack", 0, None),
    ("deploy template set CUSTOM_HT --name CUSTOM_OTHER", 0, None),
    ("deploy template show CUSTOM_HT", 1, None),
    ("deploy template delete CUSTOM_OTHER", 0, None),
    ("deploy template delete CUSTOM_OTHER", 1, None),
    ("runbook create --name CUSTOM_BURN_IN --steps [{runbook_step}]", 0, "factory_reset"),
    ("runbook create --name CUSTOM_BURN_IN --steps [{runbook_step}]", 1, None),
    ("runbook list", 0, "CUSTOM_BURN_IN"),
    ("runbook list --long", 0, "factory_reset"),
    ("runbook set CUSTOM_BURN_IN --extra rack=7", 0, None),
    ("runbook show CUSTOM_BURN_IN", 0, "rack"),
    ("runbook trait add CUSTOM_BURN_IN CUSTOM_GPU", 0, None),
    ("runbook trait list CUSTOM_BURN_IN", 0, "CUSTOM_GPU"),
    ("runbook trait remove CUSTOM_BURN_IN CUSTOM_GPU", 0, None),
    ("runbook delete CUSTOM_BURN_IN", 0, None),
    ("runbook show CUSTOM_BURN_IN", 1, None),
    ("node validate {a}", 0, "deploy"),
    ("node provide {a}", 1, None),
    ("node deploy {a}", 1, None),
    ("node manage {b} --wait 120", 0, None),
    ("node show {b} --fields provision_state power_state", 0, "manageable"),
    ("node bios setting list {b}", 0, None),
    ("node firmware list {b}", 0, None),
    ("node boot device show {b} --supported", 0, "pxe"),
    ("node boot device set {b} pxe", 0, None),
    ("node boot device show {b}", 0, None),
    ("node boot device set {b} cdrom", 1, None),
    ("node boot mode set {b} uefi", 0, None),
    ("node power on {b}", 0, None),
    ("node reboot {b}", 0, None),
    ("node power off {b}", 0, None),
    ("node clean {b}", 2, None),
    ("node provide {b} --wait 120", 0, None),
    ("node list --provision-state available", 0, "{b}"),
    ("allocation create --resource-class small --name {c} --wait 60", 1, None),
    ("allocation delete {c}", 0, None),
    ("node set {b} --resource-class small", 0, None),
    ("allocation create --resource-class small --name {c} --wait 60", 0, "active"),
    ("allocation list", 0, "{c}"),
    ("allocation show {c}", 0, "small"),
    ("allocation set {c} --extra rack=7", 0, None),
    ("allocation show {c} --fields extra", 0, "rack"),
    ("allocation unset {c} --extra rack", 0, None),
    ("node list --associated --fields name", 0, "{b}"),
    ("node rescue {b} --rescue-password secret", 1, None),
    ("node service {b} --service-steps []", 1, None),
    ("allocation delete {c}", 0, None),
    ("allocation show {c}", 1, None),
    ("node inspect {b}", 1, None),
    ("node history list {b}", 0, None),
    ("node inventory save {b}", 1, None),
    ("node manage {b} --wait 120", 0, None),
    ("node rebuild {b}", 1, None),
    ("node undeploy {b}", 1, None),
    ("node abort {b}", 1, None),
    ("node delete {b}", 0, None),
    ("node delete {b}", 1, None),
    ("node delete {a}", 0, None),
    ("port list", 0, None),
]

# Commands that the peer is not given, and why.
OURS_ALONE = {
    "node unset {a} --automated-clean": "Ironic answers with 500",
    "node inventory save {a} --file {file}": "its fake machines have no agent that would tell one",
    "node deploy {a} --wait 300": "its fake machines are deployed without an image",
    'node clean {a} --clean-steps [{{"interface":"deploy","step":"erase_devices_metadata"}}] --wait 300': "they have no disks",
}

# A machine's life. Ours writes an image that there is; the peer's `{interface}` writes nothing.
DEPLOYMENT = [
    ("node create --driver fake-hardware --name {a} --no-automated-clean --uuid {machine}"
     " --deploy-interface {interface} --driver-info disk_bytes={disk_bytes}", 0, "enroll"),
    ("port create {address} --node {machine}", 0, None),
    ("node unset {a} --automated-clean", 0, None),
    ("node set {a} --no-automated-clean", 0, None),
    ("node manage {a} --wait 300", 0, None),
    ("node inspect {a} --wait 300", 0, None),
    ("node inventory save {a} --file {file}", 0, None),
    ("node provide {a} --wait 300", 0, None),
    ("node validate {a}", 0, "deploy"),
    ("node deploy {a} --wait 300", 1, None),
    ("node set {a} --instance-info image_source={image} --instance-info image_checksum={checksum}", 0, None),
    ("node deploy {a} --config-drive {drive} --wait 300", 0, None),
    ("node show {a} --fields provision_state instance_info power_state", 0, "active"),
    ("node rebuild {a} --wait 300", 0, None),
    ("node rescue {a} --rescue-password secret --wait 300", 0, None),
    ("node show {a} --fields provision_state", 0, "rescue"),
    ("node unrescue {a} --wait 300", 0, None),
    ("node undeploy {a} --wait 300", 0, None),
    ("node show {a} --fields provision_state instance_info", 0, "available"),
    ("node manage {a} --wait 300", 0, None),
    ('node clean {a} --clean-steps [{{"interface":"deploy","step":"erase_devices_metadata"}}] --wait 300', 0, None),
    ("node clean {a} --clean-steps [{clean_step}] --wait 300", 0, None),
    ("node history list {a} --long", 0, "deploying"),
    ("node delete {a}", 0, None),
]


# The client polls every 2 to 10 s in `--wait`.
utils.poll = lambda timeout, _, *rest, poll=utils.poll: poll(timeout, 0.25, *rest)


class Server:
    """An API, and what its commands have said."""

    def __init__(self, url, names):
        self.url = url
        self.names = dict(names)

    def run(self, command):
        """Runs one command. Gives exit code, answer and complaint."""
        argv = [self.value(word) for word in split(command)]
        if takes_format(argv):
            argv += ["-f", "json"]
        os.environ.update(OS_AUTH_TYPE="none", OS_ENDPOINT=self.url)
        if "OS_USERNAME" in os.environ:
            os.environ["OS_AUTH_TYPE"] = "http_basic"
        elif "OS_TOKEN" in os.environ:
            os.environ["OS_AUTH_TYPE"] = "admin_token"
        out, err = io.StringIO(), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            try:
                code = main(argv)
            except SystemExit as stop:
                code = stop.code
        try:
            answer = json.loads(out.getvalue())
        except ValueError:
            answer = None
        if argv[:2] == ["node", "create"] and isinstance(answer, dict):
            self.names["uuid"] = self.names.get("uuid", answer["uuid"])
        return code, answer, out.getvalue() + err.getvalue()

    def value(self, word):
        return word.format(**{"uuid": "", **self.names})


def split(command):
    """Words between spaces; two quotes stand for an empty one."""
    return ["" if word == "''" else word for word in command.split(" ")]


def takes_format(argv):
    """Whether the command answers with a table."""
    kinds = ("node|port|port group|volume connector|volume target|chassis|inspection rule|driver|conductor|shard|runbook|deploy template"
             "|node (vif|firmware|bios setting|history)")
    shown = re.compile(rf"^({kinds}) (list|show|create|validate)")
    return bool(shown.match(" ".join(argv)))


def fields(answer):
    """The names of what an answer holds."""
    if isinstance(answer, list):
        return set(answer[0]) if answer else set()
    return set(answer or ())


def check(server, step):
    """Runs a step, and says what is wrong with how it ended."""
    command, expected, part = step
    code, answer, text = server.run(command)
    wrong = []
    if code != expected:
        wrong.append(f"ended with {code}, not {expected}: {text.strip()[-600:]}")
    if part is not None and server.value(part) not in text:
        wrong.append(f"does not show {server.value(part)}: {text.strip()[-600:]}")
    return wrong, code, answer


def compare(command, ours, theirs):
    """What is different in the two answers and should not be."""
    name = " ".join(command.split()[:2])
    allowed = [fields for prefix, fields, _ in DIFFERENCES if prefix == name]
    if None in allowed:
        return []
    expected = set().union(*allowed)
    wrong = []
    if ours[0] != theirs[0]:
        wrong.append(f"exit code {ours[0]}, at the peer {theirs[0]}")
    missing, more = fields(theirs[1]) - fields(ours[1]), fields(ours[1]) - fields(theirs[1])
    # An empty list tells no fields.
    if ours[1] and theirs[1] and (missing | more) - expected:
        wrong.append(f"lacks {sorted(missing - expected)}, has {sorted(more - expected)} more")
    return wrong


def session(steps, names, urls):
    """Runs the steps at every server. Gives the number of complaints."""
    servers = [Server(url, names | {"interface": interface}) for url, interface in zip(urls, ["direct", "fake"])]
    complaints = 0
    for step in steps:
        begun = time.monotonic()
        results = [check(server, step) for server in (servers[:1] if step[0] in OURS_ALONE else servers)]
        wrong = [f"{server.url}: {it}" for server, result in zip(servers, results) for it in result[0]]
        if len(results) == 2:
            wrong += compare(step[0], results[0][1:], results[1][1:])
        verdict = "; ".join(wrong) or "as expected"
        print(f"{time.monotonic() - begun:6.1f} s  baremetal {step[0]}: {verdict}", flush=True)
        complaints += len(wrong)
    return complaints


def run():
    urls = sys.argv[1:]
    names = {"a": "session-a", "b": "session-b", "c": "session-c"}
    names |= {name: f"0192f1a6-0000-7000-8000-0000000000{at:02}" for at, name in enumerate(PARTS)}
    step = {"interface": "bios", "step": "factory_reset", "args": {}}
    names["condition"] = json.dumps({"op": "eq", "args": {"values": ["{node.driver}", "ipmi"]}}, separators=(",", ":"))
    names["action"] = json.dumps({"op": "add-trait", "args": {"name": "CUSTOM_BIG"}}, separators=(",", ":"))
    names["template_step"] = json.dumps({**step, "priority": 50}, separators=(",", ":"))
    names["runbook_step"] = json.dumps({**step, "order": 1}, separators=(",", ":"))
    names["clean_step"] = json.dumps(step, separators=(",", ":"))
    complaints = session(STEPS, names, urls)
    complaints += session(DEPLOYMENT, names | json.loads(os.environ["DEPLOYMENT"]), urls)
    print(f"{len(STEPS) + len(DEPLOYMENT)} commands, {complaints} complaints")
    return 1 if complaints else 0


if __name__ == "__main__":
    sys.exit(run())
