"""The procedures of docs/guides/kubernetes.md: Helm, load balancers, and restricted Pod Security."""

import shutil
import ssl
from collections.abc import Iterator

from container import IMAGE
from machine import BMC_PASSWORD, NODE, Machine
from network import GATEWAY, ON_MACHINE
from release import BALANCER, MINIMAL, Release, helm
from testbed import web
from testbed.checks import check
from testbed.processes import output, run

DATA = "/var/lib/bessemer"


def lifecycle(site: Release) -> Iterator[str]:
    site.kubectl("label", "namespace", site.namespace, "pod-security.kubernetes.io/enforce=restricted")
    site.upgrade(MINIMAL)
    site.cli("doctor")
    yield "install"
    machine = Machine(site, f"http://{BALANCER['conductors'][0]}:6387/v1/boot.ipxe")
    machine.enroll()
    machine.deploy()
    yield "deploy through REST"
    for step in (access, upgrade, renew, lose_volume, resize, restore, reinstall):
        step(site)
        yield step.__name__
    machine.deploy("rebuild")
    site.cli("event", "verify")
    yield "deploy again"
    uninstall(site)


def access(site: Release) -> None:
    anonymous = web.request("GET", f"https://bessemer.{site.namespace}.svc:6380/v1/nodes", tls=site.tls())
    check(anonymous.status == 401, "REST needs no login")
    check(site.request("GET", "nodes", password=b"wrong").status == 401, "REST accepts a wrong password")
    ports = site.get("services/bessemer-api-external")["spec"]["ports"]
    check([port["name"] for port in ports] == ["grpc"], "more than gRPC is exposed by default")
    for pod in ("api-1", "conductor-1", "image-cache-1", "admin-1"):
        check(not list(site.pod(pod).root.glob("etc/bessemer/*/ca-key.pem")), f"{pod} has the authority's key")

    ca, token = site.processes.dir / "ca.pem", site.processes.dir / "token"
    ca.write_bytes(site.secret("ca")["tls.crt"])
    token.write_text(site.cli("token", "issue", "anna", "--role", "operator"))
    options = [f"--api=https://{BALANCER['api']}:6385", f"--ca-file={ca}", f"--token-file={token}"]
    run(*ON_MACHINE, IMAGE / "usr/bin/bessemer", *options, "node", "set", "metal3~host", "--property", "rack=1")


def upgrade(site: Release) -> None:
    nats = f"nats-server --jetstream --store_dir nats --addr {GATEWAY} --http_port 8222 --user site --pass word"
    site.processes.serve("nats", nats.split())
    site.kubectl("create", "secret", "generic", "nats", "--from-literal=password=word")
    login = {"secretName": "nats", "username": "site", "files": {"password_file": "password"}}
    secrets, member = site.secrets(), site.pod("api-1")
    changes = {
        "image.tag": "next",
        "clusterId": site.status()["cluster_id"],
        "nats": {"url": f"nats://{GATEWAY}:4222", **login},
        "timing.electionTimeoutMilliseconds": 2500,
        "imageCache.config.cache_limit_bytes": 50 << 30,
    }
    site.upgrade(changes)
    check(site.pod("api-1") is not member, "the members were not restarted")
    check(site.secrets() == secrets, "the upgrade changed a Secret")
    site.wait(lambda: web.request("GET", f"http://{GATEWAY}:8222/jsz").json()["messages"], "events in NATS")
    site.cli("doctor")


def renew(site: Release) -> None:
    def served() -> str:
        return ssl.get_server_certificate((member.address, 6380), timeout=10)

    member, pki = site.pod("api-1"), site.processes.dir / "authority"
    pki.mkdir()
    for name, content in site.secret("authority").items():
        (pki / name).write_bytes(content)
    host = site.member_address(2).partition(":")[0]
    run(IMAGE / "usr/bin/bessemer", "pki", "issue", "member", "2", f"--dir={pki}", f"--host={host}", "--valid-for=29d")
    site.patch_secret("api-tls", {file.name: file.read_text() for file in pki.glob("member-2*")})
    old_password = site.secret("rest")["password"]
    site.patch_secret("rest", {"password": "a new password"})

    certificate, process, others = served(), member.process, site.secret("conductor-tls")
    site.run_credentials_job()
    site.wait(lambda: served() != certificate, "the new certificate")
    check(process.poll() is None, "the renewal restarted a member")
    check(site.secret("conductor-tls") == others, "certificates were renewed early")
    site.wait(lambda: site.rest("GET", NODE), "the new password")
    check(site.request("GET", NODE, password=old_password).status == 401, "the old password still works")


