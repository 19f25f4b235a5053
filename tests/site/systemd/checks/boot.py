"""Network boot, as each kind of firmware sees it."""

import re
import socket

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.processes import run

from .. import dhcp, guide, network
from ..dhcp import Client, Reply
from ..rack import Rack, check_equal, eventually

# As in guide.INIT_RANGE.
RANGE = range(100, 251)
DNS = "10.0.7.253"

BIOS = Client(0)
PXE_FILES = {
    BIOS: r"undionly\.kpxe",
    Client(7): r"snponly\.efi",
    Client(9): r"snponly\.efi",
    Client(11): r"ipxe-arm64\.efi",
    **{Client(architecture, is_ipxe=True): r"http://.*/boot\.ipxe" for architecture in (0, 7, 11)},
}
HTTP_FILES = {
    Client(16, "HTTPClient"): r"http://.*/http-boot\.iso",
    Client(19, "HTTPClient"): r"http://.*/http-boot-arm64\.iso",
}


def every_host_leases_addresses(rack: Rack) -> None:
    eventually(_ranges_are_disjoint, rack)
    eventually(_offers, rack, BIOS)
    for client, pattern in (PXE_FILES | HTTP_FILES).items():
        offers = _offers(rack, client)
        for offer in offers:
            check(int(offer.address.removeprefix("10.0.7.")) in RANGE, f"outside the range: {offer}")
            check_equal(offer.options.get(dhcp.ROUTER), socket.inet_aton(network.ROUTER), f"router in {offer}")
            check_equal(offer.options.get(dhcp.DNS), socket.inet_aton(DNS), f"DNS server in {offer}")
            _fetch_boot_file(client, offer, pattern)
    # The servers that were not chosen must stay silent.
    answers = [(reply.server, reply.options[dhcp.MESSAGE_TYPE]) for reply in client.request(offers[0])]
    check_equal(answers, [(offers[0].server, dhcp.ACK)], "answers to a request")


def every_host_is_a_boot_proxy(rack: Rack) -> None:
    def probe(client: Client, pattern: str) -> None:
        for offer in _offers(rack, client):
            check_equal(offer.address, "0.0.0.0", "address from a proxy")
            # An HTTP client reads only the offer.
            answers = [offer] if client in HTTP_FILES else client.ask_proxy(offer)
            check_equal(len(answers), 1, f"answers of {offer.server} to {client}")
            _fetch_boot_file(client, answers[0], pattern)

    for client, pattern in (PXE_FILES | HTTP_FILES).items():
        eventually(probe, client, pattern)


def a_new_dns_server_reaches_every_host(rack: Rack) -> None:
    def is_offered(server: str) -> None:
        for offer in _offers(rack, BIOS):
            check_equal(offer.options.get(dhcp.DNS), socket.inet_aton(server), f"DNS server in {offer}")

    for server in "10.0.7.252", DNS:
        rack.hosts[-1].follow(guide.SET, setting=f"network_boot.dns={server}")
        eventually(is_offered, server)


def doctor_notices_that_dnsmasq_fails(rack: Rack) -> None:
    def is_reported() -> None:
        result = rack.hosts[0].attempt(guide.DOCTOR.line())
        check(result.returncode != 0 and re.search("problem.*network.boot", result.stdout, re.I), result.stdout)

    for host in rack.hosts:
        host.shell("mount --bind /bin/false /usr/sbin/dnsmasq && systemctl restart bessemer-dnsmasq")
    try:
        eventually(is_reported)
    finally:
        for host in rack.hosts:
            host.shell("umount --lazy /usr/sbin/dnsmasq")
    eventually(_offers, rack, BIOS)


def _offers(rack: Rack, client: Client) -> list[Reply]:
    offers = client.discover(len(rack.hosts))
    check_equal(sorted(offer.server for offer in offers), sorted(map(str, rack.hosts)), f"servers for {client}")
    return offers


def _fetch_boot_file(client: Client, reply: Reply, pattern: str) -> None:
    check(re.fullmatch(pattern, reply.file), f"{client} should boot {pattern}: {reply}")
    url = reply.file if "://" in reply.file else f"tftp://{reply.next_server}/{reply.file}"
    if client in HTTP_FILES:
        check(reply.options.get(dhcp.VENDOR_CLASS, b"").startswith(b"HTTPClient"), f"firmware ignores {reply}")
        check_equal(web.request("GET", url).status, 404, f"status of {url} for a machine that no node waits for")
        # The same ISO, as BMCs get it.
        url = url.replace("/http-boot", "/site")
    run("curl", "--fail", "--no-progress-meter", "--noproxy", "*", "--max-time", "30", "--output", "/dev/null", url)


def _ranges_are_disjoint(rack: Rack) -> None:
    addresses: list[int] = []
    for host in rack.hosts:
        parts = re.findall(r"^dhcp-range=10\.0\.7\.(\d+),10\.0\.7\.(\d+)", host.etc("dnsmasq.conf").read_text(), re.M)
        check(parts, f"{host} has no range")
        addresses += [number for first, last in parts for number in range(int(first), int(last) + 1)]
    check_equal(len(set(addresses)), len(addresses), "distinct addresses in the hosts' ranges")
