"""A restored copy of the site. It is a drill, because a real restore would stop the site that it was taken from."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.testbed.checks import wait_until

from .connection import LIMIT_SECONDS
from .host import Host, Login

ADDRESS = "127.0.0.3"
RESTORE = f"init --address {ADDRESS} --restore site.backup --keys site/etc/join.json --drill"


@contextmanager
def restored_copy(host: Host) -> Iterator[Login]:
    host.cluster.cli("cluster", "backup", "site.backup")
    with ExitStack() as owner:
        host.cluster.serve("drill", [host.cluster.programs / "bessemer", *RESTORE.split()])
        owner.callback(host.cluster.stop, "drill")

        def is_ready() -> bool:
            host.cluster.check_servers()
            return "\nready\n" in host.cluster.log("drill")

        wait_until(is_ready, "the restore", LIMIT_SECONDS)
        token_file = Path(re.findall(r"token: (\S+)", host.cluster.log("drill"))[0])
        yield Login(owner, ADDRESS, token_file.with_name("ca.pem"), token_file.read_text().strip())
