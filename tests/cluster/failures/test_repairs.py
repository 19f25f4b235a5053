"""Requests of clients that have only the REST API, which must not leave a node failed."""

import json

import pytest

from tests.testbed.processes import output

from .firmware import add_update_service, update_step

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]


def test_update_to_installed_firmware_succeeds(server, cluster, room):
    updates = add_update_service(server)
    server.enroll("--driver-info=bmc_apply_timeout=1")
    step = update_step(room)
    for count in 1, 2:
        cluster.rest("PUT", f"/v1/nodes/{server.name}/states/provision", {"target": "clean", "clean_steps": [step]})
        server.wait_for_operation()
        status = server.status()
        assert len(updates) == count, f"the BMC got {len(updates)} updates for {count} requests"
        assert status["provision_state"] == "manageable" and not status.get("failed"), f"the node has {status}"
        notes = [note for it in status["plan"]["steps"] for note in it.get("notes", [])]
        assert "version unchanged" in json.dumps(notes)


def test_accept_machine_repairs_replaced_board(server, cluster):
    server.provide()
    server.install_board()
    output(server.deploy(), status=1)
    assert "accept-machine" in server.status()["last_error"]
    path = f"/v1/nodes/{server.name}"
    cluster.rest("POST", f"{path}/vendor_passthru?method=accept_machine", {"port_addresses": [server.board.mac]})
    ports = [it["address"] for it in cluster.rest("GET", f"{path}/ports")["ports"]]
    assert ports == [server.board.mac], f"the node has the ports {ports}"
    output(server.deploy())
    assert server.disks["root"].build() == 1, "the disk does not have the image"
    assert not server.status().get("failed"), "the node is still failed"
