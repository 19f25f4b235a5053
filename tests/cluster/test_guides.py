"""Runs the guides that need TLS, hosts or BMCs, each on a site of its own, and compares the output that they show.

The conventions are those of tests/integration/tests/dev/guide.rs, but the commands run at a terminal, and their
questions get a yes. `-s` prints each command with its output.
"""

import re
import ssl

import pytest

from tests.site.first_hour.reader import Reader, parse
from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY, Cluster
from tests.testbed.processes import run
from tests.testbed.redfish import ROOT, SYSTEM, collection, link

from .model.disks import GIB, image
from .model.ramdisk import boot_server
from .model.switch import Switch
from .ordinary.rounds import Points
from .ordinary.server import Server, StorageBmc

pytestmark = pytest.mark.full(shard=6)

GUIDES = REPOSITORY / "docs/guides"
# Each page, with the number of its site's hosts.
PAGES = {"site": 3, "site-failures": 3} | dict.fromkeys(
    ["safety", "new-rack", "security", "bmc-passwords", "networks", "events", "migrating-from-ironic"], 1
)
# The guides' network, and the loopback addresses that stand for it.
NETWORK, LOOPBACK = "10.0.7.", "127.0.7."
CONFIGURATION = re.compile(r"\[|\S+ = ")
ACCOUNTS, CARDS = f"{ROOT}/AccountService/Accounts", f"{SYSTEM}/EthernetInterfaces"
PROTOCOLS = f"{ROOT}/Managers/1/NetworkProtocol"


class FactoryBmc(StorageBmc):
    """Its password, its time servers and IPMI can be changed."""

    def _change(self, method, path, body):
        if (method, path) == ("PATCH", f"{ACCOUNTS}/1"):
            self.login = "root", body["Password"]
        elif (method, path) == ("PATCH", PROTOCOLS):
            for protocol, values in body.items():
                self.extra[PROTOCOLS][protocol] |= values
        else:
            return super()._change(method, path, body)
        return True

    def _system_resources(self, name, system):
        resources = super()._system_resources(name, system)
        resources[SYSTEM]["EthernetInterfaces"] = link(CARDS)
        resources[f"{ROOT}/Managers/1"]["NetworkProtocol"] = link(PROTOCOLS)
        return resources | {CARDS: collection(f"{CARDS}/1"), f"{CARDS}/1": {"MACAddress": system.mac}}


class NewServer(Server):
    """Has a blank disk and a data disk. Its BMC is at 10.0.7.11 for the first server, and so on."""

    def __init__(self, cluster, number, serial, password):
        self._password = password
        super().__init__(cluster, cluster, number, Points())
        self.serial = serial
        self.storage.disks = {"root": self.storage.new_drive(8 * GIB), "data": self.storage.new_drive(16 * GIB)}
        self.storage.disks["data"].fill("data")

    def _serve_bmc(self, owner):
        pem = self.run_dir.with_name("bmc.pem")
        request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=bmc"
        pem.write_text(run("openssl", *request.split(), "-keyout", "-"))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(pem)
        address, login = f"{LOOPBACK}{10 + self._number}", ("root", self._password)
        bmc = FactoryBmc(owner, self, host=address, tls=tls, login=login, has_managers=True)
        bmc.extra = {
            ROOT: {"AccountService": link(f"{ROOT}/AccountService")},
            f"{ROOT}/AccountService": {"Accounts": link(ACCOUNTS)},
            ACCOUNTS: collection(f"{ACCOUNTS}/1"),
            f"{ACCOUNTS}/1": {"UserName": "root"},
            PROTOCOLS: {"NTP": {"ProtocolEnabled": False, "NTPServers": []}, "IPMI": {"ProtocolEnabled": False}},
        }
        return bmc