def lose_volume(site: Release) -> None:
    site.kubectl("delete", "pvc/data-bessemer-api-1", "pod/bessemer-api-1")
    site.wait(lambda: "its data directory is empty" in site.log("api-1"), "the member to refuse to start")
    check(not site.is_ready("api-1"), "a member without data is ready")
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "bessemer-api-2"}}
    response = site.api.request("POST", f"/api/v1/namespaces/{site.namespace}/pods/bessemer-api-2/eviction", eviction)
    check(response.status == 429, "the disruption budget allows the loss of the quorum")
    site.cli("cluster", "remove", "1")
    site.kubectl("delete", "pvc/data-bessemer-api-1", "pod/bessemer-api-1")
    site.add_member(1)
    site.kubectl("delete", "pvc/data-bessemer-image-cache-1", "pod/bessemer-image-cache-1")
    site.settle()


def resize(site: Release) -> None:
    refused = helm("upgrade", site.values | {"api.replicas": 1}, f"--namespace={site.namespace}")
    check("api.confirmResize=3-to-1" in refused.stderr, "an unconfirmed change of api.replicas was accepted")
    for number in ("3", "2"):
        site.cli("cluster", "remove", number)
    site.upgrade({"api.replicas": 1, "api.confirmResize": "3-to-1"})
    site.kubectl("delete", "pvc", "data-bessemer-api-2", "data-bessemer-api-3")
    site.upgrade({"api.replicas": 3, "api.confirmResize": "1-to-3"}, wait=False)
    site.add_member(2)
    site.add_member(3)
    site.settle()


def restore(site: Release) -> None:
    check(list(site.pod("admin-1").root.glob(f".{DATA}/scheduled-*.backup")), "there is no scheduled backup")
    site.cli("cluster", "backup", "site.backup")
    site.upgrade({"maintenance": True})
    backup = site.pod("admin-1").root / f".{DATA}/site.backup"
    check(BMC_PASSWORD not in backup.read_text(), "the BMC's password is not sealed")
    for number in (1, 2, 3):
        output(site.pod(f"api-{number}").exec("mv", f"{DATA}/api", f"{DATA}/api.old"))
    shutil.copyfile(backup, site.pod("api-1").root / "tmp/site.backup")
    options = [f"--data-dir={DATA}/api", "--member-id=1", f"--address={site.member_address(1)}"]
    output(site.pod("api-1").exec("bessemer", "cluster", "restore", "/tmp/site.backup", *options))
    site.upgrade({"maintenance": False, "nats": {}}, wait=False)
    site.kubectl("delete", "pod", "--selector=app.kubernetes.io/name=bessemer,app.kubernetes.io/component=api")
    site.add_member(2)
    site.add_member(3)
    site.settle()
    site.cli("cluster", "release", "--all")


def reinstall(site: Release) -> None:
    secrets = site.secrets()
    uninstall(site)
    keys = ["secret", "bessemer-keys", "bessemer-authority", "bessemer-rest"]
    saved = site.kubectl("get", *keys, "--output=yaml")
    site.kubectl("delete", *keys)
    site.kubectl("create", "--filename=-", stdin=saved)
    site.upgrade({})
    check(site.secrets() == secrets, "the reinstallation changed a Secret")
    check(site.rest("GET", NODE)["provision_state"] == "active", "the node was lost")


def uninstall(site: Release) -> None:
    run("helm", "uninstall", "bessemer", f"--namespace={site.namespace}")
    site.wait(lambda: not site.get("pods")["items"], "the pods to end")
