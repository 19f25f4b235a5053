"""ipmi_sim as the BMC of a virtual machine."""

import threading
import time
import uuid

from tests.testbed import tools
from tests.testbed.vm.server import Server, driver_options

# ipmi_sim calls this with `get NAME` or `set NAME VALUE`.
CHASSIS = """#!/bin/sh
case $1 in
    get) echo "$2:$(cat "$2")" ;;
    set) echo "$3" >"$2"; echo "$2 $3" >>commands ;;
esac
"""


def start_ipmi(server: Server, serial_port: int | None = None) -> list[str]:
    """Starts a BMC that controls the power, and ignores the boot device. Returns its options for the node.

    For Serial-over-LAN, it connects to the TCP port `serial_port` on loopback.
    """
    tools.packages("ipmi_sim:openipmi", "ipmitool:ipmitool")
    lab = server.lab
    for name, text in ("chassis", CHASSIS), ("power", "0"), ("boot", "default"), ("commands", ""):
        lab.write(name, text)
    (lab.dir / "chassis").chmod(0o700)
    channel = "startlan 1\naddr 127.0.0.1 623\npriv_limit admin\nallowed_auths_admin md5\n"
    channel += f"guid {uuid.uuid4().hex}\nendlan\n"
    if serial_port:
        channel += f'sol "tcp:127.0.0.1:{serial_port}" 115200\n'
    user = 'user 2 true "admin" "test" admin 10 md5'
    lab.write("lan.conf", f'name "vm"\nset_working_mc 0x20\n{channel}chassis_control "./chassis"\n{user}\n')
    lab.write("bmc.conf", "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n")
    lab.serve("ipmi_sim", ["ipmi_sim", "-n", "-c", "lan.conf", "-f", "bmc.conf", "-s", lab.dir])
    commands = lab.enter_context(open(lab.dir / "commands"))

    def follow() -> None:
        while not is_closed.is_set():
            match commands.readline().split():
                case ["power" | "reset", "1"]:
                    server.machine.power_on()
                case ["power", "0"]:
                    server.machine.power_off()
                case []:
                    time.sleep(0.05)

    is_closed = threading.Event()
    lab.callback(is_closed.set)
    threading.Thread(target=follow, daemon=True).start()
    return driver_options("ipmi", address="127.0.0.1", username="admin")
