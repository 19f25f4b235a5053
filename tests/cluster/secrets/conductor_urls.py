"""The URLs that a conductor gives to machines: the API must not reveal them, and they must expire."""

import re
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

from tests.testbed.checks import check

from . import markers
from .fixtures import Fixtures
from .origin import disk
from .policy import Role
from .report import Report

SECTION = "Conductor URLs"
UUID = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
#: Any word that is long enough to be a secret.
WORD = re.compile(rb"[\w-]{16,}")


class ConductorUrls:
    def __init__(self, fixtures: Fixtures, report: Report) -> None:
        self._fixtures, self._audit, self._report = fixtures, fixtures.audit, report
        cluster = self._audit.cluster
        self._connection = cluster.enter_context(closing(HTTPConnection(self._audit.conductor_address, timeout=60)))
        self._served, self._built, self._booting, self._direct = (
            fixtures.nodes[name].references[0]
            for name in ("served-iso", "remote-kernel", "awaiting-boot", "rolled-out")
        )
        self._iso, self._drive = self._given("served-iso", "CD"), self._given("served-iso", "USBStick")
        self._built_iso = self._given("remote-kernel", "CD")
        # The script in the config drive's vendor data names this URL.
        with open(cluster.machine(self._booting) / "disk.img", "rb") as file:
            written = file.read()
        start = written.find(f"/v1/booted/{self._booting}/".encode())
        check(start >= 0, "the config drive on the disk has no URL for the boot report")
        self._booted = re.split(rb"""[\s"'\\]""", written[start : start + 400])[0].decode()
        self.guesses = 0

    def check_use(self) -> None:
        """Runs while the deployments are as the fixtures left them."""
        expect = self._report.expect
        expect(SECTION, self._get(self._iso) == (200, disk("files/live.iso")), "the BMC cannot fetch its ISO")
        expect(SECTION, self._get(self._built_iso)[0] == 200, "the BMC cannot fetch the ISO that the conductor built")
        status, drive = self._get(self._drive)
        expect(SECTION, status == 200 and markers.find(drive), "the BMC cannot fetch its config drive", status)

        for node, path in (self._served, self._iso), (self._served, self._drive), (self._built, self._built_iso):
            for guess in self._guesses(node, path):
                if self._get(guess)[0] != 404:
                    self._report.add(SECTION, f"a string from the API opens {_route(path)}", example=guess)
        for node in self._booting, self._direct:
            path = self._drive.replace(self._served, node)
            for guess in self._guesses(node, path, _secret(self._booted, self._booting)):
                if self._get(guess)[0] != 404:
                    self._report.add(SECTION, "the config drive of a `direct` deployment is served", example=guess)

        # The response is the same for every report, so only the node's state shows which one counted.
        for guess in self._guesses(self._booting, self._booted):
            self._get(guess, "POST")
        status_now = self._audit.node(self._booting)["status"]
        is_waiting = "finished_at" not in status_now["plan"]["steps"][-1] and not status_now["deployment"].get(
            "addresses"
        )
        expect(SECTION, is_waiting, "a string from the API opens /v1/booted")
        self._get(self._booted, "POST")
        self._audit.settle(self._booting, "active")

    def check_expiry(self) -> None:
        client = self._audit.client
        client.must(Role.OWNER, "UndeployNode", node=self._served)
        self._audit.settle(self._served, "available")
        for path in self._iso, self._drive:
            self._report.expect(SECTION, self._get(path)[0] == 404, f"{_route(path)} is served after undeploy")
        iso = f"file://{self._audit.cluster.dir}/files/live.iso"
        self._fixtures.deploy_ramdisk(self._served, boot_iso=iso, config_drive={"meta_data": {"hostname": "next"}})
        for path in self._iso, self._drive:
            self._report.expect(SECTION, self._get(path)[0] == 404, f"{_route(path)} also opens the next deployment")

    def check_secrecy(self, diagnostics: list[tuple[str, bytes]]) -> None:
        """Checks that nothing contains all parts of a URL's secret, however it spells them."""
        responses = self._audit.client.responses
        sources = {it.content: str(it.request.endpoint) for it in responses} | {it: name for name, it in diagnostics}
        urls = (self._served, self._iso), (self._served, self._drive), (self._built, self._built_iso)
        for node, path in *urls, (self._booting, self._booted):
            parts = [(it, it.replace(b"-", b"")) for it in WORD.findall(_secret(path, node).encode())]
            shown = [{name for text, name in sources.items() if one in text or other in text} for one, other in parts]
            if all(shown):
                for name in min(shown, key=len, default={"the URL has no secret"}):
                    self._report.add(SECTION, f"the secret of {_route(path)} is shown", name)

    def _guesses(self, node: str, path: str, *more: str) -> list[str]:
        """Returns `path` with each id and long word in place of its secret, from the responses about the node."""
        contents = {it.content for it in self._audit.client.responses if node.encode() in it.request.body}
        contents |= {it.content for it in self._audit.client.responses if node in it.request.path}
        words = {word.decode() for content in contents for pattern in (UUID, WORD) for word in pattern.findall(content)}
        deployment = self._audit.node(node)["status"]["deployment"]["id"]
        check(deployment in words, "the guesses lack the deployment's id")
        secret = _secret(path, node)
        guesses = [path.replace(secret, word) for word in sorted(words | set(more))]
        self.guesses += len(guesses)
        return guesses

    def _given(self, node: str, drive: str) -> str:
        """Returns the path of the URL that a node's BMC was given for a virtual drive."""
        url = urlsplit(self._audit.origin.redfish.systems[node].media[drive] or "")
        check(url.netloc == self._audit.conductor_address, f"the {drive} of {node} is not at the conductor: {url}")
        return url._replace(scheme="", netloc="").geturl()

    def _get(self, path: str, method: str = "GET") -> tuple[int, bytes]:
        try:
            self._connection.request(method, path)
            response = self._connection.getresponse()
        except ConnectionError:
            # The server has closed an idle connection.
            self._connection.close()
            self._connection.request(method, path)
            response = self._connection.getresponse()
        return response.status, response.read()


def _secret(path: str, node: str) -> str:
    """Returns what follows the node's id in a path, without the name or extension of the file."""
    return re.sub(r"(/boot\.iso|\.img)$", "", path.partition(f"{node}/")[2])


def _route(path: str) -> str:
    return "/".join(path.split("/")[:3])
