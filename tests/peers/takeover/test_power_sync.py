"""A takeover of a node whose record here is older than the machine's state."""

import pytest

from .pilot import Pilot

pytestmark = pytest.mark.full(shard=11)


def test_power_change_of_the_other_system_is_not_reverted(cluster):
    cluster.start_all(conductor={"power_sync": {"interval_seconds": 3, "force": True}})
    pilot = Pilot(cluster)
    node = pilot.node()
    bmc = pilot.bmcs[node["uuid"]]
    pilot.observe(node)
    cluster.wait_until(lambda: pilot.own(node)["power_state"] == "power off", "a reading")
    bmc.system.power_on()
    pilot.edit(node, {"driver_info/observe_only": False})
    cluster.wait_until(lambda: pilot.own(node)["power_state"] == "power on" or pilot.bmc_changes(node), "the next")
    assert not pilot.own(node)["target_power_state"] and not pilot.bmc_changes(node)
