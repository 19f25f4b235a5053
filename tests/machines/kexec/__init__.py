"""Deployments of Debian that start the system by kexec."""
