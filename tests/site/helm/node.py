"""A Kubernetes node: containerd with runc and the CNI bridge, the kubelet, and kube-proxy.

Each node has its own network, mounts and host name, within the namespaces of the test. Cgroups are
read-only there, so pods have no cgroups, and resource limits have no effect.
"""

import json
import os
import shutil
from pathlib import Path

from tests.testbed.processes import Processes, run

from .images import PAUSE, SLOW_SECONDS
from .isolation import check_host_is_read_only
from .network import NODES, POD_RANGE, POD_SUBNETS, SERVERS

# The programs have fixed paths below these directories.
PRIVATE_DIRECTORIES = ("/var/lib", "/var/log", "/run/containerd", "/run/netns")
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "clusterDNS": [SERVERS],
    "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    # Changed Secrets reach the pods sooner than after the default minute.
    "syncFrequency": "15s",
    # Leave the host alone.
    "protectKernelDefaults": True,
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "oomScoreAdj": 0,
    "maxOpenFiles": 20000,
    "volumePluginDir": "/var/lib/volume-plugins",
    # Ignore the state of the host's memory and disks.
    "failSwapOn": False,
    "localStorageCapacityIsolation": False,
    "evictionHard": {"memory.available": "1Mi"},
    "imageGCHighThresholdPercent": 100,
}
# Zero leaves a kernel setting as it is.
PROXY = f"""kube-proxy --cluster-cidr={POD_RANGE} --oom-score-adj=0 --conntrack-max-per-core=0
    --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0"""


class Node:
    def __init__(self, processes: Processes, name: str, images: Path) -> None:
        self._processes, self._name = processes, name
        self._dir = processes.dir / name
        self._dir.mkdir()
        self._socket = self._dir / "containerd.sock"
        self._enter = self._create_namespaces()
        check_host_is_read_only(*self._enter)

        self._serve("containerd", f"--config={self._configure_containerd()}")
        processes.wait_until(self._socket.exists, f"containerd on {name}")
        ctr = [*self._enter, "ctr", f"--address={self._socket}", "--namespace=k8s.io"]
        run(*ctr, "images", "import", images, seconds=SLOW_SECONDS)

        config = self._dir / "kubelet.json"
        config.write_text(json.dumps(KUBELET | {"containerRuntimeEndpoint": f"unix://{self._socket}"}))
        kubeconfig = f"--kubeconfig={os.environ['KUBECONFIG']}"
        self._serve("kubelet", f"--config={config}", kubeconfig, f"--node-ip={NODES[name]}")
        self._serve(*PROXY.split(), kubeconfig)

    def _create_namespaces(self) -> list[str]:
        """Returns the command that runs its arguments on the node."""
        unshare = ["nsenter", f"--net=/run/netns/{self._name}", "unshare", "--mount", "--uts", "--ipc"]
        holder = self._processes.spawn(self._name, [*unshare, "sleep", "infinity"])
        command = Path(f"/proc/{holder.pid}/comm")
        self._processes.wait_until(lambda: command.read_text() == "sleep\n", f"the namespaces of {self._name}")
        enter = ["nsenter", f"--target={holder.pid}", "--net", "--mount", "--uts", "--ipc"]
        run(*enter, "hostname", self._name)
        for directory in PRIVATE_DIRECTORIES:
            run(*enter, "mount", "--mkdir", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
        # The kubelet needs shared mounts. They were private, so the host is not among their peers.
        run(*enter, "mount", "--make-rshared", "/")
        return enter

    def _configure_containerd(self) -> Path:
        bridge = {
            "type": "bridge",
            "bridge": "pods",
            "isDefaultGateway": True,
            "hairpinMode": True,
            "ipam": {"type": "host-local", "subnet": POD_SUBNETS[self._name]},
        }
        plugins = [bridge, {"type": "portmap", "capabilities": {"portMappings": True}}]
        (self._dir / "cni").mkdir()
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": plugins}
        (self._dir / "cni/pods.conflist").write_text(json.dumps(network))

        # In this mode, runc accepts that it cannot create cgroups.
        runc = self._dir / "runc"
        runc.write_text(f'#!/bin/sh\nexec {shutil.which("runc")} --rootless=true "$@"\n')
        runc.chmod(0o755)

        # The disabled plug-ins would write to /opt and load a kernel module.
        config = self._dir / "containerd.toml"
        config.write_text(f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
            grpc.address = "{self._socket}"

            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{PAUSE}"
            disable_cgroup = true
            disable_apparmor = true
            restrict_oom_score_adj = true
            cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{self._dir}/cni" }}

            [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
            runtime_type = "io.containerd.runc.v2"
            options = {{ BinaryName = "{runc}", NoNewKeyring = true }}
        """)
        return config

    def _serve(self, *command: str) -> None:
        self._processes.serve(f"{self._name}-{command[0]}", [*self._enter, *command], {"TMPDIR": os.environ["TMPDIR"]})
