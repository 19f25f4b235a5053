"""An operator's workstation outside Kubernetes, set up as in docs/guides/kubernetes.md."""

from tests.testbed.processes import run

from .images import VERSION, program
from .network import ON_MACHINE
from .release import BALANCER, Release


class Workstation:
    def __init__(self, site: Release, user: str, version: str = VERSION) -> None:
        files = site.processes
        ca = files.dir / files.write("ca.pem", site.secret("ca")["tls.crt"].decode())
        token = files.dir / files.write(f"{user}.token", site.cli("token", "issue", user, "--role", "operator"))
        options = [f"--api=https://{BALANCER['api']}:6385", f"--ca-file={ca}", f"--token-file={token}"]
        self._command = [*ON_MACHINE, str(program("bessemer", version)), *options]

    def cli(self, *words: str) -> str:
        return run(*self._command, *words)