def start_hosts(cluster, count):
    """The hosts are at 10.0.7.5 and up. Commands then run as on the last one, whose `etc` this returns."""
    ramdisk = boot_server(cluster, "conductor")["ramdisk_dir"]
    for number in range(1, count + 1):
        join = ["--join", cluster.cli("host", "join-token").strip()] if number > 1 else []
        etc = cluster.init("--no-start", *join, name=f"host-{number}", address=f"{LOOPBACK}{4 + number}")
        config = etc / "conductor.toml"
        config.write_text(config.read_text().replace("[http]\n", f'[http]\nramdisk_dir = "{ramdisk}"\n'))
        cluster.start_host(f"host-{number}")

    def is_complete():
        status = cluster.json("cluster", "status")
        voters, conductors = status["members"], status.get("conductors", [])
        return sum(it.get("voter", 0) for it in voters) == sum(it.get("online", 0) for it in conductors) == count

    cluster.wait_until(is_complete, "all hosts to join")
    return etc


def add_rack(cluster):
    """Starts the servers of the table in new-rack.md, and writes the files that the guides name."""
    table = re.search(r"(?s)```csv\n(.*?)```", (GUIDES / "new-rack.md").read_text())[1]
    cluster.write("factory.csv", table)
    for number, row in enumerate(table.splitlines()[1:], 1):
        serial, mac, password, _ = row.split(",")
        server = NewServer(cluster, number, serial, password)
        cluster.write(f"password-{number}", password)
        # Only the first BMC identifies itself without a login. The lease file has the other.
        if number == 1:
            server.bmc.extra[ROOT]["ServiceIdentification"] = serial
            server.mac = "52:54:00:12:34:56"
        else:
            cluster.write("dnsmasq.leases", f"0 {bytes.fromhex(mac).hex(':')} {LOOPBACK}{10 + number} * *\n")
    for number in 12, 13:
        (cluster.dir / f"debian-{number}.raw").write_bytes(image(number))


def missing_line(documented, real):
    """Compares as tests/integration/tests/dev/shown_output.rs does."""

    def normalize(line):
        return " ".join("0" if re.search(r"\d", word) else word for word in line.split())

    remaining = map(normalize, real.splitlines())
    for line in documented.splitlines():
        pattern = ".*".join(re.escape(part.strip()) for part in normalize(line).split("…"))
        if line.strip() not in ("", "…") and not any(re.fullmatch(pattern, it) for it in remaining):
            return line
    return None


def test_comparison_ignores_figures_but_not_words_or_order():
    real = "NAME  STATE\nn1    active\nnode n1 is `active` after 1m46s\n"
    assert missing_line("NAME STATE\n…\nnode n7 is … after 3s\n", real) is None
    assert missing_line("n1 available\n", real) == "n1 available"
    assert missing_line("n1 active\nNAME STATE\n", real) == "NAME STATE"


@pytest.mark.parametrize("page", PAGES)
def test_guide_runs(page):
    tools.packages("openssl:openssl")
    with Cluster(host=f"{LOOPBACK}5", ports={"api": 6385}) as cluster:
        etc = start_hosts(cluster, PAGES[page])
        add_rack(cluster)
        env = cluster.env | cluster.client_env | {"PATH": f"{cluster.programs}:{cluster.env['PATH']}", "TERM": "xterm"}
        env["HOST_1_PID"] = str(cluster.process("host-1").pid)
        reader = Reader([], {}, env, cluster.dir / "transcript.txt")
        replacements = {NETWORK: LOOPBACK, "http://10.0.0.7:8090": Switch(cluster, {}).url}
        replacements |= {"/etc/bessemer": str(etc), "/etc/ironic": str(cluster.dir)}

        def run_script(script, fails=False):
            for shown, real in replacements.items():
                script = script.replace(shown, real)
            output = reader.type(f"cd {cluster.dir}\n{script}", questions=None, fails=fails)
            if facts := re.search(r"(?m)^Facts +(\S+)", output):
                replacements["FACTS"] = facts[1]
            return output.replace(str(etc), "/etc/bessemer")

        complaints, blocks_run = [], 0
        for step in parse(GUIDES / f"{page}.md"):
            notes = {kind: text for kind, _, text in (it.partition(":") for it in step.comments)}
            if CONFIGURATION.match(step.commands) or notes.get("not run"):
                continue
            if "first" in notes:
                run_script(notes["first"])
            if line := missing_line(step.sample, run_script(step.commands, "fails" in notes)):
                complaints.append(f"{step.place}: the output lacks: {line}")
            blocks_run += 1
        assert blocks_run, "the page has no commands"
        assert not complaints, "\n".join(complaints)
