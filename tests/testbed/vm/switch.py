"""A switch with two ports in an LACP group and one tagged VLAN. The host needs no bonding or 802.1Q driver."""

import contextlib
import fcntl
import os
import select
import socket
import struct
import threading

TUNSETIFF = 0x400454CA
IFF_TAP_NO_PI = 0x1002
SLOW_PROTOCOLS_ADDRESS = bytes.fromhex("0180c2000002")
SLOW_PROTOCOLS = b"\x88\x09"
SYSTEM = bytes.fromhex("020000005717")
# Active, short timeout, aggregatable, in sync, collecting, distributing (IEEE 802.1AX).
ACTOR_STATE = 0x3F
IN_SYNC = 0x08


class Switch:
    """Connects a VLAN of the group to a tap device. Drops other frames, and those of ports that are not in sync."""

    def __init__(self, tap: str, vlan: int) -> None:
        self._tag = struct.pack("!HH", 0x8100, vlan)
        self._tap = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._tap, TUNSETIFF, struct.pack("16sH22x", tap.encode(), IFF_TAP_NO_PI))
        pairs = [socket.socketpair(type=socket.SOCK_DGRAM) for _ in range(2)]
        self._ports = [ours for ours, _ in pairs]
        self.cables = [theirs for _, theirs in pairs]
        self.ports_in_sync: set[int] = set()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._forward, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        os.close(self._tap)
        for end in self._ports + self.cables:
            end.close()

    def _forward(self) -> None:
        descriptors = [port.fileno() for port in self._ports]
        while not self._closed.is_set():
            for ready in select.select([self._tap, *descriptors], [], [], 0.2)[0]:
                frame = os.read(ready, 65536)
                if ready != self._tap:
                    self._receive(descriptors.index(ready), frame)
                elif self.ports_in_sync:
                    self._send(min(self.ports_in_sync), frame[:12] + self._tag + frame[12:])

    def _receive(self, port: int, frame: bytes) -> None:
        if frame[12:15] == SLOW_PROTOCOLS + b"\x01":
            self._answer_lacp(port, partner=frame[18:36])
        elif frame[12:16] == self._tag and port in self.ports_in_sync:
            os.write(self._tap, frame[:12] + frame[16:])

    def _answer_lacp(self, port: int, partner: bytes) -> None:
        if partner[14] & IN_SYNC:
            self.ports_in_sync.add(port)
        else:
            self.ports_in_sync.discard(port)
        actor = struct.pack("!H6sHHHB3x", 0x8000, SYSTEM, 1, 0x8000, port + 1, ACTOR_STATE)
        unit = b"\x01\x01" + b"\x01\x14" + actor + b"\x02\x14" + partner + b"\x03\x10"
        self._send(port, SLOW_PROTOCOLS_ADDRESS + SYSTEM + SLOW_PROTOCOLS + unit.ljust(110, b"\0"))

    def _send(self, port: int, frame: bytes) -> None:
        # Nobody reads while the machine is off.
        with contextlib.suppress(BlockingIOError):
            self._ports[port].send(frame, socket.MSG_DONTWAIT)
