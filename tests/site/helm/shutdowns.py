"""Checks that the kubelet never has to kill a container."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from tests.testbed.checks import check
from tests.testbed.processes import kill

from .release import Release

ENDED = "{.status.containerStatuses[0].state.terminated['reason', 'exitCode']}"
# Kubernetes also reports 137 for a container that never started, but with another reason.
KILLED = " Error 137"


@contextmanager
def clean_shutdowns(site: Release) -> Iterator[None]:
    """Fails if a container outlasts its grace period after SIGTERM."""
    name = f"{site.namespace}-pods"
    command = ["kubectl", "get", "pods", f"--namespace={site.namespace}", "--watch"]
    template = f'--output=jsonpath={{.metadata.name}} {ENDED}{{"\\n"}}'
    watch = site.processes.spawn(name, [*command, template], {"KUBECONFIG": os.environ["KUBECONFIG"]})
    yield
    check(watch.poll() is None, "the watch of the pods ended early")
    kill(watch)
    lines = site.processes.log(name).splitlines()
    check(any(line.endswith(" Completed 0") for line in lines), "the watch saw no container end")
    killed = {line.removesuffix(KILLED) for line in lines if line.endswith(KILLED)}
    check(not killed, f"did not stop after SIGTERM: {', '.join(sorted(killed))}")
