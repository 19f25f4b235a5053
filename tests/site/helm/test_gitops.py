"""`helm template | kubectl apply`, with host ports, dnsmasq and the user's own REST login."""

import json
import os
import select
import socket
import sys
from typing import Any

import pytest

from tests.testbed import cluster
from tests.testbed.processes import output, run

from .control_plane import Json
from .images import REPOSITORY, has_ramdisk
from .machine import NODE, Machine, download
from .network import NODES, ON_MACHINE, SERVERS
from .release import MINIMAL, WAIT_SECONDS, Release, helm

pytestmark = [pytest.mark.full(shard=15), pytest.mark.timeout(2 * 3600)]

SERVER = {"node": "node-1", "address": NODES["node-1"], "range": "10.0.7.100,10.0.7.150"}
VALUES: Json = {
    "image.repository": REPOSITORY,
    "network.nodes": [{"name": name, "address": NODES[name]} for name in ("node-3", "node-1")],
    "api.replicas": 1,
    "rest.external": True,
    "dnsmasq.servers": [SERVER],
    "telemetry.otlpEndpoint": f"http://{SERVERS}:4317",
}
# The API server validates these; no pod runs with them.
OPTIONS: Json = {
    "image.pullSecrets": ["registry"],
    "network.loadBalancer.addressAnnotation": "metallb.io/loadBalancerIPs",
    "network.loadBalancer.class": "example.org/balancer",
    "network.loadBalancer.sourceRanges": ["10.0.0.0/8"],
    "credentials.extraHosts": ["metal.example.org"],
    "api": {"replicas": 5, "storage": {"className": "ssd"}, "nodeSelector": {"a": "b"}, "podAnnotations": {"c": "d"}},
    "imageCache.extraVolumes": [{"name": "images", "emptyDir": {}}],
    "imageCache.extraVolumeMounts": [{"name": "images", "mountPath": "/srv/images"}],
    "conductor.storage": {"size": "1Gi", "className": "ssd"},
    "admin.backup.intervalMinutes": 0,
    "telemetry": {"otlpEndpoint": "https://collector:4317", "otlpCaSecretName": "collector"},
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high",
}
PXE_CLIENT = """
import json, sys
from tests.site.systemd import dhcp
client = dhcp.Client(7, is_ipxe=sys.argv[1] == "ipxe")
(reply,) = client.discover(1)
if reply.address == "0.0.0.0":
    (reply,) = client.ask_proxy(reply)
print(json.dumps({"address": reply.address, "server": reply.next_server, "file": reply.file}))
"""


def test_gitops(site: Release) -> None:
    def apply(values: Json, *options: str) -> None:
        manifests = output(helm("template", values, f"--namespace={site.namespace}"))
        site.kubectl("apply", "--filename=-", *options, stdin=manifests)

    apply(MINIMAL | OPTIONS, "--dry-run=server")
    login = ["--from-literal=username=metal3", "--from-literal=password=chosen"]
    site.kubectl("create", "secret", "generic", "bessemer-rest", *login)
    with socket.create_server((SERVERS, 4317)) as collector:
        apply(VALUES)
        site.settle()
        machine = Machine(site, boot_url(site))
        machine.enroll()
        machine.deploy()
        assert select.select([collector], [], [], 60)[0], "no service connected to the OTLP endpoint"
    assert site.secret("rest")["password"] == b"chosen", "the user's password was replaced"
    ca = site.processes.dir / site.processes.write("ca.pem", site.secret("ca")["tls.crt"].decode())
    member = NODES[site.pod("api-1")["spec"]["nodeName"]]
    download(f"https://{member}:6380/v1/nodes", "--user", "metal3:chosen", "--cacert", str(ca))
    link = site.rest("GET", NODE)["links"][0]["href"]
    assert link.startswith(f"https://{member}:6380/"), f"machines cannot reach the public endpoint: {link}"

    if has_ramdisk():
        iso = site.processes.dir / "site.iso"
        for base in (f"http://{SERVER['address']}:6387", f"https://{SERVER['address']}:6388"):
            download(f"{base}/v1/deploy-isos/site.iso", "--insecure", "--output", str(iso))
            assert f"https://{member}:6385".encode() in iso.read_bytes(), "the ISO lacks the member's address"

    secrets = site.secrets()
    apply(VALUES | {"dnsmasq.servers": [SERVER | {"range": "proxy"}]})
    assert download(boot_url(site)).startswith("#!ipxe"), "proxy DHCP names no boot script"
    assert site.secrets() == secrets, "applying again changed a Secret"

    site.kubectl("delete", "secret", "bessemer-authority")
    site.run_credentials_job("Secret bessemer-authority is missing")
    site.kubectl("delete", "secret", "bessemer-ca")
    site.run_credentials_job()
    assert site.secret("ca")["tls.crt"] != ca.read_bytes(), "the authority was not replaced"
    site.delete("pod", "--selector=app.kubernetes.io/name=bessemer")
    site.settle()
    machine.deploy("rebuild")

    site.kubectl("delete", "secret", "bessemer-keys")
    site.run_credentials_job("Secret bessemer-keys is missing")
    assert "bessemer-keys" not in site.secrets(), "lost keys were replaced"


def boot_url(site: Release) -> str:
    """Loads iPXE as firmware does, and returns the URL that iPXE gets by DHCP."""

    def ask(client: str) -> Any:
        path = f"PYTHONPATH={cluster.REPOSITORY}"
        return json.loads(run(*ON_MACHINE, "env", path, sys.executable, "-Bc", PXE_CLIENT, client))

    site.kubectl("rollout", "status", "deployment/bessemer-dnsmasq-1", f"--timeout={WAIT_SECONDS}s")
    reply = ask("firmware")
    download(f"tftp://{reply['server']}/{reply['file']}", "--output", os.devnull)
    return str(ask("ipxe")["file"])
