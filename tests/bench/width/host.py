"""The site under test, with a connection to each of its interfaces."""

import sys
from contextlib import ExitStack, closing
from pathlib import Path

import grpc

from bessemer import Client
from tests.testbed.cluster import REPOSITORY, SITE_ADDRESS, Cluster
from tests.testbed.web import is_listening

from .connection import LIMIT_SECONDS, Connection
from .machines import MOCK_PORT
from .subscriber import Subscriber


class Login:
    """The connections of one token's holder, until `owner` closes."""

    def __init__(self, owner: ExitStack, address: str, ca_file: Path, token: str) -> None:
        self.address, self.ca_file, self.token = address, str(ca_file), token
        api = f"{address}:6385"
        self.env = {"BESSEMER_API": f"https://{api}", "BESSEMER_CA_FILE": self.ca_file, "BESSEMER_TOKEN": token}
        self.rest = owner.enter_context(closing(Connection.rest(address, self.ca_file, token)))
        browser = {
            "Cookie": f"__Host-bessemer-token={token}",
            "Origin": f"https://{address}:6389",
            "Content-Type": "application/x-www-form-urlencoded",
        }
        self.dashboard = owner.enter_context(closing(Connection.secure(f"{address}:6389", self.ca_file, browser)))
        self.metrics = owner.enter_context(closing(Connection.secure(f"{address}:9385", self.ca_file, {})))
        authority = grpc.ssl_channel_credentials(ca_file.read_bytes())
        self.channel = owner.enter_context(
            grpc.secure_channel(api, authority, [("grpc.max_receive_message_length", -1)])
        )
        client = Client([f"https://{api}"], credentials=authority, token=token, timeout=LIMIT_SECONDS)
        self.sdk = owner.enter_context(client)


class Host:
    """Starts a site of one host in `cluster`, with the mocks of its BMCs."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.cli_seconds = LIMIT_SECONDS
        # The temporary files of a restore and of Ironic are then deleted with the site.
        cluster.env["TMPDIR"] = str(cluster.dir)
        cluster.serve("mocks", [sys.executable, "-BP", "-m", f"{__package__}.mocks"], {"PYTHONPATH": str(REPOSITORY)})
        cluster.wait_until(lambda: is_listening(MOCK_PORT), "the BMCs to listen")
        cluster.start_site()
        # A busy host must not cost the conductor its lease.
        cluster.cli("cluster", "settings", "conductor_lease_milliseconds=60000")
        self.admin = Login(cluster, SITE_ADDRESS, cluster.ca_file, cluster.issue_token("bench"))
        cluster.wait_until(lambda: is_listening(4222, SITE_ADDRESS), "NATS to listen")
        self.subscriber = cluster.enter_context(closing(Subscriber(SITE_ADDRESS, cluster.dir / "site/etc")))

    def tenant(self, project: str) -> Login:
        token = self.cluster.json("token", "issue", project, "--role=operator", f"--project={project}")["token"]
        return Login(self.cluster, SITE_ADDRESS, self.cluster.ca_file, token)
