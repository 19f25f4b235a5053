"""A real Keystone with SQLite, on loopback."""

import os
import secrets
from pathlib import Path
from typing import Any

import openstack

from tests.testbed import web
from tests.testbed.cluster import Cluster
from tests.testbed.processes import output

from . import environments

CONFIG = """
[database]
connection = sqlite:///{home}/keystone.sqlite
[fernet_tokens]
key_repository = {home}/fernet
[credential]
key_repository = {home}/credential
"""

# The options with which a service logs in.
LOGIN = """\
auth_type = password
auth_url = {url}
username = {user}
password = {password}
user_domain_name = Default
project_name = service
project_domain_name = Default
"""

WSGI_SERVER = """
import socketserver, wsgiref.simple_server
from {name}.wsgi.api import application
class Server(socketserver.ThreadingMixIn, wsgiref.simple_server.WSGIServer):
    daemon_threads = True
wsgiref.simple_server.make_server('127.0.0.1', {port}, application, Server).serve_forever()
"""


class Keystone:
    """All users have the same password."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        programs, port = environments.keystone(), web.reserve_port(cluster)
        self.url, self.password = f"http://{web.LOOPBACK}:{port}/v3", secrets.token_hex(16)
        # The ids, by name.
        self.projects: dict[str, str] = {}
        self.users: dict[str, str] = {}
        config = cluster.write("keystone.conf", CONFIG.format(home=cluster.dir))
        owner = [f"--keystone-user={os.getuid()}", f"--keystone-group={os.getgid()}"]
        bootstrap = ["bootstrap", f"--bootstrap-password={self.password}", f"--bootstrap-public-url={self.url}"]
        bootstrap += ["--bootstrap-region-id=RegionOne"]
        for step in ["db_sync"], ["fernet_setup", *owner], ["credential_setup", *owner], bootstrap:
            output(cluster.run(programs / "keystone-manage", "--config-file", config, *step))
        serve_wsgi(cluster, "keystone", programs, port)
        self.admin = self.connect("admin", "admin")

    def connect(self, user: str, project: str | None) -> Any:
        """Returns a connection of openstacksdk. Without a project, its scope is the system."""
        scope = {"project_name": project, "project_domain_name": "Default"} if project else {"system_scope": "all"}
        login: dict[str, Any] = {"username": user, "password": self.password, "user_domain_name": "Default", **scope}
        login |= {"region_name": "RegionOne", "identity_interface": "public", "cacert": str(self._cluster.ca_file)}
        return openstack.connect(auth_url=self.url, baremetal_api_version=web.REST_VERSION, **login)

    def add_user(self, name: str, project: str, *roles: str) -> None:
        identity = self.admin.identity
        if project not in self.projects:
            self.projects[project] = identity.create_project(name=project, domain_id="default").id
        self.users[name] = identity.create_user(name=name, password=self.password, domain_id="default").id
        for role in roles:
            identity.assign_project_role_to_user(self.projects[project], self.users[name], identity.find_role(role))

    def register(self, service_type: str, url: str) -> None:
        """Adds a service to the catalog of later connections."""
        identity = self.admin.identity
        service = identity.create_service(type=service_type, name=service_type)
        for interface in "public", "internal":
            identity.create_endpoint(service_id=service.id, interface=interface, region_id="RegionOne", url=url)

    def login(self, user: str) -> dict[str, str]:
        """Returns an account as Bessemer's configuration files name it."""
        file = self._cluster.dir / self._cluster.write("keystone-password", f"{self.password}\n")
        return {"auth_url": self.url, "username": user, "password_file": str(file)}

    def options(self, user: str) -> str:
        """Returns an account as OpenStack's configuration files name it."""
        return LOGIN.format(url=self.url, user=user, password=self.password)

    def middleware(self, user: str) -> str:
        """Returns the section with which an OpenStack service validates tokens."""
        return f"[keystone_authtoken]\nwww_authenticate_uri = {self.url}\ninterface = public\n{self.options(user)}"


def serve_wsgi(cluster: Cluster, name: str, programs: Path, port: int) -> None:
    """Starts the API of an OpenStack service, whose configuration is in the cluster's directory."""
    script = WSGI_SERVER.format(name=name, port=port)
    cluster.serve(name, [programs / "python", "-P", "-c", script], {f"OS_{name.upper()}_CONFIG_DIR": str(cluster.dir)})
    cluster.wait_until(lambda: web.is_listening(port), f"{name} to listen")
