"""Nova's real Ironic driver, with a real Keystone for Bessemer's API and for Neutron."""

import json
from pathlib import Path

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import output

from . import keystone
from .backend import environment
from .keystone import NeutronWithKeystone
from .lab import Lab
from .machine import WiredMachine
from .neutron_scenarios import expect_bound, expect_unbound
from .switch import BLUE, PROVISIONING, RED


def nova(lab: Lab) -> None:
    """A project attaches no foreign port. Nova's driver spawns and destroys an instance with a Neutron port."""
    neutron = lab.backend
    assert isinstance(neutron, NeutronWithKeystone)
    neutron.keystone.register("baremetal", lab.rest_url)
    a = lab.available("a")
    properties = "--property=cpu_arch=x86_64", "--property=local_gb=6"
    lab.cli("node", "set", a.name, "--resource-class=metal", f"--lessee={neutron.project_id('red')}", *properties)
    _attach_as_project(lab, neutron, a)

    vif = neutron.create_port(RED)
    _drive(lab, neutron, a, vif, "spawn")
    lab.expect_tenant(a, RED)
    expect_bound(lab, a, vif)

    _drive(lab, neutron, a, vif, "destroy")
    lab.finish(a, "available")
    lab.expect_parked(a)
    expect_unbound(lab, a, vif)
    check(not lab.network(a).get("vifs"), f"the VIF is still attached: {lab.network(a)}")


def _attach_as_project(lab: Lab, neutron: NeutronWithKeystone, machine: WiredMachine) -> None:
    headers = {"X-Auth-Token": neutron.keystone.token("red", neutron.keystone.password, "red")}
    url = f"{lab.rest_url}/v1/nodes/{machine.name}/vifs"
    own, bound = neutron.create_port(RED), neutron.create_port(RED)
    neutron.call("PUT", f"ports/{bound}", {"port": {"binding:host_id": "another-host"}})
    on_service_network = neutron.create_port(PROVISIONING, tenant="red")
    foreign = {
        "another project's port": neutron.create_port(BLUE),
        "a port of another host": bound,
        "a port on a service network": on_service_network,
    }
    for what, vif in foreign.items():
        response = web.request("POST", url, {"id": vif}, headers, lab.trust())
        check(400 <= response.status < 500, f"attaching {what}: status {response.status}: {response.body!r}")
        check(not lab.network(machine).get("vifs"), f"{what} was attached")
    neutron.call("DELETE", f"ports/{on_service_network}")
    for method, target, body in ("POST", url, {"id": own}), ("DELETE", f"{url}/{own}", None):
        response = web.request(method, target, body, headers, lab.trust())
        check(response.status == 204, f"{method} of the project's own port: {response.status}: {response.body!r}")


def _drive(lab: Lab, neutron: NeutronWithKeystone, machine: WiredMachine, vif: str, action: str) -> None:
    lab.say(f"Nova: {action}")
    url, checksum = lab.image_source("red")
    job = {
        "node": lab.node_id(machine),
        "port": neutron.port(vif),
        "image_url": url,
        "image_checksum": checksum,
        "ca_file": str(lab.ca_file),
        "password_file": str(neutron.keystone.password_file),
    }
    script = Path(__file__).with_name("nova_driver.py")
    env = {"PYTHONPATH": str(REPOSITORY / "tests/peers/ironic"), "PYTHONDONTWRITEBYTECODE": "1", "OS_AUTH_URL": keystone.URL}
    output(lab.run(environment("nova") / "python", "-P", script, action, json.dumps(job), env=env))
