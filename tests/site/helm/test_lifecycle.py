"""The procedures of docs/guides/kubernetes.md, with load balancers and restricted Pod Security."""

import ssl
from functools import partial

import pytest

from tests.testbed import web
from tests.testbed.processes import run

from .backups import await_backup, format_version
from .images import OTHER_TAG, program
from .machine import BMC_PASSWORD, NAME, NODE, SAMPLE_URL, Machine, sample_digest
from .network import SERVERS
from .release import BOOT_URL, MINIMAL, Release, helm
from .rollouts import check_rollout_waited, repeating
from .workstation import Workstation

pytestmark = [pytest.mark.full(shard=15), pytest.mark.timeout(2 * 3600)]

DATA = "/var/lib/bessemer"
MEMBERS = "--selector=app.kubernetes.io/name=bessemer,app.kubernetes.io/component=api"


def test_lifecycle(site: Release) -> None:
    site.kubectl("label", "namespace", site.namespace, "pod-security.kubernetes.io/enforce=restricted")
    site.upgrade(MINIMAL)
    site.cli("doctor")

    machine = Machine(site, BOOT_URL)
    machine.enroll()
    machine.deploy()
    log = machine.operation_log()
    access(site)
    upgrade(site)
    machine.check_operation_log(log)
    for step in (renew, lose_volume, resize, restore, reinstall):
        step(site)
    machine.deploy("rebuild")
    site.cli("event", "verify")
    site.uninstall()


def access(site: Release) -> None:
    anonymous = web.request("GET", f"https://bessemer.{site.namespace}.svc:6380/v1/nodes", tls=site.tls())
    assert anonymous.status == 401, "REST needs no login"
    assert site.request("GET", "nodes", password=b"wrong").status == 401, "REST accepts a wrong password"
    ports = site.get("services/bessemer-api-external")["spec"]["ports"]
    assert [port["name"] for port in ports] == ["grpc"], "more than gRPC is exposed by default"
    for pod in ("api-1", "conductor-1", "image-cache-1", "admin-1"):
        files = site.exec(pod, "find", "/etc/bessemer", "-name", "ca*.pem", "-printf", "%f\\n").split()
        assert set(files) == {"ca.pem"}, f"{pod} must have the authority's certificate, and not its key: {files}"

    Workstation(site, "anna").cli("node", "set", NAME, "--property", "rack=1")


def upgrade(site: Release) -> None:
    nats = f"nats-server --jetstream --store_dir nats --addr {SERVERS} --http_port 8222 --user site --pass word"
    site.processes.serve("nats", nats.split())
    site.kubectl("create", "secret", "generic", "nats", "--from-literal=password=word")
    login = {"secretName": "nats", "username": "site", "files": {"password_file": "password"}}
    secrets, member = site.secrets(), site.container_id("api-1")
    changes = {
        "image.tag": OTHER_TAG,
        "clusterId": site.status()["cluster_id"],
        "nats": {"url": f"nats://{SERVERS}:4222", **login},
        "timing.electionTimeoutMilliseconds": 2500,
        "imageCache.config.cache_limit_bytes": 50 << 30,
    }
    workstation = Workstation(site, "bert")
    workstation.cli("image", "prefetch", SAMPLE_URL, "--name=sample", f"--checksum={sample_digest()}")
    # To resolve the image's name, a member must reach a cache.
    with repeating(lambda: workstation.cli("node", "rebuild", NAME, "--image", "sample", "--dry-run")):
        site.upgrade(changes)
    assert site.container_id("api-1") != member, "the members were not restarted"
    for component in ("api", "conductor", "image-cache"):
        check_rollout_waited(site, f"{component}-2", f"{component}-1")
    assert site.secrets() == secrets, "the upgrade changed a Secret"
    site.wait(lambda: web.request("GET", f"http://{SERVERS}:8222/jsz").json()["messages"], "events in NATS")
    site.cli("doctor")


