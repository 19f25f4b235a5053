"""Generates site/: a host that `bessemer init` has set up, with its keys, join file and a node."""

from pathlib import Path

from harness import outputs
from harness.cluster import Cluster
from harness.namespace import run_isolated
from harness.releases import write_json
from harness.site import OPERATOR_SETTING, PLACEHOLDER, Site


def generate(cluster: Cluster, output: Path) -> None:
    site = Site(cluster)

    def populate() -> None:
        site.init("one")
        with open(site.etc / "conductor.toml", "a") as config:
            config.write("\n" + OPERATOR_SETTING)
        with site.serve("one"):
            info = ("--driver-info=ipmi_address=127.0.0.1", "--driver-info=ipmi_password=sample")
            cluster.cli("node", "create", "--name", "first", "--driver", "ipmi", *info)
            write_json(output / "site/expected.json", {"nodes": site.nodes(), "tip": outputs.chain_tip(cluster)})

    run_isolated(populate)
    site.replace_in_configs(str(cluster.dir), PLACEHOLDER)
    cluster.pack(output / "site/data.tar.zst", "one", "contexts.toml")
