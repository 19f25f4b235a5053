"""What people with tokens of a real Keystone may do with our nodes, by openstacksdk and the `baremetal` command.

    keystone_session.py PROGRAMS HOME

`OS_AUTH_URL` and `OS_PASSWORD` are Keystone's and its administrator's, as keystone.py tells them.
"""

import os
import pathlib
import secrets
import socket
import subprocess
import sys
import time

import openstack
from openstack import exceptions

from peer import die_with_parent

API = """
member_id = 1
data_dir = "{home}/api"
listen = "127.0.0.1:{grpc}"
rest_listen = "127.0.0.1:{rest}"
[[members]]
id = 1
address = "127.0.0.1:{grpc}"
[rest_keystone]
auth_url = "{auth_url}"
username = "bessemer"
password_file = "{home}/password"
"""

CONDUCTOR = """
id = "c1"
api_urls = ["http://127.0.0.1:{grpc}"]
image_caches = ["http://127.0.0.1:1"]
listen = "127.0.0.1:0"
"""

LIMIT_SECONDS = 120


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def connect(name, password, **scope):
    return openstack.connect(
        auth_url=os.environ["OS_AUTH_URL"], username=name, password=password, user_domain_name="Default",
        region_name="RegionOne", identity_interface="public", baremetal_api_version="1.115", **scope)


def of_project(name, password, project):
    return connect(name, password, project_name=project, project_domain_name="Default")


def refused(error, call, *arguments, **named):
    """The call must end so, and with nothing else."""
    try:
        call(*arguments, **named)
    except error:
        return
    raise AssertionError(f"{call.__name__} {arguments} {named} is not refused with {error.__name__}")


def wait_for(what, holds):
    deadline = time.monotonic() + LIMIT_SECONDS
    last = None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (OSError, exceptions.SDKException) as error:
            last = error
        time.sleep(0.1)
    sys.exit(f"{what} did not come: {last}")


def people(admin):
    """A user for each part, in its project. Gives their passwords."""
    identity = admin.identity
    passwords = {}
    for name, role, project in [("bessemer", "service", "service"), ("nova", "service", "service"),
                                ("olga", "member", "a"), ("leo", "member", "b"), ("rita", "reader", "a")]:
        passwords[name] = secrets.token_hex(8)
        project = identity.find_project(project) or identity.create_project(name=project, domain_id="default")
        user = identity.create_user(name=name, password=passwords[name], domain_id="default")
        identity.assign_project_role_to_user(project, user, identity.find_role(role))
    return passwords


def main():
    programs, home = (pathlib.Path(argument) for argument in sys.argv[1:])
    grpc, rest = free_port(), free_port()
    admin = of_project("admin", os.environ["OS_PASSWORD"], "admin")
    passwords = people(admin)
    service = admin.identity.create_service(type="baremetal", name="bessemer")
    admin.identity.create_endpoint(
        service_id=service.id, interface="public", region_id="RegionOne", url=f"http://127.0.0.1:{rest}")

    (home / "password").write_text(passwords["bessemer"])
    processes = []
    for program, config in [("bessemer-api", API), ("bessemer-conductor", CONDUCTOR)]:
        file = home / f"{program}.toml"
        file.write_text(config.format(home=home, grpc=grpc, rest=rest, auth_url=os.environ["OS_AUTH_URL"]))
        log = open(home / f"{program}.log", "w", encoding="utf-8")
        processes.append(subprocess.Popen(
            [programs / program, "--config", file], stdout=log, stderr=log, preexec_fn=die_with_parent))
    try:
        session(passwords)
    except BaseException:
        for log in home.glob("*.log"):
            print(log.name, log.read_text()[-3000:], sep="\n", file=sys.stderr)
        raise
    finally:
        for process in reversed(processes):
            process.terminate()
            process.wait(30)


def session(passwords):
    system = connect("admin", os.environ["OS_PASSWORD"], system_scope="all").baremetal
    wait_for("the hardware type `redfish`", lambda: any(it.name == "redfish" for it in system.drivers()))

    nova = of_project("nova", passwords["nova"], "service").baremetal
    olga = of_project("olga", passwords["olga"], "a")
    leo = of_project("leo", passwords["leo"], "b")
    rita = of_project("rita", passwords["rita"], "a").baremetal
    for name, owner, lessee in [("n1", olga, leo), ("n2", leo, leo)]:
        system.create_node(name=name, driver="redfish", provision_state="enroll",
                           owner=owner.current_project_id, lessee=lessee.current_project_id)
    olga, leo = olga.baremetal, leo.baremetal

    def seen(who):
        return [node.name for node in who.nodes(sort_key="name")]

    assert seen(system) == seen(nova) == seen(leo) == ["n1", "n2"]
    assert seen(olga) == seen(rita) == ["n1"]
    refused(exceptions.NotFoundException, olga.get_node, "n2")
    assert olga.patch_node("n1", [{"op": "add", "path": "/extra/rack", "value": 7}]).extra == {"rack": 7}
    for who in (rita, leo):
        refused(exceptions.ForbiddenException, who.patch_node, "n1", [{"op": "remove", "path": "/extra/rack"}])
    refused(exceptions.ForbiddenException, olga.create_node, driver="redfish")
    # A service that calls for somebody shows its own token too.
    for service, status in [(nova, 200), (olga, 401)]:
        answer = rita.get("/nodes", headers={"X-Service-Token": service.get_token()})
        assert answer.status_code == status, answer.text

    environment = {
        **os.environ, "OS_USERNAME": "rita", "OS_PASSWORD": passwords["rita"], "OS_PROJECT_NAME": "a",
        "OS_USER_DOMAIN_NAME": "Default", "OS_PROJECT_DOMAIN_NAME": "Default", "OS_AUTH_TYPE": "password",
    }
    command = [pathlib.Path(sys.executable).parent / "baremetal", "node", "list", "-f", "value", "-c", "Name"]
    listed = subprocess.run(command, check=True, env=environment, capture_output=True, text=True)
    assert listed.stdout == "n1\n", listed
    print("people with tokens of Keystone see and change what they may")


if __name__ == "__main__":
    main()
