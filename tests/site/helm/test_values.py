"""The checks that need only `helm template`."""

import pytest

from tests.testbed.processes import output

from .control_plane import Json
from .images import VERSION
from .release import MINIMAL, helm
from .released import CHART

pytestmark = [pytest.mark.full(shard=15), pytest.mark.usefixtures("kubernetes_programs")]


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


def render(values: Json) -> str:
    return output(helm("template", MINIMAL | values))


@pytest.mark.parametrize(("values", "expected"), REFUSED)
def test_refused_values(values, expected):
    result = helm("template", MINIMAL | values)
    assert result.returncode and expected in result.stderr


def test_manifests_suit_kubectl_apply():
    manifests = render({})
    assert manifests == render({})
    assert "\nkind: Secret" not in manifests
    assert "helm.sh/hook" not in manifests, "`kubectl apply` would run the hooks of an upgrade"


def test_disabled_parts_are_not_rendered():
    bare = render({"credentials.generate": False, "admin.enabled": False})
    assert "-credentials" not in bare and "-admin" not in bare


def test_conductors_have_a_volume_for_their_logs():
    default, without = render({}), render({"conductor.storage": False})
    assert "operation-logs" in default and "operation-logs" not in without
    assert default.count("volumeClaimTemplates") == without.count("volumeClaimTemplates") + 1
    assert '"dir" = "/srv/logs"' in render({"conductor.storage.size": "1Gi", "conductor.config.logs.dir": "/srv/logs"})


def test_app_version():
    assert f"appVersion: {VERSION}\n" in (CHART / "Chart.yaml").read_text()
