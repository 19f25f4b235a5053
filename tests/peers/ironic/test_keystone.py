"""What people with tokens of a real Keystone may do with nodes, by openstacksdk and the `baremetal` command."""

import pytest
from openstack import exceptions

from tests.testbed.processes import output

from . import environments

pytestmark = pytest.mark.full(shard=11)

# The project and the role of each user.
USERS = {"nova": ("service", "service"), "olga": ("a", "member"), "leo": ("b", "member"), "rita": ("a", "reader")}


@pytest.fixture(scope="module")
def clients(cluster, keystone):
    """The bare metal client of each user. Project a owns n1, project b owns n2, and b leases both."""
    for user, (project, role) in {"bessemer": ("service", "service"), **USERS}.items():
        keystone.add_user(user, project, role)
    keystone.register("baremetal", cluster.rest_url)
    cluster.start_all(api={"rest_keystone": keystone.login("bessemer")})
    system = keystone.connect("admin", None).baremetal
    assert "redfish" in [driver.name for driver in system.drivers()]
    for name, owner in ("n1", "a"), ("n2", "b"):
        projects = {"owner": keystone.projects[owner], "lessee": keystone.projects["b"]}
        system.create_node(name=name, driver="redfish", provision_state="enroll", **projects)
    return {"system": system} | {user: keystone.connect(user, USERS[user][0]).baremetal for user in USERS}


def test_projects_see_only_their_nodes(clients):
    seen = {user: [node.name for node in client.nodes(sort_key="name")] for user, client in clients.items()}
    assert seen["system"] == seen["nova"] == seen["leo"] == ["n1", "n2"]
    assert seen["olga"] == seen["rita"] == ["n1"]
    with pytest.raises(exceptions.NotFoundException):
        clients["olga"].get_node("n2")


def test_only_members_of_the_owner_change_a_node(clients):
    assert clients["olga"].patch_node("n1", [{"op": "add", "path": "/extra/rack", "value": 7}]).extra == {"rack": 7}
    for user in "rita", "leo":
        with pytest.raises(exceptions.ForbiddenException):
            clients[user].patch_node("n1", [{"op": "remove", "path": "/extra/rack"}])


def test_member_creates_no_node(clients):
    with pytest.raises(exceptions.ForbiddenException):
        clients["olga"].create_node(driver="redfish")


@pytest.mark.parametrize(("service", "status"), [("nova", 200), ("olga", 401)])
def test_service_token_needs_the_role_service(clients, service, status):
    response = clients["rita"].get("/nodes", headers={"X-Service-Token": clients[service].get_token()})
    assert response.status_code == status, response.text


def test_command_logs_in(cluster, keystone, clients):
    env = {"OS_AUTH_TYPE": "password", "OS_AUTH_URL": keystone.url, "OS_CACERT": str(cluster.ca_file)}
    env |= {"OS_USERNAME": "rita", "OS_PASSWORD": keystone.password, "OS_PROJECT_NAME": "a"}
    env |= {"OS_USER_DOMAIN_NAME": "Default", "OS_PROJECT_DOMAIN_NAME": "Default"}
    listed = cluster.run(environments.ironic() / "baremetal", "node", "list", "-f", "value", "-c", "Name", env=env)
    assert output(listed) == "n1\n"