def renew(site: Release) -> None:
    def served() -> str:
        return ssl.get_server_certificate((site.pod("api-1")["status"]["podIP"], 6380), timeout=10)

    pki = site.processes.dir / "authority"
    pki.mkdir()
    for name, content in site.secret("authority").items():
        (pki / name).write_bytes(content)
    host = site.member_address(2).partition(":")[0]
    run(program("bessemer"), "pki", "issue", "member", "2", f"--dir={pki}", f"--host={host}", "--valid-for=29d")
    site.patch_secret("api-tls", {file.name: file.read_text() for file in pki.glob("member-2*")})
    old_password = site.secret("rest")["password"]
    site.patch_secret("rest", {"password": "a new password"})

    certificate, container, others = served(), site.container_id("api-1"), site.secret("conductor-tls")
    site.run_credentials_job()
    site.wait(lambda: served() != certificate, "the new certificate")
    assert container and site.container_id("api-1") == container, "the renewal restarted a member"
    assert site.secret("conductor-tls") == others, "certificates were renewed early"
    # Each kubelet updates its member's files at another time.
    for number in (1, 2, 3):
        site.wait(partial(site.rest, "GET", NODE, member=number), f"member {number} to accept the new password")
        response = site.request("GET", NODE, password=old_password, member=number)
        assert response.status == 401, f"member {number} still accepts the old password"


def lose_volume(site: Release) -> None:
    site.delete("pvc/data-bessemer-api-1", "pod/bessemer-api-1")
    site.wait(lambda: "its data directory is empty" in site.log("api-1"), "the member to refuse to start")
    assert not site.is_ready("api-1"), "a member without data is ready"
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "bessemer-api-2"}}
    response = site.api.request("POST", f"/api/v1/namespaces/{site.namespace}/pods/bessemer-api-2/eviction", eviction)
    assert response.status == 429, "the disruption budget allows the loss of the quorum"
    site.cli("cluster", "remove", "1")
    site.delete("pvc/data-bessemer-api-1", "pod/bessemer-api-1")
    site.add_member(1)
    site.delete("pvc/data-bessemer-image-cache-1", "pod/bessemer-image-cache-1")
    site.settle()


def resize(site: Release) -> None:
    refused = helm("upgrade", site.values | {"api.replicas": 1}, f"--namespace={site.namespace}")
    assert "api.confirmResize=3-to-1" in refused.stderr, "an unconfirmed change of api.replicas was accepted"
    for number in ("3", "2"):
        site.cli("cluster", "remove", number)
    site.upgrade({"api.replicas": 1, "api.confirmResize": "3-to-1"})
    site.kubectl("delete", "pvc", "data-bessemer-api-2", "data-bessemer-api-3")
    site.upgrade({"api.replicas": 3, "api.confirmResize": "1-to-3"}, wait=False)
    site.add_member(2)
    site.add_member(3)
    site.settle()


def restore(site: Release) -> None:
    """Restores a compressed backup that the chart's schedule has made."""
    site.cli("cluster", "backup", "--compress=false", "plain.backup")
    plain = site.exec("admin-1", "cat", "plain.backup")
    assert NAME in plain and BMC_PASSWORD not in plain, "the BMC's password is not sealed"
    name, backup = await_backup(site), site.processes.dir / "backups"
    site.kubectl("cp", f"bessemer-admin-1:{DATA}", str(backup))
    assert format_version(site, name) == 2, "the scheduled backup is not compressed"

    site.upgrade({"maintenance": True}, wait=False)
    site.delete("pod", MEMBERS)
    site.settle()
    for number in (1, 2, 3):
        site.exec(f"api-{number}", "mv", f"{DATA}/api", f"{DATA}/api.old")
    site.kubectl("cp", str(backup / name), "bessemer-api-1:/tmp/site.backup")
    options = [f"--data-dir={DATA}/api", "--member-id=1", f"--address={site.member_address(1)}"]
    site.exec("api-1", "bessemer", "cluster", "restore", "/tmp/site.backup", *options)
    site.upgrade({"maintenance": False, "nats": {}}, wait=False)
    site.delete("pod", MEMBERS)
    site.add_member(2)
    site.add_member(3)
    site.settle()
    site.cli("cluster", "release", "--all")


def reinstall(site: Release) -> None:
    secrets = site.secrets()
    site.uninstall()
    keys = ["secret", "bessemer-keys", "bessemer-authority", "bessemer-rest"]
    saved = site.kubectl("get", *keys, "--output=yaml")
    site.kubectl("delete", *keys)
    site.kubectl("create", "--filename=-", stdin=saved)
    site.upgrade({})
    assert site.secrets() == secrets, "the reinstallation changed a Secret"
    assert site.rest("GET", NODE)["provision_state"] == "active", "the node was lost"
