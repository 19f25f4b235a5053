"""The checks that need only `helm template`."""

from control_plane import Json
from images import VERSION
from release import MINIMAL, helm
from released import CHART
from tests.testbed.checks import check
from tests.testbed.processes import output


def servers(*ranges: str) -> Json:
    return {"dnsmasq.servers": [{"node": f"n{n}", "address": "10.0.7.1", "range": it} for n, it in enumerate(ranges)]}


NODE = {"name": "a", "address": "10.0.7.1"}
# Values, and what the error must mention.
REFUSED: list[tuple[Json, str]] = [
    ({"replicaCount": 3}, "replicaCount"),
    ({"conductor.replicas": 3}, "replicas"),
    ({"api.replicas": 2}, "replicas"),
    ({"api.storage.size": "big"}, "size"),
    ({"conductor.storage.size": "big"}, "size"),
    ({"conductor.storage.className": "ssd"}, "size"),
    ({"admin.backup.compress": "yes"}, "compress"),
    ({"api.resources.limit": {}}, "limit"),
    ({"clusterId": "mine"}, "clusterId"),
    ({"image.repository": ""}, "image.repository"),
    ({"network.loadBalancer.conductors": []}, "network.loadBalancer.conductors"),
    ({"network.loadBalancer.conductors": ["10.0.8.300"]}, "conductors"),
    ({"network.loadBalancer.api": "10.0.8.11"}, "10.0.8.11 is used twice"),
    ({"network.nodes": [NODE]}, "exclude each other"),
    ({"network.nodes": [NODE], "network.loadBalancer": {}}, "api.replicas"),
    ({"timing.electionTimeoutMilliseconds": 500}, "timing.heartbeatMilliseconds"),
    ({"timing.electionTimeoutMilliseconds": 5000}, "timing.conductorLeaseMilliseconds"),
    ({"api.config.tls.ca_file": "/ca"}, "api.config.tls.ca_file"),
    ({"conductor.config.http": "off"}, "conductor.config.http"),
    ({"nats.url": "nats://user:password@nats"}, "nats.secretName"),
    ({"nats.url": "nats://nats", "nats.files.token_file": "token"}, "nats.secretName"),
    ({"nats.url": "nats://nats", "nats.username": "user"}, "password_file"),
    ({"telemetry.otlpEndpoint": "collector:4317"}, "otlpEndpoint"),
    ({"telemetry.otlpCaSecretName": "ca"}, "telemetry.otlpEndpoint"),
    (servers("10.0.7.9,10.0.7.100", "10.0.7.100,10.0.7.120"), "overlaps"),
    (servers("10.0.7.100,10.0.7.9"), "reversed"),
    (servers("10.0.7.100,10.0.7.300"), "10.0.7.300"),
    (servers("proxy") | {"dnsmasq.router": "10.0.7.254"}, "dnsmasq.router"),
]


def check_values() -> None:
    for values, expected in REFUSED:
        result = helm("template", MINIMAL | values)
        check(result.returncode and expected in result.stderr, f"{values}: no '{expected}' in: {result.stderr}")

    first, second = (output(helm("template", MINIMAL)) for _ in range(2))
    check(first == second and "\nkind: Secret" not in first, "the manifests vary, or hold a Secret")
    check("helm.sh/hook" not in first, "`kubectl apply` would run the hooks of an upgrade")
    bare = output(helm("template", MINIMAL | {"credentials.generate": False, "admin.enabled": False}))
    check("-credentials" not in bare and "-admin" not in bare, "a disabled part was rendered")

    without = output(helm("template", MINIMAL | {"conductor.storage": False}))
    check("operation-logs" in first and "operation-logs" not in without, "a new release has no volume for its logs")
    check(first.count("volumeClaimTemplates") == without.count("volumeClaimTemplates") + 1, "the volume has no claim")
    own_logs = {"conductor.storage.size": "1Gi", "conductor.config.logs.dir": "/srv/logs"}
    check('"dir" = "/srv/logs"' in output(helm("template", MINIMAL | own_logs)), "the user's logs.dir is not used")

    check(f"appVersion: {VERSION}\n" in (CHART / "Chart.yaml").read_text(), f"appVersion is not {VERSION}")


if __name__ == "__main__":
    check_values()
    print("values: ok")
