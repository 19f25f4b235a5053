"""Generates site/: a host that `bessemer init` has set up, with its keys, join file and a node."""

from pathlib import Path

from ..harness import outputs, site
from ..harness.cluster import FrozenCluster
from ..harness.releases import write_json


def generate(cluster: FrozenCluster, output: Path) -> None:
    with open(cluster.init(name="one", address=site.HOSTS["one"]) / "conductor.toml", "a") as config:
        config.write("\n" + site.OPERATOR_SETTING)
    cluster.start_host("one")
    info = ("--driver-info=ipmi_address=127.0.0.1", "--driver-info=ipmi_password=sample")
    cluster.cli("node", "create", "--name", "first", "--driver", "ipmi", *info)
    write_json(output / "site/expected.json", {"nodes": site.nodes(cluster), "tip": outputs.chain_tip(cluster)})
    cluster.stop("one")
    site.replace_in_configs(cluster, str(cluster.dir), site.PLACEHOLDER)
    cluster.pack(output / "site/data.tar.zst", "one", "contexts.toml")
