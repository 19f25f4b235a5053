"""The DHCP and PXE client of a machine's firmware."""

import os
import socket
import struct
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from . import network

DISCOVER, OFFER, REQUEST, ACK = b"\1", b"\2", b"\3", b"\5"
NETMASK, ROUTER, DNS, VENDOR_OPTIONS, REQUESTED_ADDRESS, MESSAGE_TYPE, SERVER_ID = 1, 3, 6, 43, 50, 53, 54
PARAMETERS, VENDOR_CLASS, BOOT_FILE, USER_CLASS, ARCHITECTURE, END = 55, 60, 67, 77, 93, 255
PXE_MENU, PXE_ITEM = 9, 71
COOKIE = b"\x63\x82\x53\x63"
MAC = bytes.fromhex("525400aabbcc")
BROADCAST = ("255.255.255.255", 67)
PXE_PORT = 4011
# dnsmasq pings an address for three seconds before it offers it.
REPLY_SECONDS = 8
SURPLUS_REPLY_SECONDS = 0.2


@dataclass(frozen=True)
class Reply:
    server: str
    address: str
    next_server: str
    file: str
    options: Mapping[int, bytes]


@dataclass(frozen=True)
class Client:
    architecture: int
    vendor: str = "PXEClient"
    is_ipxe: bool = False

    def discover(self, servers: int) -> list[Reply]:
        return self._exchange({MESSAGE_TYPE: DISCOVER}, BROADCAST, servers)

    def request(self, offer: Reply) -> list[Reply]:
        choice = {SERVER_ID: offer.options[SERVER_ID], REQUESTED_ADDRESS: socket.inet_aton(offer.address)}
        return self._exchange({MESSAGE_TYPE: REQUEST, **choice}, BROADCAST, 1)

    def ask_proxy(self, offer: Reply) -> list[Reply]:
        """Asks for the boot file of the first item in the offer's menu."""
        options = {MESSAGE_TYPE: REQUEST}
        if menu := _decode(offer.options.get(VENDOR_OPTIONS, b"")).get(PXE_MENU):
            options[VENDOR_OPTIONS] = _encode({PXE_ITEM: menu[:2] + bytes(2)})
        return self._exchange(options, (offer.server, PXE_PORT), 1)

    def _exchange(self, options: dict[int, bytes], destination: tuple[str, int], expected: int) -> list[Reply]:
        options[PARAMETERS] = bytes([NETMASK, ROUTER, DNS, VENDOR_OPTIONS, VENDOR_CLASS, BOOT_FILE])
        options[VENDOR_CLASS] = f"{self.vendor}:Arch:{self.architecture:05}:UNDI:003001".encode()
        options[ARCHITECTURE] = self.architecture.to_bytes(2)
        if self.is_ipxe:
            options[USER_CLASS] = b"iPXE"
        transaction = os.urandom(4)
        own = bytes(4) if destination == BROADCAST else socket.inet_aton(network.ROUTER)
        header = struct.pack("!BBBx4s2xH4s12x16s192x", 1, 1, len(MAC), transaction, 0x8000, own, MAC)

        replies: list[Reply] = []
        with socket.socket(type=socket.SOCK_DGRAM) as link, suppress(TimeoutError):
            link.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, network.BRIDGE.encode())
            link.bind(("", 68))
            link.sendto(header + COOKIE + _encode(options), destination)
            deadline = time.monotonic() + REPLY_SECONDS
            while (left := deadline - time.monotonic()) > 0:
                link.settimeout(left if len(replies) < expected else SURPLUS_REPLY_SECONDS)
                packet, (server, _) = link.recvfrom(2048)
                if packet[4:8] == transaction:
                    replies.append(_reply(server, packet))
        return replies


def _reply(server: str, packet: bytes) -> Reply:
    options = _decode(packet[240:])
    file = options.get(BOOT_FILE, packet[108:236]).rstrip(b"\0").decode()
    return Reply(server, socket.inet_ntoa(packet[16:20]), socket.inet_ntoa(packet[20:24]), file, options)


def _encode(options: Mapping[int, bytes]) -> bytes:
    return b"".join(bytes([code, len(value)]) + value for code, value in options.items()) + bytes([END])


def _decode(data: bytes) -> dict[int, bytes]:
    options = {}
    while (data := data.lstrip(b"\0")) and data[0] != END:
        end = 2 + data[1]
        options[data[0]], data = data[2:end], data[end:]
    return options
