"""Tests the Helm chart on a real Kubernetes cluster of three nodes, in namespaces of this host.

The cluster needs root, cgroup v1, the kernel module br_netfilter, micromamba and about 6 GiB of memory.
"""
