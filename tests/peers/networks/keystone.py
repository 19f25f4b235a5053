"""A real Keystone, and a Neutron that authenticates with it."""

import json
import secrets
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from tests.testbed import web
from tests.testbed.checks import check, wait_until
from tests.testbed.cluster import REPOSITORY, Settings
from tests.testbed.processes import Processes

from .backend import environment
from .neutron import Neutron
from .switch import Switch

PORT = 5000
URL = f"http://{web.LOOPBACK}:{PORT}/v3"
# Keystone is imported five times before it serves, which is slow on a busy host.
START_SECONDS = 480
# The role and the project of each user.
USERS = {
    "bessemer": ("service", "service"),
    "neutron": ("service", "service"),
    "nova": ("service", "service"),
    "red": ("member", "red"),
    "blue": ("member", "blue"),
}

AUTH_TOKEN = f"""
[keystone_authtoken]
www_authenticate_uri = {URL}
auth_url = {URL}
auth_type = password
interface = public
username = neutron
password = {{password}}
user_domain_name = Default
project_name = service
project_domain_name = Default
"""


class Keystone:
    def __init__(self, owner: Processes) -> None:
        # All of USERS have this password.
        self.password = secrets.token_hex(16)
        self.password_file = owner.dir / owner.write("keystone-password", f"{self.password}\n")
        python, wrapper = environment("keystone") / "python", REPOSITORY / "tests/peers/ironic/keystone.py"
        announce = "printenv OS_PASSWORD >admin.new && mv admin.new admin-password && exec sleep infinity"
        owner.serve("keystone", [python, wrapper, str(PORT), "sh", "-c", announce], {"TMPDIR": str(owner.dir)})

        def is_ready() -> bool:
            owner.check_servers()
            return (owner.dir / "admin-password").exists()

        wait_until(is_ready, "Keystone", START_SECONDS)
        self.admin_token = self.token("admin", (owner.dir / "admin-password").read_text().strip(), "admin")
        names = {project for _, project in USERS.values()}
        self.projects = {name: self._create("project", name=name, domain_id="default") for name in names}
        roles = {role["name"]: role["id"] for role in self._call("GET", "roles")["roles"]}
        for name, (role, project) in USERS.items():
            user = self._create("user", name=name, password=self.password, domain_id="default")
            self._call("PUT", f"projects/{self.projects[project]}/users/{user}/roles/{roles[role]}")

    def login(self) -> dict[str, str]:
        """Returns Bessemer's account, as its configuration files name it."""
        return {"auth_url": URL, "username": "bessemer", "password_file": str(self.password_file)}

    def register(self, service_type: str, url: str) -> None:
        service = self._create("service", type=service_type, name=service_type)
        for interface in "public", "internal":
            self._create("endpoint", service_id=service, interface=interface, region_id="RegionOne", url=url)

    def token(self, user: str, password: str, project: str) -> str:
        domain = {"domain": {"id": "default"}}
        identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password, **domain}}}
        body = {"auth": {"identity": identity, "scope": {"project": {"name": project, **domain}}}}
        with closing(HTTPConnection(web.LOOPBACK, PORT, timeout=60)) as client:
            client.request("POST", "/v3/auth/tokens", json.dumps(body), web.HEADERS)
            response = client.getresponse()
            check(response.status == 201, f"{user} cannot log in: {response.read()!r}")
            return response.headers["X-Subject-Token"]

    def _create(self, kind: str, **fields: str) -> str:
        return str(self._call("POST", f"{kind}s", {kind: fields})[kind]["id"])

    def _call(self, method: str, path: str, body: object = None) -> Any:
        response = web.request(method, f"{URL}/{path}", body, {"X-Auth-Token": self.admin_token})
        check(response.status < 300, f"{method} {path}: status {response.status}: {response.body!r}")
        return response.json() if response.body else None


class NeutronWithKeystone(Neutron):
    auth_strategy = "keystone"

    def __init__(self, owner: Processes, switch: Switch) -> None:
        super().__init__(owner, switch)
        self.keystone = Keystone(owner)

    def config(self) -> str:
        return super().config() + AUTH_TOKEN.format(password=self.keystone.password)

    def headers(self) -> dict[str, str]:
        return {"X-Auth-Token": self.keystone.admin_token}

    def project_id(self, name: str) -> str:
        return self.keystone.projects[name]

    def conductor_settings(self) -> Settings:
        return {"neutron": {**self.keystone.login(), "project_name": "service"}}

    def api_settings(self) -> Settings:
        return {"rest_keystone": self.keystone.login()}
