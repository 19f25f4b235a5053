"""Holds the ramdisk boots of `fake` machines, whose agents a conductor starts."""

import shlex
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from tests.testbed.cluster import Cluster
from tests.testbed.web import Response

from ...model.server import serve

# It has the agent's arguments, by which a power-off finds and kills it. It starts no child that would survive that.
SCRIPT = """#!/bin/bash
for word; do
    [[ $previous != --state-dir ]] || machine=${{word%/*}}
    previous=$word
done
exec 3<>/dev/tcp/{host}/{port}
printf 'GET /%s HTTP/1.0\\r\\n\\r\\n' "${{machine##*/}}" >&3
read -r <&3 && exec {agent} "$@" 3<&-
"""


def held_agent(cluster: Cluster, hold: Callable[[str], None]) -> Path:
    """Returns a program that starts the agent once `hold(node_id)` has returned."""

    def respond(_method: str, path: str, _body: bytes) -> Response:
        hold(path.removeprefix("/"))
        return Response(204, b"")

    url, agent = urlsplit(serve(cluster, respond)), shlex.quote(str(cluster.programs / "bessemer-agent"))
    program = cluster.dir / cluster.write("held-agent", SCRIPT.format(host=url.hostname, port=url.port, agent=agent))
    program.chmod(0o700)
    return program
