"""Detects leaks that last too briefly for a ping at the end of an operation.

Every running system and agent broadcasts probes, untagged and with the tag of each VLAN. All gateways and machines
listen. A probe that arrives outside its sender's zone is a leak. The same thread sends the switch's LLDP frames.
"""

import json
import select
import socket
import struct
import threading
import time
from collections import Counter
from contextlib import ExitStack, suppress

from tests.testbed.checks import check

from .machine import WiredMachine
from .switch import IDLE, INTERFACE, NAMESPACE, NETWORKS, Network, lldp_frame, packet_socket

# Reserved for experiments by IEEE 802.
ETHER_TYPE = 0x88B5
ETHERNET_HEADER_BYTES = 14
INTERVAL_SECONDS = 0.04


class Watch:
    def __init__(self, owner: ExitStack) -> None:
        self._lock = threading.Lock()
        self._listeners: dict[socket.socket, Network | WiredMachine] = {}
        self._senders: list[tuple[WiredMachine, socket.socket, socket.socket]] = []
        self._leaks: Counter[str] = Counter()
        self._arrivals: set[tuple[str, Network]] = set()
        for network in NETWORKS:
            self._listen(network.name, network)
        self._is_closed = False
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()
        owner.callback(self._close)

    def add(self, machine: WiredMachine) -> None:
        switch_side = packet_socket(NAMESPACE, machine.switch_port, 0)
        self._senders.append((machine, self._listen(machine.namespace, machine), switch_side))

    def take_leaks(self) -> list[str]:
        check(self._thread.is_alive(), "the watch has stopped")
        with self._lock:
            leaks, self._leaks = self._leaks, Counter()
        return [f"{leak} ({count} probes)" for leak, count in leaks.items()]

    def visited(self, machine: WiredMachine) -> set[Network]:
        """Returns the networks whose gateways have heard the machine since `forget`."""
        with self._lock:
            return {network for name, network in self._arrivals if name == machine.name}

    def forget(self, machine: WiredMachine) -> None:
        with self._lock:
            self._arrivals = {arrival for arrival in self._arrivals if arrival[0] != machine.name}

    def _listen(self, namespace: str, listener: Network | WiredMachine) -> socket.socket:
        raw = packet_socket(namespace, INTERFACE, ETHER_TYPE)
        self._listeners[raw] = listener
        return raw

    def _run(self) -> None:
        while not self._is_closed:
            for machine, machine_side, switch_side in list(self._senders):
                # Sending fails if the link is down.
                with suppress(OSError):
                    for frame in _probes(machine):
                        machine_side.send(frame)
                    switch_side.send(lldp_frame(machine.switch_port))
            deadline = time.monotonic() + INTERVAL_SECONDS
            while (remaining := deadline - time.monotonic()) > 0:
                for raw in select.select(list(self._listeners), [], [], remaining)[0]:
                    # A socket reports it once when its link goes down.
                    with suppress(OSError):
                        self._judge(raw.recv(2048)[ETHERNET_HEADER_BYTES:], self._listeners[raw])

    def _judge(self, payload: bytes, listener: Network | WiredMachine) -> None:
        sender, zones, tag = json.loads(payload)
        if isinstance(listener, Network):
            receiver, is_leak = f"the {listener.name} network", listener.zone not in (IDLE, *zones)
        else:
            own = listener.zones
            receiver = f"machine {listener.name} ({', '.join(own)})"
            is_leak = bool(own) and own.isdisjoint(zones) and not listener.is_moved_live
        with self._lock:
            if isinstance(listener, Network):
                self._arrivals.add((sender, listener))
            if is_leak:
                how = f"with tag {tag}" if tag else "untagged"
                self._leaks[f"machine {sender} ({', '.join(zones)}) reached {receiver}, {how}"] += 1

    def _close(self) -> None:
        self._is_closed = True
        self._thread.join()


def _probes(machine: WiredMachine) -> list[bytes]:
    if not (zones := sorted(machine.zones)):
        return []
    addresses = b"\xff" * 6 + bytes.fromhex(machine.board.mac.replace(":", ""))
    frames = []
    for tag in [0] if machine.is_moved_live else [0, *(network.vlan for network in NETWORKS)]:
        header = addresses + (struct.pack("!HH", 0x8100, tag) if tag else b"") + struct.pack("!H", ETHER_TYPE)
        # Spaces fill the frame to Ethernet's minimum length.
        frames.append(header + json.dumps([machine.name, zones, tag]).encode().ljust(46))
    return frames
