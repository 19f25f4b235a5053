"""Installed sites: the package, systemd, containers and Kubernetes."""
