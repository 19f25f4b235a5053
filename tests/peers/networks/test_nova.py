"""Nova's real Ironic driver, with a real Keystone for Bessemer's API and for Neutron."""

import pytest

from tests.peers.ironic import environments
from tests.peers.ironic.keystone_server import Keystone
from tests.peers.ironic.nova_client import start_nova
from tests.testbed import web

from .neutron import Neutron
from .switch import BLUE, PROVISIONING, RED

pytestmark = pytest.mark.full(shard=12)


class NeutronWithKeystone(Neutron):
    auth_strategy = "keystone"

    def __init__(self, owner, switch):
        super().__init__(owner, switch)
        self.keystone = Keystone(owner)
        for service in "bessemer", "neutron":
            self.keystone.add_user(service, "service", "service")
        for tenant in "red", "blue":
            self.keystone.add_user(tenant, tenant, "member")

    @staticmethod
    def install():
        environments.keystone()
        environments.nova()
        return Neutron.install()

    def config(self):
        return super().config() + self.keystone.middleware("neutron")

    def headers(self):
        return {"X-Auth-Token": self.keystone.admin.auth_token}

    def project_id(self, name):
        return self.keystone.projects[name]

    def conductor_settings(self):
        return {"neutron": {**self.keystone.login("bessemer"), "project_name": "service"}}

    def api_settings(self):
        return {"rest_keystone": self.keystone.login("bessemer")}


@pytest.mark.parametrize("backend", [NeutronWithKeystone])
def test_nova(fabric):
    """A project attaches no foreign port. Nova's driver spawns and destroys an instance with a Neutron port."""
    neutron = fabric.backend
    neutron.keystone.register("baremetal", fabric.cluster.rest_url)
    a = fabric.available("a")
    properties = "--property=cpu_arch=x86_64", "--property=local_gb=6"
    fabric.cluster.cli(
        "node", "set", a.name, "--resource-class=metal", f"--lessee={neutron.project_id('red')}", *properties
    )
    _attach_as_project(fabric, neutron, a)

    vif = neutron.create_port(RED)
    nova = start_nova(fabric.cluster, neutron.keystone, "red", "red")
    url, checksum = fabric.image_source("red")
    instance = nova.create(fabric.node_id(a), url)
    nova.use_port(instance, neutron.port(vif))
    nova.spawn_from_url(instance, checksum)
    fabric.expect_tenant(a, RED)
    neutron.expect_bound(vif, a, fabric.node_id(a))

    nova.destroy(instance)
    fabric.finish(a, "available")
    fabric.expect_parked(a)
    neutron.expect_unbound(vif, a)
    assert not fabric.network(a).get("vifs"), f"the VIF is still attached: {fabric.network(a)}"


def _attach_as_project(fabric, neutron, machine):
    headers = {"X-Auth-Token": neutron.keystone.connect("red", "red").auth_token}
    url = f"{fabric.cluster.rest_url}/v1/nodes/{machine.name}/vifs"
    own, bound = neutron.create_port(RED), neutron.create_port(RED)
    neutron.call("PUT", f"ports/{bound}", {"port": {"binding:host_id": "another-host"}})
    on_service_network = neutron.create_port(PROVISIONING, tenant="red")
    foreign = {
        "another project's port": neutron.create_port(BLUE),
        "a port of another host": bound,
        "a port on a service network": on_service_network,
    }
    for what, vif in foreign.items():
        response = web.request("POST", url, {"id": vif}, headers, fabric.cluster.trust())
        assert 400 <= response.status < 500, f"attaching {what}: status {response.status}: {response.body!r}"
        assert not fabric.network(machine).get("vifs"), f"{what} was attached"
    neutron.call("DELETE", f"ports/{on_service_network}")
    for method, target, body in ("POST", url, {"id": own}), ("DELETE", f"{url}/{own}", None):
        response = web.request(method, target, body, headers, fabric.cluster.trust())
        assert response.status == 204, f"{method} of the project's own port: {response.status}: {response.body!r}"
