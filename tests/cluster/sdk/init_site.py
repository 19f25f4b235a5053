"""A site that `bessemer init` made, with simulated machines."""

import os

from tests.testbed.checks import check

from .fleet import Fleet

ADDRESS = "127.0.0.2"


def require_namespace() -> None:
    """For tests that use the fixed ports of a site, or the default address."""
    check(os.environ.get("SDK_TESTS_ISOLATED"), "this test needs the network namespace of tests/cluster/sdk/run")


class Site(Fleet):
    """Its commands use the context that `init` saved below HOME, which is its directory."""

    def __init__(self) -> None:
        require_namespace()
        super().__init__(tls=False)
        self.client_env = {}
        self.etc = self.dir / "site/etc"
        self.ca_file = self.etc / "ca.pem"
        self.api = f"https://{ADDRESS}:6385"

    def launch(self) -> None:
        self.cli("init", "--address", ADDRESS, "--dir", self.dir / "site", "--no-start")
        with (self.etc / "conductor.toml").open("a") as config:
            config.write(f'[fake]\nmachines_dir = "{self.dir}/machines"\n')
            config.write(f'agent_program = "{self.programs}/bessemer-agent"\n')
        self.serve("site", [self.programs / "bessemer", "serve", "--dir", self.dir / "site"])
        self.wait_until(lambda: any(it.get("online") for it in self.json("conductor", "list")), "the site to start")
        # A busy host must not cost the conductor its lease.
        self.cli("cluster", "settings", "conductor_lease_milliseconds=60000")

    def login(self, name: str, role: str) -> dict[str, str]:
        """Issues a token, and returns the variables that the manual gives its holder."""
        token_file = self.write(f"{name}.token", self.issue_token(name, role) + "\n")
        return {"BESSEMER_API": self.api, "BESSEMER_CA_FILE": str(self.ca_file), "BESSEMER_TOKEN_FILE": token_file}
