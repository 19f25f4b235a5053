"""Tokens, sealing keys and certificates."""

import re
import socket
import ssl
from itertools import count

from tests.testbed import web
from tests.testbed.checks import Failure, check

from .. import guide
from ..host import Host
from ..rack import Rack, check_equal, eventually

# The host manager, the member, the conductor and the image cache.
TLS_PORTS = (6384, 6385, 6386, 6390)
_numbers = count(1)


def check_token(rack: Rack, token: str, status: int) -> None:
    def gets_status(host: Host) -> None:
        response = web.request("GET", f"https://{host}:6380/v1/nodes", headers={"X-Auth-Token": token}, tls=host.tls())
        check_equal(response.status, status, f"status for a token on {host}")

    for host in rack.hosts:
        eventually(gets_status, host)


def tokens_are_issued_and_revoked(rack: Rack) -> None:
    name = f"user-{next(_numbers)}"
    token = rack.hosts[0].follow(guide.ISSUE_TOKEN, name=name)
    check_token(rack, token, 200)
    for host in rack.hosts:
        listing = host.follow(guide.LIST_TOKENS)
        check(name in listing and token not in listing, f"{host} should list {name} without its token:\n{listing}")
    rack.hosts[-1].follow(guide.REVOKE_TOKEN, name=name)
    check_token(rack, token, 401)


def sealing_key(host: Host) -> str:
    """Returns the id of the key that the host seals with."""
    return str(re.findall(r"^\w+", host.etc("secret-keys").read_text(), re.M)[0])


def the_sealing_key_rotates(rack: Rack) -> None:
    host = rack.hosts[-1]
    old = sealing_key(host)
    host.follow(guide.ROTATE_KEY)
    check((new := sealing_key(host)) != old, f"{host} still seals with {old}")
    check_equal({sealing_key(each) for each in rack.hosts}, {new}, "the hosts' sealing keys")
    host.shell("bessemer event export events.jsonl")
    resealed = set(re.findall(f'sealed:v1:{new}:[^"]+', host.path("/root/events.jsonl").read_text()))
    check(len(resealed) >= len(rack.servers), f"only {len(resealed)} passwords are sealed with {new}")


def certificates_are_renewed(rack: Rack) -> None:
    _replace_certificates(rack, guide.RENEW_CERTIFICATES)


def the_authority_rotates(rack: Rack) -> None:
    first = rack.hosts[0]
    old_trust, old_admin = first.tls(), admin_identity(first)
    _replace_certificates(rack, guide.ROTATE_AUTHORITY)
    check_refused(rack, old_admin)
    for host in rack.hosts:
        for port in TLS_PORTS:
            try:
                _certificate(host, port, old_trust)
            except ssl.SSLCertVerificationError:
                continue
            raise Failure(f"{host}:{port} has a certificate of the old authority")


def admin_identity(host: Host) -> dict[str, bytes]:
    return {name: host.etc(name).read_bytes() for name in ("admin.pem", "admin-key.pem")}


def check_refused(rack: Rack, identity: dict[str, bytes]) -> None:
    """Checks that every member refuses this certificate, while it accepts its host's own."""

    def refuses(host: Host) -> None:
        line = f"bessemer node list --api https://{host}:6385 --ca-file /etc/bessemer/ca.pem"
        line += " --certificate-file {0}/admin.pem --key-file {0}/admin-key.pem"
        host.shell(line.format("/etc/bessemer"))
        check(host.attempt(line.format("/root")).returncode != 0, f"{host} accepts the certificate")

    for host in rack.hosts:
        for name, content in identity.items():
            host.path(f"/root/{name}").touch(0o600)
            host.path(f"/root/{name}").write_bytes(content)
        eventually(refuses, host)


def _replace_certificates(rack: Rack, command: guide.Command) -> None:
    def certificates() -> dict[str, bytes]:
        served = {f"{h}:{port}": _certificate(h, port, h.tls("admin")) for h in rack.hosts for port in TLS_PORTS}
        return served | {f"admin.pem of {host}": host.etc("admin.pem").read_bytes() for host in rack.hosts}

    before = certificates()
    rack.hosts[-1].follow(command)
    eventually(lambda: check_equal([name for name, _ in before.items() & certificates().items()], [], "unchanged"))
    for host in rack.hosts:
        host.query("node list")


def _certificate(host: Host, port: int, context: ssl.SSLContext) -> bytes:
    with context.wrap_socket(socket.create_connection((host.address, port), 10), server_hostname=host.address) as tls:
        return tls.getpeercert(binary_form=True) or b""
