"""Deployments of small systems, with sushy-tools as the BMC."""
